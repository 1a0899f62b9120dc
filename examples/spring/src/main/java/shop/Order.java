package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.util.UUID;

@Entity
@Table(name = "orders")
class Order {
    @Id
    @GeneratedValue(strategy = GenerationType.UUID)
    private UUID id;
    private String customer;
    private String item;

    protected Order() {}

    Order(String customer, String item) {
        this.customer = customer;
        this.item = item;
    }

    UUID id() {
        return id;
    }
}
