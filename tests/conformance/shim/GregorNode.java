package shim;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.channels.ServerSocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** One `gregor server` process, in the place of a node that a test has configured. */
public final class GregorNode {
    static final String PROGRAM = System.getenv("GREGOR");

    /** Tests of tools replace System.err to read what the tool prints. */
    private static final PrintStream LOG = System.err;
    private static final int START_AND_STOP_SECONDS = 120;

    /** The broker and the controller of a combined node have the same SharedServer. */
    private static final Map<SharedServer, GregorNode> NODES = new ConcurrentHashMap<>();
    /** The nodes that have been ready during the running test. */
    private static final Set<GregorNode> COUNTED = ConcurrentHashMap.newKeySet();

    final SharedServer shared;
    final KafkaConfig config;
    final boolean isBroker;
    final boolean isController;
    /** The port of each listener. A node keeps them when it restarts. */
    final Map<String, Integer> ports = new ConcurrentHashMap<>();
    final CompletableFuture<Integer> firstPort = new CompletableFuture<>();
    /** The features with which a controller founds the cluster. */
    BootstrapMetadata bootstrap;

    private NodeProperties properties;
    private LoginRelay relay;
    private volatile Process process;
    private volatile boolean isReady;
    private volatile boolean isTornDown;

    private GregorNode(SharedServer shared) {
        this.shared = shared;
        this.config = shared.brokerConfig();
        String roles = config.originals().get("process.roles").toString();
        this.isBroker = roles.contains("broker");
        this.isController = roles.contains("controller");
    }

    static GregorNode of(SharedServer shared) {
        return NODES.computeIfAbsent(shared, GregorNode::new);
    }

    /** Notes that the test is over, so that its nodes need no clean shutdown. */
    public static void onTeardown(String clusterId) {
        for (GregorNode node : NODES.values()) {
            node.isTornDown |= node.clusterId().equals(clusterId);
        }
    }

    static void killAll() {
        for (GregorNode node : NODES.values()) {
            if (node.process != null) {
                node.process.destroyForcibly();
            }
        }
        NODES.clear();
        COUNTED.clear();
    }

    /** Returns how many nodes have been ready since the last call. */
    static int takeCount() {
        int count = COUNTED.size();
        COUNTED.removeIf(node -> !node.isRunning());
        return count;
    }

    static RuntimeException didNotStart(String output) {
        return new IllegalStateException("gregor did not start: " + output.trim());
    }

    /** Runs a task in a thread that Kafka's checks for leaked threads ignore. */
    static void inBackground(Callable<?> task) {
        Thread thread = new Thread(new FutureTask<>(task), "process reaper of the shim");
        thread.setDaemon(true);
        thread.start();
    }

    int id() {
        return config.nodeId();
    }

    String clusterId() {
        return shared.clusterId();
    }

    boolean isRunning() {
        return isReady && process.isAlive();
    }

    /** Returns the running brokers of this node's cluster. */
    List<GregorNode> brokers() {
        return NODES.values().stream().filter(node -> node.isBroker && node.isRunning() && node.clusterId().equals(clusterId())).toList();
    }

    /** Returns the port of a listener. For a configured port of 0, the fixture chooses one, as it does for Kafka. */
    int port(String listener, int configured) {
        return ports.computeIfAbsent(listener, name -> {
            int port = askFixtureForPort(name, configured);
            // Until its node listens, the system may offer a port again.
            return isAssigned(port) ? askFixtureForPort(name, configured) : port;
        });
    }

    private boolean isAssigned(int port) {
        return NODES.values().stream().anyMatch(node -> node.clusterId().equals(clusterId()) && node.ports.containsValue(port));
    }

    private int askFixtureForPort(String listener, int configured) {
        InetSocketAddress address = new InetSocketAddress("localhost", configured);
        try (ServerSocketChannel channel = shared.socketFactory().openServerSocket(listener, address, -1, -1)) {
            return channel.socket().getLocalPort();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Starts the process unless it runs, and waits until it is ready. */
    synchronized void start() throws Exception {
        if (isRunning()) {
            return;
        }
        if (shared.time() != Time.SYSTEM) {
            Gaps.add("needs Kafka's internals: a mock clock");
        }

        properties = new NodeProperties(this);
        Path file = Files.createTempFile("server", ".properties");
        try (Writer writer = Files.newBufferedWriter(file)) {
            properties.values.store(writer, null);
        }
        Storage.convert(this, file);
        if (properties.needsRelay) {
            relay = new LoginRelay(ports.get(LoginRelay.LISTENER), ports.get(LoginRelay.BACK_END));
        }

        Process started = new ProcessBuilder(PROGRAM, "server", "--config", file.toString()).redirectErrorStream(true).start();
        process = started;
        CompletableFuture<Void> ready = new CompletableFuture<>();
        inBackground(() -> copyLog(started, ready));
        ready.get(START_AND_STOP_SECONDS, TimeUnit.SECONDS);
        isReady = true;
        COUNTED.add(this);
    }

    private Void copyLog(Process source, CompletableFuture<Void> ready) throws IOException {
        String lastLine = "no output";
        try (BufferedReader output = source.inputReader()) {
            for (String line = output.readLine(); line != null; line = output.readLine()) {
                LOG.println("[node " + id() + "] " + line);
                lastLine = line;
                if (line.contains("panicked")) {
                    Gaps.add("gregor panicked: " + line);
                }
                if (line.startsWith("gregor: node") && line.contains("is ready")) {
                    ready.complete(null);
                }
            }
        } finally {
            ready.completeExceptionally(didNotStart(lastLine));
        }
        return null;
    }

    /** Stops the process, with both roles if it has two, and waits for its exit. */
    void stop() throws Exception {
        isReady = false;
        if (relay != null) {
            relay.close();
        }
        if (process == null) {
            return;
        }

        // Process.destroy would also close the output, with the last lines of the log.
        if (isTornDown) {
            process.toHandle().destroyForcibly();
        } else {
            process.toHandle().destroy();
        }
        if (!process.waitFor(START_AND_STOP_SECONDS, TimeUnit.SECONDS)) {
            Gaps.add("gregor did not stop");
            process.destroyForcibly().waitFor();
        }
    }

    /** Sends a request to this node if it is a running broker, and otherwise to another broker of its cluster. */
    <T extends ApiMessage> T send(ApiMessage request, int version) throws IOException {
        GregorNode broker = this;
        if (!isBroker || !isRunning()) {
            broker = brokers().stream().findFirst().orElseThrow(() -> Gaps.internal("the metadata of a cluster without brokers"));
        }
        try (Socket socket = Wire.connect(broker.properties.shimPort, broker.properties.shimUser)) {
            return Wire.exchange(socket, request, version);
        }
    }

    /** Returns the first sample of one of the node's metrics. */
    long metric(String name) throws IOException {
        try (Socket socket = Wire.connect(ports.get(NodeProperties.HTTP), null)) {
            socket.getOutputStream().write("GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".getBytes());
            String sample = new String(socket.getInputStream().readAllBytes()).lines()
                .filter(line -> line.startsWith(name + " ") || line.startsWith(name + "{"))
                .findFirst()
                .orElseThrow(() -> new IllegalStateException("node " + id() + " has no metric " + name));
            return (long) Double.parseDouble(sample.substring(sample.lastIndexOf(' ')));
        }
    }
}
