package gregor.junit;

import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;

/** A running cluster and its control API. Every method throws {@link GregorException} if the API refuses the call. */
public final class Gregor implements AutoCloseable {
    /**
     * A node at the time of the call. {@code state} is {@code running}, {@code paused}, {@code isolated},
     * {@code cut-from-clients} or {@code down}. The rack, the address and the pid may be null.
     */
    public record Node(int id, String roles, String state, String rack, String address, Long pid) {}

    /**
     * A request of a client, with the errors in its response. Its transactional id, and the id of the fault that it
     * got, may be null.
     */
    public record Request(Instant time, int node, String api, int version, String clientId,
            Map<String, List<Integer>> topics, List<String> groups, String transactionalId, List<String> errors,
            Integer fault) {}

    /** The code of a test, for {@link #test}. */
    @FunctionalInterface
    public interface TestBody<E extends Exception> {
        /** Runs the test. */
        void run() throws E;
    }

    /** A request fault that {@link #inject} injected. */
    public final class Fault {
        private final int id;

        private Fault(int id) {
            this.id = id;
        }

        /** Returns the id, as {@link Request#fault} has it. */
        public int id() {
            return id;
        }

        /** Returns how often the fault has fired. */
        public int fired() {
            return call("GET", "/v1/faults/" + id).get("fired").integer();
        }

        /** Waits until the fault has fired, for at most 30 seconds. */
        public void await() {
            await(1, Duration.ofSeconds(30));
        }

        /** Waits until the fault has fired this many times. */
        public void await(int times, Duration timeout) {
            waitFor("/v1/faults/" + id, Fields.NONE.with("fired", times).with("timeout_ms", timeout.toMillis()));
        }

        /** Removes the fault, and returns how often it fired. It no longer fails the test if it never fired. */
        public int remove() {
            return call("DELETE", "/v1/faults/" + id).get("fired").integer();
        }
    }

    /** How long a cluster may take to start, and to stop. */
    private static final Duration PROCESS_TIMEOUT = Duration.ofMinutes(2);
    /** How long a call may take beyond the timeout that it names. The API's own timeouts are shorter. */
    private static final Duration CALL_TIMEOUT = Duration.ofMinutes(5);

    private final HttpClient http =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();
    private final List<Json> resetFaults = new CopyOnWriteArrayList<>();
    private final String url;
    private final Process process;
    private final Duration callTimeout;
    private final Json description;
    private volatile boolean needsHeal;

    Gregor(String url, Process process, Duration callTimeout) {
        this.url = url;
        this.process = process;
        this.callTimeout = callTimeout;
        this.description = call("GET", "/v1/cluster");
    }

    /**
     * Starts a cluster, which stops with {@link #close} or with the JVM. Under {@code gregor test -- COMMAND}, which
     * sets {@code GREGOR_HTTP}, it returns that cluster instead. It then fails if the cluster contradicts an option,
     * and warns that properties have no effect.
     */
    public static Gregor start(ClusterOptions options) {
        String url = Program.variable("GREGOR_HTTP");
        try {
            return url == null ? serve(options) : attach(url, options);
        } catch (IOException | InterruptedException error) {
            throw new GregorException("gregor did not start", error);
        }
    }

    static Gregor attach(String url, ClusterOptions options) {
        Gregor gregor = new Gregor(url, null, CALL_TIMEOUT);
        options.check(gregor, gregor.description.get("security_protocol").text());
        return gregor;
    }

    private static Gregor serve(ClusterOptions options) throws IOException, InterruptedException {
        List<String> command = new ArrayList<>(List.of(Program.find().toString(), "test", "--serve"));
        command.addAll(options.serveArguments());
        Path errors = Files.createTempFile("gregor", ".log");
        try {
            // The cluster stops when its stdin closes, which happens even if this JVM is killed.
            Process process = new ProcessBuilder(command).redirectError(errors.toFile()).start();
            try {
                String line = Program.firstLine(process, PROCESS_TIMEOUT);
                if (line == null) {
                    int code = Program.stop(process, PROCESS_TIMEOUT);
                    String failure = "`" + String.join(" ", command) + "` exited with " + code;
                    throw new GregorException(failure + ": " + Files.readString(errors).strip(), 0);
                }
                return new Gregor(Json.parse(line).get("http").text(), process, CALL_TIMEOUT);
            } catch (IOException | InterruptedException | RuntimeException error) {
                process.destroy();
                throw error;
            }
        } finally {
            Files.delete(errors);
        }
    }

    /** Stops the cluster and removes its data, if {@link #start} started it. */
    @Override
    public void close() {
        try {
            if (process != null) {
                Program.stop(process, PROCESS_TIMEOUT);
            }
        } catch (IOException | InterruptedException error) {
            throw new GregorException("gregor did not stop", error);
        }
    }

    /**
     * Runs one test without JUnit, as {@link GregorExtension} does: it waits for other tests, heals the cluster
     * afterwards, and throws an {@link AssertionError} if a request fault never fired.
     */
    public <E extends Exception> void test(TestBody<E> body) throws E {
        try (Lease lease = new Lease(this)) {
            try {
                body.run();
            } catch (Throwable failure) {
                try {
                    lease.endFaults(true);
                } catch (AssertionError | GregorException other) {
                    failure.addSuppressed(other);
                }
                System.err.println(lease.logsNote());
                throw failure;
            }
            lease.endFaults(true);
        }
    }

