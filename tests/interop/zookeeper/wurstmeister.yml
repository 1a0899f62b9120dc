# A host name instead of listeners, topics, and a health check that asks ZooKeeper.
services:
  zookeeper:
    image: wurstmeister/zookeeper
  kafka:
    image: wurstmeister/kafka
    depends_on: [zookeeper]
    ports: ["9092:9092"]
    environment:
      KAFKA_ADVERTISED_HOST_NAME: localhost
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_CREATE_TOPICS: "orders:1:1, prices:3:1:compact"
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
    healthcheck:
      test: ["CMD-SHELL", "$$KAFKA_HOME/bin/kafka-topics.sh --zookeeper zookeeper:2181 --list | grep prices"]
    volumes: ["data:/kafka"]
volumes:
  data:
