package gregor.junit;

import java.util.List;
import java.util.Locale;
import java.util.stream.Stream;

/** The shape of a cluster. It is immutable: each method returns a changed copy. */
public final class ClusterOptions {
    /** A SASL mechanism: SCRAM or PLAIN. */
    public enum Sasl { SCRAM, PLAIN }

    final List<String> arguments;

    private ClusterOptions(List<String> arguments) {
        this.arguments = arguments;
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
        return with("-o", key + "=" + value);
    }

    /** Makes clients use TLS. */
    public ClusterOptions tls() {
        return with("--tls");
    }

    /** Makes clients authenticate. */
    public ClusterOptions sasl(Sasl mechanism) {
        return with("--sasl", mechanism.name().toLowerCase(Locale.ROOT));
    }

    private ClusterOptions with(String... more) {
        return new ClusterOptions(Stream.concat(arguments.stream(), Stream.of(more)).toList());
    }
}
