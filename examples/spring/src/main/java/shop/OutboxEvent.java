package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.util.UUID;

/** An event that is yet to be sent. */
@Entity
@Table(name = "outbox")
class OutboxEvent {
    @Id
    @GeneratedValue(strategy = GenerationType.IDENTITY)
    private Long id;
    private UUID orderId;
    private String payload;

    protected OutboxEvent() {}

    OutboxEvent(UUID orderId, String payload) {
        this.orderId = orderId;
        this.payload = payload;
    }

    String key() {
        return orderId.toString();
    }

    String payload() {
        return payload;
    }
}
