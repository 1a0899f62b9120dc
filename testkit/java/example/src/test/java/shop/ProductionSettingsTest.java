package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.mockito.Mockito.timeout;
import static org.mockito.Mockito.verify;

import gregor.junit.Gregor;
import gregor.junit.GregorExtension;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.kafka.autoconfigure.KafkaProperties;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.bean.override.mockito.MockitoBean;

/** The application keeps the addresses and the protocol that it has in production, and still uses the test's cluster. */
@SpringBootTest(properties = {
    "shop.topic=production-orders",
    "shop.group=production-billing",
    "spring.kafka.security.protocol=SASL_SSL",
    "spring.kafka.producer.bootstrap-servers=kafka.invalid:9092",
    "spring.kafka.producer.security.protocol=SSL",
    "spring.kafka.consumer.bootstrap-servers[0]=kafka.invalid:9092",
    "spring.kafka.admin.properties.bootstrap.servers=kafka.invalid:9092",
    "spring.kafka.streams.properties[bootstrap.servers]=kafka.invalid:9092",
})
@DirtiesContext
@ExtendWith(GregorExtension.class)
class ProductionSettingsTest {
    @Autowired Checkout checkout;
    @Autowired KafkaAdmin admin;
    @Autowired KafkaProperties properties;
    @MockitoBean Payments payments;

    @Test
    void everyClientUsesCluster(Gregor gregor) throws Exception {
        checkout.place("first").get(30, SECONDS);

        verify(payments, timeout(30_000)).charge("first");
        assertThat(admin.describeTopics("production-orders")).hasSize(1);
        assertThat(properties.buildStreamsProperties()).containsEntry("bootstrap.servers", gregor.bootstrapServers());
    }
}
