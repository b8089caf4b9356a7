// A worker with a fenced store on Redis, which tests the store interface of the Java kit.
//
// Usage: Worker correct|check-then-write|other-write [--with-lock]
//
// The store "correct" must pass, and the others must fail. With --with-lock, the worker also has a correct
// lock, whose tokens reach the store. To build and run it from the root of the repository:
//
//     javac -d /tmp/java-store workloads/kits/java/Fencepost.java harness/tests/stores/java/Worker.java
//     fencepost test --system redis -- java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp /tmp/java-store Worker correct

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.util.HashMap;
import java.util.Map;
import java.util.UUID;

final class Worker {
    /** Checks the token and accesses the value in one script. */
    static class ScriptStore implements Fencepost.Store {
        // The script raises the fence, writes the value if there is one, and returns the stored value.
        // It compares tokens as text, because Lua rounds numbers above 2^53.
        static final String FENCED = """
                local fence, token = redis.call('GET', KEYS[1]) or '0', ARGV[1]
                if #fence > #token or (#fence == #token and fence > token) then return 'stale' end
                redis.call('SET', KEYS[1], token)
                if ARGV[2] then redis.call('SET', KEYS[2], ARGV[2]) end
                return redis.call('GET', KEYS[2])""";

        final Redis redis;

        ScriptStore(Fencepost.Setup setup) {
            redis = new Redis(setup.storeAddress(), (int) setup.timeout());
        }

        @Override
        public Long read(Fencepost.Held held) throws Exception {
            var reply = redis.call("EVAL", FENCED, 2, "fence:" + held.key(), "data:" + held.key(), held.fence());
            if ("stale".equals(reply)) {
                throw new Fencepost.Rejected();
            }
            return reply == null ? null : Long.valueOf(reply);
        }

        @Override
        public void write(Fencepost.Held held, long value) throws Exception {
            var reply = redis.call("EVAL", FENCED, 2, "fence:" + held.key(), "data:" + held.key(), held.fence(), value);
            if ("stale".equals(reply)) {
                throw new Fencepost.Rejected();
            }
        }
    }

    /** Has a bug: a newer holder can raise the fence between the check and the write. */
    static final class CheckThenWriteStore extends ScriptStore {
        CheckThenWriteStore(Fencepost.Setup setup) {
            super(setup);
        }

        @Override
        public void write(Fencepost.Held held, long value) throws Exception {
            var fence = redis.call("GET", "fence:" + held.key());
            if (fence != null && Long.parseLong(fence) > held.fence().longValue()) {
                throw new Fencepost.Rejected();
            }
            redis.call("MSET", "fence:" + held.key(), held.fence(), "data:" + held.key(), value);
        }
    }

    /** Has a correct write, and another one that checks and then writes. Its read relies on begin. */
    static final class TwoWayStore extends ScriptStore {
        final CheckThenWriteStore racy;
        final Map<String, Number> begun = new HashMap<>();

        TwoWayStore(Fencepost.Setup setup) {
            super(setup);
            racy = new CheckThenWriteStore(setup);
        }

        @Override
        public void begin(Fencepost.Held held) {
            begun.put(held.key(), held.fence());
        }

        @Override
        public Long read(Fencepost.Held held) throws Exception {
            if (!held.fence().equals(begun.get(held.key()))) {
                throw new Fencepost.NoEffect("the grant has not begun");
            }
            return super.read(held);
        }

        @Override
        public void writeAs(String name, Fencepost.Held held, long value) throws Exception {
            racy.write(held, value);
        }
    }

    static final class RedisLock implements Fencepost.Lock {
        static final String ACQUIRE =
                "if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return redis.call('INCR', KEYS[2]) end return 0";
        static final String RENEW =
                "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('PEXPIRE', KEYS[1], ARGV[2]) end return 0";
        static final String RELEASE =
                "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";

        final Redis redis;

        RedisLock(Fencepost.Setup setup) {
            var server = URI.create("redis://" + setup.endpoints().get(0));
            redis = new Redis(new InetSocketAddress(server.getHost(), server.getPort()), (int) setup.timeout());
        }

        @Override
        public Map<String, Object> promises() {
            return Map.of("fence", true);
        }

        @Override
        public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
            var owner = UUID.randomUUID().toString();
            long token = Long.parseLong(redis.call("EVAL", ACQUIRE, 2, ask.key(), "token:" + ask.key(), owner, ask.ttl()));
            return token == 0 ? null : new Fencepost.Held(ask.key(), owner, token, ask.ttl(), null);
        }

        @Override
        public boolean renew(Fencepost.Held held) throws Exception {
            return "1".equals(redis.call("EVAL", RENEW, 1, held.key(), held.owner(), held.ttl()));
        }

        @Override
        public Boolean release(Fencepost.Held held) throws Exception {
            return "1".equals(redis.call("EVAL", RELEASE, 1, held.key(), held.owner()));
        }
    }

    /** Sends each command on a new connection. */
    record Redis(InetSocketAddress address, int timeout) {
        /** Returns the reply to a command as text, or null for a nil reply. */
        String call(Object... words) throws IOException, Fencepost.NoEffect {
            var request = new StringBuilder("*" + words.length + "\r\n");
            for (var word : words) {
                var text = word.toString();
                request.append('$').append(text.getBytes(UTF_8).length).append("\r\n").append(text).append("\r\n");
            }

            try (var socket = new Socket()) {
                try {
                    socket.connect(address, timeout);
                } catch (IOException e) {
                    throw new Fencepost.NoEffect("connect: " + e);
                }
                socket.setSoTimeout(timeout);
                socket.getOutputStream().write(request.toString().getBytes(UTF_8));
                return readReply(new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8)));
            }
        }

        /** Reads a status, an integer, or a string without line breaks. */
        private static String readReply(BufferedReader in) throws IOException {
            var line = readLine(in);
            if (line.startsWith("+") || line.startsWith(":")) {
                return line.substring(1);
            }
            if (line.startsWith("$")) {
                return line.equals("$-1") ? null : readLine(in);
            }
            throw new IOException("unexpected response: " + line);
        }

        private static String readLine(BufferedReader in) throws IOException {
            var line = in.readLine();
            if (line == null) {
                throw new IOException("the server closed the connection");
            }
            return line;
        }
    }

    public static void main(String[] args) {
        var stores = Map.of(
                "correct", new Fencepost.StoreSpec("ScriptStore", ScriptStore::new),
                "check-then-write", new Fencepost.StoreSpec("CheckThenWriteStore", CheckThenWriteStore::new),
                "other-write", new Fencepost.StoreSpec("TwoWayStore", TwoWayStore::new).withOtherWrites("racy"));
        var store = args.length == 0 ? null : stores.get(args[0]);

        if (store != null && args.length == 1) {
            Fencepost.run(store);
        } else if (store != null && args.length == 2 && args[1].equals("--with-lock")) {
            Fencepost.run("RedisLock", RedisLock::new, store);
        } else {
            System.err.println("usage: Worker correct|check-then-write|other-write [--with-lock]");
            System.exit(2);
        }
    }
}
