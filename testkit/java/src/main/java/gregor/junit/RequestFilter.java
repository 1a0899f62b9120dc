package gregor.junit;

/** What {@link Gregor#requests(RequestFilter)} returns. It is immutable: each method returns a changed copy. */
public final class RequestFilter {
    final Fields fields;

    private RequestFilter(Fields fields) {
        this.fields = fields;
    }

    /** Matches the last 1,000 requests. */
    public static RequestFilter all() {
        return new RequestFilter(Fields.NONE.with("last", 1000));
    }

    /** Matches only requests of this API, such as {@code "Produce"}. */
    public RequestFilter api(String api) {
        return new RequestFilter(fields.with("api", api));
    }

    /** Matches only requests for this topic. */
    public RequestFilter topic(String topic) {
        return new RequestFilter(fields.with("topic", topic));
    }

    /** Matches only requests for this group. */
    public RequestFilter group(String group) {
        return new RequestFilter(fields.with("group", group));
    }

    /** Matches only requests of this client. */
    public RequestFilter clientId(String clientId) {
        return new RequestFilter(fields.with("client_id", clientId));
    }

    /** Matches only requests with this transactional id. */
    public RequestFilter transactionalId(String transactionalId) {
        return new RequestFilter(fields.with("transactional_id", transactionalId));
    }
}
