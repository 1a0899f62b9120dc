package gregor.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.Environment;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.TestContextManager;
import org.springframework.test.context.TestPropertySource;

/** The example tests the clients that Spring Boot makes of these properties. */
@Timeout(300)
class SpringTest {
    private static final String PRODUCER = "spring.kafka.producer.bootstrap-servers";
    private static final String CONSUMER = "spring.kafka.consumer.bootstrap-servers";

    @Configuration
    static class Application {}

    @ContextConfiguration(classes = Application.class)
    @TestPropertySource(properties = PRODUCER + "=inline:9092")
    static class WithoutCluster {
        @DynamicPropertySource
        static void addAddress(DynamicPropertyRegistry registry) {
            registry.add(CONSUMER, () -> "dynamic:9092");
        }
    }

    @ExtendWith(GregorExtension.class)
    static class WithCluster extends WithoutCluster {
        class Inner {}
    }

    static class Subclass extends WithCluster {}

    static class WithOtherCluster extends WithoutCluster {
        @RegisterExtension
        static final GregorExtension GREGOR = new GregorExtension(ClusterOptions.nodes(1));
    }

    @Test
    void clusterPrecedesPropertiesOfTest() {
        String addresses = new GregorExtension().cluster().bootstrapServers();
        assertEquals(List.of(addresses, addresses), addressesIn(WithCluster.class));
    }

    @Test
    void classWithoutExtensionKeepsItsProperties() {
        addressesIn(WithCluster.class);
        assertEquals(List.of("inline:9092", "dynamic:9092"), addressesIn(WithoutCluster.class));
    }

    @Test
    void contextIsSharedOnlyOnSameCluster() {
        assertEquals(customizerOf(WithCluster.class), customizerOf(Subclass.class));
        assertEquals(customizerOf(WithCluster.class), customizerOf(WithCluster.Inner.class));
        assertNotEquals(addressesIn(WithCluster.class), addressesIn(WithOtherCluster.class));
    }

    @Test
    void systemPropertiesAreRestoredAfterLastClass() {
        Gregor gregor = new GregorExtension().cluster();
        System.setProperty(PRODUCER, "earlier:9092");
        try {
            SpringProperties.export(WithCluster.class, gregor);
            SpringProperties.export(WithCluster.Inner.class, gregor);
            SpringProperties.release(WithCluster.Inner.class);
            assertEquals(gregor.bootstrapServers(), System.getProperty(PRODUCER));

            SpringProperties.release(WithCluster.class);
            assertEquals("earlier:9092", System.getProperty(PRODUCER));
            assertNull(System.getProperty(CONSUMER));
        } finally {
            System.clearProperty(PRODUCER);
        }
    }

    private static List<String> addressesIn(Class<?> testClass) {
        Environment environment =
                new TestContextManager(testClass).getTestContext().getApplicationContext().getEnvironment();
        return List.of(environment.getProperty(PRODUCER), environment.getProperty(CONSUMER));
    }

    private static ContextCustomizer customizerOf(Class<?> testClass) {
        return new SpringCustomizerFactory().createContextCustomizer(testClass, List.of());
    }
}
