package shop;

import java.util.concurrent.CompletableFuture;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.stereotype.Service;

@Service
class Checkout {
    private final KafkaTemplate<String, String> kafka;
    private final String topic;

    Checkout(KafkaTemplate<String, String> kafka, @Value("${shop.topic}") String topic) {
        this.kafka = kafka;
        this.topic = topic;
    }

    /** Returns a future that completes when the order is stored. */
    CompletableFuture<?> place(String order) {
        return kafka.send(topic, order);
    }
}
