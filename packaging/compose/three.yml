# Three nodes in combined mode (broker and controller), for clients on the Docker host. Start them with:
#   docker compose -f packaging/compose/three.yml up
# There is no login, so all ports are published on the host's loopback interface only.
# The schema registry is at http://127.0.0.1:8081, and this prints the address of the console:
#   docker exec broker-1 cat /tmp/gregor-console.url
# By default, topics have three replicas, and acks=all requires at least two in-sync replicas.
x-node: &node
  image: ${IMAGE:-gregor}
  restart: on-failure
x-environment: &environment
  CLUSTER_ID: "4L6g3nShT-eMCtK--X86sw"
  KAFKA_PROCESS_ROLES: "broker,controller"
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"
  KAFKA_INTER_BROKER_LISTENER_NAME: "PLAINTEXT"
  KAFKA_CONTROLLER_LISTENER_NAMES: "CONTROLLER"
  KAFKA_CONTROLLER_QUORUM_VOTERS: "1@broker-1:29093,2@broker-2:29093,3@broker-3:29093"
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  KAFKA_LOG_DIRS: "/var/lib/kafka/data"
services:
  broker-1:
    <<: *node
    hostname: broker-1
    container_name: broker-1
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:9644:9644"
      - "127.0.0.1:9642:9642"
      - "127.0.0.1:8081:8081"
    volumes:
      - data-1:/var/lib/kafka/data
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      # For commands in the container, which cannot reach the other brokers at localhost.
      GREGOR_BOOTSTRAP: "broker-1:19092"
      KAFKA_LISTENERS: "PLAINTEXT_HOST://:9092,PLAINTEXT://:19092,CONTROLLER://:29093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT_HOST://localhost:9092,PLAINTEXT://broker-1:19092"
      GREGOR_CONSOLE_LISTENER: "0.0.0.0:9642"
      GREGOR_SCHEMA_REGISTRY_LISTENER: "0.0.0.0:8081"
      # The port is published only on 127.0.0.1. Before you publish it elsewhere, give the registry a password instead.
      GREGOR_SCHEMA_REGISTRY_NO_PASSWORD: "true"
  broker-2:
    <<: *node
    hostname: broker-2
    container_name: broker-2
    ports:
      - "127.0.0.1:10092:10092"
      - "127.0.0.1:10644:9644"
    volumes:
      - data-2:/var/lib/kafka/data
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      GREGOR_BOOTSTRAP: "broker-2:19092"
      KAFKA_LISTENERS: "PLAINTEXT_HOST://:10092,PLAINTEXT://:19092,CONTROLLER://:29093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT_HOST://localhost:10092,PLAINTEXT://broker-2:19092"
  broker-3:
    <<: *node
    hostname: broker-3
    container_name: broker-3
    ports:
      - "127.0.0.1:11092:11092"
      - "127.0.0.1:11644:9644"
    volumes:
      - data-3:/var/lib/kafka/data
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      GREGOR_BOOTSTRAP: "broker-3:19092"
      KAFKA_LISTENERS: "PLAINTEXT_HOST://:11092,PLAINTEXT://:19092,CONTROLLER://:29093"
      KAFKA_ADVERTISED_LISTENERS: "PLAINTEXT_HOST://localhost:11092,PLAINTEXT://broker-3:19092"
volumes:
  data-1:
  data-2:
  data-3:
