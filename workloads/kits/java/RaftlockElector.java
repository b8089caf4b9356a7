import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * A client for raftlock that waits for the lock and renews it by itself. With the argument --poll it reports a loss through isHeld
 * instead of a callback. With --keeps-leading it has a bug: it keeps the lock while its renewals fail.
 */
record RaftlockElector(RaftlockHttp http, boolean poll, boolean keepsLeading) implements Fencepost.Lock {
    public Map<String, Object> promises() {
        return Map.of("self_renewing", true, "cancellable", true);
    }

    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        for (long until = now() + ask.patience();; Thread.sleep(20)) {
            long sent = now();
            // join() ignores an interrupt, which would otherwise abandon a request that may still be granted.
            var held = CompletableFuture.supplyAsync(() -> attempt(ask, sent), task -> new Thread(task).start()).join();
            if (held != null) {
                var stopped = new CompletableFuture<String>();
                if (!poll) {
                    stopped.thenAccept(ask.lose());
                }
                new Thread(() -> lead(held, sent, stopped)).start();
                return new Fencepost.Held(held.key(), held.owner(), held.fence(), held.ttl(), stopped);
            } else if (now() >= until) {
                return null;
            }
        }
    }

    private Fencepost.Held attempt(Fencepost.Ask ask, long sent) {
        try {
            var held = http.acquire(ask);
            if (held != null && now() - sent > held.ttl() / 2) { // too little of its lease is left
                http.release(held);
                return null;
            }
            return held;
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
    }

    private void lead(Fencepost.Held held, long sent, CompletableFuture<String> stopped) {
        var renewed = deadline(held, sent, stopped);
        while (!stopped.isDone()) {
            try {
                Thread.sleep(held.ttl() / 5);
                long renewalSent = now();
                if (!stopped.isDone() && http.renew(held)) {
                    renewed.complete(null);
                    renewed = deadline(held, renewalSent, stopped);
                } else {
                    stopped.complete("not-held");
                }
            } catch (Exception e) {
                System.err.println("renewal failed: " + e);
            }
        }
    }

    /** Stops leading shortly before the lease ends, unless the result is completed first. */
    private CompletableFuture<Void> deadline(Fencepost.Held held, long sent, CompletableFuture<String> stopped) {
        var renewed = new CompletableFuture<Void>().orTimeout(sent + held.ttl() * 3 / 4 - now(), TimeUnit.MILLISECONDS);
        renewed.whenComplete((nothing, timeout) -> {
            if (timeout != null && !keepsLeading) {
                stopped.complete("renewals failed");
            }
        });
        return renewed;
    }

    public boolean isHeld(Fencepost.Held held) {
        return !poll || !((CompletableFuture<?>) held.handle()).isDone();
    }

    public Boolean release(Fencepost.Held held) throws Exception {
        ((CompletableFuture<?>) held.handle()).cancel(false);
        return http.release(held);
    }

    private static long now() {
        return System.nanoTime() / 1_000_000;
    }

    public static void main(String[] args) {
        var flags = List.of(args);
        Fencepost.run("raftlock elector, Java",
                setup -> new RaftlockElector(RaftlockHttp.open(setup), flags.contains("--poll"), flags.contains("--keeps-leading")));
    }
}
