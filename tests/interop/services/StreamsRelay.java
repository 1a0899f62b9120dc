import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Produced;

/** A Kafka Streams application with default settings. Its last argument is the `processing.guarantee`. */
public final class StreamsRelay {
    private StreamsRelay() {}

    public static void main(String[] args) {
        var config = new Properties();
        config.put("application.id", "service");
        config.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        config.put("processing.guarantee", args[args.length - 1]);
        config.put("group.protocol", System.getProperty("group.protocol", "classic"));
        // The default of at_least_once would read aborted input, which hides its duplicates from the search.
        config.put("isolation.level", "read_committed");
        var builder = new StreamsBuilder();
        builder.stream("in", Consumed.with(Serdes.String(), Serdes.String()))
                .mapValues(value -> "done " + value)
                .to("out", Produced.with(Serdes.String(), Serdes.String()));
        var streams = new KafkaStreams(builder.build(), config);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
