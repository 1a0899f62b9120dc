package shim;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.metadata.properties.MetaProperties;
import org.apache.kafka.raft.DynamicVoters;

/** Turns the log directories that a fixture has formatted for Kafka into gregor's, with the same ids, voters and users. */
public final class Storage {
    /** The level of Kafka 4.3, which is gregor's lowest. */
    private static final int METADATA_VERSION_MIN = 30;
    private static final List<String> ALWAYS_ON = List.of("group.version", "streams.version", "eligible.leader.replicas.version");

    /** The options for `gregor storage format`, by cluster id and node id. */
    private static final Map<String, List<String>> OPTIONS = new ConcurrentHashMap<>();

    /** Notes what Kafka's formatter is about to do. */
    public static void onFormat(String clusterId, int nodeId, List<String> users, Optional<DynamicVoters> voters, boolean isDynamic) {
        List<String> options = new ArrayList<>();
        for (String user : users) {
            options.add("--add-scram=" + user);
        }
        if (voters.isPresent()) {
            String list = voters.get().voters().values().stream().map(Object::toString).collect(Collectors.joining(","));
            options.add("--initial-controllers=" + list);
        } else if (isDynamic) {
            options.add("--no-initial-controllers");
        }
        OPTIONS.put(clusterId + nodeId, options);
    }

    /** Converts those of the node's directories that are still Kafka's. */
    static void convert(GregorNode node, Path propertiesFile) throws Exception {
        Map<Path, String> kafkaFiles = new HashMap<>();
        for (String directory : directories(node)) {
            Path file = Path.of(directory, "meta.properties");
            // gregor refuses Kafka's directories, which it knows by the date that Java writes in a comment.
            if (Files.exists(file) && Files.readString(file).matches("(?s).*#\\w{3} \\w{3} \\d\\d .*")) {
                kafkaFiles.put(file, Files.readString(file));
                Utils.delete(new File(directory, "bootstrap.checkpoint"));
                Utils.delete(new File(directory, "__cluster_metadata-0"));
                Files.delete(file);
            }
        }

        // Only a controller has more than meta.properties.
        if (node.isController && !kafkaFiles.isEmpty()) {
            format(node, propertiesFile);
        }

        for (Map.Entry<Path, String> kafka : kafkaFiles.entrySet()) {
            Path file = kafka.getKey();
            // Kafka's nodes take their ids from the fixture's memory, where they can differ from those in the file.
            MetaProperties intended = node.shared.metaPropsEnsemble().logDirProps().get(file.getParent().toString());
            String directoryId = "directory.id=" + intended.directoryId().orElseThrow();
            String text = Files.exists(file) ? Files.readString(file) : kafka.getValue().replaceAll("(?m)^#.*\n", "");
            Files.writeString(file, text.replaceFirst("directory.id=.*", directoryId));
        }
    }

    private static Set<String> directories(GregorNode node) {
        Set<String> directories = new HashSet<>(Set.of(node.config.metadataLogDir()));
        if (node.isBroker) {
            directories.addAll(node.config.logDirs());
        }
        return directories;
    }

    private static void format(GregorNode node, Path propertiesFile) throws IOException, InterruptedException {
        BootstrapMetadata bootstrap = node.bootstrap;
        if (bootstrap.featureLevel("metadata.version") < METADATA_VERSION_MIN) {
            Gaps.add("asks for an old metadata.version");
        } else {
            for (String feature : ALWAYS_ON) {
                if (bootstrap.featureLevel(feature) == 0) {
                    Gaps.add("asks for " + feature + "=0");
                }
            }
        }

        List<String> command = new ArrayList<>(List.of(GregorNode.PROGRAM, "storage", "format"));
        command.add("--config=" + propertiesFile);
        command.add("--cluster-id=" + node.clusterId());
        for (String feature : List.of("transaction.version", "share.version")) {
            command.add("--feature=" + feature + "=" + bootstrap.featureLevel(feature));
        }
        command.addAll(OPTIONS.getOrDefault(node.clusterId() + node.id(), List.of()));

        Process process = new ProcessBuilder(command).redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes());
        if (process.waitFor() != 0) {
            throw GregorNode.didNotStart(output);
        }
    }
}
