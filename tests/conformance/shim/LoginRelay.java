package shim;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;

/**
 * Stands in for the plug-in of Kafka's ACL tests, which makes every connection to the listener CLIENT that of User:client. The
 * relay takes the listener's port, and logs each connection in at the broker before it passes the bytes on.
 */
final class LoginRelay {
    static final String LISTENER = "CLIENT";
    /** The name of the port on which the broker really has that listener. */
    static final String BACK_END = "BEHIND-RELAY";
    static final String USER = "client";

    private final ServerSocket listener;

    LoginRelay(int port, int brokerPort) throws IOException {
        listener = new ServerSocket(port, 0, InetAddress.getLoopbackAddress());
        GregorNode.inBackground(() -> {
            while (true) {
                Socket client = listener.accept();
                GregorNode.inBackground(() -> relay(client, brokerPort));
            }
        });
    }

    private static long relay(Socket client, int brokerPort) throws IOException {
        try (client; Socket broker = Wire.connect(brokerPort, USER)) {
            client.setTcpNoDelay(true);
            broker.setSoTimeout(0);
            GregorNode.inBackground(() -> {
                try (client) {
                    return broker.getInputStream().transferTo(client.getOutputStream());
                }
            });
            return client.getInputStream().transferTo(broker.getOutputStream());
        }
    }

    void close() throws IOException {
        listener.close();
    }
}
