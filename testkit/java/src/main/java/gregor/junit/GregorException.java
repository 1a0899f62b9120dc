package gregor.junit;

/** The cluster did not start, or the control API returned an error. */
public final class GregorException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final int status;

    GregorException(String message, int status) {
        super(message);
        this.status = status;
    }

    GregorException(String message, Exception cause) {
        super(message + ": " + cause, cause);
        this.status = 0;
        if (cause instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
    }

    /** Returns the HTTP status, which is 504 after a timeout, or 0 if there was no response. */
    public int status() {
        return status;
    }
}
