import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The command `transact` of ../python/client.py. The consumer is a member of a classic group. */
final class Session {
    private final String boot;
    private final String name;
    private final String source;
    private final KafkaProducer<String, String> producer;
    private KafkaConsumer<String, String> consumer;

    Session(String boot, String name, String timeoutMs, String source) {
        this.boot = boot;
        this.name = name;
        this.source = source;
        Map<String, Object> config = Map.of("bootstrap.servers", boot, "transactional.id", name, "transaction.timeout.ms", timeoutMs);
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
    }

    void run() throws IOException {
        System.out.println("ok");
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            List<String> words = List.of(line.split(" "));
            try {
                System.out.println("ok" + execute(words.get(0), words.subList(1, words.size())));
            } catch (Exception error) { // The caller decides how to recover.
                System.out.println(("error " + error + (error.getCause() == null ? "" : " " + error.getCause())).replace('\n', ' '));
            }
        }
    }

    private String execute(String command, List<String> arguments) throws Exception {
        switch (command) {
            case "begin" -> producer.beginTransaction();
            case "send" -> send(arguments.get(0), arguments.subList(1, arguments.size()));
            case "poll" -> {
                return poll(arguments.get(0));
            }
            case "offsets" -> sendOffsets(arguments);
            case "commit" -> producer.commitTransaction();
            case "abort" -> abort();
            default -> throw new IllegalArgumentException(command);
        }
        return "";
    }

    private void send(String topic, List<String> values) throws Exception {
        List<Future<?>> sent = new ArrayList<>();
        for (String value : values) {
            String[] parts = value.split(":");
            sent.add(producer.send(new ProducerRecord<>(topic, Integer.valueOf(parts[0]), null, parts[1])));
        }
        for (Future<?> one : sent) one.get();
    }

    /** The first call creates the consumer, because `max.poll.records` is fixed from then on. */
    private String poll(String count) {
        if (consumer == null) {
            Map<String, Object> config = Map.of("bootstrap.servers", boot, "group.id", name, "session.timeout.ms", 6000,
                    "isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false,
                    "heartbeat.interval.ms", 500, "max.poll.records", count);
            consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(source));
        }
        var result = new StringBuilder();
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
            result.append(" " + record.partition() + ":" + record.offset() + ":" + record.value());
        }
        return result.toString();
    }

    private void sendOffsets(List<String> offsets) {
        Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
        for (String offset : offsets) {
            String[] parts = offset.split(":");
            positions.put(new TopicPartition(source, Integer.parseInt(parts[0])), new OffsetAndMetadata(Long.parseLong(parts[1])));
        }
        producer.sendOffsetsToTransaction(positions, consumer.groupMetadata());
    }

    private void abort() {
        producer.abortTransaction();
        if (consumer == null) return;
        var committed = consumer.committed(consumer.assignment());
        for (TopicPartition partition : consumer.assignment()) {
            consumer.seek(partition, committed.get(partition) == null ? 0 : committed.get(partition).offset());
        }
    }
}
