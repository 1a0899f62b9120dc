import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.HostInfo;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Joins `orders` with the table `customers`, and counts the orders of each customer, in two threads:
 * `CustomerTotals BOOTSTRAP STATE_DIR PORT GROUP_PROTOCOL`. `GET /CUSTOMER` returns the count in this instance, and the
 * ports of the instances that have it. It exits if a thread fails. See ../test_streams_groups.py.
 */
public final class CustomerTotals {
    private static final String STORE = "counts";

    private CustomerTotals() {}

    public static void main(String[] args) throws IOException {
        var config = new Properties();
        config.put("application.id", "totals");
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("application.server", "127.0.0.1:" + args[2]);
        config.put("group.protocol", args[3]);
        config.put("num.stream.threads", 2);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        if (args[3].equals("classic")) {
            config.put("session.timeout.ms", 6000);
            config.put("heartbeat.interval.ms", 500);
        }

        var streams = new KafkaStreams(topology(), config);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();

        // If a query throws, as it does during a rebalance, the server closes the connection.
        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[2])), 0);
        server.createContext("/", exchange -> {
            String customer = exchange.getRequestURI().getPath().substring(1);
            byte[] body = query(streams, customer).getBytes(StandardCharsets.UTF_8);
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        server.start();
    }

    private static Topology topology() {
        var builder = new StreamsBuilder();
        var customers = builder.<String, String>table("customers");
        builder.<String, String>stream("orders")
                .selectKey((key, customer) -> customer)
                .join(customers, (order, name) -> name)
                .groupByKey()
                .count(Materialized.as(STORE));
        return builder.build();
    }

    private static String query(KafkaStreams streams, String customer) {
        var location = streams.queryMetadataForKey(STORE, customer, Serdes.String().serializer());
        var parameters = StoreQueryParameters.fromNameAndType(STORE, QueryableStoreTypes.<String, Long>keyValueStore());
        Long count = streams.store(parameters.enableStaleStores()).get(customer);
        List<Integer> standbys = location.standbyHosts().stream().map(HostInfo::port).toList();
        return "{\"count\": %s, \"active\": %s, \"standbys\": %s}"
                .formatted(count, location.activeHost().port(), standbys);
    }
}
