package shim;

import java.io.File;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import scala.jdk.javaapi.CollectionConverters;

/** The properties file of a gregor node: the test's own properties, and what a separate process needs in addition. */
final class NodeProperties {
    /** The name of the port with the node's metrics. */
    static final String HTTP = "HTTP";
    private static final String SHIM_LISTENER = "SHIM";
    private static final String SHIM_USER = "shim";
    private static final List<String> LISTENER_KEYS = List.of("listeners", "advertised.listeners");

    final Properties values = new Properties();
    /** Where the shim sends its requests to a broker. */
    int shimPort;
    /** The user as which the shim logs in there, or null. */
    String shimUser;
    boolean needsRelay;

    private final GregorNode node;

    NodeProperties(GregorNode node) throws Exception {
        this.node = node;
        node.config.originals().forEach((key, value) -> {
            if (value != null) {
                values.put(key, toText(value));
            }
        });

        choosePorts();
        passOnStateOfJvm();
        replacePlugIns();
        admitShim();
    }

    private static String toText(Object value) {
        if (value instanceof Password password) {
            return password.value();
        }
        if (value instanceof Class<?> plugIn) {
            return plugIn.getName();
        }
        if (value instanceof Collection<?> list) {
            return list.stream().map(String::valueOf).collect(Collectors.joining(","));
        }
        return value.toString();
    }

    private String get(String key) {
        return values.getProperty(key, "");
    }

    private void append(String key, String separator, String element) {
        values.merge(key, element, (before, added) -> before + separator + added);
    }

    /** Replaces each port 0. The fixtures need a node's ports before it is ready. */
    private void choosePorts() throws Exception {
        for (String key : LISTENER_KEYS) {
            if (!values.containsKey(key)) {
                continue;
            }
            List<String> listeners = new ArrayList<>();
            for (String listener : get(key).trim().split("\\s*,\\s*")) {
                String name = listener.substring(0, listener.indexOf(':')).toUpperCase();
                int portStart = listener.lastIndexOf(':') + 1;
                int port = Integer.parseInt(listener.substring(portStart));
                if (port == 0 || key.equals("listeners")) {
                    port = node.port(name, port);
                }
                node.firstPort.complete(port);
                listeners.add(listener.substring(0, portStart) + port);
            }
            values.put(key, String.join(",", listeners));
        }

        if (get("controller.quorum.voters").endsWith(":0")) {
            List<String> voters = new ArrayList<>();
            node.shared.controllerQuorumVotersFuture().get().forEach((id, address) -> voters.add(id + "@localhost:" + address.getPort()));
            values.put("controller.quorum.voters", String.join(",", voters));
        }
        values.put("gregor.http.listener", "127.0.0.1:" + node.port(HTTP, 0));
    }

    private void passOnStateOfJvm() {
        // Otherwise the controllers of all tests would share the default directory.
        if (!values.containsKey("log.dirs") && !values.containsKey("log.dir")) {
            values.put("log.dirs", node.config.metadataLogDir());
        }

        String jaasFile = System.getProperty("java.security.auth.login.config");
        if (jaasFile != null && new File(jaasFile).exists()) {
            values.put("java.security.auth.login.config", jaasFile);
        }
    }

    /** gregor loads no Java plug-ins. Whole classes of tests have one of these three, whose effect a configuration can have too. */
    private void replacePlugIns() {
        // A persister that stores no state of share groups, and so needs no brokers for its topic.
        if ("".equals(values.get("group.share.persister.class.name"))) {
            for (String key : List.of("replication.factor", "min.isr", "num.partitions")) {
                values.putIfAbsent("share.coordinator.state.topic." + key, "1");
            }
        }

        // A principal builder whose only principal the test's authorizer allows everything.
        if (get("principal.builder.class").endsWith("ReturningAuthorized")) {
            values.remove("principal.builder.class");
            values.remove("authorizer.class.name");
        }

        // A principal builder that knows the clients by their listener, and makes super users of the nodes.
        if (get("principal.builder.class").contains("AbstractAuthorizerIntegrationTest")) {
            values.remove("principal.builder.class");
            append("super.users", ";", "User:ANONYMOUS");
            needsRelay = node.ports.containsKey(LoginRelay.LISTENER);
        }
        if (needsRelay) {
            String relayPort = ":" + node.ports.get(LoginRelay.LISTENER);
            values.putIfAbsent("advertised.listeners", get("listeners"));
            values.put("listeners", get("listeners").replace(relayPort, ":" + node.port(LoginRelay.BACK_END, 0)));
            requireLogin(LoginRelay.LISTENER, LoginRelay.USER);
        }
    }

    /** Lets the shim use a plain listener if that allows everything, and otherwise adds a listener and a super user. */
    private void admitShim() {
        boolean hasAuthorizer = !get("authorizer.class.name").isEmpty();
        if (hasAuthorizer) {
            append("super.users", ";", "User:" + SHIM_USER);
        }
        if (!node.isBroker) {
            return;
        }

        for (Endpoint listener : CollectionConverters.asJava(node.config.dataPlaneListeners())) {
            if (listener.securityProtocol() == SecurityProtocol.PLAINTEXT && !hasAuthorizer) {
                shimPort = node.ports.get(listener.listener());
                return;
            }
        }

        shimPort = node.port(SHIM_LISTENER, 0);
        shimUser = SHIM_USER;
        for (String key : LISTENER_KEYS) {
            if (values.containsKey(key)) {
                append(key, ",", SHIM_LISTENER + "://localhost:" + shimPort);
            }
        }
        requireLogin(SHIM_LISTENER, SHIM_USER);
    }

    /** Makes the listener one with SASL/PLAIN and a single user, whose password is its name. */
    private void requireLogin(String listener, String user) {
        List<String> protocols = new ArrayList<>(List.of(get("listener.security.protocol.map").split(",")));
        protocols.removeIf(entry -> entry.isEmpty() || entry.trim().startsWith(listener + ":"));
        protocols.add(listener + ":SASL_PLAINTEXT");
        values.put("listener.security.protocol.map", String.join(",", protocols));

        String prefix = "listener.name." + listener.toLowerCase();
        String module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        values.put(prefix + ".sasl.enabled.mechanisms", "PLAIN");
        values.put(prefix + ".plain.sasl.jaas.config", module + " required user_" + user + "=\"" + user + "\";");
    }
}
