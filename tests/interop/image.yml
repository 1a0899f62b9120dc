# The services of test_image.py, with variables and volumes as Compose files for Kafka's and Bitnami's images have them.
# The host name is kafka. Clients connect to `x-bootstrap`, or else to localhost:9092.
x-combined: &combined
  KAFKA_NODE_ID: 1
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
  KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
services:
  no-variables:
    volumes: ["data:/var/lib/kafka/data"]
  volume-without-log-dirs:
    environment: *combined
    volumes: ["data:/var/lib/kafka/data"]
  log-dirs-on-volume:
    environment:
      <<: *combined
      KAFKA_LOG_DIRS: /var/lib/kafka/data
    volumes: ["data:/var/lib/kafka/data"]
  volume-at-default-of-kafka:
    environment:
      <<: *combined
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_INTER_BROKER_PROTOCOL_VERSION: "3.9"
    volumes: ["data:/tmp/kafka-logs"]
  bitnami:
    environment:
      ALLOW_PLAINTEXT_LISTENER: "yes"
      KAFKA_ENABLE_KRAFT: "yes"
      KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
      KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:9092
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: PLAINTEXT
    volumes: ["data:/bitnami"]
  mapped-port:
    x-bootstrap: kafka:19092
    environment:
      <<: *combined
      KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094,TC-0://kafka:19092
      KAFKA_ADVERTISED_LISTENERS: TC-0://kafka:19092,PLAINTEXT://localhost:32768,BROKER://kafka:9093
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TC-0:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
      KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: "9223372036854775807"
    volumes: ["data:/var/lib/kafka/data"]
  controller:
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: controller
      KAFKA_LISTENERS: CONTROLLER://:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
  providers:
    environment:
      <<: *combined
      ID: 1
      SECRET: hunter2
      GREGOR_LOG: info
      KAFKA_CONFIG_PROVIDERS: env
      KAFKA_CONFIG_PROVIDERS_ENV_CLASS: org.apache.kafka.common.config.provider.EnvVarConfigProvider
      KAFKA_NODE_ID: ${env:ID}
      KAFKA_SASL_KERBEROS_SERVICE_NAME: ${env:SECRET}
      KAFKA_SSL_KEY_PASSWORD: ${env:SECRET}
