package shim;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** The shim's own requests. An admin client would choose the broker itself, and start threads that the tests report as leaks. */
final class Wire {
    private static final int TIMEOUT_MS = 30_000;

    /** Connects to a local port. Unless the user is null, it logs in with SASL/PLAIN, with the name as the password. */
    static Socket connect(int port, String user) throws IOException {
        Socket socket = new Socket("localhost", port);
        socket.setSoTimeout(TIMEOUT_MS);
        socket.setTcpNoDelay(true);
        if (user != null) {
            exchange(socket, new SaslHandshakeRequestData().setMechanism("PLAIN"), 1);
            exchange(socket, new SaslAuthenticateRequestData().setAuthBytes(("\0" + user + "\0" + user).getBytes()), 1);
        }
        return socket;
    }

    /** Sends a request, and returns the body of its response. */
    @SuppressWarnings("unchecked")
    static <T extends ApiMessage> T exchange(Socket socket, ApiMessage request, int version) throws IOException {
        RequestHeader header = new RequestHeader(ApiKeys.forId(request.apiKey()), (short) version, "shim", 1);
        ByteBuffer message = RequestUtils.serialize(header.data(), header.headerVersion(), request, (short) version);
        ByteBuffer frame = ByteBuffer.allocate(Integer.BYTES + message.remaining()).putInt(message.remaining()).put(message);
        socket.getOutputStream().write(frame.array());

        DataInputStream input = new DataInputStream(socket.getInputStream());
        byte[] response = input.readNBytes(input.readInt());
        return (T) AbstractResponse.parseResponse(ByteBuffer.wrap(response), header).data();
    }
}
