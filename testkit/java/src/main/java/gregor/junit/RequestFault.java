package gregor.junit;

import java.time.Duration;

/**
 * A fault for the requests of one API, such as {@code "Produce"}. By default it fires once, before the request takes
 * effect. It is immutable: each method returns a changed copy.
 */
public final class RequestFault {
    final Fields fields;

    private RequestFault(Fields fields) {
        this.fields = fields;
    }

    /** Responds with a Kafka error, such as {@code "NOT_LEADER_OR_FOLLOWER"}. */
    public static RequestFault error(String api, String error) {
        return new RequestFault(Fields.NONE.with("api", api).with("error", error));
    }

    /** Loses the request or the response. The connection stays silent until the client times out. */
    public static RequestFault drop(String api) {
        return action(api, "drop");
    }

    /** Holds the request or the response. */
    public static RequestFault delay(String api, Duration delay) {
        return action(api, "delay").with("ms", delay.toMillis());
    }

    /** Closes the connection. */
    public static RequestFault close(String api) {
        return action(api, "close");
    }

    /** Fires after the request has taken effect. */
    public RequestFault after() {
        return with("when", "after");
    }

    /** Matches only requests for this topic. */
    public RequestFault topic(String topic) {
        return with("topic", topic);
    }

    /** Matches only requests for this partition. */
    public RequestFault partition(String topic, int partition) {
        return topic(topic).with("partition", partition);
    }

    /** Matches only requests for this group. */
    public RequestFault group(String group) {
        return with("group", group);
    }

    /** Matches only requests of this client. */
    public RequestFault clientId(String clientId) {
        return with("client_id", clientId);
    }

    /** Matches only requests with this transactional id. */
    public RequestFault transactionalId(String transactionalId) {
        return with("transactional_id", transactionalId);
    }

    /** Fires this many times. */
    public RequestFault times(int times) {
        return with("times", times);
    }

    /** Fires until it is removed. */
    public RequestFault always() {
        return times(-1);
    }

    /** Lets this many matching requests pass first. */
    public RequestFault skip(int requests) {
        return with("skip", requests);
    }

    private static RequestFault action(String api, String action) {
        return new RequestFault(Fields.NONE.with("api", api).with("action", action));
    }

    private RequestFault with(String name, Object value) {
        return new RequestFault(fields.with(name, value));
    }
}
