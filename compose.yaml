# Three nodes, each broker and controller. Clients on this machine use localhost:19092,localhost:29092,localhost:39092,
# and other containers use plimsoll-1:9092. There is no TLS or authentication. See docs/operating/containers.md.
x-node: &node
  # Each service gets an image of its own name, from the same cached build.
  build: {context: ., dockerfile: Containerfile}
  restart: unless-stopped
  # A node moves its leaderships before it exits.
  stop_grace_period: 2m
  healthcheck:
    test: [CMD, plimsoll, container, --check-ready]
    interval: 5s
    start_period: 1m

x-environment: &environment
  # Give each cluster its own id, from `plimsoll random-uuid`.
  CLUSTER_ID: ${CLUSTER_ID:-cGxpbXNvbGwtY29tcG9zZQ}
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@plimsoll-1:9093,2@plimsoll-2:9093,3@plimsoll-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2

services:
  plimsoll-1:
    <<: *node
    hostname: plimsoll-1
    ports: ["127.0.0.1:19092:19092"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_LISTENERS: INTERNAL://plimsoll-1:9092,CONTROLLER://plimsoll-1:9093,HOST://:19092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://plimsoll-1:9092,HOST://localhost:19092
      KAFKA_METRICS_LISTENER: plimsoll-1:9404

  plimsoll-2:
    <<: *node
    hostname: plimsoll-2
    ports: ["127.0.0.1:29092:29092"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_LISTENERS: INTERNAL://plimsoll-2:9092,CONTROLLER://plimsoll-2:9093,HOST://:29092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://plimsoll-2:9092,HOST://localhost:29092
      KAFKA_METRICS_LISTENER: plimsoll-2:9404

  plimsoll-3:
    <<: *node
    hostname: plimsoll-3
    ports: ["127.0.0.1:39092:39092"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_LISTENERS: INTERNAL://plimsoll-3:9092,CONTROLLER://plimsoll-3:9093,HOST://:39092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://plimsoll-3:9092,HOST://localhost:39092
      KAFKA_METRICS_LISTENER: plimsoll-3:9404

volumes:
  data-1:
  data-2:
  data-3:
