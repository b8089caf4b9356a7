import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.locks.Lock;
import org.springframework.integration.jdbc.lock.DefaultLockRepository;
import org.springframework.integration.jdbc.lock.JdbcLockRegistry;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;

/** Spring Integration's JdbcLockRegistry on PostgreSQL. A registry has one lease for all its locks. */
final class SpringJdbcLock extends Fencepost.JavaLock {
    private final JdbcLockRegistry registry;
    private final long ttl;

    SpringJdbcLock(Fencepost.Setup setup) {
        ttl = setup.ttl();
        registry = setup.once("registry", () -> {
            var pool = new HikariDataSource();
            pool.setJdbcUrl("jdbc:postgresql://" + setup.endpoints().get(0) + "/postgres?user=postgres");
            pool.setMinimumIdle(1);
            new JdbcTemplate(pool).execute("SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS int_lock(lock_key CHAR(36),"
                    + " region VARCHAR(100), client_id CHAR(36), created_date TIMESTAMP NOT NULL, expired_after TIMESTAMP NOT NULL,"
                    + " PRIMARY KEY (lock_key, region))");
            var repository = new DefaultLockRepository(pool);
            repository.setTransactionManager(new DataSourceTransactionManager(pool));
            repository.afterPropertiesSet();
            repository.afterSingletonsInstantiated();
            return new JdbcLockRegistry(repository, Duration.ofMillis(ttl));
        });
    }

    @Override
    public Map<String, Object> promises() {
        return Map.of("lease", true, "fence", false, "fifo", false);
    }

    @Override
    protected Lock obtain(Fencepost.Ask ask) {
        return registry.obtain(ask.key());
    }

    @Override
    public Fencepost.Held acquire(Fencepost.Ask ask) throws Exception {
        var lock = obtain(ask); // The kit retries, so that it knows from when the lease counts.
        return lock.tryLock() ? new Fencepost.Held(ask.key(), null, null, ttl, lock) : null;
    }

    @Override
    public boolean renew(Fencepost.Held held) {
        registry.renewLock(held.key());
        return true;
    }

    public static void main(String[] args) {
        Fencepost.run("JdbcLockRegistry", SpringJdbcLock::new);
    }
}
