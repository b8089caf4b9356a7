import com.sun.management.HotSpotDiagnosticMXBean;
import java.io.*;
import java.lang.management.ManagementFactory;
import java.math.BigInteger;
import java.net.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.*;
import java.util.regex.*;

import static java.nio.charset.StandardCharsets.UTF_8;

/**
 * A worker for Fencepost in one file: write a {@link Lock} and hand it to {@link #run}. Watchdog, own deadline, stamps, points
 * and the fenced store come with it; `fencepost explain worker-protocol` says what they are. Times are in milliseconds.
 * For common shapes of library, extend {@link JavaLock}, {@link CallbackLock} or {@link Elector}.
 * To test your own fenced write, implement {@link Store} and pass a {@link StoreSpec} to {@code run}.
 */
public final class Fencepost {
    /** One caller of a lock service: acquire and release one after another on a thread of its own, renew on another. */
    public interface Lock {
        /** Returns null if another client holds the lock. The kit retries until the wait is over, unless the lock promises "waits". */
        Held acquire(Ask ask) throws Exception;

        /** Prolongs it by its ttl; false if it is over. A client without this method is never renewed. */
        default boolean renew(Held held) throws Exception {
            throw new UnsupportedOperationException();
        }

        /** Whether it was still held; null where the lock does not say. */
        Boolean release(Held held) throws Exception;

        /**
         * Whether a self-renewing library believes that it holds the grant. The kit calls this from other threads: before each claim
         * and store access, and every 50 ms. Omit it if the library reports a loss by callback.
         */
        default boolean isHeld(Held held) throws Exception {
            return true;
        }

        /**
         * For how long the library considers the grant valid, or null. The kit asks after the acquire and after each renewal, and
         * then uses this deadline instead of its own.
         */
        default Long leaseLeft(Held held) throws Exception {
            return null;
        }

        /**
         * Whether renew and isHeld must be called on the thread that called acquire. The kit also does that once renew has thrown
         * IllegalMonitorStateException on another thread, or isHeld has returned true only on that one.
         */
        default boolean threadBound() {
            return false;
        }

        default void close() throws Exception {}

        /**
         * What this lock promises otherwise than its service: {"shared": true} (`fencepost explain promises` has the words).
         *
         * <p>With "self_renewing", the library does the renewing and the waiting. The kit calls acquire once, never calls renew, and
         * keeps no deadline. It learns of a loss from Ask.lose, Setup.lose or isHeld.
         *
         * <p>With "cancellable", the kit cancels an acquire by interrupting its thread. Throw InterruptedException only if the
         * acquire had no effect.
         */
        default Map<String, Object> promises() {
            return Map.of();
        }
    }

    /**
     * One client of the data that the lock protects. That is one integer for each held.key(), and held.fence() is the holder's token.
     * The kit makes one call at a time, on a thread that is not the lock's. Any exception other than {@link Rejected} or
     * {@link NoEffect} leaves the outcome of a call unknown.
     */
    public interface Store {
        /** Returns the value, or null if there is none yet. It throws Rejected if it refuses the holder. */
        Long read(Held held) throws Exception;

        /** Returns if the write was accepted, and throws Rejected if it was not. */
        void write(Held held, long value) throws Exception;

        /** Is like write, but uses one of the {@link StoreSpec#withOtherWrites other writes}. */
        default void writeAs(String name, Held held, long value) throws Exception {
            throw new NoEffect("a store with other writes needs the method writeAs");
        }

        /** Runs once for each grant, before its first read or write. A store that takes its own epoch does that here. */
        default void begin(Held held) throws Exception {}
    }

    /** The store has refused the holder, and nothing was changed. It is unchecked, so that a transaction's callback can throw it. */
    public static final class Rejected extends RuntimeException {
        private static final long serialVersionUID = 1;

        public Rejected() {}

        public Rejected(String why) {
            super(why);
        }
    }

    /** Creates the store of one client, when that client first needs it. */
    @FunctionalInterface
    public interface StoreFactory {
        Store open(Setup setup) throws Exception;
    }

    /** Describes a worker's store. */
    public record StoreSpec(String name, StoreFactory factory, boolean blindWrites, List<String> otherWrites,
            List<String> finalWrites) {
        public StoreSpec {
            Objects.requireNonNull(name, "a store needs a name");
            Objects.requireNonNull(factory, "a store needs a factory");
        }

        public StoreSpec(String name, StoreFactory factory) {
            this(name, factory, false, List.of(), List.of());
        }

        /** Declares that no write depends on what its holder has read. The read then need not save its token. */
        public StoreSpec withBlindWrites() {
            return new StoreSpec(name, factory, true, otherWrites, finalWrites);
        }

        /** Names further ways to change the value, each of which is tried as the late write. */
        public StoreSpec withOtherWrites(String... names) {
            return new StoreSpec(name, factory, blindWrites, List.of(names), finalWrites);
        }

        /** Names the writes that also end the hold, such as one that completes a job. They may include "write". */
        public StoreSpec withFinalWrites(String... names) {
            return new StoreSpec(name, factory, blindWrites, otherWrites, List.of(names));
        }
    }

    /** It surely had no effect and never will. After any other exception the outcome is unknown. */
    public static final class NoEffect extends Exception {
        public NoEffect(String why) {
            super(why);
        }
    }

    /** What a client is made from. Endpoints are host:port; ttl is null without a lease; lose is to be called, from any thread and
     * with the reason, once the service told that what this client holds is over. storeEndpoints and storeParams describe the
     * servers of the worker's own store. Without --store, they are those of the lock. */
    public record Setup(String system, List<String> endpoints, Map<String, Object> params, Long ttl, long timeout, int worker,
            int client, Consumer<String> lose, List<String> storeEndpoints, Map<String, Object> storeParams) {
        private static final Map<String, Object> SHARED = new HashMap<>();

        public Setup(String system, List<String> endpoints, Map<String, Object> params, Long ttl, long timeout, int worker,
                int client, Consumer<String> lose) {
            this(system, endpoints, params, ttl, timeout, worker, client, lose, endpoints, params);
        }

        /** The first of storeEndpoints. */
        public InetSocketAddress storeAddress() {
            String endpoint = storeEndpoints.get(0);
            int colon = endpoint.lastIndexOf(':');
            return new InetSocketAddress(endpoint.substring(0, colon), Integer.parseInt(endpoint.substring(colon + 1)));
        }

        /** Calls make once in this process, such as for a pool or a schema, and gives every client its result. */
        @SuppressWarnings("unchecked")
        public <T> T once(String name, Callable<T> make) {
            synchronized (SHARED) {
                try {
                    if (!SHARED.containsKey(name)) {
                        SHARED.put(name, make.call());
                    }
                } catch (Exception e) {
                    throw new IllegalStateException("cannot set up " + name + ": " + e, e);
                }
                return (T) SHARED.get(name);
            }
        }
    }

    /**
     * A try for a lock; patience is what is left of the time to wait. queued is to be called once the service has queued it; stamp
     * where the lease counts from then on, not from this call: right before the request that proves it. lose reports that the
     * grant from this call is lost. It affects no other grant, and a call after the release is ignored.
     */
    public record Ask(String key, Long ttl, long patience, String mode, int permits, Runnable queued, Runnable stamp,
            Consumer<String> lose) {
        public Ask(String key, Long ttl, long patience, String mode, int permits, Runnable queued, Runnable stamp) {
            this(key, ttl, patience, mode, permits, queued, stamp, reason -> {});
        }

        /** A grant with the requested lease and no fencing token. */
        public Held held(Object handle) {
            return new Held(key, null, null, ttl, handle);
        }
    }

    /**
     * A grant. owner is the library's name for the holder, which a re-entry repeats; if it is null, the kit chooses one. fence and
     * ttl are null where it has none; handle is the client's own.
     */
    public record Held(String key, String owner, Number fence, Long ttl, Object handle) {}

    /** A java.util.concurrent.locks.Lock. Every method runs on the holder's thread, and a grant's handle is the lock. */
    public abstract static class JavaLock implements Lock {
        protected abstract java.util.concurrent.locks.Lock obtain(Ask ask) throws Exception;

        @Override
        public Held acquire(Ask ask) throws Exception {
            var lock = obtain(ask);
            return lock.tryLock(ask.patience(), TimeUnit.MILLISECONDS) ? ask.held(lock) : null;
        }

        /** Many locks check only their own process in unlock, so its success does not show that the lock was still held. */
        @Override
        public Boolean release(Held held) throws Exception {
            try {
                ((java.util.concurrent.locks.Lock) held.handle()).unlock();
                return null;
            } catch (IllegalMonitorStateException e) {
                return false;
            }
        }

        @Override
        public boolean threadBound() {
            return true;
        }
    }

    /** A lock that runs a callback while it is held. */
    public abstract static class CallbackLock implements Lock {
        private final Map<String, Section> sections = new ConcurrentHashMap<>();
        private volatile boolean throwsNext; // whether the next release ends its work with an exception

        /**
         * Calls work under the lock, with a grant such as ask.held(null). work returns when the lock is to be released. If another
         * client holds the lock, this returns without calling work. Each call has a thread of its own.
         */
        protected abstract void withLock(Ask ask, Consumer<Held> work) throws Exception;

        @Override
        public Held acquire(Ask ask) throws Exception {
            var granted = new CompletableFuture<Held>();
            var section = new Section();
            var failure = new IllegalStateException("the work under the lock has failed");
            var thread = new Thread(() -> {
                try {
                    withLock(ask, held -> {
                        sections.put(ask.key(), section);
                        granted.complete(held == null ? ask.held(null) : held);
                        section.leave.join();
                        if (throwsNext) {
                            throwsNext = false;
                            throw failure;
                        }
                    });
                    (granted.isDone() ? section.ended : granted).complete(null);
                } catch (Throwable e) {
                    if (e == failure) {
                        section.ended.complete(null);
                    } else {
                        (granted.isDone() ? section.ended : granted).completeExceptionally(e);
                    }
                }
                ask.lose().accept("withLock has ended");
            });
            thread.start();
            try {
                return result(granted);
            } catch (InterruptedException e) {
                if (!granted.isDone()) {
                    thread.interrupt();
                }
                return result(granted);
            }
        }

        @Override
        public Boolean release(Held held) throws Exception {
            var section = sections.remove(held.key());
            return section == null ? null : section.end();
        }
    }

    /** What an elector reports about one candidacy. Any thread may call these methods. */
    public static final class Campaign {
        private static final long SETTLING = 30; // after a refusal, an elector may still follow it with a takeover
        private final Ask ask;
        private final CompletableFuture<Held> elected = new CompletableFuture<>();
        private final Section term = new Section();
        private volatile boolean hasRequests;
        private volatile Long refusedAt;

        private Campaign(Ask ask) {
            this.ask = ask;
        }

        /** The candidate has started leading, with the requested lease. */
        public void started() {
            started(ask.held(null));
        }

        public void started(Held held) {
            elected.complete(held);
        }

        public void stopped(String reason) {
            if (elected.isDone()) {
                ask.lose().accept(reason);
                term.leave.complete(null);
            }
        }

        /** Optional. The elector is about to send a request, so a wait that ends now has an unknown outcome. */
        public void requesting() {
            hasRequests = true;
            refusedAt = null;
        }

        /** The elector has seen another leader. Without this call, a wait that ends has an unknown outcome. */
        public void refused() {
            hasRequests = true;
            refusedAt = now();
        }

        private boolean isRefused() {
            Long since = refusedAt;
            return since != null && now() - since > SETTLING;
        }
    }

    /** A leader elector, which reports by callbacks when it starts and stops leading. It promises "self_renewing". */
    public abstract static class Elector implements Lock {
        private final Map<String, Section> terms = new ConcurrentHashMap<>();
        private final long timeout;

        protected Elector(Setup setup) {
            timeout = setup.timeout();
        }

        /** Starts a candidate in the background. Closing the result stops it, and waits until it has resigned. */
        protected abstract AutoCloseable start(Ask ask, Campaign campaign) throws Exception;

        @Override
        public Map<String, Object> promises() {
            return Map.of("self_renewing", true);
        }

        @Override
        public Held acquire(Ask ask) throws Exception {
            var campaign = new Campaign(ask);
            long end = now() + ask.patience();
            var candidate = start(ask, campaign);
            while (!campaign.elected.isDone()) {
                long late = now() - end, patience = campaign.hasRequests ? timeout : (ask.ttl() == null ? timeout : ask.ttl()) / 4;
                boolean isRefused = campaign.isRefused();
                if (Thread.interrupted() || isRefused && late >= 0 || late > patience) {
                    candidate.close();
                    if (isRefused && !campaign.elected.isDone()) {
                        return null;
                    }
                    throw new TimeoutException("the candidate was stopped, and may have been elected");
                }
                java.util.concurrent.locks.LockSupport.parkNanos(5_000_000);
            }
            // A deposed candidate is stopped too, or it could be elected again unasked.
            campaign.term.leave.thenRunAsync(() -> {
                try {
                    candidate.close();
                    campaign.term.ended.complete(null);
                } catch (Throwable e) {
                    campaign.term.ended.completeExceptionally(e);
                }
            }, task -> new Thread(task).start());
            terms.put(ask.key(), campaign.term);
            return campaign.elected.join();
        }

        @Override
        public Boolean release(Held held) throws Exception {
            return terms.get(held.key()).end();
        }
    }

    /** A hold that another thread ends. */
    private static final class Section {
        final CompletableFuture<Void> leave = new CompletableFuture<>();
        final CompletableFuture<Boolean> ended = new CompletableFuture<>();

        Boolean end() throws Exception {
            leave.complete(null);
            return result(ended);
        }
    }

    /** Waits for a result, and throws the exception of the thread that computed it. */
    private static <T> T result(Future<T> future) throws Exception {
        try {
            return future.get();
        } catch (ExecutionException e) {
            throw e.getCause() instanceof Exception cause ? cause : e;
        }
    }

    /** Carries clients until the controller is done. What anybody prints goes to the worker's log. */
    public static void run(String name, Function<Setup, Lock> make) {
        run(name, make, null);
    }

    /** Runs a worker that has only a store. Fencepost then chooses the tokens. */
    public static void run(StoreSpec store) {
        run(store.name(), null, store);
    }

    /** Runs a worker that has both a lock and a store. The store receives the grants of the lock. */
    public static void run(String name, Function<Setup, Lock> make, StoreSpec store) {
        if (make == null && store == null) {
            throw new IllegalArgumentException("a worker needs a lock, a store or both");
        }
        var worker = new Fencepost();
        worker.storeSpec = store;
        System.setOut(System.err);
        int status = 0; // without a `close` before it, as a crash would: nothing is freed
        try (var in = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
            for (String line; (line = in.readLine()) != null;) {
                worker.handle(Json.object(line), name, make);
            }
        } catch (Throwable e) {
            e.printStackTrace();
            status = 3;
        }
        Runtime.getRuntime().halt(status);
    }

    private static final String POINT = "before-store-write";
    private static final long POLL_INTERVAL = 50; // between two calls of isHeld while no ping arrives
    private static final long POLL_PATIENCE = 100; // how long a ping waits for isHeld before it leaves the grant out
    private final PrintStream out = System.out;
    private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
    private final ExecutorService renewals = Executors.newCachedThreadPool();
    private final Map<Long, CountDownLatch> stopped = new ConcurrentHashMap<>();
    private final Map<HoldId, Grant> live = new LinkedHashMap<>(); // guarded by this, as the order of the lines is
    private final Map<String, String> lastOwners = new HashMap<>(); // by key, and guarded by this
    private final List<Client> clients = new ArrayList<>();
    private volatile long lastRead; // the only clock of a worker
    private Map<String, Object> params = Map.of();
    private boolean selfRenewing, cancellable, reentrant, waits;
    private long lastPing; // guarded by this
    private StoreSpec storeSpec; // null if the worker has no store of its own
    private boolean chosenTokens; // the controller chooses the tokens, so no lock is used

    /** A key, and the owner as the controller knows it. It is no record, because a record's first hashCode takes a JVM long. */
    private static final class HoldId extends AbstractMap.SimpleImmutableEntry<Object, Object> {
        private static final long serialVersionUID = 1;

        HoldId(Object key, Object name) {
            super(key, name);
        }
    }

    private void say(Object... members) {
        say(Json.map(members));
    }

    private synchronized void say(Map<String, Object> line) {
        // The white space tells the lines of the protocol from whatever else the program prints.
        out.writeBytes((" \t \t" + Json.text(line) + "\n").getBytes(UTF_8));
        out.flush();
    }

    private void handle(Map<String, Object> r, String name, Function<Setup, Lock> make) {
        if (r.containsKey("go")) {
            stopped.remove(number(r, "go")).countDown();
            return;
        }
        if (r.containsKey("cancel")) {
            clients.forEach(client -> client.cancel(number(r, "cancel")));
            return;
        }
        if (r.containsKey("throw")) {
            ((CallbackLock) clients.get((int) number(r, "throw")).lock).throwsNext = true;
            return;
        }
        long id = lastRead = number(r, "id");
        switch ((String) r.get("op")) {
            case "init" -> init(id, r, name, make);
            case "ping" -> {
                synchronized (this) {
                    List.copyOf(live.values()).forEach(Grant::sweep);
                    var grants = List.copyOf(live.values());
                    lastPing = id;
                    if (selfRenewing && !grants.isEmpty()) {
                        notifyAll();
                        renewals.execute(() -> ping(id, grants));
                    } else {
                        ping(id, grants);
                    }
                }
            }
            case "stack" -> say("id", id, "type", "ok", "value", Json.map("stacks", stacks(r.containsKey("with_clients"))));
            case "close" -> new Thread(() -> close(id)).start();
            default -> {
                var client = clients.get((int) number(r, "client"));
                if (cancellable && r.get("op").equals("acquire")) { // its cancellation may be the next line
                    client.cancelled.put(id, false);
                }
                // A write that waits must not keep the holder's thread from renewing.
                boolean usesStore = List.of("begin", "read", "write", "add").contains(r.get("op"));
                var storeCalls = client.own == null ? renewals : client.own.calls;
                (usesStore ? storeCalls : client.calls).execute(() -> client.answer(id, r));
            }
        }
    }

    /**
     * Claims a self-renewing grant only after a call of isHeld that began after the ping was read. A cached result would make a
     * worker that was paused claim a lock that its library knows to be lost.
     */
    private synchronized void ping(long id, List<Grant> grants) {
        long until = now() + POLL_PATIENCE;
        var claims = new ArrayList<Object>();
        for (var grant : grants) {
            while (selfRenewing && grant.isLive() && grant.checked < id) {
                long left = Math.min(until, grant.slowFrom) - now();
                if (left <= 0) {
                    break;
                }
                await(left);
            }
        }
        for (var grant : grants) {
            if (grant.continues() && (!selfRenewing || grant.confirmed >= id)) {
                claims.add(grant.claim());
            }
        }
        say("id", id, "type", "ok", "value", Json.map("claims", claims));
    }

    /** Where each thread is waiting, without the frames of the kit and the standard library. */
    private List<Object> stacks(boolean withClients) {
        var stacks = new LinkedHashSet<Object>(); // thousands of virtual threads may wait in one place
        var threads = Thread.getAllStackTraces();
        threads.forEach((thread, calls) -> Stacks.describe(List.of(calls)).ifPresent(stack -> {
            for (var client : clients) {
                if (withClients && client.runsOn(thread)) {
                    stack.put("client", client.setup.client());
                }
            }
            stacks.add(stack);
        }));
        if (threads.keySet().stream().anyMatch(Stacks::servesVirtualThreads)) {
            Stacks.ofVirtualThreads().forEach(calls -> Stacks.describe(calls).ifPresent(stacks::add));
        }
        return new ArrayList<>(stacks);
    }

