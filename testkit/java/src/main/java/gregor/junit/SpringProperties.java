package gregor.junit;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** The properties that lead all of Spring's Kafka clients to a cluster. This class needs no class of Spring. */
final class SpringProperties {
    /** Spring Boot prefers a property of one kind of client to the common one, so each needs a value. */
    private static final List<String> CLIENTS = List.of("spring.kafka.", "spring.kafka.producer.",
            "spring.kafka.consumer.", "spring.kafka.admin.", "spring.kafka.streams.");
    private static final List<String> BINDERS =
            List.of("spring.cloud.stream.kafka.binder.", "spring.cloud.stream.kafka.streams.binder.");

    /** The test classes that are running and use the system properties. */
    private static final Set<Class<?>> TEST_CLASSES = new HashSet<>();
    /** The earlier value of each system property that is set, or null if it had none. */
    private static final Map<String, String> REPLACED = new HashMap<>();

    private SpringProperties() {}

    /** Returns the addresses and the security settings of a cluster, under each name that Spring has for them. */
    static Map<String, String> of(Gregor gregor) {
        // Without a protocol, the application would keep the TLS or the login that it has in production.
        Map<String, String> client = new HashMap<>(Map.of("security.protocol", "PLAINTEXT"));
        gregor.clientProperties().forEach((name, value) -> client.put(name, value.toString()));

        Map<String, String> properties = new HashMap<>();
        for (String prefix : CLIENTS) {
            properties.put(prefix + "bootstrap-servers", gregor.bootstrapServers());
            properties.put(prefix + "security.protocol", client.get("security.protocol"));
            client.forEach((name, value) -> properties.put(prefix + "properties." + name, value));
        }

        // A binder refuses addresses in its `configuration`.
        client.remove("bootstrap.servers");
        for (String prefix : BINDERS) {
            properties.put(prefix + "brokers", gregor.bootstrapServers());
            client.forEach((name, value) -> properties.put(prefix + "configuration." + name, value));
        }
        return properties;
    }

    /** Sets them as system properties, for an application that a test starts itself. */
    static synchronized void export(Class<?> testClass, Gregor gregor) {
        Map<String, String> properties = of(gregor);
        restoreSystemProperties();
        properties.forEach((name, value) -> REPLACED.put(name, System.setProperty(name, value)));
        TEST_CLASSES.add(testClass);
    }

    /** Restores the system properties after the last class that uses them, because the next may use another Kafka. */
    static synchronized void release(Class<?> testClass) {
        TEST_CLASSES.remove(testClass);
        if (TEST_CLASSES.isEmpty()) {
            restoreSystemProperties();
        }
    }

    private static void restoreSystemProperties() {
        REPLACED.forEach((name, value) -> {
            if (value == null) {
                System.clearProperty(name);
            } else {
                System.setProperty(name, value);
            }
        });
        REPLACED.clear();
    }
}
