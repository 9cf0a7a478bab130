import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.net.*;
import java.nio.channels.ServerSocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.security.*;
import java.security.cert.*;
import java.security.spec.*;
import java.util.*;
import java.util.concurrent.*;
import javax.net.ssl.*;
import javax.security.auth.login.Configuration;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.*;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.security.authenticator.CredentialCache;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.internals.LogContext;

/**
 * Prints Apache Kafka's verdict on each case of DIRECTORY/cases.json. Each case gets the configuration, channel builder
 * and selector that a broker has for a listener, and a peer on a loopback socket. The causes of refusals go to stderr.
 */
public class Verdicts {
    static final ListenerName LISTENER = new ListenerName("OUTER");
    static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();
    static final ExecutorService PEERS = Executors.newCachedThreadPool();
    /** The finalizer of a TLS socket closes it, so each stays reachable. */
    static final Queue<SSLSocket> SOCKETS = new ConcurrentLinkedQueue<>();
    static JsonNode blobs;

    public static void main(String[] arguments) throws Exception {
        Path work = Path.of(arguments[0]);
        JsonNode document = new ObjectMapper().readTree(work.resolve("cases.json").toFile());
        blobs = document.get("blobs");
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        try {
            for (JsonNode test : document.get("cases")) {
                System.err.println("== " + test.get("name").asText());
                String verdict = verdict(test, Files.createTempDirectory(work, "case"));
                out.println(test.get("name").asText() + "\t" + verdict.replace("\n", "\\n"));
            }
        } finally {
            PEERS.shutdownNow();
        }
    }

    static String verdict(JsonNode test, Path directory) throws Exception {
        for (var file : test.get("files").properties()) {
            Files.write(directory.resolve(file.getKey()), blob(file.getValue()));
        }
        Properties original = (Properties) System.getProperties().clone();
        for (String option : test.get("options").asText().replace("@/", directory + "/").split(" ")) {
            if (!option.isEmpty()) System.setProperty(option.substring(2).split("=", 2)[0], option.split("=", 2)[1]);
        }
        Configuration.setConfiguration(null);

        JsonNode peer = test.get("peer");
        try (Metrics metrics = new Metrics()) {
            ChannelBuilder builder;
            try {
                builder = builder(test, directory);
            } catch (RuntimeException error) {
                System.err.println(error + ", " + error.getCause());
                return "does not start";
            }
            try (Selector selector = new Selector(-1, metrics, Time.SYSTEM, "case", builder, new LogContext())) {
                return peer.has("host") ? connect(selector, peer) : accept(selector, peer);
            }
        } finally {
            System.setProperties(original);
        }
    }

    static ChannelBuilder builder(JsonNode test, Path directory) {
        SecurityProtocol protocol = test.get("peer").has("mechanism") ? SecurityProtocol.SASL_PLAINTEXT : SecurityProtocol.SSL;
        Properties properties = new Properties();
        properties.putAll(Map.of(
                "process.roles", "broker",
                "node.id", "1",
                "controller.listener.names", "CONTROLLER",
                "controller.quorum.voters", "2@127.0.0.1:1",
                "listeners", "PLAINTEXT://127.0.0.1:2,OUTER://127.0.0.1:3",
                "listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OUTER:" + protocol));
        for (var property : test.get("properties").properties()) {
            properties.put(property.getKey(), property.getValue().asText().replace("@/", directory + "/"));
        }

        KafkaConfig config = KafkaConfig.fromProps(properties, false);
        if (test.get("peer").has("host")) {
            return ChannelBuilders.clientChannelBuilder(
                    protocol, JaasContext.Type.SERVER, config, LISTENER, null, Time.SYSTEM, new LogContext());
        }
        return ChannelBuilders.serverChannelBuilder(
                LISTENER, false, protocol, config, new CredentialCache(), null, Time.SYSTEM, new LogContext(), version -> null);
    }

    static String accept(Selector selector, JsonNode peer) throws Exception {
        SSLContext context;
        try {
            context = peer.has("mechanism") ? null : context(peer);
        } catch (CertificateException error) {
            // The listener reads certificates with the same factory.
            System.err.println(error);
            return "refused";
        }

        try (ServerSocketChannel server = ServerSocketChannel.open().bind(new InetSocketAddress(LOOPBACK, 0));
                Socket socket = new Socket(LOOPBACK, server.socket().getLocalPort())) {
            var accepted = server.accept();
            accepted.configureBlocking(false);
            accepted.socket().setTcpNoDelay(true);
            socket.setTcpNoDelay(true);
            selector.register("peer", accepted);
            Future<String> served = PEERS.submit(() -> context == null ? logIn(socket, peer) : handshake(context, socket, peer));
            if (!becomesReady(selector)) return "refused";
            try {
                return selector.channel("peer").principal() + (peer.has("reports_chain") ? " from " + served.get() : "");
            } catch (RuntimeException error) {
                System.err.println(error);
                return "refused";
            }
        }
    }