    /** Returns the value for {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return description.get("bootstrap_servers").text();
    }

    /** Returns the URL of the schema registry. With TLS or SASL, it has a user and a password. */
    public String schemaRegistryUrl() {
        String path = description.get("schema_registry_url_file").text();
        try {
            return Files.readString(Path.of(path));
        } catch (IOException error) {
            throw new GregorException("cannot read " + path, error);
        }
    }

    /** Returns a new map with the configuration of a Kafka client: the addresses, and any TLS and SASL settings. */
    public Map<String, Object> clientProperties() {
        Properties file = new Properties();
        String path = description.get("client_properties").text();
        try (InputStream bytes = path == null ? InputStream.nullInputStream() : Files.newInputStream(Path.of(path))) {
            file.load(bytes);
        } catch (IOException error) {
            throw new GregorException("cannot read " + path, error);
        }
        Map<String, Object> properties = new HashMap<>();
        file.stringPropertyNames().forEach(name -> properties.put(name, file.getProperty(name)));
        properties.put("bootstrap.servers", bootstrapServers());
        return properties;
    }

    /** Returns the variables for a service that runs as a child process, such as {@code KAFKA_BOOTSTRAP_SERVERS}. */
    public Map<String, String> environment() {
        return description.get("environment").map(Json::text);
    }

    /** Creates the topic {@code prefix-<unique>}, waits until its partitions have leaders, and returns its name. */
    public String topic(String prefix) {
        return createTopic(prefix, Fields.NONE);
    }

    /** As {@link #topic(String)}, with this many partitions. */
    public String topic(String prefix, int partitions) {
        return createTopic(prefix, Fields.NONE.with("partitions", partitions));
    }

    /** As {@link #topic(String)}, with every setting. */
    public String topic(String prefix, int partitions, int replicationFactor, Map<String, String> configs) {
        Fields shape = Fields.NONE.with("partitions", partitions).with("replication_factor", replicationFactor);
        return createTopic(prefix, shape.with("configs", configs));
    }

    /** Returns {@code prefix-<unique>}, for a group id or a transactional id. */
    public String group(String prefix) {
        return unique(prefix);
    }

    /** Waits for a state of topics and groups. After a fault, it returns only when the failover is complete. */
    public void ready(Readiness readiness) {
        waitFor("/v1/ready", readiness.fields);
    }

    /** Returns the nodes and their states. */
    public List<Node> nodes() {
        return call("GET", "/v1/cluster").get("nodes").list(node -> new Node(node.get("id").integer(),
                node.get("roles").text(), node.get("state").text(), node.get("rack").text(),
                node.get("address").text(), node.get("pid").number()));
    }

    /** Adds a broker, which stays until the cluster stops. Returns its id once it serves. */
    public int addBroker() {
        return ids(call("POST", "/v1/nodes")).getFirst();
    }

    /** As {@link #addBroker()}, in a rack. */
    public int addBroker(String rack) {
        return ids(call("POST", "/v1/nodes", Fields.NONE.with("rack", rack))).getFirst();
    }

    /** Returns the ids of the nodes that a selector matches now. The node faults return the same. */
    public List<Integer> select(Selector nodes) {
        return ids(call("GET", nodes.path + nodes.parameters.query()));
    }

    /** Kills nodes with SIGKILL. They stay down until {@link #restart} or {@link #heal}. */
    public List<Integer> kill(Selector nodes) {
        return nodeFault("kill", nodes);
    }

    /** Pauses nodes with SIGSTOP, until {@link #heal}. */
    public List<Integer> pause(Selector nodes) {
        return nodeFault("pause", nodes);
    }

    /** Shuts nodes down cleanly if they are running, starts them, and waits until they serve. */
    public List<Integer> restart(Selector nodes) {
        return nodeFault("restart", nodes);
    }

    /** Restarts nodes one at a time, each once all replicas are in sync. */
    public List<Integer> rollingRestart(Selector nodes) {
        return nodeFault("rolling-restart", nodes);
    }

    /** Cuts nodes off from the other nodes, until {@link #heal}. Clients still reach them. */
    public List<Integer> isolate(Selector nodes) {
        return nodeFault("isolate", nodes);
    }

    /** Cuts the clients off from nodes, until {@link #heal}. The other nodes still reach them. */
    public List<Integer> clientCut(Selector nodes) {
        return nodeFault("client-cut", nodes);
    }

    /** Injects a fault into the requests of clients. If it never fires, the test fails. */
    public Fault inject(RequestFault fault) {
        needsHeal = true;
        return new Fault(call("POST", "/v1/faults", fault.fields).get("id").integer());
    }

    /** Removes all members from a group, as a session timeout would, and returns their ids. */
    public List<String> expire(String group) {
        return expire(group, Fields.NONE);
    }

