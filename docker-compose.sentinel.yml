# One Redis with two replicas, and three sentinels that promote a replica if the primary fails.
#
#     scripts/compose -f docker-compose.sentinel.yml up -d
#     Redlock::builder().sentinel("redis://mymaster", ["redis://127.0.0.1:26201", …])
#
# All of them are on the host's own network, because the sentinels give clients the address by which
# they know the primary. They have no password, so they listen only on loopback.
# RQ_IMAGE: see docker-compose.yml.

x-server: &server
  image: ${RQ_IMAGE:-redis:7.2}
  network_mode: host

x-sentinel: &sentinel
  image: ${RQ_IMAGE:-redis:7.2}
  network_mode: host
  # A sentinel keeps what it knows in its configuration. After a split vote, the sentinels wait for twice
  # the failover-timeout before they vote again, which is six minutes by default.
  command:
    - sh
    - -c
    - |
      echo "port $$PORT
      bind 127.0.0.1
      sentinel monitor mymaster 127.0.0.1 7201 2
      sentinel down-after-milliseconds mymaster 2000
      sentinel failover-timeout mymaster 5000" > /sentinel.conf
      exec redis-server /sentinel.conf --sentinel

services:
  redis1:
    <<: *server
    command: redis-server --bind 127.0.0.1 --port 7201 --save "" --min-replicas-to-write 1 --min-replicas-max-lag 3
  redis2:
    <<: *server
    command: redis-server --bind 127.0.0.1 --port 7202 --save "" --min-replicas-to-write 1 --min-replicas-max-lag 3 --replicaof 127.0.0.1 7201
  redis3:
    <<: *server
    command: redis-server --bind 127.0.0.1 --port 7203 --save "" --min-replicas-to-write 1 --min-replicas-max-lag 3 --replicaof 127.0.0.1 7201
  sentinel1:
    <<: *sentinel
    environment: {PORT: "26201"}
  sentinel2:
    <<: *sentinel
    environment: {PORT: "26202"}
  sentinel3:
    <<: *sentinel
    environment: {PORT: "26203"}
