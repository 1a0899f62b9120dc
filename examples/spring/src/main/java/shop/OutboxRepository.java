package shop;

import java.util.List;
import org.springframework.data.repository.CrudRepository;

interface OutboxRepository extends CrudRepository<OutboxEvent, Long> {
    List<OutboxEvent> findFirst100ByOrderById();
}