    static String connect(Selector selector, JsonNode peer) throws Exception {
        SSLContext context = context(peer);
        try (ServerSocket server = new ServerSocket(0, 1, LOOPBACK)) {
            // The address carries the name, so nothing is looked up.
            InetAddress host = InetAddress.getByAddress(peer.get("host").asText(), LOOPBACK.getAddress());
            selector.connect("peer", new InetSocketAddress(host, server.getLocalPort()), -1, -1);
            try (Socket socket = server.accept()) {
                PEERS.submit(() -> handshake(context, socket, peer));
                return becomesReady(selector) ? "connects" : "refused";
            }
        }
    }

    static boolean becomesReady(Selector selector) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
        while (System.nanoTime() < deadline) {
            selector.poll(10);
            if (selector.isChannelReady("peer")) return true;
            ChannelState state = selector.disconnected().get("peer");
            if (state != null) {
                if (state.state() == ChannelState.State.READY) throw new IOException("the peer left after it was admitted");
                System.err.println(state.exception() == null ? state.state() : state.exception() + ", " + state.exception().getCause());
                return false;
            }
        }
        throw new TimeoutException("the peer was neither admitted nor refused");
    }

    /** Returns the subjects of the chain that a listener serves. */
    static String handshake(SSLContext context, Socket plain, JsonNode peer) throws Exception {
        SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket(plain, null, plain.getPort(), false);
        SOCKETS.add(socket);
        socket.setUseClientMode(!peer.has("host"));
        socket.setEnabledProtocols(new String[] {peer.get("version").asText()});
        socket.startHandshake();
        StringJoiner subjects = new StringJoiner(" < ");
        if (peer.has("reports_chain")) {
            for (var certificate : socket.getSession().getPeerCertificates()) {
                subjects.add(((X509Certificate) certificate).getSubjectX500Principal().getName());
            }
        }
        return subjects.toString();
    }

    /** After SaslHandshake version 0, SASL messages have only a length before them. */
    static String logIn(Socket socket, JsonNode peer) throws Exception {
        ByteArrayOutputStream request = new ByteArrayOutputStream();
        DataOutputStream fields = new DataOutputStream(request);
        fields.writeShort(17);
        fields.writeShort(0);
        fields.writeInt(1);
        fields.writeUTF("peer");
        fields.writeUTF(peer.get("mechanism").asText());
        exchange(socket, request.toByteArray());

        // OAUTHBEARER reports a failure in a challenge, which the client acknowledges.
        byte[] challenge = exchange(socket, peer.get("message").asText().getBytes(StandardCharsets.UTF_8));
        if (challenge.length > 0) exchange(socket, new byte[] {1});
        return "";
    }

    static byte[] exchange(Socket socket, byte[] message) throws IOException {
        DataOutputStream out = new DataOutputStream(socket.getOutputStream());
        out.writeInt(message.length);
        out.write(message);
        DataInputStream in = new DataInputStream(socket.getInputStream());
        return in.readNBytes(in.readInt());
    }

    static byte[] blob(JsonNode index) {
        return Base64.getDecoder().decode(blobs.get(index.asInt()).asText());
    }

    static SSLContext context(JsonNode peer) throws Exception {
        List<X509Certificate> chain = new ArrayList<>();
        for (JsonNode index : peer.get("chain")) {
            var der = new ByteArrayInputStream(blob(index));
            chain.add((X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(der));
        }
        KeyFactory factory = KeyFactory.getInstance(chain.get(0).getPublicKey().getAlgorithm());
        PrivateKey key = factory.generatePrivate(new PKCS8EncodedKeySpec(blob(peer.get("key"))));

        SSLContext context = SSLContext.getInstance("TLS");
        context.init(new KeyManager[] {new Presenter(chain, key)}, new TrustManager[] {new TrustsAll()}, null);
        return context;
    }

    /** Presents its chain whichever issuers the other end asks for. */
    record Presenter(List<X509Certificate> chain, PrivateKey key) implements X509KeyManager {
        public String chooseClientAlias(String[] types, Principal[] issuers, Socket socket) {
            return List.of(types).contains(key.getAlgorithm()) ? "own" : null;
        }
        public String chooseServerAlias(String type, Principal[] issuers, Socket socket) {
            return chooseClientAlias(new String[] {type}, issuers, socket);
        }
        public X509Certificate[] getCertificateChain(String alias) { return chain.toArray(X509Certificate[]::new); }
        public PrivateKey getPrivateKey(String alias) { return key; }
        public String[] getClientAliases(String type, Principal[] issuers) { return null; }
        public String[] getServerAliases(String type, Principal[] issuers) { return null; }
    }

    /** The verdict is Kafka's, so the peer refuses nothing. */
    static class TrustsAll extends X509ExtendedTrustManager {
        public void checkClientTrusted(X509Certificate[] chain, String type) {}
        public void checkClientTrusted(X509Certificate[] chain, String type, Socket socket) {}
        public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine engine) {}
        public void checkServerTrusted(X509Certificate[] chain, String type) {}
        public void checkServerTrusted(X509Certificate[] chain, String type, Socket socket) {}
        public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine engine) {}
        public X509Certificate[] getAcceptedIssuers() { return new X509Certificate[0]; }
    }
}
