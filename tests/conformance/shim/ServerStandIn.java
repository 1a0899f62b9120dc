package shim;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static shim.Imitation.MISSING;

import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.OptionalInt;
import java.util.Properties;
import kafka.server.SharedServer;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.internals.Topic;
import org.apache.kafka.common.message.DescribeQuorumResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeQuorumRequest;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.raft.LeaderAndEpoch;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.test.TestUtils;
import scala.Option;

/**
 * What a test gets in the place of Kafka's BrokerServer or ControllerServer. It starts and stops a gregor node, and reads from
 * that node what the fixtures read from the server's objects, mostly to wait until a change has arrived.
 */
public final class ServerStandIn {
    private static final String METADATA_OFFSET = "gregor_metadata_offset";

    private final GregorNode node;
    private final MetadataView metadata;

    /** Takes the arguments of BrokerServer's constructor, or of ControllerServer's, which has three. */
    public ServerStandIn(Object[] arguments) {
        node = GregorNode.of((SharedServer) arguments[0]);
        metadata = new MetadataView(node);
        if (arguments.length == 3) {
            node.bootstrap = (BootstrapMetadata) arguments[2];
        }
    }

    /** Carries out a call of one of the server's methods. */
    public Object call(String method, Class<?> returnType, Object[] arguments) throws Exception {
        return Imitation.resolve("Server." + method, returnType, server(method, arguments));
    }

    private Object server(String method, Object[] arguments) throws Exception {
        return switch (method) {
            case "startup" -> {
                node.start();
                yield null;
            }
            case "shutdown" -> {
                node.stop();
                yield null;
            }
            case "awaitShutdown" -> null;
            case "isShutdown" -> !node.isRunning();
            case "brokerState" -> node.isRunning() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
            // A node is ready only once it is unfenced.
            case "lifecycleManager" -> Imitation.of("initialUnfenceFuture", (name, none) -> completedFuture(null));

            case "config" -> node.config;
            case "brokerId" -> node.id();
            case "clusterId" -> node.clusterId();
            case "metaPropsEnsemble" -> node.shared.metaPropsEnsemble();
            case "boundPort" -> node.ports.getOrDefault(((ListenerName) arguments[0]).value(), -1);
            case "socketServerFirstBoundPortFuture" -> node.firstPort;
            case "isConsumerGroupProtocolEnabled" -> node.config.getList("group.coordinator.rebalance.protocols").contains("consumer");
            // The fixtures create the internal topics themselves, with these configs.
            case "groupCoordinator" -> Imitation.of("groupMetadataTopicConfigs", (name, none) -> compacted());
            case "transactionCoordinator" -> Imitation.of("transactionTopicConfigs", (name, none) -> compacted());

            // These objects lead to methods that have the same name and meaning as the server's.
            case "socketServer", "dataPlaneRequestProcessor", "sharedServer" -> (Imitation) this::server;
            case "metadataCache" -> metadata;
            case "replicaManager", "logManager" -> new ReplicaView(node, metadata);
            case "authorizerPlugin" -> authorizer();
            case "controller" -> (Imitation) this::controller;
            case "raftManager" -> (Imitation) this::raftManager;
            case "loader" -> Imitation.of("lastAppliedOffset", (name, none) -> appliedOffset());
            default -> MISSING;
        };
    }

    private static Properties compacted() {
        Properties configs = new Properties();
        configs.put("cleanup.policy", "compact");
        return configs;
    }

    private Option<Plugin<Authorizer>> authorizer() {
        if (node.config.getString("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        Authorizer authorizer = Imitation.instantiate(Authorizer.class, new AclView(node));
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    private Object controller(String method, Object[] arguments) throws Exception {
        return switch (method) {
            case "isActive" -> node.metric("kafka_controller_kafkacontroller_activecontrollercount") == 1;
            case "waitForReadyBrokers" -> {
                int count = (int) arguments[0];
                TestUtils.waitForCondition(() -> count == 0 || metadata.brokers().size() >= count, "the brokers are not ready");
                yield completedFuture(null);
            }
            case "findAllTopicIds", "findTopicIds" -> {
                Map<String, Object> ids = new HashMap<>();
                for (MetadataResponseTopic topic : metadata.topics()) {
                    ids.put(topic.name(), method.equals("findAllTopicIds") ? topic.topicId() : new ResultOrError<>(topic.topicId()));
                }
                yield completedFuture(ids);
            }
            default -> MISSING;
        };
    }

    private Object raftManager(String method, Object[] arguments) {
        return switch (method) {
            case "raftLog" -> Imitation.of("endOffset", (name, none) -> new LogOffsetMetadata(newestAppliedOffset() + 1));
            case "client" -> Imitation.of("leaderAndEpoch", (name, none) -> quorumLeader());
            default -> MISSING;
        };
    }

    /** The fixtures wait until every broker has applied the controller's log. They need not wait for one that is stopped. */
    private long appliedOffset() throws IOException {
        return node.isRunning() ? node.metric(METADATA_OFFSET) : Long.MAX_VALUE;
    }

    private long newestAppliedOffset() throws IOException {
        long newest = 0;
        for (GregorNode broker : node.brokers()) {
            newest = Math.max(newest, broker.metric(METADATA_OFFSET));
        }
        return newest;
    }

    private LeaderAndEpoch quorumLeader() throws IOException {
        var metadataLog = Topic.CLUSTER_METADATA_TOPIC_PARTITION;
        DescribeQuorumResponseData response = node.send(DescribeQuorumRequest.singletonRequest(metadataLog), 0);
        if (response.topics().isEmpty() || response.topics().get(0).partitions().get(0).errorCode() != 0) {
            return LeaderAndEpoch.UNKNOWN;
        }
        var quorum = response.topics().get(0).partitions().get(0);
        return new LeaderAndEpoch(OptionalInt.of(quorum.leaderId()), quorum.leaderEpoch());
    }
}
