import java.time.Duration;
import org.springframework.integration.jdbc.lock.DefaultLockRepository;
import org.springframework.integration.jdbc.lock.JdbcLockRegistry;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/**
 * Spring Integration 7.2.0: tries a lock with a lease of ten minutes, and keeps it. The argument is the JDBC URL of a
 * scratch PostgreSQL. A second run is refused, unless it or the first one ran under `faketime` with a skew of over ten minutes.
 */
class SpringClockSkew {
    public static void main(String[] args) {
        var database = new DriverManagerDataSource(args[0]);
        new JdbcTemplate(database).execute("CREATE TABLE IF NOT EXISTS int_lock(lock_key CHAR(36), region VARCHAR(100), client_id CHAR(36),"
                + " created_date TIMESTAMP NOT NULL, expired_after TIMESTAMP NOT NULL, PRIMARY KEY (lock_key, region))");
        var repository = new DefaultLockRepository(database);
        repository.setTransactionManager(new DataSourceTransactionManager(database));
        repository.afterPropertiesSet();
        repository.afterSingletonsInstantiated();
        System.out.println("granted: " + new JdbcLockRegistry(repository, Duration.ofMinutes(10)).obtain("job").tryLock());
    }
}
