# A Redis Cluster of three shards, each with a replica.
#
#     scripts/compose -f docker-compose.cluster.yml up -d
#     Redlock::builder().cluster(["redis://127.0.0.1:7301"], 3)
#
# All of them are on the host's own network, because the nodes give clients the addresses by which
# they know one another. They have no password, so they and their cluster bus listen only on
# loopback. RQ_IMAGE: see docker-compose.yml.

x-node: &node
  image: ${RQ_IMAGE:-redis:7.2}
  network_mode: host
  # After 8.10, Redis starts a node without TLS only if the protection of its bus is off. Older
  # servers reject that option. The error for an invalid value shows whether this one has it.
  command:
    - sh
    - -c
    - |
      case $$(redis-server --port 0 --cluster-bus-port-protected-mode maybe 2>&1) in
      *"must be 'yes' or 'no'"*) bus="--cluster-bus-port-protected-mode no" ;;
      esac
      exec redis-server --bind 127.0.0.1 --port $$PORT --save "" $$bus --cluster-enabled yes --cluster-require-full-coverage no --cluster-node-timeout 5000
  healthcheck:
    test: ["CMD", "sh", "-c", "redis-cli -p $$PORT ping"]
    # Each check starts a process in the container, which costs far more CPU than an idle server.
    interval: 5s
    timeout: 2s
    retries: 30

services:
  node1:
    <<: *node
    environment: {PORT: "7301"}
  node2:
    <<: *node
    environment: {PORT: "7302"}
  node3:
    <<: *node
    environment: {PORT: "7303"}
  node4:
    <<: *node
    environment: {PORT: "7304"}
  node5:
    <<: *node
    environment: {PORT: "7305"}
  node6:
    <<: *node
    environment: {PORT: "7306"}
  # Makes them one cluster, and ends.
  create:
    image: ${RQ_IMAGE:-redis:7.2}
    network_mode: host
    command: >
      redis-cli --cluster create 127.0.0.1:7301 127.0.0.1:7302 127.0.0.1:7303
      127.0.0.1:7304 127.0.0.1:7305 127.0.0.1:7306 --cluster-replicas 1 --cluster-yes
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}
      node4: {condition: service_healthy}
      node5: {condition: service_healthy}
      node6: {condition: service_healthy}
