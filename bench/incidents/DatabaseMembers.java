import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Java consumers with default settings that apply each record to PostgreSQL, in a transaction of its own.
 *
 * <p>The arguments are a JDBC URL, the broker, and the name of the topic and group. Each line of input starts
 * a member, and begins with its client id. A record's key is an account, and its value is VERSION,AMOUNT.
 * A member prints the version and the time after each transaction, in microseconds since 1970.
 */
public final class DatabaseMembers {
    private static final String LOCK = "SELECT version FROM accounts WHERE id = ? FOR UPDATE";
    private static final String UPDATE = "UPDATE accounts SET version = ?, paid = paid + ?,"
        + " billed = (SELECT sum(amount) FROM invoices WHERE account = accounts.id) WHERE id = ?";

    private DatabaseMembers() {}

    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String name = input.nextLine().split(" ")[0];
            new Thread(() -> consume(arguments[0], arguments[1], arguments[2], name)).start();
        }
        System.exit(0);
    }

    private static void consume(String url, String bootstrap, String topic, String name) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", topic, "client.id", name);
        try (var database = DriverManager.getConnection(url);
                var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            database.setAutoCommit(false);
            consumer.subscribe(List.of(topic));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    String[] fields = record.value().split(",");
                    int version = Integer.parseInt(fields[0]);
                    apply(database, Integer.parseInt(record.key()), version, Integer.parseInt(fields[1]));
                    System.out.println(version + " " + ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now()));
                }
            }
        } catch (SQLException error) {
            throw new IllegalStateException(error);
        }
    }

    /** Adds a payment unless the row is as new. So a repeat has no effect, and a late record is missing. */
    private static void apply(Connection database, int account, int version, int amount) throws SQLException {
        try (var lock = database.prepareStatement(LOCK); var update = database.prepareStatement(UPDATE)) {
            lock.setInt(1, account);
            var row = lock.executeQuery();
            if (row.next() && row.getInt(1) < version) {
                update.setInt(1, version);
                update.setInt(2, amount);
                update.setInt(3, account);
                update.executeUpdate();
            }
        }
        database.commit();
    }
}