    /** Removes the member with this member id, {@code group.instance.id} or {@code client.id}. */
    public List<String> expire(String group, String member) {
        return expire(group, Fields.NONE.with("member", member));
    }

    /** Aborts the open transaction of a transactional id, and fences its producer. */
    public void abort(String transactionalId) {
        call("POST", "/v1/transactions/" + Fields.encode(transactionalId) + "/abort");
    }

    /** Returns the last 1,000 requests of an API, such as {@code "Produce"}, since the test began, oldest first. */
    public List<Request> requests(String api) {
        return requests(RequestFilter.all().api(api));
    }

    /** As {@link #requests(String)}, with every filter. */
    public List<Request> requests(RequestFilter filter) {
        Json found = call("GET", "/v1/requests" + filter.fields.query());
        return found.get("requests").list(request -> new Request(
                Instant.ofEpochMilli(request.get("time_ms").number()), request.get("node").integer(),
                request.get("api").text(), request.get("version").integer(), request.get("client_id").text(),
                request.get("topics").map(partitions -> partitions.list(Json::integer)),
                request.get("groups").list(Json::text), request.get("transactional_id").text(),
                request.get("errors").list(Json::text), request.get("fault").integer()));
    }

    /** Ends every fault, and waits until every replica is back in its ISR. */
    public void heal() {
        call("POST", "/v1/heal");
        needsHeal = false;
    }

    /** Heals the cluster, and removes all topics, groups, offsets, faults and recorded requests. */
    public void reset() {
        resetFaults.addAll(call("POST", "/v1/reset").get("faults").list(fault -> fault));
        needsHeal = false;
    }

    /** Copies the nodes' logs and the latest requests into a new directory, which outlives the cluster. */
    public Path saveLogs() {
        return Path.of(call("POST", "/v1/logs").get("directory").text());
    }

    /** Forgets the requests so far, and returns the ids of the request faults that exist already. */
    List<Integer> beginTest() {
        call("DELETE", "/v1/requests");
        List<Json> faults = new ArrayList<>(resetFaults);
        faults.addAll(call("GET", "/v1/faults").get("faults").list(fault -> fault));
        return faults.stream().map(fault -> fault.get("id").integer()).toList();
    }

    /** Heals the cluster, and removes and returns the request faults. */
    List<Json> endFaults() {
        List<Json> faults = new ArrayList<>(resetFaults);
        resetFaults.clear();
        try {
            if (needsHeal || nodes().stream().anyMatch(node -> !node.state().equals("running"))) {
                heal();
            }
        } finally {
            faults.addAll(call("DELETE", "/v1/faults").get("faults").list(fault -> fault));
        }
        return faults;
    }

    int lockPort() {
        return URI.create(url).getPort() + 1;
    }

    /** Returns the directory of the nodes' data and logs, which is removed when the cluster stops. */
    public Path directory() {
        return Path.of(description.get("directory").text());
    }

    private String createTopic(String prefix, Fields settings) {
        String name = unique(prefix);
        call("POST", "/v1/topics", settings.with("name", name));
        return name;
    }

    private List<Integer> nodeFault(String fault, Selector nodes) {
        needsHeal = true;
        return ids(call("POST", nodes.path + "/" + fault + nodes.parameters.query()));
    }

    private List<String> expire(String group, Fields filter) {
        String path = "/v1/groups/" + Fields.encode(group) + "/expire";
        return call("POST", path + filter.query()).get("members").list(Json::text);
    }

    private static String unique(String prefix) {
        return prefix + "-" + UUID.randomUUID().toString().substring(26);
    }

    private static List<Integer> ids(Json response) {
        return response.get("nodes").list(Json::integer);
    }

    private Json call(String method, String path) {
        return call(method, path, null);
    }

    private Json call(String method, String path, Fields body) {
        return call(method, path, body, callTimeout);
    }

    private void waitFor(String path, Fields query) {
        long waitMs = (Long) query.values().getOrDefault("timeout_ms", 0L);
        call("GET", path + query.query(), null, callTimeout.plusMillis(waitMs));
    }

    private Json call(String method, String path, Fields body, Duration timeout) {
        String content = body == null ? "" : Json.format(body.values());
        URI address = URI.create(url);
        String origin = "http://" + address.getHost() + ":" + address.getPort();
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(origin).resolve(path))
                .header("Content-Type", "application/json")
                .method(method, BodyPublishers.ofString(content))
                .timeout(timeout);
        if (address.getUserInfo() != null) {
            byte[] login = address.getUserInfo().getBytes(StandardCharsets.UTF_8);
            request.header("Authorization", "Basic " + Base64.getEncoder().encodeToString(login));
        }
        try {
            HttpResponse<String> response = http.send(request.build(), BodyHandlers.ofString());
            Json result = Json.parse(response.body());
            if (response.statusCode() != 200) {
                String message = method + " " + path + ": " + result.get("error").text();
                throw new GregorException(message, response.statusCode());
            }
            return result;
        } catch (IOException | InterruptedException error) {
            String message = method + " " + path + ": the control API at " + origin + " did not respond";
            throw new GregorException(message, error);
        }
    }
}
