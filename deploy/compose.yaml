# Three nodes on one machine: docker compose --file deploy/compose.yaml up --build --wait
name: repram

x-node: &node
  image: repram-node
  restart: unless-stopped
  # Must exceed --drain-timeout (10 s) plus the 2 s after which the node forces its own exit.
  stop_grace_period: 15s
  # A node rejects writes once its values fill half of this limit.
  mem_limit: 1g
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Compose never kills an unhealthy container, so it is safe to check readiness. `up --wait` then returns once every
  # node has its data.
  healthcheck:
    test: ["CMD", "repram-node", "healthy", "--ready"]
    interval: 5s
    timeout: 5s
    start_period: 5m

x-environment: &environment
  REPRAM_NETWORK: private
  REPRAM_CLUSTER: compose
  REPRAM_PEERS: node-1:8080,node-2:8080,node-3:8080
  # Holds no values. It lets a restarted node remember its cluster, so that no lock is granted twice.
  REPRAM_DATA_DIR: /var/lib/repram

services:
  node-1:
    <<: *node
    # Only one service builds the image, because parallel builds of one tag can fail with "image already exists".
    build:
      context: ..
      dockerfile: deploy/docker/Dockerfile
    environment: { <<: *environment, REPRAM_NODE_ID: node-1, REPRAM_ADDRESS: node-1 }
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["node-1:/var/lib/repram"]
  node-2:
    <<: *node
    pull_policy: never
    environment: { <<: *environment, REPRAM_NODE_ID: node-2, REPRAM_ADDRESS: node-2 }
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["node-2:/var/lib/repram"]
  node-3:
    <<: *node
    pull_policy: never
    environment: { <<: *environment, REPRAM_NODE_ID: node-3, REPRAM_ADDRESS: node-3 }
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["node-3:/var/lib/repram"]

volumes:
  node-1: {}
  node-2: {}
  node-3: {}
