import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java producers for ../first_contact.sh: `new-topics BOOTSTRAP COUNT` and `resume BOOTSTRAP TOPIC FILE`. */
public final class FirstContact {
    private static final int RECORDS_PER_TOPIC = 50;

    private FirstContact() {}

    static KafkaProducer<String, String> producer(String boot) {
        Map<String, Object> config = Map.of("bootstrap.servers", boot, "enable.idempotence", true, "linger.ms", 0,
                "request.timeout.ms", 10000, "delivery.timeout.ms", 15000, "max.block.ms", 15000);
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    /** Writes to each topic as soon as it exists. Every second topic is created automatically. */
    static Void write(String boot, List<String> topics) throws Exception {
        var failures = new ConcurrentLinkedQueue<Exception>();
        try (var admin = Admin.create(Map.of("bootstrap.servers", boot)); var producer = producer(boot)) {
            for (int index = 0; index < topics.size(); index++) {
                String topic = topics.get(index);
                if (index % 2 == 0) admin.createTopics(List.of(new NewTopic(topic, 1, (short) 3))).all().get();
                for (int number = 0; number < RECORDS_PER_TOPIC; number++) {
                    producer.send(new ProducerRecord<>(topic, Integer.toString(number)), (metadata, error) -> {
                        if (error != null) failures.add(error);
                    });
                    // Force separate batches, so that several are in flight when the leader receives the first.
                    LockSupport.parkNanos(500_000);
                }
            }
        }
        if (!failures.isEmpty()) throw new IllegalStateException(failures.size() + " sends failed", failures.peek());
        return null;
    }

    static Void read(String boot, List<String> topics) {
        Map<String, List<Integer>> values = new HashMap<>();
        try (var consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", boot), new StringDeserializer(), new StringDeserializer())) {
            var partitions = topics.stream().map(topic -> new TopicPartition(topic, 0)).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            long deadline = System.nanoTime() + 30_000_000_000L;
            while (partitions.stream().anyMatch(tp -> consumer.position(tp) < ends.get(tp)) && System.nanoTime() < deadline) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    values.computeIfAbsent(record.topic(), topic -> new ArrayList<>()).add(Integer.valueOf(record.value()));
                }
            }
        }
        var expected = IntStream.range(0, RECORDS_PER_TOPIC).boxed().toList();
        var wrong = topics.stream().filter(topic -> !expected.equals(values.get(topic))).toList();
        if (wrong.isEmpty()) return null;
        throw new IllegalStateException(wrong.size() + " topics differ; " + wrong.get(0) + " contains " + values.get(wrong.get(0)));
    }

    static void resume(String boot, String topic, Path signal) throws Exception {
        try (var producer = producer(boot)) {
            for (int number = 0; number < 5; number++) producer.send(new ProducerRecord<>(topic, "before-" + number)).get();
            System.out.println("paused");
            while (!Files.exists(signal)) Thread.sleep(50);
            for (int number = 0, failures = 0; number < 10 && failures < 2; number++) {
                String value = "after-" + number;
                try {
                    producer.send(new ProducerRecord<>(topic, value)).get();
                    System.out.println("acknowledged " + value);
                } catch (ExecutionException | KafkaException error) {
                    failures++;
                    System.out.println("failed " + value + ": " + error);
                }
            }
        }
    }

    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "new-topics" -> {
                var topics = IntStream.range(0, Integer.parseInt(args[2])).mapToObj(number -> "new-java-" + number).toList();
                Client.attempt("java writes to " + args[2] + " new topics with linger.ms=0, and no send fails", () -> write(args[1], topics));
                Client.attempt("each new topic contains all of its records, once and in order", () -> read(args[1], topics));
            }
            case "resume" -> resume(args[1], args[2], Path.of(args[3]));
            default -> throw new IllegalArgumentException(args[0]);
        }
    }
}
