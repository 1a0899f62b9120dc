import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Exactly once with the Java client. It exits after any error. Each of these arguments plants a mistake:
 *
 * <ul>
 *   <li>`--last-offset` duplicates records after a restart: it commits the offset of the last record, not the next one.
 *   <li>`--default-isolation` processes aborted input: the default `isolation.level` is `read_uncommitted`.
 * </ul>
 *
 * <p>An argument `KEY=VALUE` is a property of both clients.
 */
public final class TransactionalRelay {
    private TransactionalRelay() {}

    public static void main(String[] args) {
        var mistakes = List.of(args);
        var common = new HashMap<String, Object>(Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS")));
        var properties = mistakes.stream().map(it -> it.split("=", 2)).filter(it -> it.length == 2);
        properties.forEach(it -> common.put(it[0], it[1]));
        var config = new HashMap<>(common);
        config.put("group.id", "service");
        config.put("auto.offset.reset", "earliest");
        config.put("enable.auto.commit", false);
        if (!mistakes.contains("--default-isolation")) {
            config.put("isolation.level", "read_committed");
        }
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        var id = "service-" + System.getenv("GREGOR_INSTANCE");
        var producerConfig = new HashMap<>(common);
        producerConfig.put("transactional.id", id);
        var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        consumer.subscribe(List.of("in"));

        while (true) {
            var records = consumer.poll(Duration.ofMillis(200));
            if (records.isEmpty()) {
                continue;
            }
            producer.beginTransaction();
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            for (var record : records) {
                producer.send(new ProducerRecord<>("out", record.key(), "done " + record.value()));
                var offset = mistakes.contains("--last-offset") ? record.offset() : record.offset() + 1;
                offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(offset));
            }
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            producer.commitTransaction();
        }
    }
}
