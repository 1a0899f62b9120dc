# A plug-in, keys that only Confluent has, and a command that calls the image's start script.
services:
  zookeeper:
    image: confluentinc/cp-zookeeper:7.5.0
    environment:
      ZOOKEEPER_CLIENT_PORT: 2181
  kafka:
    image: confluentinc/cp-server:7.5.0
    depends_on: [zookeeper]
    hostname: broker
    command: ["bash", "-c", "echo starting && exec /etc/confluent/docker/run"]
    environment:
      KAFKA_BROKER_ID: 101
      KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:9092
      KAFKA_METRIC_REPORTERS: io.confluent.metrics.reporter.ConfluentMetricsReporter
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_JMX_PORT: 9101
      KAFKA_LOG4J_LOGGERS: kafka.controller=WARN,state.change.logger=INFO
      CONFLUENT_METRICS_REPORTER_BOOTSTRAP_SERVERS: broker:9092
    healthcheck:
      test: cub kafka-ready -b broker:9092 1 20
    volumes: ["data:/var/lib/kafka/data"]
volumes:
  data:
