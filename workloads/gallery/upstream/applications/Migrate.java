import org.flywaydb.core.Flyway;

/** Migrates a MariaDB database with Flyway, as an application does when it starts. */
public class Migrate {
    public static void main(String[] args) {
        String url = "jdbc:mariadb://127.0.0.1:3306/" + System.getenv("MYSQL_DATABASE");
        Flyway.configure()
                .dataSource(url, System.getenv("MYSQL_USER"), System.getenv("MYSQL_PASSWORD"))
                .locations("filesystem:migrations")
                .load()
                .migrate();
    }
}
