// After a slow response, Curator reports SUSPENDED only when another client already holds its lock.
//
//     apt install libcurator-recipes-java
//     jars=$(ls /usr/share/java/{curator-{client,framework,recipes},zookeeper{,-jute},guava,slf4j-{api,nop},netty-*}.jar)
//     java -cp "$(echo $jars | tr ' ' :)" CuratorSlowResponse.java 2181    # a ZooKeeper with tickTime=200
//
// The exit code is 1 if the bug shows.

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

public class CuratorSlowResponse {
    static final int SESSION_MS = 4000;
    static final byte GET_CHILDREN = 12;
    static volatile boolean isCut;

    /** Once the client has listed the lock's children, its requests are dropped and the response is delayed. */
    static void relay(Socket from, Socket to, boolean isFromClient) {
        byte[] data = new byte[65536];
        try {
            for (int length; (length = from.getInputStream().read(data)) > 0; ) {
                if (isCut && isFromClient) {
                    continue;
                }
                Thread.sleep(isCut ? SESSION_MS / 2 : 0);
                isCut |= isFromClient && data[11] == GET_CHILDREN;
                to.getOutputStream().write(data, 0, length);
            }
        } catch (IOException | InterruptedException e) {
            System.err.println(e);
        }
    }

    static CuratorFramework connect(int port) {
        var client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, SESSION_MS, SESSION_MS, new RetryOneTime(100));
        client.start();
        return client;
    }

    public static void main(String[] args) throws Exception {
        int port = Integer.parseInt(args[0]);
        var listener = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
        CuratorFramework first = connect(listener.getLocalPort()), second = connect(port);
        Socket client = listener.accept(), server = new Socket("127.0.0.1", port);
        new Thread(() -> relay(client, server, true)).start();
        new Thread(() -> relay(server, client, false)).start();

        String path = "/reproduction-" + UUID.randomUUID();
        new InterProcessMutex(first, path).acquire();
        var told = new CompletableFuture<Long>();
        first.getConnectionStateListenable().addListener((source, state) -> told.complete(System.nanoTime()));
        new InterProcessMutex(second, path).acquire();
        long granted = System.nanoTime(), overlapMs = (told.get() - granted) / 1_000_000;
        System.out.println(overlapMs > 0 ? "BUG: both held the lock for " + overlapMs + " ms." : "The first was told in time.");
        System.exit(overlapMs > 0 ? 1 : 0);
    }
}
