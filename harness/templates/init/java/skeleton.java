import java.util.Map;

/**
 * A Fencepost worker for your lock. Fill in each TODO.
 *
 * <p>Fencepost.java documents the methods, and has the base classes JavaLock, CallbackLock and Elector. {@code fencepost explain
 * kits} has each server's login.
 */
final class Worker implements Fencepost.Lock {
    private final Object connection;

    Worker(Fencepost.Setup setup) {
        // TODO: connect to setup.endpoints(). once shares the connection between the clients of a process.
        connection = setup.once("connection", () -> todo("connect to " + setup.endpoints()));
    }

    private static <T> T todo(String what) {
        throw new IllegalStateException("this worker is a skeleton; fill in its TODO: " + what);
    }

    @Override
    public Map<String, Object> promises() {
        // TODO: say how your lock differs from its service (`fencepost explain promises`), such as "lease", true.
        // Set "fence" to true if acquire returns a fencing token.
        return Map.of("fence", false);
    }

    @Override
    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        // TODO: return null if another client holds the lock, or else ask.held(lock).
        return todo("acquire " + ask.key() + " on " + connection);
    }

    @Override
    public boolean renew(Fencepost.Held held) throws Exception {
        // TODO: return false if the lock is lost. Delete this if the lock has no lease, or promises "self_renewing".
        return todo("renew " + held.key());
    }

    @Override
    public Boolean release(Fencepost.Held held) throws Exception {
        // TODO: return whether the lock was still held, or null if the library does not report that.
        return todo("release " + held.key());
    }

    public static void main(String[] args) {
        Fencepost.run("my lock", Worker::new);
    }
}
