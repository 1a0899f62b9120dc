package gregor.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PipedInputStream;
import java.io.PipedOutputStream;
import java.io.PrintStream;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

@Timeout(300)
@ExtendWith(GregorExtension.class)
class GregorTest {
    @AfterEach
    void clusterIsHealedAlready(Gregor gregor) {
        assertTrue(gregor.nodes().stream().allMatch(node -> node.state().equals("running")));
    }

    @Test
    void nodeThatWasKilledOtherwiseIsHealed(Gregor gregor) {
        Gregor.attach(gregor.environment().get("GREGOR_HTTP"), ClusterOptions.defaults()).kill(Selector.node(1));
    }

    @Test
    void takingClusterTwiceFails(Gregor gregor) {
        String message = assertThrows(GregorException.class, () -> gregor.test(() -> {})).getMessage();
        assertTrue(message.contains("already holds the cluster"), message);
    }

    @Test
    void advertisedHostIsPassedOnAndChecked() {
        ClusterOptions options = ClusterOptions.nodes(1).advertisedHost("127.0.0.2");
        try (Gregor gregor = Gregor.start(options)) {
            String url = gregor.environment().get("GREGOR_HTTP");
            Gregor.attach(url, options);
            ClusterOptions other = ClusterOptions.nodes(1).advertisedHost("gateway").advertisedPort(9);
            String message = assertThrows(GregorException.class, () -> Gregor.attach(url, other)).getMessage();
            assertTrue(message.contains("pass `--advertised-host gateway --advertised-port 9` to"), message);
        }
    }

    @Test
    void attachFailsIfClusterContradictsOptions(Gregor gregor) {
        String url = gregor.environment().get("GREGOR_HTTP");
        Gregor.attach(url, ClusterOptions.nodes(3));
        ClusterOptions other = ClusterOptions.nodes(1).racks("a").tls().sasl(ClusterOptions.Sasl.PLAIN);
        String message = assertThrows(GregorException.class, () -> Gregor.attach(url, other)).getMessage();
        assertTrue(message.contains("pass `-n 1 --racks a --tls --sasl plain` to `gregor test`"), message);
    }

    @Test
    void testWithoutJunitSeesOnlyItsRequestsAndReportsFaults() throws Exception {
        try (Gregor gregor = Gregor.start(ClusterOptions.nodes(1))) {
            RequestFilter filter = RequestFilter.all().api("EndTxn").transactionalId("import");
            gregor.test(() -> {
                gregor.inject(RequestFault.delay("EndTxn", Duration.ofMillis(1)).transactionalId("import"));
                var produce = new ProcessBuilder(
                        Program.find().toString(), "produce", gregor.topic("orders"), "--transactional-id", "import");
                produce.environment().putAll(gregor.environment());
                Process producer = produce.start();
                producer.getOutputStream().write("order\n".getBytes());
                assertEquals(0, Program.stop(producer, Duration.ofMinutes(1)));
                assertEquals("import", gregor.requests(filter).get(0).transactionalId());
                assertEquals(List.of(), gregor.requests(filter.transactionalId("other")));
            });
            gregor.inject(RequestFault.close("Fetch"));
            String message = assertThrows(AssertionError.class, () -> gregor.test(() -> {
                assertEquals(List.of(), gregor.requests(filter));
                gregor.inject(RequestFault.close("Produce"));
            })).getMessage();
            String expected = "a fault that predates this test never fired: .*Fetch.*\na fault never fired: .*\n.*";
            assertTrue(message.matches(expected), message);
        }
    }

    @Test
    void longWaitAndIgnoredPropertiesAreReported(Gregor gregor) throws Exception {
        PrintStream stderr = System.err;
        PipedInputStream printed = new PipedInputStream();
        BufferedReader lines = new BufferedReader(new InputStreamReader(printed));
        System.setErr(new PrintStream(new PipedOutputStream(printed), true));
        Thread other = new Thread(() -> assertThrows(GregorException.class, () -> new Lease(gregor, Duration.ZERO)));
        try {
            Gregor.attach(gregor.environment().get("GREGOR_HTTP"), ClusterOptions.defaults().property("a", 1));
            assertTrue(lines.readLine().contains("pass `--override a=1` to `gregor test`"));
            other.start();
            assertTrue(lines.readLine().contains("waiting for another test"));
        } finally {
            System.setErr(stderr);
            other.interrupt();
            other.join();
        }
    }

