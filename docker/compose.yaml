# A network of four nodes on one machine: three validators, and a miner beside which `faces` registers portraits.
#   docker compose -f docker/compose.yaml up --build --wait
#   docker compose -f docker/compose.yaml logs found     # shows the token for POST /v1/marked-images
#   docker compose -f docker/compose.yaml exec -T validator1 cat /data/genesis.json > trial-genesis.json
#   facechain audit HASH --api http://127.0.0.1:7441 --trust-network trial-genesis.json
#   docker compose -f docker/compose.yaml down --volumes
# The keys that `found` makes have no passphrase: this network is for trying things out (docs/operations.md).

name: facechain

x-node: &node
  image: facechain:validator
  pull_policy: never # `found` and `producer` build the images
  restart: unless-stopped
  init: false
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  depends_on:
    found:
      condition: service_completed_successfully

# For a service without an API, which is well as long as it runs. Compose 2.26 fails `up --wait` on a disabled check.
x-running: &running
  test: [CMD, "true"]

services:
  # One shot: keys, genesis, a trial certificate and a signing token on the first start, nothing afterwards.
  found:
    image: facechain:validator
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: validator
      args: [FACECHAIN_BUILD_VERSION]
    user: "0:0" # hands the volumes to the nodes' user
    network_mode: none
    restart: "no"
    healthcheck:
      disable: true
    entrypoint: ["sh", "/usr/local/bin/found.sh"]
    command: ["/network", "/nodes", "validator1", "validator2", "validator3", "producer"]
    volumes:
      - ./found.sh:/usr/local/bin/found.sh:ro
      - network:/network
      - validator1:/nodes/validator1
      - validator2:/nodes/validator2
      - validator3:/nodes/validator3
      - producer:/nodes/producer
      - faces:/nodes/faces
      - witness:/nodes/witness

  validator1:
    <<: *node
    environment:
      FACECHAIN_NODE_ADVERTISE: validator1:7440
      FACECHAIN_NODE_PUBLIC_URL: http://127.0.0.1:7441
      FACECHAIN_NODE_PEERS: validator2:7440,validator3:7440
    ports: ["127.0.0.1:7441:7441"]
    volumes: ["validator1:/data"]

  validator2:
    <<: *node
    environment:
      FACECHAIN_NODE_ADVERTISE: validator2:7440
      FACECHAIN_NODE_PUBLIC_URL: http://127.0.0.1:7442
      FACECHAIN_NODE_PEERS: validator1:7440,validator3:7440
    ports: ["127.0.0.1:7442:7441"]
    volumes: ["validator2:/data"]

  validator3:
    <<: *node
    environment:
      FACECHAIN_NODE_ADVERTISE: validator3:7440
      FACECHAIN_NODE_PUBLIC_URL: http://127.0.0.1:7443
      FACECHAIN_NODE_PEERS: validator1:7440,validator2:7440
    ports: ["127.0.0.1:7443:7441"]
    volumes: ["validator3:/data"]

  # Mines. For a batch of your own: docker compose -f docker/compose.yaml exec producer facechain produce -h
  producer:
    <<: *node
    image: facechain:generator
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: generator
      args: [FACECHAIN_BUILD_VERSION]
    environment:
      FACECHAIN_NODE_ADVERTISE: producer:7440
      FACECHAIN_NODE_PUBLIC_URL: http://127.0.0.1:7444
      FACECHAIN_NODE_PEERS: validator1:7440,validator2:7440,validator3:7440
      FACECHAIN_NODE_MINE: "true"
      FACECHAIN_NODE_MINING_KEY: producer
    ports: ["127.0.0.1:7444:7441"]
    volumes: ["producer:/data"]

  # Registers 24 new portraits every 15 seconds. It ends after 100 batches, so that a forgotten network fills no disk.
  # It uploads no files, because every node can regenerate public portraits.
  faces:
    <<: *node
    image: facechain:generator
    restart: on-failure
    command: ["produce", "--generator", "portraits", "--count", "24", "--per-person", "3", "--clusters", "4",
              "--variety", "studio", "--title", "Trial portraits", "--no-objects",
              "--every", "15s", "--batches", "100", "--keep", "3", "--out", "/data/batches", "--key", "faces"]
    healthcheck: *running
    environment:
      FACECHAIN_API: http://producer:7441
    volumes: ["faces:/data"]

  # Signs checkpoints with the administrator's key, which no node has.
  witness:
    <<: *node
    command: ["checkpoint", "witness", "--key", "admin", "--every", "4", "--depth", "2"]
    healthcheck: *running
    environment:
      FACECHAIN_API: http://validator1:7441
    volumes: ["witness:/data"]

  # docker compose -f docker/compose.yaml --profile monitoring up: Prometheus on port 9090, Grafana on port 3000.
  prometheus:
    image: prom/prometheus
    profiles: [monitoring]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./monitoring/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro

  grafana:
    image: grafana/grafana
    profiles: [monitoring]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./monitoring/grafana.yaml:/etc/grafana/provisioning/datasources/facechain.yaml:ro
      - ./monitoring/dashboards.yaml:/etc/grafana/provisioning/dashboards/facechain.yaml:ro
      - ./monitoring/dashboard.json:/etc/grafana/facechain/dashboard.json:ro

volumes:
  network: {}
  validator1: {}
  validator2: {}
  validator3: {}
  producer: {}
  faces: {}
  witness: {}