    /** Reads and describes call stacks. */
    private static final class Stacks {
        /** A frame with a line, as StackTraceElement prints it: loader/module/class.method(file:line). */
        private static final Pattern FRAME = Pattern.compile("(?:(?:[^/]*/)?([^/]*)/)?([^/]+)\\.([^.(]+)\\((.+):(\\d+)\\)");
        /** The lambdas of main and of initialisers have nothing to do with each other, so they keep their numbers. */
        private static final Pattern LAMBDA = Pattern.compile("lambda\\$(?!(?:main|new|static)\\$)([^$]+)\\$.*");

        /** A stack as the protocol has it, unless all its frames belong to the kit and the standard library. */
        static Optional<Map<String, Object>> describe(List<StackTraceElement> calls) {
            var frames = new ArrayList<Object>();
            boolean io = false;
            for (var call : calls) {
                String type = call.getClassName(), module = String.valueOf(call.getModuleName());
                if (module.startsWith("java.") || module.startsWith("jdk.")) {
                    io |= type.contains(".net.") || type.startsWith("sun.nio.ch.");
                } else if (call.getLineNumber() > 0 && !"Fencepost.java".equals(call.getFileName())) {
                    String folder = type.substring(0, type.lastIndexOf('.') + 1).replace('.', '/');
                    String file = folder.concat(String.valueOf(call.getFileName()));
                    frames.add(Json.map("file", file, "line", call.getLineNumber(), "function", functionName(call)));
                }
            }
            return frames.isEmpty() ? Optional.empty() : Optional.of(Json.map("io", io, "frames", frames));
        }

        /** A lambda is named after the method that contains it. */
        static String functionName(StackTraceElement call) {
            var lambda = LAMBDA.matcher(call.getMethodName());
            return lambda.matches() ? lambda.group(1) : call.getMethodName();
        }

        /** The JVM starts such a thread with the first virtual thread. */
        static boolean servesVirtualThreads(Thread thread) {
            return thread.getName().startsWith("VirtualThread-") || thread.getClass().getSimpleName().equals("CarrierThread");
        }

        /** Only a thread dump lists virtual threads, and the JVM writes it only to a file. */
        @SuppressWarnings("unchecked")
        static List<List<StackTraceElement>> ofVirtualThreads() {
            var stacks = new ArrayList<List<StackTraceElement>>();
            var name = "fencepost-threads-".concat(Long.toHexString(ThreadLocalRandom.current().nextLong()));
            var file = Path.of(System.getProperty("java.io.tmpdir"), name).toAbsolutePath();
            try {
                var diagnostics = ManagementFactory.getPlatformMXBean(HotSpotDiagnosticMXBean.class);
                diagnostics.dumpThreads(file.toString(), HotSpotDiagnosticMXBean.ThreadDumpFormat.JSON);
                var dump = (Map<String, Object>) Json.object(Files.readString(file)).get("threadDump");
                for (var container : (List<Map<String, Object>>) dump.get("threadContainers")) {
                    for (var thread : (List<Map<String, Object>>) container.get("threads")) {
                        if (Boolean.TRUE.equals(thread.get("virtual"))) {
                            stacks.add(parse((List<String>) thread.getOrDefault("stack", List.of())));
                        }
                    }
                }
            } catch (IOException | RuntimeException | LinkageError e) {
                System.err.println("cannot read the stacks of virtual threads: " + e);
            } finally {
                file.toFile().delete();
            }
            return stacks;
        }

        static List<StackTraceElement> parse(List<String> lines) {
            var calls = new ArrayList<StackTraceElement>();
            for (var line : lines) {
                var frame = FRAME.matcher(line);
                if (frame.matches()) {
                    int number = Integer.parseInt(frame.group(5));
                    calls.add(new StackTraceElement(null, frame.group(1), null, frame.group(2), frame.group(3), frame.group(4), number));
                }
            }
            return calls;
        }
    }

    private void await(long millis) {
        try {
            wait(millis);
        } catch (InterruptedException e) {
            throw new IllegalStateException("only the threads of clients are interrupted", e);
        }
    }

    @SuppressWarnings("unchecked")
    private void init(long id, Map<String, Object> r, String name, Function<Setup, Lock> make) {
        var system = (Map<String, Object>) r.get("system");
        var store = (Map<String, Object>) r.get("store");
        params = (Map<String, Object>) system.get("params");
        var endpoints = addresses(system);
        if (number(r, "protocol") != 1 || !List.of("witness", "none").contains(store.get("kind"))) {
            say("id", id, "type", "fail", "error", "this worker speaks protocol 1 and writes to the store witness or none");
            return;
        }
        var storeOptions = (Map<String, Object>) store.getOrDefault("params", Map.of());
        var storeService = (Map<String, Object>) storeOptions.getOrDefault("service", system);
        var storeEndpoints = addresses(storeService);
        var storeParams = (Map<String, Object>) storeService.get("params");
        boolean usesOwnStore = storeSpec != null && storeOptions.get("own") != null;
        chosenTokens = usesOwnStore && storeOptions.get("own").equals("chosen");
        boolean usesLock = make != null && !chosenTokens;
        for (int n = 0; n < number(r, "clients"); n++) {
            var client = new Client();
            client.store.addr = (String) store.get("addr");
            client.store.timeout = (int) number(r, "timeout_ms");
            client.make = usesLock ? make : null;
            client.setup = new Setup((String) system.get("name"), endpoints, params, (Long) r.get("ttl_ms"),
                    number(r, "timeout_ms"), (int) number(r, "worker"), n, client::lose, storeEndpoints, storeParams);
            client.own = usesOwnStore ? new OwnStore(client.setup) : null;
            // Many clients are seldom all used, so each is made for its first acquire.
            if (usesLock && (n == 0 || number(r, "clients") <= 2)) {
                client.open();
            }
            clients.add(client);
        }
        Map<String, Object> promises = usesLock ? clients.get(0).lock.promises() : Map.of();
        selfRenewing = Boolean.TRUE.equals(promises.get("self_renewing"));
        cancellable = Boolean.TRUE.equals(promises.get("cancellable"));
        reentrant = Boolean.TRUE.equals(promises.get("reentrant"));
        waits = Boolean.TRUE.equals(promises.get("waits"));
        var points = new ArrayList<>(List.of(POINT, "stack", "client-stacks", "unattended"));
        if (clients.get(0).lock instanceof CallbackLock) {
            points.add("throw");
        }
        var hello = Json.map("protocol", 1, "name", name, "clients", 256, "points", points,
                "deadline", checksDeadline(), "promises", promises);
        if (storeSpec != null) {
            hello.put("store", Json.map("name", storeSpec.name(), "blind_writes", storeSpec.blindWrites(), "without_lock", make == null,
                    "begins", true, "other_writes", storeSpec.otherWrites(), "final_writes", storeSpec.finalWrites()));
        }
        // The first calls load many classes, and a test waits only a fifth of a lease for the stacks.
        stacks(false);
        Stacks.ofVirtualThreads();
        say("id", id, "type", "ok", "value", hello);
    }

