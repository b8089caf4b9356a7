import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.Map;

/** A lock client for raftlock with nothing but the JDK. */
record RaftlockHttp(Fencepost.Setup setup) implements Fencepost.Lock {
    static final HttpClient HTTP = HttpClient.newHttpClient();

    Map<String, Object> call(String method, String path, Object... body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create("http://" + setup.endpoints().get(0) + "/v1/" + path))
                .timeout(Duration.ofMillis(setup.timeout()))
                .method(method, BodyPublishers.ofString(Fencepost.Json.text(Fencepost.Json.map(body))));
        return Fencepost.Json.object(HTTP.send(request.build(), BodyHandlers.ofString()).body());
    }

    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        var session = call("POST", "sessions", "ttl_ms", ask.ttl());
        var id = (String) session.get("session");
        var path = "locks/" + ask.key() + ":acquire";
        var got = ask.mode().equals("semaphore") ? call("POST", path, "session", id, "mode", ask.mode(), "permits", ask.permits())
                : call("POST", path, "session", id, "mode", ask.mode());
        if (got.containsKey("token")) {
            return new Fencepost.Held(ask.key(), id, (Number) got.get("token"), (Long) session.get("ttl_ms"), null);
        }
        call("DELETE", "sessions/" + id);
        return null;
    }

    public boolean renew(Fencepost.Held held) throws Exception {
        return call("POST", "sessions/" + held.owner() + ":keepalive").containsKey("ttl_ms");
    }

    public Boolean release(Fencepost.Held held) throws Exception {
        return call("DELETE", "sessions/" + held.owner()).containsKey("closed");
    }

    static RaftlockHttp open(Fencepost.Setup setup) {
        var health = HttpRequest.newBuilder(URI.create("http://" + setup.endpoints().get(0) + "/healthz")).build();
        HTTP.sendAsync(health, BodyHandlers.discarding()).join(); // the first request of a virtual machine takes its time
        return new RaftlockHttp(setup);
    }

    public static void main(String[] args) {
        Fencepost.run("raftlock over HTTP, Java", RaftlockHttp::open);
    }
}
