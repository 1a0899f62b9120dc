package gregor.junit;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.AfterTestExecutionCallback;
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
 * Gives tests a cluster, as a parameter of type {@link Gregor} and in place of the brokers that Spring's
 * properties name.
 *
 * <p>All tests with the same options share one cluster, which stops with the JVM. They run one at a time, because a
 * fault affects every client. After each test, and before its {@code @AfterEach} methods, the cluster is healed, and a
 * request fault that never fired fails the test.
 */
public final class GregorExtension implements BeforeAllCallback, TestInstancePreConstructCallback, BeforeEachCallback,
        AfterTestExecutionCallback, AfterEachCallback, AfterAllCallback, ParameterResolver {
    private static final Namespace NAMESPACE = Namespace.create(GregorExtension.class);
    // No shutdown hook stops these clusters, because Spring's own hook needs them to close its clients.
    private static final Map<List<String>, Gregor> CLUSTERS = new ConcurrentHashMap<>();

    private final ClusterOptions options;

    /** Uses {@link ClusterOptions#defaults}. This is the constructor for {@code @ExtendWith}. */
    public GregorExtension() {
        this(ClusterOptions.defaults());
    }

    /** Uses a cluster with these options. This is the constructor for a static {@code @RegisterExtension} field. */
    public GregorExtension(ClusterOptions options) {
        this.options = options;
    }

    /** Returns the cluster, and starts it if necessary. Use it where JUnit does not resolve parameters. */
    public Gregor cluster() {
        List<String> key = Program.variable("GREGOR_HTTP") == null ? options.serveArguments() : options.arguments;
        return CLUSTERS.computeIfAbsent(key, _ -> Gregor.start(options));
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        SpringProperties.export(context.getRequiredTestClass(), cluster());
    }

    /** With {@code Lifecycle.PER_CLASS}, Spring starts the application before {@link #beforeAll}. */
    @Override
    public void preConstructTestInstance(TestInstanceFactoryContext factory, ExtensionContext context) {
        SpringProperties.export(factory.getTestClass(), cluster());
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        context.getStore(NAMESPACE).put(this, new Lease(cluster()));
    }

    /** Ends the faults early, so that {@code @AfterEach} methods close their clients on a healthy cluster. */
    @Override
    public void afterTestExecution(ExtensionContext context) {
        context.getStore(NAMESPACE).get(this, Lease.class).endFaults(!isAborted(context));
    }

    /** The methods around the test may have injected faults too. */
    @Override
    public void afterEach(ExtensionContext context) {
        Lease lease = context.getStore(NAMESPACE).remove(this, Lease.class);
        if (lease == null) {
            return;
        }
        boolean hasFailed = context.getExecutionException().isPresent() && !isAborted(context);
        try (lease) {
            try {
                lease.endFaults(!isAborted(context));
            } catch (GregorException error) {
                hasFailed = true;
                throw error;
            } finally {
                if (hasFailed) {
                    System.err.println(context.getDisplayName() + " failed: " + lease.logsNote());
                }
            }
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        SpringProperties.release(context.getRequiredTestClass());
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Gregor.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return cluster();
    }

    private static boolean isAborted(ExtensionContext context) {
        return context.getExecutionException().orElse(null) instanceof TestAbortedException;
    }
}