    @SuppressWarnings("unchecked")
    private static List<String> addresses(Map<String, Object> service) {
        return ((List<Map<String, Object>>) service.get("endpoints")).stream().map(e -> (String) e.get("addr")).toList();
    }

    private boolean checksDeadline() {
        return !chosenTokens && !Boolean.FALSE.equals(params.get("deadline_check"));
    }

    /** A client that hangs in a call keeps nobody waiting: its locks run out. */
    private void close(long id) {
        var closing = clients.stream().map(c -> CompletableFuture.runAsync(c::close, c.calls)).toArray(CompletableFuture[]::new);
        try {
            CompletableFuture.allOf(closing).get(5, TimeUnit.SECONDS);
        } catch (Exception e) {
            e.printStackTrace();
        }
        say("id", id, "type", "ok", "value", null);
    }

    private static long number(Map<String, Object> r, String name) {
        return r.get(name) instanceof Number n ? n.longValue() : 0;
    }

    private static long now() {
        return System.nanoTime() / 1_000_000;
    }

    /** A lock from its grant to its release or its loss: renewed at a third of its lease, given up a little before its end. */
    private final class Grant {
        final Held held;
        final HoldId id;
        final Client client;
        volatile Long libraryDeadline;
        long deadline, renewAt;
        int depth = 1; // how often its holder has taken it
        Future<?> next;
        final long outerDeadline; // a re-entry with a shorter lease does not shorten the hold
        Grant first = this; // the outermost grant of a re-entrant hold
        long checked, confirmed; // the last request that was read before a call of isHeld, and before one that returned true
        long slowFrom = Long.MAX_VALUE; // when pings stop waiting for the current call of isHeld

        Grant(Held held, HoldId id, Client client, long sent, Long libraryDeadline) {
            this.held = held;
            this.id = id;
            this.client = client;
            this.libraryDeadline = libraryDeadline;
            outerDeadline = live.containsKey(id) ? live.get(id).deadline : Long.MIN_VALUE;
            extend(sent);
            if (held.ttl != null && !selfRenewing) {
                watch();
            }
        }

        void extend(long sent) {
            if (selfRenewing) {
                deadline = renewAt = Long.MAX_VALUE;
                return;
            }
            long margin = held.ttl == null ? 0 : params.get("margin_ms") instanceof Long ms ? ms : held.ttl / 20 + 10;
            deadline = held.ttl == null ? Long.MAX_VALUE : Math.max(outerDeadline, libraryDeadline != null ? libraryDeadline : sent + held.ttl - margin);
            renewAt = held.ttl == null || Boolean.FALSE.equals(params.get("watchdog")) ? Long.MAX_VALUE : sent + held.ttl / 3;
        }

        Map<String, Object> claim() {
            return Json.map("key", held.key, "owner", id.getValue(), "fence", held.fence);
        }

        void event(String name, Object... more) {
            var line = claim();
            line.put("event", name);
            line.putAll(Json.map(more));
            say(line);
        }

        boolean isLive() {
            return live.get(id) == this;
        }

        void lose(String reason) {
            if (live.remove(id, this)) {
                event("lost", "reason", reason, "after", lastRead);
            }
        }

        /** Whether its hold goes on. A later hold may have the same owner. */
        boolean continues() {
            var current = live.get(id);
            return current != null && current.first == first;
        }

        void loseAfter(String reason, long after) {
            if (continues()) {
                live.remove(id);
                event("lost", "reason", reason, "after", after);
            }
        }

        /** Calls isHeld until the grant ends. */
        void poll() {
            for (boolean logged = false;;) {
                long after;
                synchronized (Fencepost.this) {
                    for (long due = now() + POLL_INTERVAL, left; checked >= lastPing && (left = due - now()) > 0;) {
                        await(left);
                    }
                    if (!isLive()) {
                        Fencepost.this.notifyAll();
                        return;
                    }
                    after = lastRead;
                    slowFrom = now() + POLL_PATIENCE;
                }
                try {
                    check();
                } catch (NoEffect e) {
                    if (!logged) {
                        e.printStackTrace();
                    }
                    logged = true;
                }
                synchronized (Fencepost.this) {
                    checked = after;
                    slowFrom = Long.MAX_VALUE;
                    Fencepost.this.notifyAll();
                }
            }
        }

        /** Calls isHeld, and reports the loss if it returns false. */
        void check() throws NoEffect {
            long after = lastRead;
            boolean isHeld;
            try {
                isHeld = client.isHeld(held);
            } catch (Exception e) {
                throw (NoEffect) new NoEffect("isHeld failed: " + e).initCause(e);
            }
            synchronized (Fencepost.this) {
                if (isHeld) {
                    confirmed = Math.max(confirmed, after);
                } else {
                    loseAfter("isHeld is false", confirmed);
                }
            }
        }

        void sweep() {
            if (now() >= deadline) {
                lose("deadline");
            }
        }

        /** Wakes at the next renewal or the deadline. A renewal that hangs keeps no deadline from being noticed. */
        void watch() {
            if (next != null) {
                next.cancel(false);
            }
            next = timer.schedule(() -> {
                synchronized (Fencepost.this) {
                    sweep();
                    if (isLive() && now() >= renewAt) {
                        renewAt = Long.MAX_VALUE;
                        renewals.execute(this::renew);
                    }
                    if (isLive()) {
                        watch();
                    }
                }
            }, Math.max(1, Math.min(deadline, renewAt) - now()), TimeUnit.MILLISECONDS);
        }

