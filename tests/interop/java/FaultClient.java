import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs the methods of `Librdkafka` in ../test_faults.py with Kafka's Java client. Each line of stdin is a method and
 * its arguments, and each line of stdout is a result: "ok", a value, or the class of an exception.
 */
public final class FaultClient {
    private KafkaProducer<String, String> producer;
    private KafkaConsumer<String, String> consumer;
    private Future<?> delivery;

    public static void main(String[] arguments) throws Exception {
        FaultClient client = new FaultClient();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            try {
                System.out.println(client.run(line.split(" ")));
            } catch (ExecutionException | KafkaException error) {
                error.printStackTrace();
                Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
                System.out.println(cause.getClass().getSimpleName());
            }
        }
    }

    private String run(String[] words) throws Exception {
        switch (words[0]) {
            case "producer" ->
                    producer = new KafkaProducer<>(config(words), new StringSerializer(), new StringSerializer());
            case "send" ->
                    delivery = producer.send(new ProducerRecord<>(words[1], Integer.valueOf(words[2]), null, words[3]));
            case "delivery" -> delivery.get();
            case "progress" -> {
                return delivery.isDone() ? "done" : "pending";
            }
            case "begin" -> {
                producer.initTransactions();
                producer.beginTransaction();
            }
            case "commit_transaction" -> producer.commitTransaction();
            case "consumer" -> {
                Map<String, Object> config = config(words);
                config.put("max.poll.records", 1);
                consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
            }
            case "subscribe" -> consumer.subscribe(List.of(words[1]));
            case "assign" -> consumer.assign(List.of(new TopicPartition(words[1], Integer.parseInt(words[2]))));
            case "receive" -> {
                var records = consumer.poll(Duration.ofSeconds(60));
                return records.isEmpty() ? "nothing" : records.iterator().next().value();
            }
            case "commit" -> consumer.commitSync();
            case "close" -> close();
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "ok";
    }

    private void close() {
        if (producer != null) {
            producer.close(Duration.ZERO);
        }
        if (consumer != null) {
            consumer.close();
        }
        producer = null;
        consumer = null;
    }

    private static Map<String, Object> config(String[] words) {
        Map<String, Object> config = new HashMap<>();
        for (int at = 1; at < words.length; at++) {
            config.put(words[at].split("=")[0], words[at].split("=")[1]);
        }
        return config;
    }
}
