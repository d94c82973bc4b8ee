# Five independent Redis masters, without replication and without anything on disk.
#
#     scripts/compose up -d
#     export REDQUORUM_MASTERS=redis://127.0.0.1:7101,redis://127.0.0.1:7102,redis://127.0.0.1:7103,redis://127.0.0.1:7104,redis://127.0.0.1:7105
#
# RQ_IMAGE takes another image: valkey/valkey:8, or redquorum-redis:local, which
# scripts/compose-image builds from this machine's own Redis.

x-master: &master
  image: ${RQ_IMAGE:-redis:7.2}
  command: ["redis-server", "--save", "", "--appendonly", "no", "--protected-mode", "no"]
  networks: [masters]
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    # Each check starts a process in the container, which costs far more CPU than an idle server.
    interval: 5s
    timeout: 2s
    retries: 30

services:
  master1:
    <<: *master
    ports: ["127.0.0.1:${RQ_PORT_1:-7101}:6379"]
  master2:
    <<: *master
    ports: ["127.0.0.1:${RQ_PORT_2:-7102}:6379"]
  master3:
    <<: *master
    ports: ["127.0.0.1:${RQ_PORT_3:-7103}:6379"]
  master4:
    <<: *master
    ports: ["127.0.0.1:${RQ_PORT_4:-7104}:6379"]
  master5:
    <<: *master
    ports: ["127.0.0.1:${RQ_PORT_5:-7105}:6379"]

networks:
  masters: {}
