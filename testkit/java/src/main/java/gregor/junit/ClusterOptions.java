package gregor.junit;

import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** The shape of a cluster. It is immutable: each method returns a changed copy. */
public final class ClusterOptions {
    /** A SASL mechanism: SCRAM or PLAIN. */
    public enum Sasl { SCRAM, PLAIN }

    final List<String> arguments;

    private ClusterOptions(List<String> arguments) {
        this.arguments = arguments;
    }

    /** Returns the options of a cluster with three nodes, or under {@code gregor test} with any number. */
    public static ClusterOptions defaults() {
        return new ClusterOptions(List.of());
    }

    /** Returns the options of a cluster with this many nodes, and without security. */
    public static ClusterOptions nodes(int count) {
        return new ClusterOptions(List.of("-n", String.valueOf(count)));
    }

    /** Assigns these racks to the brokers in turn. */
    public ClusterOptions racks(String... racks) {
        return with("--racks", String.join(",", racks));
    }

    /** Sets a property of every node. */
    public ClusterOptions property(String key, Object value) {
        return with("--override", key + "=" + value);
    }

    /** Makes clients use TLS. */
    public ClusterOptions tls() {
        return with("--tls");
    }

    /** Makes clients authenticate. */
    public ClusterOptions sasl(Sasl mechanism) {
        return with("--sasl", mechanism.name().toLowerCase(Locale.ROOT));
    }

    /**
     * Gives the brokers a second address, for containers, such as {@code host.docker.internal}. It is in
     * {@link Gregor#environment}, as {@code ADVERTISED_BOOTSTRAP_SERVERS}. A host name opens it to other machines,
     * unless {@code GREGOR_LISTEN_ADDRESS} names one interface.
     */
    public ClusterOptions advertisedHost(String host) {
        return with("--advertised-host", host);
    }

    /** Also serves broker 1 on this port, and the others on the next ones, at the advertised host or at localhost. */
    public ClusterOptions advertisedPort(int port) {
        return with("--advertised-port", String.valueOf(port));
    }

    /** Returns the arguments of {@code gregor test --serve}. */
    List<String> serveArguments() {
        return arguments.contains("-n") ? arguments : nodes(3).with(arguments.toArray(String[]::new)).arguments;
    }

    /** Fails if the cluster in {@code GREGOR_HTTP} contradicts an option, and warns about the properties. */
    void check(Gregor gregor, String securityProtocol) {
        // The variable lacks the brokers that tests have added.
        String bootstrap = Program.variable("GREGOR_BOOTSTRAP");
        int count = (bootstrap == null ? gregor.bootstrapServers() : bootstrap).split(",").length;
        var brokers = gregor.nodes().stream().filter(node -> node.address() != null).limit(count).toList();
        String mechanism = gregor.clientProperties().getOrDefault("sasl.mechanism", "").toString();
        List<String> unmet = new ArrayList<>();
        values("-n").filter(nodes -> Integer.parseInt(nodes) != count).forEach(nodes -> unmet.add("-n " + nodes));
        values("--racks").forEach(list -> {
            String[] racks = list.split(",");
            IntStream indexes = IntStream.range(0, brokers.size());
            if (indexes.anyMatch(index -> !racks[index % racks.length].equals(brokers.get(index).rack()))) {
                unmet.add("--racks " + list);
            }
        });
        if (arguments.contains("--tls") && !securityProtocol.endsWith("SSL")) {
            unmet.add("--tls");
        }
        values("--sasl").filter(sasl -> !mechanism.startsWith(sasl.toUpperCase(Locale.ROOT)))
                .forEach(sasl -> unmet.add("--sasl " + sasl));
        String first = gregor.environment().getOrDefault("ADVERTISED_BOOTSTRAP_SERVERS", "").split(",")[0];
        values("--advertised-host").filter(host -> !first.startsWith(host + ":") && !first.startsWith("[" + host + "]"))
                .forEach(host -> unmet.add("--advertised-host " + host));
        values("--advertised-port").filter(port -> !first.endsWith(":" + port))
                .forEach(port -> unmet.add("--advertised-port " + port));
        if (!unmet.isEmpty()) {
            throw new GregorException("the cluster in GREGOR_HTTP contradicts the options: " + advice(unmet), 0);
        }
        List<String> properties = values("--override").map(property -> "--override " + property).toList();
        if (!properties.isEmpty()) {
            System.err.println("gregor: properties do not change the cluster in GREGOR_HTTP: " + advice(properties));
        }
    }

    private static String advice(List<String> options) {
        return "pass `" + String.join(" ", options) + "` to `gregor test`";
    }

    private Stream<String> values(String option) {
        return IntStream.range(1, arguments.size())
                .filter(index -> arguments.get(index - 1).equals(option))
                .mapToObj(arguments::get);
    }

    private ClusterOptions with(String... more) {
        return new ClusterOptions(Stream.concat(arguments.stream(), Stream.of(more)).toList());
    }
}
