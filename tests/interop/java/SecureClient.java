import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Future;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.SslAuthenticationException;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs Kafka's Java client on each row of a matrix. ../python/secure_client.py documents the commands. */
public final class SecureClient {
    private SecureClient() {}

    record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
            implements OAuthBearerToken {}

    /** Passes the token on without validating it, so that the broker receives invalid tokens too. */
    public static final class FixedToken implements AuthenticateCallbackHandler {
        private String token;

        @Override
        public void configure(Map<String, ?> config, String mechanism, List<AppConfigurationEntry> entries) {
            token = (String) entries.get(0).getOptions().get("password");
        }

        @Override
        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            long now = System.currentTimeMillis();
            for (Callback callback : callbacks) {
                if (!(callback instanceof OAuthBearerTokenCallback request)) {
                    throw new UnsupportedCallbackException(callback);
                }
                request.token(new Token(token, Set.of(), now + 3_600_000, "alice", now));
            }
        }

        @Override
        public void close() {}
    }

    record Login(String name, String outcome, String address, String protocol, String mechanism, String user,
            String secret, String dir) {
        Map<String, Object> config() {
            Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", address, "security.protocol",
                    protocol, "ssl.truststore.type", "PEM", "ssl.truststore.location", dir + "/ca.crt"));
            if (protocol.equals("SSL") && !secret.isEmpty()) {
                config.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", dir + "/" + secret));
            }
            if (mechanism.isEmpty()) return config;
            String module = switch (mechanism) {
                case "PLAIN" -> "plain.PlainLoginModule";
                case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule";
                default -> "scram.ScramLoginModule";
            };
            config.put("sasl.mechanism", mechanism);
            config.put("sasl.jaas.config", "org.apache.kafka.common.security.%s required username='%s' password='%s';"
                    .formatted(module, user, secret));
            if (mechanism.equals("OAUTHBEARER")) config.put("sasl.login.callback.handler.class", FixedToken.class);
            return config;
        }

        KafkaProducer<String, String> producer() {
            return new KafkaProducer<>(config(), new StringSerializer(), new StringSerializer());
        }

        KafkaConsumer<String, String> consumer(String topic, String group) {
            Map<String, Object> config = config();
            config.putAll(Map.of("group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", false));
            var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic));
            return consumer;
        }
    }

    static void consumeAll(KafkaConsumer<String, String> consumer, Set<String> missing) {
        long deadline = System.currentTimeMillis() + 60_000;
        while (!missing.isEmpty()) {
            if (System.currentTimeMillis() > deadline) throw new AssertionError(missing.size() + " records missing");
            consumer.poll(Duration.ofMillis(100)).forEach(record -> missing.remove(record.value()));
        }
        consumer.commitSync();
    }

    static Void roundTrip(Login login, int row) throws Exception {
        String topic = login.user + "-java";
        String group = topic + "-" + row;
        Set<String> missing = new HashSet<>();
        try (var producer = login.producer()) {
            for (int number = 0; number < 6; number++) {
                String value = group + " " + number + " " + "x".repeat(number * number * 1000);
                missing.add(value);
                producer.send(new ProducerRecord<>(topic, number % 3, null, value)).get();
            }
        }
        try (var consumer = login.consumer(topic, group)) {
            consumeAll(consumer, missing);
        }
        return null;
    }

    static Void rejected(Login login) {
        try (var consumer = login.consumer("alice-java", "alice-java")) {
            consumer.partitionsFor("alice-java");
        } catch (SaslAuthenticationException | SslAuthenticationException error) {
            if (error instanceof SslAuthenticationException == login.protocol.equals("SSL")) return null;
            throw error;
        }
        throw new AssertionError("the broker accepted the client");
    }

    static double metric(Map<MetricName, ? extends Metric> metrics, String name) {
        return metrics.values().stream().filter(metric -> metric.metricName().name().equals(name))
                .mapToDouble(metric -> (Double) metric.metricValue()).max().orElseThrow();
    }

    static Void sessions(Login login, int row, int seconds) throws Exception {
        String topic = "alice-java-sessions";
        String group = topic + "-" + row;
        try (var producer = login.producer(); var consumer = login.consumer(topic, group)) {
            Set<String> missing = new HashSet<>();
            for (int partition = 0; partition < 3; partition++) {
                missing.add(group + " first " + partition);
                producer.send(new ProducerRecord<>(topic, partition, null, group + " first " + partition)).get();
            }
            consumeAll(consumer, missing);
            var clients = List.of(producer.metrics(), consumer.metrics());
            var closed = clients.stream().map(metrics -> metric(metrics, "connection-close-total")).toList();
            List<Future<?>> sent = new ArrayList<>();
            for (long end = System.currentTimeMillis() + seconds * 1000L; System.currentTimeMillis() < end; ) {
                String value = group + " " + sent.size();
                missing.add(value);
                sent.add(producer.send(new ProducerRecord<>(topic, sent.size() % 3, null, value)));
                consumer.poll(Duration.ZERO).forEach(record -> missing.remove(record.value()));
                Thread.sleep(100);
            }
            for (Future<?> one : sent) one.get();
            consumeAll(consumer, missing);
            for (int at = 0; at < clients.size(); at++) {
                double renewed = metric(clients.get(at), "successful-reauthentication-total");
                double failed = metric(clients.get(at), "failed-reauthentication-total");
                double lost = metric(clients.get(at), "connection-close-total") - closed.get(at);
                if (renewed < 2 || failed > 0 || lost > 0) {
                    throw new AssertionError("%s: %.0f re-authentications, %.0f failures, %.0f closed connections"
                            .formatted(at == 0 ? "producer" : "consumer", renewed, failed, lost));
                }
            }
        }
        return null;
    }

    public static void main(String[] args) throws Exception {
        List<String> lines = Files.readAllLines(Path.of(args[2]));
        List<Thread> threads = new ArrayList<>();
        for (int at = 0; at < lines.size(); at++) {
            int row = at;
            String[] f = lines.get(row).split("\\|", -1);
            Login login = new Login(f[0], f[1], f[2], f[3], f[4], f[5], f[6], args[1]);
            if (args[0].equals("sessions")) {
                threads.add(new Thread(() -> Client.attempt("java re-authenticates under load: " + login.name,
                        () -> sessions(login, row, Integer.parseInt(args[3])))));
            } else if (login.outcome.equals("accepted")) {
                Client.attempt("java produces and consumes: " + login.name, () -> roundTrip(login, row));
            } else {
                Client.attempt("java is rejected: " + login.name, () -> rejected(login));
            }
        }
        threads.forEach(Thread::start);
        for (Thread thread : threads) thread.join();
    }
}
