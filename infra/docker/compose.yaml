# Three nodes and an S3 server, for evaluation. They have no authentication and no TLS, so their
# ports are published on loopback only. The build needs Docker's Buildx plugin.
# See docs/operate/install.md.
#
#   docker compose -f infra/docker/compose.yaml up --build --wait
#
# Node 1 serves streams at http://127.0.0.1:4437, and the console at http://127.0.0.1:4438.
name: ursula

x-node: &node
  # There is no `image`, so that Compose never pulls one of the same name from a registry.
  build:
    context: ../..
    dockerfile: infra/docker/Dockerfile
  depends_on: [s3]
  # The image has no shell and no curl. A listing succeeds once the cluster serves.
  healthcheck:
    test: [CMD, ursula, stream, ls, --server, "http://127.0.0.1:4437", --attempts, "1", healthcheck/]
    interval: 5s
    timeout: 10s
    start_period: 2m
  stop_grace_period: 30s # longer than --drain-timeout

x-settings: &settings
  URSULA_LISTEN: ":4437"
  URSULA_ADMIN_LISTEN: ":4438"
  URSULA_CLUSTER_LISTEN: ":5437"
  URSULA_INSECURE: "true"
  URSULA_CLUSTER_INSECURE: "true"
  # Members are known by name, because a container can get another address at each start.
  URSULA_PEERS: 1=node1:5437,2=node2:5437,3=node3:5437
  URSULA_GROUPS: "3"
  URSULA_COLD: s3://ursula/cold
  URSULA_COLD_INTERVAL: 10s # so that objects appear during a short trial
  URSULA_S3_ENDPOINT: http://s3:7070
  URSULA_S3_REGION: us-east-1
  URSULA_S3_PATH_STYLE: "true"
  AWS_ACCESS_KEY_ID: &access-key trial
  AWS_SECRET_ACCESS_KEY: &secret-key trial-secret

services:
  node1:
    <<: *node
    environment:
      <<: *settings
      URSULA_NODE_ID: "1"
    ports: ["127.0.0.1:4437:4437", "127.0.0.1:4438:4438"]
    volumes: ["node1:/var/lib/ursula"]

  node2:
    <<: *node
    environment:
      <<: *settings
      URSULA_NODE_ID: "2"
    ports: ["127.0.0.1:4447:4437", "127.0.0.1:4448:4438"]
    volumes: ["node2:/var/lib/ursula"]

  node3:
    <<: *node
    environment:
      <<: *settings
      URSULA_NODE_ID: "3"
    ports: ["127.0.0.1:4457:4437", "127.0.0.1:4458:4438"]
    volumes: ["node3:/var/lib/ursula"]

  s3:
    image: versity/versitygw:v1.12.0
    command: [posix, /buckets]
    environment:
      ROOT_ACCESS_KEY_ID: *access-key
      ROOT_SECRET_ACCESS_KEY: *secret-key
      VGW_PORT: ":7070"
      VGW_KEEP_ALIVE: "true"
      VGW_QUIET: "true"
    # Each directory in /buckets is an S3 bucket, so this mount creates the bucket "ursula".
    volumes: ["s3:/buckets/ursula"]

volumes:
  node1:
  node2:
  node3:
  s3:
