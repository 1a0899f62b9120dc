package gregor.junit;

import java.util.List;
import java.util.stream.Collectors;

/** Selects nodes by their ids, or by their role at the time of the call. */
public final class Selector {
    final String path;
    final Fields parameters;

    private Selector(String text, Fields parameters) {
        this.path = "/v1/nodes/" + Fields.encode(text);
        this.parameters = parameters;
    }

    /** Takes a selector of scenarios, such as {@code "active controller"}, {@code "rack a"} or {@code "all"}. */
    public static Selector of(String text) {
        return new Selector(text, Fields.NONE);
    }

    /** Selects one node. */
    public static Selector node(int id) {
        return nodes(List.of(id));
    }

    /** Selects several nodes, such as those that a node fault returned. */
    public static Selector nodes(List<Integer> ids) {
        return of(ids.stream().map(String::valueOf).collect(Collectors.joining(",")));
    }

    /** Selects the leader of a partition. */
    public static Selector leaderOf(String topic, int partition) {
        return of("leader of " + topic + "-" + partition);
    }

    /** Selects one follower of a partition. */
    public static Selector followerOf(String topic, int partition) {
        return of("follower of " + topic + "-" + partition);
    }

    /** Selects the coordinator of a group. */
    public static Selector groupCoordinator(String group) {
        return new Selector("group coordinator", Fields.NONE.with("group", group));
    }

    /** Selects the coordinator of a transactional id. */
    public static Selector transactionCoordinator(String transactionalId) {
        return new Selector("transaction coordinator", Fields.NONE.with("transactional_id", transactionalId));
    }
}
