package gregor.junit;

import java.net.DatagramSocket;
import java.net.SocketException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestInstanceFactoryContext;
import org.junit.jupiter.api.extension.TestInstancePreConstructCallback;
import org.opentest4j.TestAbortedException;

/**
 * Gives tests a cluster, as a parameter of type {@link Gregor} and in Spring Boot's {@code spring.kafka} properties.
 *
 * <p>All tests with the same options share one cluster, which stops with the JVM. They run one at a time, because a
 * fault affects every client. After each test the cluster is healed, and a request fault that never fired fails the
 * test.
 */
public final class GregorExtension implements BeforeAllCallback, TestInstancePreConstructCallback, BeforeEachCallback,
        AfterEachCallback, ParameterResolver {
    private static final Namespace NAMESPACE = Namespace.create(GregorExtension.class);
    // No shutdown hook stops these clusters, because Spring's own hook needs them to close its clients.
    private static final Map<List<String>, Gregor> CLUSTERS = new ConcurrentHashMap<>();
    private static final Map<String, String> SPRING_PROPERTIES = new HashMap<>();

    private final ClusterOptions options;

    /** Uses three nodes. This is the constructor for {@code @ExtendWith}. */
    public GregorExtension() {
        this(ClusterOptions.nodes(3));
    }

    /** Uses a cluster with these options. This is the constructor for a static {@code @RegisterExtension} field. */
    public GregorExtension(ClusterOptions options) {
        this.options = options;
    }

    /** Returns the cluster, and starts it if necessary. Use it where JUnit does not resolve parameters. */
    public Gregor cluster() {
        List<String> key = Program.variable("GREGOR_HTTP") == null ? options.arguments : List.of();
        return CLUSTERS.computeIfAbsent(key, unused -> Gregor.start(options));
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        configureSpring(cluster());
    }

    /** With {@code Lifecycle.PER_CLASS}, Spring starts the application before {@link #beforeAll}. */
    @Override
    public void preConstructTestInstance(TestInstanceFactoryContext factory, ExtensionContext context) {
        configureSpring(cluster());
    }

    @Override
    public void beforeEach(ExtensionContext context) throws SocketException, InterruptedException {
        context.getStore(NAMESPACE).put(this, cluster().lock());
    }

    @Override
    public void afterEach(ExtensionContext context) {
        DatagramSocket lock = context.getStore(NAMESPACE).remove(this, DatagramSocket.class);
        if (lock == null) {
            return;
        }
        Throwable failure = context.getExecutionException().orElse(null);
        try (lock) {
            List<String> unfired = cluster().endFaults();
            if (failure instanceof TestAbortedException) {
                return;
            }
            if (!unfired.isEmpty()) {
                throw new AssertionError("a fault never fired: " + String.join("; ", unfired) + "\n" + logsNote());
            }
            if (failure != null) {
                System.err.println(context.getDisplayName() + " failed: " + logsNote());
            }
        } catch (GregorException error) {
            System.err.println(context.getDisplayName() + " failed: " + logsNote());
            throw error;
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Gregor.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return cluster();
    }

    private String logsNote() {
        try {
            return "gregor's logs are in " + cluster().saveLogs();
        } catch (GregorException error) {
            return "gregor's logs were not saved: " + error.getMessage();
        }
    }

    /** Sets system properties, which take precedence over application.properties and need no class of Spring. */
    private static synchronized void configureSpring(Gregor gregor) {
        Map<String, String> wanted = new HashMap<>();
        gregor.clientProperties().forEach((name, value) -> wanted.put(
                name.equals("bootstrap.servers") ? "spring.kafka.bootstrap-servers" : "spring.kafka.properties." + name,
                value.toString()));
        SPRING_PROPERTIES.keySet().stream().filter(name -> !wanted.containsKey(name)).forEach(System::clearProperty);
        SPRING_PROPERTIES.clear();
        SPRING_PROPERTIES.putAll(wanted);
        wanted.forEach(System::setProperty);
    }
}
