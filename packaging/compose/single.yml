# A single node in combined mode (broker and controller), for clients on the Docker host. Start it with:
#   docker compose -f packaging/compose/single.yml up
# There is no login, so all ports are published on the host's loopback interface only.
# The schema registry is at http://127.0.0.1:8081, and this prints the address of the console:
#   docker exec broker cat /tmp/gregor-console.url
services:
  broker:
    image: ${IMAGE:-gregor}
    restart: on-failure
    hostname: broker
    container_name: broker
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:9644:9644"
      - "127.0.0.1:9642:9642"
      - "127.0.0.1:8081:8081"
    volumes:
      - data:/var/lib/kafka/data
    environment:
      CLUSTER_ID: "4L6g3nShT-eMCtK--X86sw"
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: "broker,controller"
      KAFKA_LISTENERS: "PLAINTEXT_HOST://:9092,PLAINTEXT://:19092,CONTROLLER://:29093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker:19092"
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"
      KAFKA_INTER_BROKER_LISTENER_NAME: "PLAINTEXT"
      KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER"
      KAFKA_CONTROLLER_QUORUM_VOTERS: "1@broker:29093"
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 1
      KAFKA_LOG_DIRS: "/var/lib/kafka/data"
      GREGOR_CONSOLE_LISTENER: "0.0.0.0:9642"
      GREGOR_SCHEMA_REGISTRY_LISTENER: "0.0.0.0:8081"
      # The port is published only on 127.0.0.1. Before you publish it elsewhere, give the registry a password instead.
      GREGOR_SCHEMA_REGISTRY_NO_PASSWORD: "true"
volumes:
  data:
