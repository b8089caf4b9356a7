import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/**
 * A Fencepost worker for a lock on etcd, through its HTTP gateway. The lock is a key with a lease, and its fencing token is the
 * revision that created the key.
 *
 * <p>To test your own lock, call it in acquire, renew and release, and connect it to {@code setup.endpoints()}. Fencepost.java
 * documents these methods. Times are in milliseconds. Any exception but NoEffect means that the outcome is unknown.
 */
record Worker(Fencepost.Setup setup) implements Fencepost.Lock {
    /** Waiters poll, so they are not served in order as they are by etcd's own lock service. */
    @Override
    public Map<String, Object> promises() {
        return Map.of("fifo", false);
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
        var stream = post("lease/keepalive", Map.of("ID", held.owner()));
        if (!stream.containsKey("result")) {
            throw new IOException("lease/keepalive: " + stream);
        }
        return number(stream.get("result"), "TTL") > 0;
    }

    @Override
    public Boolean release(Fencepost.Held held) throws IOException {
        return post("lease/revoke", Map.of("ID", held.owner())).containsKey("header");
    }

    /** The gateway writes a number as a string, and omits it if it is zero. */
    private static long number(Object object, String field) {
        return ((Map<?, ?>) object).get(field) instanceof String digits ? Long.parseLong(digits) : 0;
    }

    /** Returns the response, which is empty for an unknown lease. */
    private Map<String, Object> post(String path, Map<String, ?> body) throws IOException {
        var http = (HttpURLConnection) URI.create("http://" + setup.endpoints().get(0) + "/v3/" + path).toURL().openConnection();
        http.setConnectTimeout((int) setup.timeout());
        http.setReadTimeout((int) setup.timeout());
        http.setDoOutput(true);
        http.getOutputStream().write(Fencepost.Json.text(body).getBytes(UTF_8));
        if (http.getResponseCode() == HttpURLConnection.HTTP_NOT_FOUND) {
            return Map.of();
        }
        try (var response = http.getInputStream()) {
            return Fencepost.Json.object(new String(response.readAllBytes(), UTF_8));
        }
    }

    public static void main(String[] args) {
        // Otherwise the JDK silently repeats a request whose response was lost.
        System.setProperty("sun.net.http.retryPost", "false");
        Fencepost.run("EtcdLock", Worker::new);
    }
}
