import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** python/share_worker.py with Kafka's Java client. It also renews the lock of every seventh record once. */
public final class ShareWorker {
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", arguments[0],
                "group.id", arguments[1],
                "share.acknowledgement.mode", "explicit",
                "share.acquire.mode", "record_limit",
                "max.poll.records", 20);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(arguments[2]));
        Set<String> renewed = new HashSet<>();
        while (true) {
            Map<Integer, List<String>> accepted = new HashMap<>();
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                short count = record.deliveryCount().orElseThrow();
                if (!renewed.remove(record.value())) {
                    System.out.println("delivered " + record.value() + " " + count);
                    if (record.offset() % 7 == 0) {
                        renewed.add(record.value());
                        consumer.acknowledge(record, AcknowledgeType.RENEW);
                        continue;
                    }
                }
                AcknowledgeType type = decide(record.value(), count);
                consumer.acknowledge(record, type);
                if (type == AcknowledgeType.ACCEPT) {
                    System.out.println("accepted " + record.value() + " " + count);
                    accepted.computeIfAbsent(record.partition(), index -> new ArrayList<>())
                            .add(record.value() + " " + count);
                }
            }
            consumer.commitSync().forEach((tp, error) -> {
                if (error.isEmpty()) {
                    accepted.getOrDefault(tp.partition(), List.of())
                            .forEach(it -> System.out.println("confirmed " + it));
                }
            });
        }
    }

    private static AcknowledgeType decide(String value, short count) {
        if (value.startsWith("invalid")) {
            return AcknowledgeType.REJECT;
        }
        boolean fails = value.startsWith("poison") || value.startsWith("flaky") && count == 1;
        return fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
    }
}
