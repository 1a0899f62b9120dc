package shim;

import java.util.List;
import java.util.Set;
import java.util.TreeSet;

/** What the running test asked for and did not get. A test with a gap does not pass, even if its assertions hold. */
final class Gaps {
    private static final Set<String> GAPS = new TreeSet<>();

    static synchronized void add(String gap) {
        GAPS.add(gap);
    }

    /** Records that the test uses a part of Kafka's server that the shim does not imitate. Returns the error to throw. */
    static Error internal(String part) {
        String gap = "needs Kafka's internals: " + part;
        add(gap);
        return new Error(gap);
    }

    /** Returns the gaps since the last call. */
    static synchronized List<String> take() {
        List<String> gaps = List.copyOf(GAPS);
        GAPS.clear();
        return gaps;
    }
}
