package shop;

import static org.mockito.Mockito.timeout;
import static org.mockito.Mockito.verify;

import gregor.junit.ClusterOptions;
import gregor.junit.GregorExtension;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.bean.override.mockito.MockitoBean;

/** A test that has moved from EmbeddedKafka. */
@SpringBootTest
@DirtiesContext
class BillingTest {
    @RegisterExtension
    static final GregorExtension GREGOR = new GregorExtension(ClusterOptions.nodes(1).property("num.partitions", 2));

    @Autowired Checkout checkout;
    @MockitoBean Payments payments;

    @Test
    void orderIsCharged() {
        checkout.place("first");

        verify(payments, timeout(30_000)).charge("first");
    }
}
