import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A Fencepost worker for a lock on raftlock, through its HTTP API. Each grant has a session of its own, which is its lease.
 *
 * <p>To test your own lock, call it in acquire, renew and release, and connect it to {@code setup.endpoints()}. Fencepost.java
 * documents these methods. Times are in milliseconds. Any exception but NoEffect means that the outcome is unknown.
 */
record Worker(Fencepost.Setup setup, AtomicInteger server) implements Fencepost.Lock {
    static final Set<String> REFUSALS = Set.of("busy", "delayed", "session_unknown");

    Worker(Fencepost.Setup setup) {
        this(setup, new AtomicInteger());
    }

    /** Waiters poll instead of joining raftlock's queue, and the lock is exclusive. */
    @Override
    public Map<String, Object> promises() {
        return Map.of("fence", true, "fifo", false, "shared", false, "semaphore", false);
    }

    /** Makes one attempt, and returns null if the lock is busy. */
    @Override
    public Fencepost.Held acquire(Fencepost.Ask ask) throws IOException {
        if (Boolean.TRUE.equals(call("GET", "locks/" + ask.key(), null).get("held"))) {
            return null;
        }
        var session = call("POST", "sessions", Map.of("ttl_ms", ask.ttl(), "lock", ask.key()));
        var id = (String) session.get("session");
        if (call("POST", "locks/" + ask.key() + ":acquire", Map.of("session", id)).get("token") instanceof Number token) {
            return new Fencepost.Held(ask.key(), id, token, (Long) session.get("ttl_ms"), null);
        }
        return null; // The unused session expires by itself.
    }

    @Override
    public boolean renew(Fencepost.Held held) throws IOException {
        return call("POST", "sessions/" + held.owner() + ":keepalive", Map.of()).containsKey("ttl_ms");
    }

    @Override
    public Boolean release(Fencepost.Held held) throws IOException {
        return call("DELETE", "sessions/" + held.owner(), Map.of()).containsKey("closed");
    }

    /**
     * Returns the leader's response, which has only an error if the lock is taken or the session has ended. After an exception, the
     * next call begins with another server.
     */
    private Map<String, Object> call(String method, String path, Map<String, ?> body) throws IOException {
        int first = server.get();
        int count = setup.endpoints().size();
        for (int index = first; index < first + count; index++) {
            Map<String, Object> response;
            try {
                response = send(setup.endpoints().get(index % count), method, path, body);
            } catch (IOException e) {
                server.set((index + 1) % count);
                throw e;
            }

            if (!(response.get("error") instanceof Map<?, ?> error) || REFUSALS.contains(error.get("code"))) {
                return response;
            }
            server.set((index + 1) % count);
            if (!"not_leader".equals(error.get("code"))) {
                throw new IOException(path + ": " + error.get("message"));
            }
        }
        throw new IOException(path + ": no server is the leader");
    }

    private Map<String, Object> send(String endpoint, String method, String path, Map<String, ?> body) throws IOException {
        var http = (HttpURLConnection) URI.create("http://" + endpoint + "/v1/" + path).toURL().openConnection();
        http.setRequestMethod(method);
        http.setInstanceFollowRedirects(false);
        http.setConnectTimeout((int) setup.timeout());
        http.setReadTimeout((int) setup.timeout());
        if (body != null) {
            var bytes = Fencepost.Json.text(body).getBytes(UTF_8);
            http.setDoOutput(true);
            // Otherwise the JDK silently repeats a request whose response was lost.
            http.setFixedLengthStreamingMode(bytes.length);
            try (var request = http.getOutputStream()) {
                request.write(bytes);
            }
        }
        try (var stream = http.getResponseCode() < 400 ? http.getInputStream() : http.getErrorStream()) {
            return Fencepost.Json.object(new String(stream.readAllBytes(), UTF_8));
        }
    }

    public static void main(String[] args) {
        Fencepost.run("SessionLock", Worker::new);
    }
}
