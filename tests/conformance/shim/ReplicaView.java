package shim;

import java.io.File;
import java.io.IOException;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import kafka.cluster.Partition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.DescribeProducersRequestData;
import org.apache.kafka.common.message.DescribeProducersRequestData.TopicRequest;
import org.apache.kafka.common.message.DescribeProducersResponseData;
import org.apache.kafka.common.message.ListOffsetsRequestData;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsPartition;
import org.apache.kafka.common.message.ListOffsetsRequestData.ListOffsetsTopic;
import org.apache.kafka.common.message.ListOffsetsResponseData;
import org.apache.kafka.common.message.MetadataResponseData.MetadataResponsePartition;
import org.apache.kafka.common.requests.ListOffsetsRequest;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.storage.internals.log.LogConfig;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;
import scala.jdk.javaapi.OptionConverters;

/** Kafka's ReplicaManager and LogManager, for reading only, from a broker's directories and responses. */
final class ReplicaView implements Imitation {
    private static final Duration LOG_CREATION_MAX = Duration.ofSeconds(2);

    private final GregorNode node;
    private final MetadataView metadata;

    ReplicaView(GregorNode node, MetadataView metadata) {
        this.node = node;
        this.metadata = metadata;
    }

    @Override
    public Object call(String method, Object[] arguments) throws IOException {
        boolean isOfFutureReplica = arguments.length == 2 && Boolean.TRUE.equals(arguments[1]);
        if (isOfFutureReplica) {
            return MISSING;
        }
        return switch (method) {
            case "logManager" -> this;
            case "metadataCache" -> metadata;
            case "liveLogDirs" -> CollectionConverters.asScala(node.config.logDirs().stream().map(File::new).toList());
            case "getLog", "localLog" -> OptionConverters.toScala(createdLog((TopicPartition) arguments[0]));
            case "localLogOrException" -> createdLog((TopicPartition) arguments[0]).orElseThrow();
            case "onlinePartition" -> OptionConverters.toScala(onlinePartition((TopicPartition) arguments[0]));
            default -> MISSING;
        };
    }

    /** The fixtures wait only until a broker's metadata has a new partition, which is a moment before it has the log. */
    private Optional<UnifiedLog> createdLog(TopicPartition tp) throws IOException {
        long deadline = System.nanoTime() + LOG_CREATION_MAX.toNanos();
        while (log(tp).isEmpty() && isReplica(tp) && System.nanoTime() < deadline) {
            Utils.sleep(10);
        }
        return log(tp);
    }

    private boolean isReplica(TopicPartition tp) throws IOException {
        return node.isRunning() && metadata.partition(tp).filter(state -> state.replicaNodes().contains(node.id())).isPresent();
    }

    private Optional<UnifiedLog> log(TopicPartition tp) {
        Optional<File> found = node.config.logDirs().stream()
            .map(logDir -> new File(logDir, tp.toString()).getAbsoluteFile())
            .filter(File::exists)
            .findFirst();
        return found.map(directory -> Imitation.instantiate(UnifiedLog.class, (method, none) -> switch (method) {
            case "dir" -> directory;
            case "parentDir" -> directory.getParent();
            case "logStartOffset" -> offset(tp, ListOffsetsRequest.EARLIEST_TIMESTAMP);
            case "logEndOffset" -> offset(tp, ListOffsetsRequest.LATEST_TIMESTAMP);
            case "config" -> new LogConfig(metadata.topicConfig(tp.topic(), true));
            case "producerStateManager" -> Imitation.of("activeProducers", (name, alsoNone) -> producers(tp));
            default -> MISSING;
        }));
    }

    private Optional<Partition> onlinePartition(TopicPartition tp) {
        if (!node.isRunning()) {
            return Optional.empty();
        }
        return log(tp).map(log -> Imitation.instantiate(Partition.class, (method, none) -> {
            Optional<MetadataResponsePartition> state = metadata.partition(tp);
            Optional<Integer> leader = state.map(MetadataResponsePartition::leaderId);
            boolean isLeader = leader.equals(Optional.of(node.id()));
            return switch (method) {
                case "isLeader" -> isLeader;
                case "log" -> Option.apply(log);
                case "leaderLogIfLocal" -> Option.apply(isLeader ? log : null);
                case "leaderIdIfLocal" -> Option.apply(isLeader ? node.id() : null);
                case "leaderReplicaIdOpt" -> OptionConverters.toScala(leader);
                case "getLeaderEpoch" -> state.orElseThrow().leaderEpoch();
                default -> MISSING;
            };
        }));
    }

    /** Returns an offset of this replica. A follower responds too if the request has the replica id for debugging. */
    private long offset(TopicPartition tp, long timestamp) throws IOException {
        if (!node.isRunning()) {
            throw Gaps.internal("the log of a stopped broker");
        }
        ListOffsetsPartition partition = new ListOffsetsPartition().setPartitionIndex(tp.partition()).setTimestamp(timestamp);
        ListOffsetsRequestData request = new ListOffsetsRequestData()
            .setReplicaId(ListOffsetsRequest.DEBUGGING_REPLICA_ID)
            .setTopics(List.of(new ListOffsetsTopic().setName(tp.topic()).setPartitions(List.of(partition))));
        ListOffsetsResponseData response = node.send(request, 7);
        return response.topics().get(0).partitions().get(0).offset();
    }

    private Map<Long, ProducerStateEntry> producers(TopicPartition tp) throws IOException {
        TopicRequest topic = new TopicRequest().setName(tp.topic()).setPartitionIndexes(List.of(tp.partition()));
        DescribeProducersResponseData response = node.send(new DescribeProducersRequestData().setTopics(List.of(topic)), 0);

        Map<Long, ProducerStateEntry> producers = new HashMap<>();
        for (var producer : response.topics().iterator().next().partitions().get(0).activeProducers()) {
            producers.put(producer.producerId(), Imitation.instantiate(ProducerStateEntry.class, (method, none) -> switch (method) {
                case "producerId" -> producer.producerId();
                case "producerEpoch" -> (short) producer.producerEpoch();
                default -> MISSING;
            }));
        }
        return producers;
    }
}
