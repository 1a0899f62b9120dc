package shop;

import static java.util.concurrent.TimeUnit.SECONDS;

import gregor.junit.GregorExtension;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;

/** A test that has moved from Testcontainers. */
@SpringBootTest
@DirtiesContext
@ExtendWith(GregorExtension.class)
class CheckoutTest {
    @Autowired Checkout checkout;

    @Test
    void orderIsStored() throws Exception {
        checkout.place("first").get(30, SECONDS);
    }
}
