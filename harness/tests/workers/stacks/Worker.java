import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;

/** A lock whose acquire waits for ever, inside a lambda on a virtual thread. */
final class Worker implements Fencepost.Lock {
    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        return Executors.newVirtualThreadPerTaskExecutor().submit(() -> send()).get();
    }

    private Fencepost.Held send() throws InterruptedException {
        new CountDownLatch(1).await();
        return null;
    }

    public Boolean release(Fencepost.Held held) {
        return true;
    }

    public static void main(String[] args) {
        Fencepost.run("stacks", setup -> new Worker());
    }
}
