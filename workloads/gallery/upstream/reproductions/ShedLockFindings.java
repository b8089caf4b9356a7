import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.time.Instant;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** Three findings in ShedLock 7.10.1. The argument is the JDBC URL of a scratch PostgreSQL. */
class ShedLockFindings {
    static LockConfiguration lease(String name, long millis) {
        return new LockConfiguration(Instant.now(), name, Duration.ofMillis(millis), Duration.ZERO);
    }

    static LockProvider provider(JdbcTemplate jdbc) {
        return new JdbcTemplateLockProvider(JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc).usingDbTime().build());
    }

    static void lateUnlock(JdbcTemplate jdbc) throws InterruptedException {
        var first = provider(jdbc).lock(lease("unlock", 500)).orElseThrow();
        Thread.sleep(1000);
        provider(jdbc).lock(lease("unlock", 60_000)).orElseThrow();
        first.unlock();
        System.out.println("after A's late unlock, C gets B's lock: " + provider(jdbc).lock(lease("unlock", 500)).isPresent());
    }

    static void lateExtension(JdbcTemplate jdbc) throws InterruptedException {
        var first = provider(jdbc).lock(lease("extend", 500)).orElseThrow();
        Thread.sleep(1000);
        provider(jdbc).lock(lease("extend", 60_000)).orElseThrow();
        System.out.println("A extends B's lock: " + first.extend(Duration.ofMillis(500), Duration.ZERO).isPresent());
    }

    static void failedFirstInsert(JdbcTemplate jdbc, String url) throws InterruptedException {
        try (var pool = new HikariDataSource()) {
            pool.setJdbcUrl(url);
            pool.setMaximumPoolSize(1);
            var pooled = new JdbcTemplate(pool);
            var provider = provider(pooled);
            provider.lock(lease("warm", 500));
            jdbc.execute("SELECT pg_terminate_backend(" + pooled.queryForObject("SELECT pg_backend_pid()", Integer.class) + ")");
            for (int attempt = 1; attempt <= 4; attempt++) {
                System.out.println("attempt " + attempt + " gets a free lock: " + provider.lock(lease("insert", 500)).isPresent());
                Thread.sleep(1000);
            }
        }
        System.out.println("another provider gets it: " + provider(jdbc).lock(lease("insert", 500)).isPresent());
    }

    public static void main(String[] args) throws Exception {
        var jdbc = new JdbcTemplate(new DriverManagerDataSource(args[0]));
        jdbc.execute("CREATE TABLE shedlock(name VARCHAR(64) PRIMARY KEY, lock_until TIMESTAMP NOT NULL,"
                + " locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL)");
        lateUnlock(jdbc);
        lateExtension(jdbc);
        failedFirstInsert(jdbc, args[0]);
    }
}
