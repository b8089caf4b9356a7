import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.UUID;

/**
 * A Fencepost worker for a lock on Redis or Valkey.
 *
 * <p>To test your own lock, call it in acquire, renew and release, and connect it to {@code setup.endpoints()}. Fencepost.java
 * documents these methods. Times are in milliseconds. Any exception but NoEffect means that the outcome is unknown.
 */
record Worker(Fencepost.Setup setup) implements Fencepost.Lock {
    // Each operation is one script, so that no other client can act between its check and its change.
    static final String ACQUIRE =
            "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0";
    static final String RENEW =
            "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0";
    static final String RELEASE =
            "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

    @Override
    public Map<String, Object> promises() {
        return Map.of("fence", true);
    }

    /** Makes one attempt, and returns null if the lock is busy. */
    @Override
    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        var owner = UUID.randomUUID().toString();
        long fence = evaluate(ACQUIRE, ask.key(), owner, ask.ttl());
        return fence == 0 ? null : new Fencepost.Held(ask.key(), owner, fence, ask.ttl(), null);
    }

    @Override
    public boolean renew(Fencepost.Held held) throws Exception {
        return evaluate(RENEW, held.key(), held.owner(), held.ttl()) == 1;
    }

    @Override
    public Boolean release(Fencepost.Held held) throws Exception {
        return evaluate(RELEASE, held.key(), held.owner(), held.ttl()) == 1;
    }

    /** Runs a script that returns an integer. */
    private long evaluate(String script, String key, String owner, long ttl) throws IOException, Fencepost.NoEffect {
        var words = List.of("EVAL", script, "2", key, key + ":fence", owner, Long.toString(ttl));
        var request = new StringBuilder("*" + words.size() + "\r\n");
        for (var word : words) {
            request.append('$').append(word.getBytes(UTF_8).length).append("\r\n").append(word).append("\r\n");
        }
        var server = URI.create("redis://" + setup.endpoints().get(0));
        try (var socket = new Socket()) {
            try {
                socket.connect(new InetSocketAddress(server.getHost(), server.getPort()), (int) setup.timeout());
            } catch (IOException e) {
                throw new Fencepost.NoEffect("connect: " + e);
            }
            socket.setSoTimeout((int) setup.timeout());
            socket.getOutputStream().write(request.toString().getBytes(UTF_8));
            var line = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8)).readLine();
            if (line == null || !line.startsWith(":")) {
                throw new IOException(line == null ? "the server closed the connection" : line);
            }
            return Long.parseLong(line.substring(1));
        }
    }

    public static void main(String[] args) {
        Fencepost.run("RedisLock", Worker::new);
    }
}
