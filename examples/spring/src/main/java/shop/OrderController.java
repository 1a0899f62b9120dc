package shop;

import java.util.UUID;
import org.springframework.http.HttpStatus;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import tools.jackson.databind.json.JsonMapper;

@RestController
class OrderController {
    record NewOrder(String customer, String item) {}

    record Receipt(UUID id) {}

    record OrderPlaced(UUID orderId, String item) {}

    private final OrderRepository orders;
    private final OutboxRepository outbox;
    private final JsonMapper json;

    OrderController(OrderRepository orders, OutboxRepository outbox, JsonMapper json) {
        this.orders = orders;
        this.outbox = outbox;
        this.json = json;
    }

    /** Stores the order and its event in one transaction, so that there is never one without the other. */
    @PostMapping("/orders")
    @ResponseStatus(HttpStatus.CREATED)
    @Transactional
    public Receipt place(@RequestBody NewOrder request) {
        Order order = orders.save(new Order(request.customer(), request.item()));
        String event = json.writeValueAsString(new OrderPlaced(order.id(), request.item()));
        outbox.save(new OutboxEvent(order.id(), event));
        return new Receipt(order.id());
    }
}
