import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;

/** Works on a record, and appends it to the work log of a member. */
final class Work {
    private static final Path PACE = Path.of(System.getenv("PACE"));

    private Work() {}

    /** Returns the number of the consumer whose thread this is. Spring names them "ID-NUMBER-C-1". */
    static String member() {
        return Thread.currentThread().getName().replaceFirst(".*-(\\d+)-C-\\d+$", "$1");
    }

    /** Returns whether the record has the key that fails now. */
    static boolean fails(ConsumerRecord<String, String> record) {
        try {
            return record.key().equals(Files.readString(Path.of(System.getenv("FAILING"))));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    static void on(String member, ConsumerRecord<String, String> record) {
        try {
            long begun = now();
            LockSupport.parkNanos(Long.parseLong(Files.readString(PACE)) * 1000);
            String head = record.value().substring(0, record.value().indexOf('|'));
            String line = "R " + begun + " " + now() + " " + record.partition() + " " + record.offset() + " " + head + "\n";
            Files.writeString(Path.of(System.getenv("WORK_LOG") + member), line, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