        void renew() {
            long sent = now(), after = lastRead;
            Boolean ok = null; // an answer that did not come extends nothing
            boolean over = false;
            try {
                ok = client.renewInBackground(this);
                over = !ok;
            } catch (UnsupportedOperationException e) {
                return;
            } catch (NoEffect e) {
                ok = false;
            } catch (Exception e) {
                e.printStackTrace();
            }
            synchronized (Fencepost.this) {
                if (!isLive()) {
                    return;
                }
                renewAt = sent + held.ttl / 3;
                if (Boolean.TRUE.equals(ok)) {
                    extend(sent);
                }
                event("renew", "ok", ok, "ttl_ms", Boolean.TRUE.equals(ok) ? held.ttl : null, "after", after);
                if (over) {
                    lose("not-held");
                }
                watch();
            }
        }
    }

    /** The Ask.lose of one call of acquire. The library may report a loss before that call has returned. */
    private final class Loss implements Consumer<String> {
        Grant grant;
        String reason;

        public void accept(String why) {
            synchronized (Fencepost.this) {
                reason = String.valueOf(why);
                if (grant != null) {
                    grant.loseAfter(reason, lastRead);
                }
            }
        }
    }

    /** What is asked of one client: its operations on the lock, and on the store under a grant. */
    private final class Client {
        volatile Thread thread; // which runs its calls
        final ExecutorService calls = Executors.newSingleThreadExecutor(task -> thread = Executors.defaultThreadFactory().newThread(task));
        final Map<String, Grant> granted = new ConcurrentHashMap<>(); // the last of each key: released once more after its loss
        final ReferenceStore store = new ReferenceStore();
        OwnStore own; // null if reads and writes go to the reference store
        final Queue<Runnable> handedOver = new ConcurrentLinkedQueue<>();
        Function<Setup, Lock> make; // null if no lock is used
        Setup setup;
        volatile Lock lock; // null until it is needed
        volatile Boolean threadBound; // null until it is known
        long sent, after;
        final Map<Long, Boolean> cancelled = new ConcurrentHashMap<>(); // of the open acquires that can be, by request id
        Thread acquiring; // guarded by this client, as is the next
        long acquiringId;

        void open() {
            synchronized (clients) { // they are made one at a time
                lock = make.apply(setup);
            }
            threadBound = lock.threadBound() ? Boolean.TRUE : null;
        }

        boolean runsOn(Thread other) {
            return thread == other || own != null && own.thread == other;
        }

        /** Calls a method of the lock on the thread that acquires and releases. */
        boolean onHolderThread(Callable<Boolean> method) throws Exception {
            var task = new FutureTask<>(method);
            handedOver.add(task);
            calls.execute(this::serve);
            return result(task);
        }

        /** Runs the calls that were handed over. A waiting acquire does that between its attempts. */
        void serve() {
            for (Runnable task; (task = handedOver.poll()) != null;) {
                task.run();
            }
        }

        /** Until isHeld has returned true on another thread, only a false on the holder's thread is believed. */
        boolean isHeld(Held held) throws Exception {
            Boolean isBound = threadBound;
            if (isBound != null) {
                return isBound ? onHolderThread(() -> lock.isHeld(held)) : lock.isHeld(held);
            }
            if (lock.isHeld(held)) {
                threadBound = false;
            } else if (onHolderThread(() -> lock.isHeld(held))) {
                threadBound = true;
            }
            return threadBound != null;
        }

        boolean renewInBackground(Grant grant) throws Exception {
            if (!Boolean.TRUE.equals(threadBound)) {
                try {
                    return extend(grant);
                } catch (IllegalMonitorStateException e) {
                    threadBound = true;
                }
            }
            // The grant may have been released while the call waited for its turn.
            return onHolderThread(() -> isLive(grant) && extend(grant));
        }

        boolean isLive(Grant grant) {
            synchronized (Fencepost.this) {
                return grant.continues();
            }
        }

        boolean extend(Grant grant) throws Exception {
            boolean isRenewed = lock.renew(grant.held);
            if (isRenewed) {
                grant.libraryDeadline = libraryDeadline(grant.held);
            }
            return isRenewed;
        }

        Long libraryDeadline(Held held) throws Exception {
            long asked = now();
            Long left = lock.leaseLeft(held);
            return left == null ? null : asked + left;
        }

        /** The thread of a thread-bound lock must be free in time to renew the client's other grants. */
        long longestAttempt() {
            long longest = Long.MAX_VALUE;
            if (Boolean.TRUE.equals(threadBound)) {
                for (var grant : granted.values()) {
                    longest = grant.held.ttl != null && isLive(grant) ? Math.min(longest, grant.held.ttl / 6) : longest;
                }
            }
            return longest;
        }

        Held withOwner(Held held) {
            if (held.owner != null) {
                return held;
            }
            var previous = granted.get(held.key);
            boolean isReentry = reentrant && previous != null && isLive(previous);
            String owner = isReentry ? previous.held.owner : Long.toHexString(ThreadLocalRandom.current().nextLong());
            return new Held(held.key, owner, held.fence, held.ttl, held.handle);
        }

        /** Tells apart clients that have one owner, unless that makes them one holder of a re-entrant lock. */
        HoldId identify(Held held) {
            var previous = granted.get(held.key);
            boolean isShared = held.owner.equals(lastOwners.put(held.key, held.owner));
            if (previous != null && previous.held.owner.equals(held.owner)) {
                return previous.id;
            }
            return new HoldId(held.key, isShared && !reentrant ? held.owner + "#" + setup.client : held.owner);
        }

        synchronized void cancel(long id) {
            if (cancelled.replace(id, false, true) && acquiring != null && acquiringId == id) {
                acquiring.interrupt();
            }
        }

        Grant cancellableAcquire(long id, Map<String, Object> r) throws Exception {
            try {
                synchronized (this) {
                    failIfCancelled(id);
                    acquiring = Thread.currentThread();
                    acquiringId = id;
                }
                return acquire(id, r);
            } catch (InterruptedException e) {
                failIfCancelled(id);
                throw e;
            } finally {
                synchronized (this) {
                    acquiring = null;
                    cancelled.remove(id);
                    Thread.interrupted(); // a late interrupt must not hit the next operation
                }
            }
        }

        void failIfCancelled(long id) throws NoEffect {
            if (cancelled.getOrDefault(id, false)) {
                throw new NoEffect("cancelled");
            }
        }

        void answer(long id, Map<String, Object> r) {
            try {
                Object value = switch ((String) r.get("op")) {
                    case "acquire" -> cancellableAcquire(id, r);
                    case "renew" -> renew(r);
                    case "release" -> release(r);
                    case "begin" -> ask(id, r, "begin");
                    case "read" -> Json.map("value", ask(id, r, "read").get("value"));
                    case "write" -> ask(id, r, "write", "value", r.get("value"), "prev", r.get("prev"));
                    case "add" -> add(id, r);
                    default -> throw new NoEffect(r.get("op") + " is not known to this worker");
                };
                if (!(value instanceof Grant)) { // which was told as it began
                    say("id", id, "type", "ok", "value", List.of("begin", "write", "add").contains(r.get("op")) ? null : value);
                }
            } catch (NoEffect e) {
                say("id", id, "type", "fail", "error", e.getMessage());
            } catch (Exception e) {
                e.printStackTrace();
                say("id", id, "type", "info", "error", e.toString());
            }
        }