    @Test
    void silentProcessAndSilentApiTimeOut() throws Exception {
        Duration timeout = Duration.ofMillis(10);
        Process process = new ProcessBuilder("sleep", "600").start();
        assertThrows(IOException.class, () -> Program.firstLine(process, timeout));
        assertThrows(IOException.class, () -> Program.stop(process, timeout));
        process.waitFor();
        try (ServerSocket silent = new ServerSocket(0)) {
            String url = "http://localhost:" + silent.getLocalPort();
            assertThrows(GregorException.class, () -> new Gregor(url, null, timeout));
        }
    }

    @Test
    void extensionSetsSpringsBootstrapServers(Gregor gregor) {
        assertEquals(gregor.bootstrapServers(), System.getProperty("spring.kafka.bootstrap-servers"));
        assertEquals(gregor.bootstrapServers(), System.getProperty("spring.kafka.producer.bootstrap-servers"));
        assertEquals(gregor.bootstrapServers(), gregor.environment().get("KAFKA_BOOTSTRAP_SERVERS"));
        assertEquals(gregor.schemaRegistryUrl(), gregor.environment().get("SCHEMA_REGISTRY_URL"));
    }

    @Test
    void nodeFaultsLastUntilHeal(Gregor gregor) {
        String topic = gregor.topic("orders", 2, 3, Map.of("min.insync.replicas", "2"));
        Map<String, Function<Selector, List<Integer>>> faults = Map.of("down", gregor::kill, "paused", gregor::pause,
                "isolated", gregor::isolate, "cut-from-clients", gregor::clientCut, "running", gregor::restart);
        faults.forEach((state, fault) -> {
            int id = gregor.select(Selector.leaderOf(topic, 1)).get(0);
            assertEquals(List.of(id), fault.apply(Selector.node(id)));
            assertTrue(gregor.nodes().stream().anyMatch(node -> node.id() == id && node.state().equals(state)));
            gregor.heal();
            gregor.ready(Readiness.topics(topic).inSync());
            assertTrue(gregor.nodes().stream().allMatch(node -> node.state().equals("running")));
        });
        assertEquals(List.of(2), gregor.rollingRestart(Selector.node(2)));
    }

    @Test
    void faultThatNeverFiredIsReportedUnlessRemoved(Gregor gregor) {
        String topic = gregor.topic("orders");
        Gregor.Fault removed = gregor.inject(RequestFault.delay("Fetch", Duration.ofSeconds(1)).after().always());
        assertEquals(504, assertThrows(GregorException.class, () -> removed.await(1, Duration.ofMillis(1))).status());
        assertEquals(0, removed.remove());
        gregor.inject(RequestFault.error("Produce", "NOT_ENOUGH_REPLICAS").partition(topic, 0).skip(1).times(2));
        gregor.reset();
        assertEquals(0, gregor.inject(RequestFault.drop("OffsetCommit").group("g").clientId("c")).fired());
        assertEquals(2, gregor.endFaults().stream().filter(fault -> fault.get("fired").integer() == 0).count());
    }

    @Test
    void refusedCallThrowsTheApisMessage(Gregor gregor) {
        var error = assertThrows(GregorException.class, () -> gregor.inject(RequestFault.close("Pro\"duce")));
        assertEquals(400, error.status());
        assertTrue(error.getMessage().contains("duce"), error.getMessage());
        assertThrows(GregorException.class, () -> gregor.abort("no such/id"));
        assertThrows(GregorException.class, () -> gregor.expire("no such/group", "member"));
    }

    @Test
    void startAppliesOptionsAndCloseRemovesCluster() {
        Gregor gregor = Gregor.start(ClusterOptions.nodes(1).racks("a").tls().sasl(ClusterOptions.Sasl.SCRAM));
        try (gregor) {
            assertEquals("SASL_SSL", gregor.clientProperties().get("security.protocol"));
            gregor.addBroker("b");
            assertEquals(List.of("a", "b"), gregor.nodes().stream().map(Gregor.Node::rack).toList());
        }
        assertFalse(Files.exists(gregor.directory()));
    }

    @Test
    void startReportsWhyClusterFailed() {
        ClusterOptions invalid = ClusterOptions.nodes(1).property("num.partitions", "many");
        String message = assertThrows(GregorException.class, () -> Gregor.start(invalid)).getMessage();
        assertTrue(message.split("exited with")[1].contains("num.partitions"), message);
    }

    @Test
    void jsonKeepsEscapedText() {
        String text = "a \"b\" \\ \n \u00e9 \ud83d\ude00";
        assertEquals(text, Json.parse(Json.format(Map.of("text", text))).get("text").text());
        assertEquals(List.of("\n/\"", ""), Json.parse(" [ \"\\n\\/\\\"\" , \"\" ] ").list(Json::text));
        assertThrows(GregorException.class, () -> Json.parse("{\"a\":"));
    }
}
