package shim;

import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtConstructor;
import javassist.CtField;
import javassist.CtMethod;
import javassist.Modifier;

/**
 * Writes changed copies of a few of Kafka's classes, which go before Kafka's jars on the class path. This is the complete list
 * of changes. None is to a test or to JUnit.
 *
 * <p>Usage: {@code Patch DIRECTORY gregor|kafka}
 */
public final class Patch {
    private static final ClassPool CLASSES = ClassPool.getDefault();

    public static void main(String[] arguments) throws Exception {
        String directory = arguments[0];
        preferDedicatedControllers().writeFile(directory);
        findConnectorsByManifest().writeFile(directory);
        if (arguments[1].equals("kafka")) {
            return;
        }

        hollow("kafka.server.BrokerServer").writeFile(directory);
        hollow("kafka.server.ControllerServer").writeFile(directory);
        allowSubclasses("org.apache.kafka.raft.KafkaRaftClient").writeFile(directory);
        reportFormatting().writeFile(directory);
        reportTeardown().writeFile(directory);
        disableUnreleasedVersions().writeFile(directory);
    }

    private static CtClass preferDedicatedControllers() throws Exception {
        CtClass extension = CLASSES.get("org.apache.kafka.common.test.junit.ClusterTestExtensions");
        extension.getDeclaredMethod("provideTestTemplateInvocationContexts")
            .insertAfter("$_ = shim.Runner.preferDedicatedControllers($_);");
        return extension;
    }

    /** Otherwise each Connect worker also scans every class of every jar, which takes most of a test's CPU time. */
    private static CtClass findConnectorsByManifest() throws Exception {
        CtClass config = CLASSES.get("org.apache.kafka.connect.runtime.WorkerConfig");
        config.getDeclaredMethod("pluginDiscovery")
            .setBody("return org.apache.kafka.connect.runtime.isolation.PluginDiscoveryMode.SERVICE_LOAD;");
        return config;
    }

    /** Every fixture of Kafka's starts its nodes as these classes. All their methods now call a {@link ServerStandIn}. */
    private static CtClass hollow(String name) throws Exception {
        CtClass server = CLASSES.get(name);
        server.addField(CtField.make("private shim.ServerStandIn standIn;", server));
        for (CtConstructor constructor : server.getDeclaredConstructors()) {
            constructor.setBody("{ super(); this.standIn = new shim.ServerStandIn($args); }");
        }
        for (CtMethod method : server.getDeclaredMethods()) {
            if (Modifier.isPublic(method.getModifiers()) && !Modifier.isStatic(method.getModifiers())) {
                method.setBody("{ return ($r) this.standIn.call(\"" + method.getName() + "\", $type, $args); }");
            }
        }
        return server;
    }

    /** An {@link Imitation} is a subclass. */
    private static CtClass allowSubclasses(String name) throws Exception {
        CtClass parent = CLASSES.get(name);
        parent.setModifiers(Modifier.clear(parent.getModifiers(), Modifier.FINAL));
        return parent;
    }

    private static CtClass reportFormatting() throws Exception {
        CtClass formatter = CLASSES.get("org.apache.kafka.metadata.storage.Formatter");
        formatter.getDeclaredMethod("run")
            .insertBefore("shim.Storage.onFormat(clusterId, nodeId, scramArguments, initialControllers, hasDynamicQuorum);");
        return formatter;
    }

    private static CtClass reportTeardown() throws Exception {
        CtClass kit = CLASSES.get("org.apache.kafka.common.test.KafkaClusterTestKit");
        kit.getDeclaredMethod("close").insertBefore("shim.GregorNode.onTeardown(nodes().clusterId());");
        return kit;
    }

    /** The tests ask this method whether to send the API versions that Kafka is still developing. */
    private static CtClass disableUnreleasedVersions() throws Exception {
        CtClass config = CLASSES.get("kafka.server.KafkaConfig");
        config.getDeclaredMethod("unstableApiVersionsEnabled").setBody("return Boolean.FALSE;");
        return config;
    }
}