        void stamp() {
            sent = now();
            after = lastRead;
        }

        Grant acquire(long id, Map<String, Object> r) throws Exception {
            long until = now() + number(r, "wait_ms"), retry = params.get("retry_ms") instanceof Long ms ? ms : 20;
            if (make == null) {
                throw new NoEffect("this worker has no lock");
            }
            try {
                if (lock == null) {
                    open();
                }
            } catch (RuntimeException e) {
                e.printStackTrace();
                String advice = "if each client opens connections, share one pool with setup.once";
                throw new NoEffect("the worker cannot create client " + setup.client + " (" + advice + "): " + e);
            }
            Held held;
            Loss loss;
            boolean isOnlyCall = selfRenewing || (waits && longestAttempt() == Long.MAX_VALUE);
            while (true) {
                serve();
                stamp();
                loss = new Loss();
                long patience = isOnlyCall ? number(r, "wait_ms") : Math.max(0, Math.min(until - sent, longestAttempt()));
                held = lock.acquire(new Ask((String) r.get("key"), (Long) r.get("ttl_ms"), patience,
                        (String) r.get("mode"), (int) Math.max(1, number(r, "permits")), () -> say("event", "queued", "id", id),
                        this::stamp, loss));
                long left = until - now();
                if (held != null) {
                    break;
                }
                failIfCancelled(id);
                if (left <= 0 || isOnlyCall) {
                    throw new NoEffect("busy");
                }
                Thread.sleep(Math.min(left, retry / 2 + ThreadLocalRandom.current().nextLong(retry + 1)));
            }
            held = withOwner(held);
            Long libraryDeadline = libraryDeadline(held);
            synchronized (Fencepost.this) {
                var grant = new Grant(held, identify(held), this, sent, libraryDeadline);
                granted.put(held.key, grant);
                var before = Boolean.TRUE.equals(r.get("unattended")) ? null : live.put(grant.id, grant);
                grant.depth += before == null ? 0 : before.depth;
                grant.first = before == null ? grant : before.first;
                grant.checked = grant.confirmed = after;
                loss.grant = grant;
                say("id", id, "type", "ok", "value", Json.map("owner", grant.id.getValue(), "fence", held.fence, "ttl_ms", held.ttl, "after", after));
                if (loss.reason != null) {
                    grant.loseAfter(loss.reason, after);
                } else if (selfRenewing) {
                    renewals.execute(grant::poll);
                }
                return grant;
            }
        }

        /** Asks the service even about a grant that was lost: its response is part of what is tested. */
        Object renew(Map<String, Object> r) throws Exception {
            var grant = grantOf(r);
            long sent = now();
            try {
                if (selfRenewing) {
                    throw new NoEffect("the library renews by itself");
                } else if (!extend(grant)) {
                    throw new NoEffect("not-held");
                }
            } catch (UnsupportedOperationException e) {
                throw new NoEffect("this lock has no renew method");
            }
            synchronized (Fencepost.this) {
                if (grant.isLive() && grant.held.ttl != null) {
                    grant.extend(sent);
                    grant.watch();
                }
            }
            return Json.map("ttl_ms", grant.held.ttl);
        }

        Grant grantOf(Map<String, Object> r) throws NoEffect {
            var grant = granted.get((String) r.get("key"));
            if (grant == null || !grant.id.getValue().equals(r.get("owner"))) {
                throw new NoEffect("this client was not granted " + r.get("key") + " as " + r.get("owner"));
            }
            return grant;
        }

        Object release(Map<String, Object> r) throws Exception {
            var grant = grantOf(r);
            ends(grant); // not claimed any more, whatever the service answers
            return Json.map("held", lock.release(grant.held));
        }

        boolean ends(Grant grant) {
            synchronized (Fencepost.this) {
                return --grant.depth <= 0 && live.remove(grant.id, grant);
            }
        }

        void lose(String reason) {
            synchronized (Fencepost.this) {
                granted.values().forEach(g -> g.lose(reason));
            }
        }

        void close() {
            try {
                for (var grant : granted.values()) {
                    if (ends(grant)) {
                        lock.release(grant.held);
                    }
                }
                if (lock != null) {
                    lock.close();
                }
            } catch (Exception e) {
                e.printStackTrace(); // what is left runs out
            }
        }

        Object add(long id, Map<String, Object> r) throws Exception {
            if (own != null) {
                throw new NoEffect("add: this store keeps no sets");
            }
            var set = new ArrayList<Object>();
            try {
                if (ask(id, r, "read-set").get("set") instanceof List<?> have) {
                    set.addAll(have);
                }
            } catch (IOException e) {
                throw new NoEffect("read the set: " + e); // nothing was added
            }
            set.add(r.get("element"));
            Thread.sleep(number(r, "work_ms"));
            return ask(id, r, "add", "element", r.get("element"), "set", set);
        }

        /** Does nothing under a grant that is known to be over. */
        Map<String, Object> ask(long id, Map<String, Object> r, String op, Object... more) throws Exception {
            Held held = null;
            if (own == null) {
                store.open();
            } else {
                own.open();
                held = heldOf(r);
            }
            if (selfRenewing && checksDeadline()) {
                Grant grant;
                synchronized (Fencepost.this) {
                    grant = live.get(new HoldId(r.get("key"), r.get("owner")));
                }
                if (grant != null) {
                    grant.check();
                }
            }
            synchronized (Fencepost.this) {
                var grant = live.get(new HoldId(r.get("key"), r.get("owner")));
                if ((grant == null || now() >= grant.deadline) && checksDeadline()) {
                    throw new NoEffect("deadline");
                }
            }
            if (r.containsKey("stop_at") && !op.equals("read-set")) {
                var go = new CountDownLatch(1);
                stopped.put(id, go);
                say("event", "point", "name", POINT, "id", id);
                go.await();
            }
            return own == null ? store.ask(r, op, more) : own.ask(r, held);
        }

        /** The grant under which a request uses the worker's own store, even if that grant was lost or released. */
        Held heldOf(Map<String, Object> r) throws NoEffect {
            if (chosenTokens) {
                return new Held((String) r.get("key"), (String) r.get("owner"), (Number) r.get("fence"), null, null);
            }
            return grantOf(r).held;
        }
    }

