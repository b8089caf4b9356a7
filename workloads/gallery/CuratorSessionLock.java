import java.util.Map;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionStateListener;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Curator's InterProcessMutex. The client's session is the lease, and a connection listener reports its loss. */
record CuratorSessionLock(CuratorFramework client, long ttl) implements Fencepost.Lock {
    private record Grant(InterProcessMutex mutex, ConnectionStateListener listener) {}

    static Fencepost.Lock open(Fencepost.Setup setup) {
        int ttl = setup.ttl().intValue();
        // Curator's guide suggests a back-off of 1 s, but that is as long as the test's whole session.
        var retry = new ExponentialBackoffRetry(100, 3);
        var client = CuratorFrameworkFactory.newClient(String.join(",", setup.endpoints()), ttl, ttl, retry);
        client.start();
        return new CuratorSessionLock(client, ttl);
    }

    @Override
    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        var mutex = new InterProcessMutex(client, "/gallery/" + ask.key());
        if (!mutex.acquire(ask.patience(), TimeUnit.MILLISECONDS)) {
            return null;
        }
        // Curator's documentation tells a holder to stop on SUSPENDED as well as on LOST.
        ConnectionStateListener listener = (source, state) -> {
            if (!state.isConnected()) {
                ask.lose().accept("session " + state);
            }
        };
        client.getConnectionStateListenable().addListener(listener);
        if (!client.getZookeeperClient().isConnected()) {
            ask.lose().accept("disconnected");
        }
        return new Fencepost.Held(ask.key(), UUID.randomUUID().toString(), null, ttl, new Grant(mutex, listener));
    }

    @Override
    public Boolean release(Fencepost.Held held) throws Exception {
        var grant = (Grant) held.handle();
        client.getConnectionStateListenable().removeListener(grant.listener());
        grant.mutex().release();
        return null; // Curator does not report whether the lock was still held.
    }

    @Override
    public Map<String, Object> promises() {
        return Map.of("self_renewing", true, "fence", false);
    }

    public static void main(String[] args) {
        Fencepost.run("Curator InterProcessMutex", CuratorSessionLock::open);
    }
}
