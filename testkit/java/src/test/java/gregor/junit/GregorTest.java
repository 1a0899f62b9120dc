package gregor.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(GregorExtension.class)
class GregorTest {
    @Test
    void extensionSetsSpringsBootstrapServers(Gregor gregor) {
        assertEquals(gregor.bootstrapServers(), System.getProperty("spring.kafka.bootstrap-servers"));
        assertEquals(gregor.bootstrapServers(), gregor.environment().get("KAFKA_BOOTSTRAP_SERVERS"));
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
        assertEquals(2, gregor.endFaults().size());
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
