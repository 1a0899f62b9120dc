package shim;

import java.io.File;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtMethod;
import javassist.Modifier;
import javassist.NotFoundException;
import javassist.bytecode.AnnotationsAttribute;

/**
 * Prints the tests that start a cluster, one on each line: the jar, the class and the method. It leaves out those that Kafka has
 * disabled.
 *
 * <p>Usage: {@code Inventory JAR...}
 */
public final class Inventory {
    /** In a class that refers to one of these, every test has a cluster. */
    private static final List<String> FIXTURES =
        List.of("QuorumTestHarness", "KafkaClusterTestKit", "EmbeddedKafkaCluster", "EmbeddedConnect");

    public static void main(String[] jars) throws Exception {
        for (String jar : jars) {
            for (JarEntry entry : Collections.list(new JarFile(jar).entries())) {
                if (!entry.getName().matches(".*Tests?\\.class")) {
                    continue;
                }
                String name = entry.getName().replace(".class", "").replace('/', '.');
                for (String method : clusterTests(ClassPool.getDefault().get(name))) {
                    System.out.println(String.join("\t", new File(jar).getName(), name, method));
                }
            }
        }
    }

    private static Set<String> clusterTests(CtClass testClass) {
        if (Modifier.isAbstract(testClass.getModifiers()) || testClass.hasAnnotation("org.junit.jupiter.api.Disabled")) {
            return Set.of();
        }

        Set<String> declared = new HashSet<>();
        Set<String> withOwnCluster = new TreeSet<>();
        Set<String> plain = new TreeSet<>();
        boolean hasFixture = false;
        for (CtClass ancestor = testClass; ancestor != null; ancestor = superclass(ancestor)) {
            String references = ancestor.getClassFile2().getConstPool().getClassNames().toString();
            hasFixture |= FIXTURES.stream().anyMatch(references::contains);

            for (CtMethod method : ancestor.getDeclaredMethods()) {
                boolean isOverridden = !declared.add(method.getName() + method.getSignature());
                String annotations = String.valueOf(method.getMethodInfo2().getAttribute(AnnotationsAttribute.visibleTag));
                if (isOverridden || annotations.contains("jupiter.api.Disabled")) {
                    continue;
                }
                if (annotations.contains("api.ClusterTest") || annotations.contains("api.ClusterTemplate")) {
                    withOwnCluster.add(method.getName());
                } else if (annotations.contains("jupiter.api.Test") || annotations.contains("ParameterizedTest")) {
                    plain.add(method.getName());
                }
            }
        }

        // Beside tests with @ClusterTest, the plain ones are unit tests.
        return withOwnCluster.isEmpty() && hasFixture ? plain : withOwnCluster;
    }

    /** Some unit tests extend a class of a jar that is not fetched. */
    private static CtClass superclass(CtClass subclass) {
        try {
            return subclass.getSuperclass();
        } catch (NotFoundException absent) {
            return null;
        }
    }
}
