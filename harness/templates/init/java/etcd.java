import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A Fencepost worker for a lock on etcd, through its HTTP gateway. The lock is a key with a lease, and its fencing token is the
 * revision that created the key.
 *
 * <p>To test your own lock, call it in acquire, renew and release, and connect it to {@code setup.endpoints()}. Fencepost.java
 * documents these methods. Times are in milliseconds. Any exception but NoEffect means that the outcome is unknown.
 */
record Worker(Fencepost.Setup setup, AtomicInteger server) implements Fencepost.Lock {
    Worker(Fencepost.Setup setup) {
        this(setup, new AtomicInteger());
    }

    /** Waiters poll, so they are not served in order as they are by etcd's own lock service. */
    @Override
    public Map<String, Object> promises() {
        return Map.of("fence", true, "fifo", false);
    }

    /** Makes one attempt, and returns null if the lock is busy. */
    @Override
    public Fencepost.Held acquire(Fencepost.Ask ask) throws IOException {
        var key = Base64.getEncoder().encodeToString(ask.key().getBytes(UTF_8));
        if (post("kv/range", Map.of("key", key)).containsKey("kvs")) {
            return null;
        }
        var lease = post("lease/grant", Map.of("TTL", (ask.ttl() + 999) / 1000));
        var id = (String) lease.get("ID");
        var isAbsent = Map.of("key", key, "target", "CREATE", "create_revision", 0);
        var put = Map.of("request_put", Map.of("key", key, "lease", id));
        var result = post("kv/txn", Map.of("compare", List.of(isAbsent), "success", List.of(put)));
        if (!Boolean.TRUE.equals(result.get("succeeded"))) {
            return null; // The unused lease expires by itself.
        }
        return new Fencepost.Held(ask.key(), id, number(result.get("header"), "revision"), number(lease, "TTL") * 1000, null);
    }

    @Override
    public boolean renew(Fencepost.Held held) throws IOException {
        return number(post("lease/keepalive", Map.of("ID", held.owner())).get("result"), "TTL") > 0;
    }

    @Override
    public Boolean release(Fencepost.Held held) throws IOException {
        return post("lease/revoke", Map.of("ID", held.owner())).containsKey("header");
    }

    /** The gateway writes a number as a string, and omits it if it is zero. */
    private static long number(Object object, String field) {
        return ((Map<?, ?>) object).get(field) instanceof String digits ? Long.parseLong(digits) : 0;
    }

    /** After an error, the next request goes to another server. */
    private Map<String, Object> post(String path, Map<String, ?> body) throws IOException {
        int index = server.get();
        try {
            return send(setup.endpoints().get(index), path, body);
        } catch (IOException e) {
            server.set((index + 1) % setup.endpoints().size());
            throw e;
        }
    }

    /** Returns the response, which is empty if the lease to revoke is unknown. */
    private Map<String, Object> send(String endpoint, String path, Map<String, ?> body) throws IOException {
        var http = (HttpURLConnection) URI.create("http://" + endpoint + "/v3/" + path).toURL().openConnection();
        http.setConnectTimeout((int) setup.timeout());
        http.setReadTimeout((int) setup.timeout());
        http.setDoOutput(true);
        http.getOutputStream().write(Fencepost.Json.text(body).getBytes(UTF_8));
        if (http.getResponseCode() == HttpURLConnection.HTTP_NOT_FOUND && path.equals("lease/revoke")) {
            return Map.of();
        }
        try (var stream = http.getInputStream()) {
            var response = Fencepost.Json.object(new String(stream.readAllBytes(), UTF_8));
            // A keepalive is a stream, which reports an error in its body.
            if (response.containsKey("error")) {
                throw new IOException(path + ": " + response);
            }
            return response;
        }
    }

    public static void main(String[] args) {
        // Otherwise the JDK silently repeats a request whose response was lost.
        System.setProperty("sun.net.http.retryPost", "false");
        Fencepost.run("EtcdLock", Worker::new);
    }
}
