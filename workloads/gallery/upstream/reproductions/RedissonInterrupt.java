import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * Redisson 4.8.0: interrupts tryLock while CLIENT PAUSE delays it, and looks at the lock five leases later.
 * The argument is the port of a scratch Redis on loopback.
 */
class RedissonInterrupt {
    public static void main(String[] args) throws Exception {
        Config config = new Config();
        config.setLockWatchdogTimeout(2000).useSingleServer().setAddress("redis://127.0.0.1:" + args[0]);
        RedissonClient redisson = Redisson.create(config);
        redisson.getLock("warm").lock();
        redisson.getLock("warm").unlock();
        new ProcessBuilder("redis-cli", "-p", args[0], "CLIENT", "PAUSE", "1500").start().waitFor();
        Thread caller = new Thread(() -> {
            try {
                System.out.println("tryLock returned " + redisson.getLock("job").tryLock(5, TimeUnit.SECONDS));
            } catch (Exception e) {
                System.out.println("tryLock threw " + e);
            }
        });
        caller.start();
        Thread.sleep(400);
        caller.interrupt();
        caller.join();
        Thread.sleep(10_000);
        System.out.println("still locked: " + redisson.getLock("job").isLocked());
        System.exit(0);
    }
}
