import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;

/** ShedLock's JdbcTemplateLockProvider on PostgreSQL, with the database's time and otherwise its defaults. */
record ShedLockJdbc(LockProvider provider) implements Fencepost.Lock {
    public Map<String, Object> promises() {
        return Map.of("lease", true, "fence", false, "fifo", false);
    }

    public Fencepost.Held acquire(Fencepost.Ask ask) {
        var configuration = new LockConfiguration(Instant.now(), ask.key(), Duration.ofMillis(ask.ttl()), Duration.ZERO);
        return provider.lock(configuration).map(lock -> ask.held(new AtomicReference<>(lock))).orElse(null);
    }

    public boolean renew(Fencepost.Held held) {
        var extended = current(held).get().extend(Duration.ofMillis(held.ttl()), Duration.ZERO);
        extended.ifPresent(current(held)::set);
        return extended.isPresent();
    }

    public Boolean release(Fencepost.Held held) {
        current(held).get().unlock();
        return null;
    }

    @SuppressWarnings("unchecked")
    private static AtomicReference<SimpleLock> current(Fencepost.Held held) {
        return (AtomicReference<SimpleLock>) held.handle();
    }

    private static LockProvider open(String address) {
        var pool = new HikariDataSource();
        pool.setJdbcUrl("jdbc:postgresql://" + address + "/postgres?user=postgres");
        pool.setMinimumIdle(1);
        var jdbc = new JdbcTemplate(pool);
        jdbc.execute("SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS shedlock(name VARCHAR(64) PRIMARY KEY,"
                + " lock_until TIMESTAMP NOT NULL, locked_at TIMESTAMP NOT NULL, locked_by VARCHAR(255) NOT NULL)");
        return new JdbcTemplateLockProvider(JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(jdbc).usingDbTime().build());
    }

    public static void main(String[] args) {
        Fencepost.run("ShedLock", setup -> new ShedLockJdbc(setup.once("provider", () -> open(setup.endpoints().get(0)))));
    }
}
