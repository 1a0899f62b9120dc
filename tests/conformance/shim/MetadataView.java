package shim;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.DescribeConfigsRequestData;
import org.apache.kafka.common.message.DescribeConfigsRequestData.DescribeConfigsResource;
import org.apache.kafka.common.message.DescribeConfigsResponseData;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.MetadataRequestData.MetadataRequestTopic;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseBroker;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponseTopic;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.requests.DescribeConfigsResponse.ConfigSource;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.LeaderRecoveryState;

/** Kafka's MetadataCache, from a broker's responses to Metadata and DescribeConfigs. */
final class MetadataView implements Imitation {
    private final GregorNode node;

    MetadataView(GregorNode node) {
        this.node = node;
    }

    @Override
    public Object call(String method, Object[] arguments) throws IOException {
        return switch (method) {
            case "contains" -> arguments[0] instanceof TopicPartition tp
                ? partition(tp).isPresent()
                : topic((String) arguments[0]).isPresent();
            case "numPartitions" -> topic((String) arguments[0]).map(topic -> topic.partitions().size());
            case "getTopicId" -> topic((String) arguments[0]).map(MetadataResponseTopic::topicId).orElse(Uuid.ZERO_UUID);
            case "getTopicName" ->
                topics().stream().filter(topic -> topic.topicId().equals(arguments[0])).map(MetadataResponseTopic::name).findFirst();
            case "getAllTopics" -> topics().stream().map(MetadataResponseTopic::name).collect(Collectors.toSet());
            case "topicConfig" -> topicConfig((String) arguments[0], false);

            case "hasAliveBroker" -> brokers().contains((int) arguments[0]);
            case "getAliveBrokerNodes" -> brokers().stream().flatMap(id -> endpoint(id, (ListenerName) arguments[0]).stream()).toList();

            case "getLeaderAndIsr" -> partition(topicPartition(arguments)).map(MetadataView::leaderAndIsr);
            case "getPartitionLeaderEndpoint" -> partition(topicPartition(arguments))
                .map(partition -> endpoint(partition.leaderId(), (ListenerName) arguments[2]).orElse(Node.noNode()));
            default -> MISSING;
        };
    }

    private static TopicPartition topicPartition(Object[] arguments) {
        return new TopicPartition((String) arguments[0], (int) arguments[1]);
    }

    /** Metadata has no partition epoch and no recovery state. */
    private static LeaderAndIsr leaderAndIsr(MetadataResponsePartition partition) {
        return new LeaderAndIsr(partition.leaderId(), partition.leaderEpoch(), partition.isrNodes(), LeaderRecoveryState.RECOVERED, 0);
    }

    /** Describes the given topics, or all for null. */
    private MetadataResponseData describe(List<MetadataRequestTopic> topics) throws IOException {
        return node.send(new MetadataRequestData().setTopics(topics).setAllowAutoTopicCreation(false), 12);
    }

    /** Returns the ids of the unfenced brokers. */
    List<Integer> brokers() throws IOException {
        return describe(List.of()).brokers().stream().map(MetadataResponseBroker::nodeId).toList();
    }

    List<MetadataResponseTopic> topics() throws IOException {
        return new ArrayList<>(describe(null).topics());
    }

    private Optional<MetadataResponseTopic> topic(String name) throws IOException {
        MetadataResponseData response = describe(List.of(new MetadataRequestTopic().setName(name)));
        return response.topics().stream().filter(topic -> !topic.partitions().isEmpty()).findFirst();
    }

    Optional<MetadataResponsePartition> partition(TopicPartition tp) throws IOException {
        List<MetadataResponsePartition> partitions = topic(tp.topic()).map(MetadataResponseTopic::partitions).orElse(List.of());
        return partitions.stream().filter(partition -> partition.partitionIndex() == tp.partition()).findFirst();
    }

    private Optional<Node> endpoint(int brokerId, ListenerName listener) {
        Optional<GregorNode> found = node.brokers().stream().filter(broker -> broker.id() == brokerId).findFirst();
        return found.map(broker -> new Node(brokerId, "localhost", broker.ports.get(listener.value())));
    }

    /** Returns the topic's own configs, and if asked those that it inherits. */
    Properties topicConfig(String topic, boolean withInherited) throws IOException {
        DescribeConfigsResource resource = new DescribeConfigsResource()
            .setResourceType(ConfigResource.Type.TOPIC.id())
            .setResourceName(topic)
            .setConfigurationKeys(null);
        DescribeConfigsResponseData response = node.send(new DescribeConfigsRequestData().setResources(List.of(resource)), 4);

        Properties configs = new Properties();
        for (var config : response.results().get(0).configs()) {
            if (config.value() != null && (withInherited || config.configSource() == ConfigSource.TOPIC_CONFIG.id())) {
                configs.put(config.name(), config.value());
            }
        }
        return configs;
    }
}
