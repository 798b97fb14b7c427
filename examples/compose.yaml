# Runs three nodes on one machine, using the image built from the Containerfile.
# docs/operations/deployment.md shows how to create the secret and start them.
name: keyval

x-node: &node
  image: keyval
  pull_policy: never
  restart: unless-stopped
  # A stopping node may need 40 s to hand over its partitions and flush its writes to the durable store. The remaining
  # time lets it save any unflushed writes to a local rescue file.
  stop_grace_period: 120s
  # The default --max-memory is the largest whose process fits into the container, here 512 MiB. It also suits a cache.
  # For a pure cache, also set KEYVAL_EVICTION: lru, KEYVAL_STORE: none and KEYVAL_ON_LOSS: empty in the environment.
  mem_limit: 1g
  environment:
    KEYVAL_PEERS: keyval-1,keyval-2,keyval-3
    KEYVAL_LISTEN: 0.0.0.0
    KEYVAL_SECRET_FILE: /secrets/secret
    # Every write is in this file before it is acknowledged. The volume needs space for three times the data.
    KEYVAL_STORE: sqlite:/data/keys.sqlite
    # This saves most disk writes in a new cluster. Use 30s if you read the store with SQL.
    KEYVAL_STORE_MERGE: size
  healthcheck:
    # The image has no curl.
    test: [CMD, node, -e, "fetch('http://127.0.0.1:6234/readyz').then((reply) => process.exit(reply.ok ? 0 : 1))"]
    interval: 5s
    timeout: 5s
    start_period: 60s

# Each node mounts the directory ./secrets rather than the file in it, so that it sees files that are replaced.
services:
  keyval-1:
    <<: *node
    command: [--advertise=keyval-1]
    ports: ["127.0.0.1:6234:6234"]
    volumes: ["data-1:/data", "./secrets:/secrets:ro"]
  keyval-2:
    <<: *node
    command: [--advertise=keyval-2]
    ports: ["127.0.0.1:6235:6234"]
    volumes: ["data-2:/data", "./secrets:/secrets:ro"]
  keyval-3:
    <<: *node
    command: [--advertise=keyval-3]
    ports: ["127.0.0.1:6236:6234"]
    volumes: ["data-3:/data", "./secrets:/secrets:ro"]

volumes:
  data-1:
  data-2:
  data-3:
