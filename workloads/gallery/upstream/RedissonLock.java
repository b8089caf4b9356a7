import java.util.Map;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

/** Redisson's RLock with its watchdog. The clients of a process share one RedissonClient, as an application's threads do. */
final class RedissonLock extends Fencepost.JavaLock {
    private final RedissonClient redisson;

    RedissonLock(Fencepost.Setup setup) {
        redisson = setup.once("client", () -> {
            var config = new Config().setCodec(StringCodec.INSTANCE).setLockWatchdogTimeout(setup.ttl());
            config.useSingleServer().setAddress("redis://" + setup.endpoints().get(0));
            return Redisson.create(config);
        });
    }

    @Override
    public Map<String, Object> promises() {
        String library = "Redisson " + Redisson.class.getPackage().getImplementationVersion();
        return Map.of("self_renewing", true, "reentrant", true, "cancellable", true, "fence", false, "library", library);
    }

    @Override
    protected RLock obtain(Fencepost.Ask ask) {
        return redisson.getLock(ask.key());
    }

    @Override
    public boolean isHeld(Fencepost.Held held) {
        return ((RLock) held.handle()).isHeldByCurrentThread();
    }

    public static void main(String[] args) {
        Fencepost.run("Redisson RLock", RedissonLock::new);
    }
}
