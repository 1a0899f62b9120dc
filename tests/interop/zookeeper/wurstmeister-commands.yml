# Values from commands, a path in ZooKeeper, and one topic in each line.
services:
  zookeeper:
    image: wurstmeister/zookeeper
  kafka:
    image: wurstmeister/kafka
    depends_on: [zookeeper]
    command: [start-kafka.sh]
    environment:
      HOSTNAME_COMMAND: "hostname | awk '{print $$1}'"
      KAFKA_BROKER_ID: -1
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181/kafka
      KAFKA_LISTENERS: INSIDE://:9094,OUTSIDE://:9092
      KAFKA_ADVERTISED_LISTENERS: INSIDE://:9094,OUTSIDE://_{HOSTNAME_COMMAND}:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_LOG_DIRS: /kafka/logs
      KAFKA_CREATE_TOPICS_SEPARATOR: "$$'\n'"
      KAFKA_CREATE_TOPICS: |
        orders:1:1
        prices:2:1:compact,delete
    healthcheck:
      test: kafka-topics.sh --zookeeper=$$KAFKA_ZOOKEEPER_CONNECT --describe --topic prices | grep compact,delete
    volumes: ["data:/kafka"]
volumes:
  data:
