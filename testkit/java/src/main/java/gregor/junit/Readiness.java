package gregor.junit;

import java.time.Duration;

/** What {@link Gregor#ready} waits for. It is immutable: each method returns a changed copy. */
public final class Readiness {
    final Fields fields;

    private Readiness(Fields fields) {
        this.fields = fields;
    }

    /** Every partition of these topics has a leader. Without arguments, it means all topics. */
    public static Readiness topics(String... topics) {
        return new Readiness(topics.length == 0 ? Fields.NONE : Fields.NONE.with("topics", String.join(",", topics)));
    }

    /** These groups are stable, and have members. */
    public Readiness groups(String... groups) {
        return new Readiness(fields.with("groups", String.join(",", groups)));
    }

    /** Each group has at least this many members. */
    public Readiness members(int count) {
        return new Readiness(fields.with("members", count));
    }

    /** Each group has committed every record of the topics. It may then be empty. */
    public Readiness noLag() {
        return new Readiness(fields.with("lag", 0));
    }

    /** Every replica is in its ISR. */
    public Readiness inSync() {
        return new Readiness(fields.with("in_sync", true));
    }

    /** Replaces the timeout of 30 seconds. */
    public Readiness within(Duration timeout) {
        return new Readiness(fields.with("timeout_ms", timeout.toMillis()));
    }
}
