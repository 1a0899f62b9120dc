package shop;

import static gregor.junit.Readiness.topics;
import static gregor.junit.Selector.leaderOf;
import static gregor.junit.Selector.nodes;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.mockito.Mockito.description;
import static org.mockito.Mockito.doAnswer;
import static org.mockito.Mockito.verify;

import gregor.junit.ClusterOptions;
import gregor.junit.Gregor;
import gregor.junit.GregorExtension;
import gregor.junit.RequestFault;
import gregor.junit.RequestFilter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.annotation.DirtiesContext.ClassMode;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.bean.override.mockito.MockitoBean;

@Timeout(120)
@SpringBootTest
@DirtiesContext(classMode = ClassMode.AFTER_EACH_TEST_METHOD)
class ShopTest {
    @RegisterExtension
    static final GregorExtension GREGOR = new GregorExtension(ClusterOptions.nodes(3)
            .property("broker.session.timeout.ms", 3000)
            .property("broker.heartbeat.interval.ms", 500));

    @DynamicPropertySource
    static void useFreshNames(DynamicPropertyRegistry registry) {
        String topic = GREGOR.cluster().topic("orders", 1);
        String group = GREGOR.cluster().group("billing");
        registry.add("shop.topic", () -> topic);
        registry.add("shop.group", () -> group);
    }

    @Value("${shop.topic}") String orders;
    @Value("${shop.group}") String group;
    @Autowired Checkout checkout;
    @MockitoBean Payments payments;

    @Test
    void orderSurvivesWhenLeaderDies(Gregor gregor) throws Exception {
        checkout.place("first").get(30, SECONDS);

        var leader = gregor.isolate(leaderOf(orders, 0));
        var stored = checkout.place("second"); // The leader cannot replicate it.
        gregor.ready(topics(orders)); // Another broker has taken over.
        gregor.kill(nodes(leader));

        stored.get(30, SECONDS);
        assertThat(read(gregor)).as("a confirmed order is lost").containsExactly("first", "second");
    }

    @Test
    void orderIsStoredOnceWhenResponseIsLost(Gregor gregor) throws Exception {
        gregor.inject(RequestFault.close("Produce").topic(orders).after());

        checkout.place("first").get(30, SECONDS);

        assertThat(read(gregor)).as("an order is stored twice").containsExactly("first");
    }

    @Test
    void orderIsChargedOnceWhenMemberIsExpired(Gregor gregor) throws Exception {
        // As if the first payment took longer than the session timeout.
        doAnswer(call -> gregor.expire(group)).doNothing().when(payments).charge("first");

        checkout.place("first").get(30, SECONDS);
        gregor.ready(topics(orders).groups(group).noLag());

        assertThat(gregor.requests(RequestFilter.all().group(group)))
                .as("the member is rejected, and then joins again")
                .map(request -> request.errors().contains("UNKNOWN_MEMBER_ID") ? "rejected" : request.api())
                .containsSubsequence("rejected", "SyncGroup");
        verify(payments, description("an order is charged twice")).charge("first");
    }

    /** Returns the values in the topic. */
    private List<String> read(Gregor gregor) {
        var partition = new TopicPartition(orders, 0);
        var strings = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(gregor.clientProperties(), strings, strings)) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            List<String> values = new ArrayList<>();
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
            }
            return values;
        }
    }
}
