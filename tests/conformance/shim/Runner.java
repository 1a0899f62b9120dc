package shim;

import java.io.BufferedReader;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestDescriptor;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs tests with JUnit for the script {@code run}. Each line of the standard input has a class and some of its methods. The
 * standard output has these lines, whose fields are separated by tabs, and all other output goes to the standard error:
 *
 * <pre>
 * started METHOD                 for each variant of the method
 * finished METHOD NODES ERROR    NODES is the number of gregor nodes that ran; ERROR is empty if all variants passed
 * done                           after each line of the input
 * </pre>
 */
public final class Runner implements TestExecutionListener {
    private static final PrintStream EVENTS = System.out;

    private final String className;
    private final List<String> methods;
    private final Set<String> unfinished;
    private boolean hasAnyFailed;

    // The state of the running method.
    private final List<String> errors = new ArrayList<>();
    private int passedVariants;

    private Runner(String className, List<String> methods) {
        this.className = className;
        this.methods = methods;
        this.unfinished = new LinkedHashSet<>(methods);
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        System.setIn(InputStream.nullInputStream());
        System.setOut(System.err);

        // Kafka's own filter would leave out the tests that it has marked as flaky.
        Launcher launcher = LauncherFactory.create(LauncherConfig.builder().enablePostDiscoveryFilterAutoRegistration(false).build());
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split(" "));
            new Runner(words.get(0), words.subList(1, words.size())).run(launcher);
            GregorNode.killAll();
            EVENTS.println("done");
        }

        // Tests leave threads behind.
        Runtime.getRuntime().halt(0);
    }

    /**
     * Drops a test's variants with combined nodes if it has others. A test that stops a broker expects the controller to go on,
     * and gregor cannot stop one role of a process.
     */
    public static Stream<TestTemplateInvocationContext> preferDedicatedControllers(Stream<TestTemplateInvocationContext> variants) {
        List<TestTemplateInvocationContext> all = variants.toList();
        List<TestTemplateInvocationContext> dedicated =
            all.stream().filter(variant -> variant.getDisplayName(1).contains("Type=Raft-Isolated")).toList();
        return dedicated.isEmpty() ? all.stream() : dedicated.stream();
    }

    private void run(Launcher launcher) {
        PostDiscoveryFilter selected = test -> FilterResult.includedIf(isSelected(test));
        try {
            LauncherDiscoveryRequest request = LauncherDiscoveryRequestBuilder.request()
                .selectors(DiscoverySelectors.selectClass(className))
                .filters(selected)
                // As in Kafka's junit-platform.properties. Its fixtures read their parameters from the display name.
                .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}")
                .build();
            launcher.execute(request, this);
        } catch (RuntimeException | LinkageError error) {
            failClass(error);
        }

        for (String method : List.copyOf(unfinished)) {
            finish(method);
        }
    }

    private boolean isSelected(TestDescriptor test) {
        return test.getSource().orElse(null) instanceof MethodSource source
            && source.getClassName().equals(className)
            && methods.contains(source.getMethodName());
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (test.isTest() && test.getSource().orElse(null) instanceof MethodSource source) {
            System.err.println("=== " + className + "#" + source.getMethodName() + ": " + test.getDisplayName());
            EVENTS.println("started\t" + source.getMethodName());
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        boolean hasFailed = result.getStatus() == TestExecutionResult.Status.FAILED;
        if (!(test.getSource().orElse(null) instanceof MethodSource source)) {
            if (hasFailed) {
                failClass(result.getThrowable().orElseThrow());
            }
            return;
        }

        if (hasFailed) {
            errors.add(describe(result.getThrowable().orElseThrow()));
        } else if (test.isTest() && result.getStatus() == TestExecutionResult.Status.SUCCESSFUL) {
            passedVariants++;
        }

        boolean isVariant = test.getUniqueIdObject().getLastSegment().getType().equals("test-template-invocation");
        if (!isVariant) {
            finish(source.getMethodName());
        }
    }

    /** A failed setup fails the methods that did not run. A failed teardown fails all, unless a method's failure explains it. */
    private void failClass(Throwable error) {
        String description = describe(error);
        boolean isTeardown = unfinished.isEmpty();
        for (String method : isTeardown && !hasAnyFailed ? methods : List.copyOf(unfinished)) {
            errors.add(description);
            finish(method);
        }
    }

    private void finish(String method) {
        if (errors.isEmpty() && passedVariants == 0) {
            errors.add("JUnit skipped the test");
        }

        // A test may have caught the error of a gap, or not have noticed it. It has then not checked what it checks on Kafka.
        List<String> problems = new ArrayList<>(Gaps.take());
        if (!errors.isEmpty()) {
            problems.add(errors.get(0));
        } else if (!problems.isEmpty()) {
            problems.add("the assertions held");
        }

        String error = String.join("; ", problems).replaceAll("\\s+", " ");
        EVENTS.println(String.join("\t", "finished", method, String.valueOf(GregorNode.takeCount()), error));

        unfinished.remove(method);
        hasAnyFailed |= !errors.isEmpty();
        errors.clear();
        passedVariants = 0;
    }

    /** Logs the stack trace, and returns the error with its line in the test and its root cause. */
    private static String describe(Throwable error) {
        error.printStackTrace();
        String line = Stream.of(error.getStackTrace())
            .filter(frame -> String.valueOf(frame.getFileName()).matches(".*Test\\.(java|scala)"))
            .map(frame -> frame.getFileName() + ":" + frame.getLineNumber() + ": ")
            .findFirst()
            .orElse("");

        Throwable cause = error;
        while (cause.getCause() != null) {
            cause = cause.getCause();
        }
        return line + error + (error.toString().contains(cause.toString()) ? "" : ", caused by " + cause);
    }
}
