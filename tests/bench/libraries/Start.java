import gregor.junit.ClusterOptions;
import gregor.junit.Gregor;

/** Starts a cluster with the test library for Java, and creates a topic. */
public final class Start {
    public static void main(String[] arguments) {
        try (Gregor cluster = Gregor.start(ClusterOptions.nodes(3))) {
            cluster.topic("orders");
        }
    }
}
