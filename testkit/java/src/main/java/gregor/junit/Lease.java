package gregor.junit;

import java.net.BindException;
import java.net.DatagramSocket;
import java.net.InetSocketAddress;
import java.net.SocketException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * One test's use of a cluster. It holds the UDP port after the control API's port, as in the libraries of other
 * languages, which excludes the tests of other threads and processes.
 */
final class Lease implements AutoCloseable {
    /** The thread that has locked each cluster, by the port of the lock. */
    private static final Map<Integer, Thread> HOLDERS = new ConcurrentHashMap<>();

    private final Gregor gregor;
    private final DatagramSocket lock;
    private final List<Integer> earlierFaults;
    private String logsNote;

    /** Waits for the cluster, and says so after 10 seconds. */
    Lease(Gregor gregor) {
        this(gregor, Duration.ofSeconds(10));
    }

    Lease(Gregor gregor, Duration noticeDelay) {
        this.gregor = gregor;
        try {
            lock = lock(gregor.lockPort(), noticeDelay);
        } catch (SocketException | InterruptedException error) {
            throw new GregorException("cannot lock the cluster", error);
        }
        try {
            earlierFaults = gregor.beginTest();
        } catch (RuntimeException error) {
            lock.close();
            throw error;
        }
        HOLDERS.put(gregor.lockPort(), Thread.currentThread());
    }

    private static DatagramSocket lock(int port, Duration noticeDelay) throws SocketException, InterruptedException {
        if (HOLDERS.get(port) == Thread.currentThread()) {
            throw new GregorException("this test already holds the cluster: use only one of @ExtendWith, "
                    + "@RegisterExtension and Gregor.test", 0);
        }
        long start = System.nanoTime();
        boolean hasNotified = false;
        while (true) {
            try {
                return new DatagramSocket(new InetSocketAddress("127.0.0.1", port));
            } catch (BindException taken) {
                if (!hasNotified && System.nanoTime() - start >= noticeDelay.toNanos()) {
                    System.err.println(
                            "gregor: waiting for another test to release the cluster (it holds UDP port " + port + ")");
                    hasNotified = true;
                }
                Thread.sleep(10);
            }
        }
    }

    /** Heals the cluster and removes the request faults. Fails if one never fired, and they {@code mustHaveFired}. */
    void endFaults(boolean mustHaveFired) {
        List<String> unfired = gregor.endFaults().stream()
                .filter(fault -> fault.get("fired").integer() == 0)
                .map(fault -> (earlierFaults.contains(fault.get("id").integer())
                        ? "a fault that predates this test never fired: "
                        : "a fault never fired: ") + fault.get("description").text())
                .toList();
        if (mustHaveFired && !unfired.isEmpty()) {
            throw new AssertionError(String.join("\n", unfired) + "\n" + logsNote());
        }
    }

    /** Saves the logs, once, and returns a line that says where. */
    String logsNote() {
        try {
            logsNote = logsNote == null ? "gregor's logs are in " + gregor.saveLogs() : logsNote;
            return logsNote;
        } catch (GregorException error) {
            return "gregor's logs were not saved: " + error.getMessage();
        }
    }

    @Override
    public void close() {
        HOLDERS.remove(gregor.lockPort());
        lock.close();
    }
}
