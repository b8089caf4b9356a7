import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/**
 * ShedLock 7.10.1: a task that outlives its lease unlocks the next holder's lock, if both run on one host.
 * The argument is the JDBC URL of a scratch PostgreSQL.
 */
class ShedLockLateUnlock {
    static LockConfiguration lease(long millis) {
        return new LockConfiguration(Instant.now(), "job", Duration.ofMillis(millis), Duration.ZERO);
    }

    static LockProvider provider(JdbcTemplate jdbc) {
        return new JdbcTemplateLockProvider(JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc).usingDbTime().build());
    }

    public static void main(String[] args) throws Exception {
        var jdbc = new JdbcTemplate(new DriverManagerDataSource(args[0]));
        jdbc.execute("CREATE TABLE IF NOT EXISTS shedlock(name VARCHAR(64) PRIMARY KEY, lock_until TIMESTAMP NOT NULL,"
                + " locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL)");
        var first = provider(jdbc).lock(lease(500)).orElseThrow();
        Thread.sleep(1000);
        System.out.println("B is granted the lock for a minute: " + provider(jdbc).lock(lease(60_000)).isPresent());
        first.unlock();
        System.out.println("C is granted it too: " + provider(jdbc).lock(lease(500)).isPresent());
    }
}
