import java.io.IOException;
import java.net.HttpURLConnection;
import java.net.URI;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.provider.jdbc.JdbcLockProvider;
import org.postgresql.ds.PGSimpleDataSource;

/** Sends the due invoices every five minutes, under a lock of ShedLock that lasts for at most ten. */
public class Billing {
    public static void main(String[] args) {
        var database = new PGSimpleDataSource();
        database.setURL("jdbc:postgresql://127.0.0.1:5432/postgres?user=postgres&sslmode=disable");
        var executor = new DefaultLockingTaskExecutor(new JdbcLockProvider(database));

        Runnable round = () -> {
            var lock = new LockConfiguration(Instant.now(), "billing", Duration.ofMinutes(10), Duration.ZERO);
            try {
                executor.executeWithLock((Runnable) () -> bill(database), lock);
            } catch (RuntimeException error) {
                System.err.println(error);
            }
        };
        Executors.newScheduledThreadPool(1).scheduleWithFixedDelay(round, 0, 5, TimeUnit.MINUTES);
    }

    static void bill(DataSource database) {
        try (var connection = database.getConnection(); var statement = connection.createStatement()) {
            var due = new ArrayList<Integer>();
            var rows = statement.executeQuery("select id from invoices where not sent order by id");
            while (rows.next()) {
                due.add(rows.getInt(1));
            }

            for (int id : due) {
                send(id);
                statement.executeUpdate("update invoices set sent = true where id = " + id);
            }
        } catch (IOException | SQLException error) {
            throw new IllegalStateException(error);
        }
    }

    static void send(int invoice) throws IOException {
        var url = URI.create(System.getenv("MAIL_URL") + "/send?invoice=" + invoice).toURL();
        var call = (HttpURLConnection) url.openConnection();
        call.setRequestMethod("POST");
        call.getInputStream().close();
    }
}