    /** Creates a client's store when it is first needed, and translates its results into the worker protocol. */
    private final class OwnStore {
        volatile Thread thread; // which runs its calls
        final ExecutorService calls = Executors.newSingleThreadExecutor(task -> thread = Executors.defaultThreadFactory().newThread(task));
        final Setup setup;
        Store store; // null until it is needed
        final Map<String, List<Object>> begun = new HashMap<>(); // the owner and the token for which each key has begun

        OwnStore(Setup setup) {
            this.setup = setup;
        }

        void open() throws NoEffect {
            if (store != null) {
                return;
            }
            try {
                synchronized (clients) { // locks and stores are created one at a time
                    store = Objects.requireNonNull(storeSpec.factory().open(setup), "the factory returned null");
                }
            } catch (Exception | Error e) { // a driver that is not on the class path causes an Error
                e.printStackTrace();
                throw new NoEffect("the worker cannot create its store: " + e);
            }
        }

        Map<String, Object> ask(Map<String, Object> r, Held held) throws Exception {
            try {
                boolean onlyBegins = r.get("op").equals("begin");
                List<Object> grant = Arrays.asList(r.get("owner"), r.get("fence"));
                if (onlyBegins || !grant.equals(begun.get(held.key()))) {
                    store.begin(held);
                    begun.put(held.key(), grant);
                }

                if (onlyBegins) {
                    return Map.of();
                }
                if (r.get("op").equals("read")) {
                    return Json.map("value", store.read(held));
                }
                if (!(r.get("value") instanceof Long value)) {
                    throw new NoEffect("this store keeps only integers, not " + r.get("value"));
                }
                if (r.get("name") instanceof String name) {
                    store.writeAs(name, held, value);
                } else {
                    store.write(held, value);
                }
                return Map.of();
            } catch (Rejected e) {
                throw new NoEffect(e.getMessage() == null ? "stale-fence" : "stale-fence: " + e.getMessage());
            } catch (Error e) { // it would end the thread, and the request would get no response
                throw new ExecutionException(e);
            }
        }
    }

    /** The store that Fencepost serves; without an address `none`, which keeps nothing. */
    private static final class ReferenceStore {
        String addr;
        int timeout;
        Socket socket;
        BufferedReader in;

        /** After this only the write to the socket is left. */
        void open() throws NoEffect {
            if (socket != null || addr.isEmpty()) {
                return;
            }
            int colon = addr.lastIndexOf(':');
            try {
                socket = new Socket(addr.substring(0, colon), Integer.parseInt(addr.substring(colon + 1)));
                socket.setTcpNoDelay(true);
                socket.setSoTimeout(timeout);
                in = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
            } catch (IOException e) {
                throw new NoEffect("connect to the store: " + e);
            }
        }

        Map<String, Object> ask(Map<String, Object> r, String op, Object... more) throws Exception {
            open();
            if (socket == null) {
                return Map.of();
            }
            var line = Json.map("id", r.get("id"), "op", op, "key", r.get("key"), "owner", r.get("owner"), "fence", r.get("fence"));
            line.putAll(Json.map(more));
            String told;
            try {
                socket.getOutputStream().write((Json.text(line) + "\n").getBytes(UTF_8));
                told = in.readLine();
                if (told == null) {
                    throw new IOException("the store closed the connection");
                }
            } catch (IOException e) {
                socket.close();
                socket = null;
                throw e;
            }
            var answer = Json.object(told);
            if (!Boolean.TRUE.equals(answer.get("ok"))) {
                throw new NoEffect(String.valueOf(answer.get("error")));
            }
            return answer;
        }
    }

    /** JSON: objects are maps, arrays lists, whole numbers Long, or BigInteger where that is too small. */
    public static final class Json {
        private static final Pattern TOKEN = Pattern.compile("[{}\\[\\]]|\"[^\"\\\\]*+(?:\\\\.[^\"\\\\]*+)*+\"|[^{}\\[\\],:\\s]++");
        private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u....|.)");
        private static final Object END = new Object();

        @SuppressWarnings("unchecked")
        public static Map<String, Object> object(String text) {
            return (Map<String, Object>) value(TOKEN.matcher(text));
        }

        /** Of names and values in turn. */
        public static Map<String, Object> map(Object... members) {
            var map = new LinkedHashMap<String, Object>();
            for (int i = 0; i < members.length; i += 2) {
                map.put((String) members[i], members[i + 1]);
            }
            return map;
        }

        public static String text(Object value) {
            if (value instanceof Map<?, ?> map) {
                return "{" + String.join(",", map.entrySet().stream().map(e -> text(e.getKey()) + ":" + text(e.getValue())).toList()) + "}";
            } else if (value instanceof List<?> list) {
                return "[" + String.join(",", list.stream().map(Json::text).toList()) + "]";
            } else if (value instanceof String s) {
                var quoted = new StringBuilder("\"");
                s.chars().forEach(c -> quoted.append(c < ' ' || c == '"' || c == '\\' ? String.format("\\u%04x", c) : "" + (char) c));
                return quoted.append('"').toString();
            }
            return String.valueOf(value);
        }

        private static Object value(Matcher token) {
            token.find();
            var word = token.group();
            switch (word.charAt(0)) {
                case '{':
                    var map = new HashMap<String, Object>();
                    for (Object name; (name = value(token)) != END;) {
                        map.put((String) name, value(token));
                    }
                    return map;
                case '[':
                    var list = new ArrayList<Object>();
                    for (Object item; (item = value(token)) != END;) {
                        list.add(item);
                    }
                    return list;
                case '}', ']':
                    return END;
                case '"':
                    return ESCAPE.matcher(word.substring(1, word.length() - 1)).replaceAll(Json::unescaped);
                default:
                    boolean whole = word.matches("-?\\d+");
                    return word.equals("null") ? null : whole ? whole(new BigInteger(word)) : word.matches("true|false")
                            ? (Object) word.equals("true") : Double.valueOf(word);
            }
        }

        private static Number whole(BigInteger n) {
            return n.bitLength() < 64 ? (Number) n.longValue() : n;
        }

        private static String unescaped(MatchResult escape) {
            var code = escape.group().substring(1);
            int known = "bfnrt".indexOf(code.charAt(0));
            var text = code.length() > 1 ? (char) Integer.parseInt(code.substring(1), 16) : known < 0 ? code.charAt(0) : "\b\f\n\r\t".charAt(known);
            return Matcher.quoteReplacement(String.valueOf(text));
        }
    }
}
