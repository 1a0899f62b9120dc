package shop;

import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;

/** Sends the events of the outbox. After an exception, the next call starts again with the rows that remain. */
@Component
class OutboxRelay {
    private final OutboxRepository outbox;
    private final KafkaTemplate<String, String> kafka;

    OutboxRelay(OutboxRepository outbox, KafkaTemplate<String, String> kafka) {
        this.outbox = outbox;
        this.kafka = kafka;
    }

    @Scheduled(fixedDelay = 500)
    void sendEvents() {
        for (OutboxEvent event : outbox.findFirst100ByOrderById()) {
            kafka.send("orders", event.key(), event.payload());
            outbox.delete(event);
        }
    }
}
