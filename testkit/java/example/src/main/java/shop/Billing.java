package shop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.stereotype.Service;

@Service
class Billing {
    private final Payments payments;
    // A real service keeps these in its database.
    private final Set<String> charged = ConcurrentHashMap.newKeySet();

    Billing(Payments payments) {
        this.payments = payments;
    }

    @KafkaListener(topics = "${shop.topic}", groupId = "${shop.group}")
    void onOrder(String order) {
        if (!charged.contains(order)) {
            payments.charge(order);
            charged.add(order);
        }
    }
}
