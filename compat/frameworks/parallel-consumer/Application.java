import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.io.IOException;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Confluent's Parallel Consumer in key order, with two threads. compat/README.md describes its environment. */
public final class Application {
    private Application() {}

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", System.getenv("BOOTSTRAP"),
            "group.id", System.getenv("GROUP"),
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false);
        var options = ParallelConsumerOptions.<String, String>builder()
            .consumer(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(2);
        try (var log = new PrintStream(System.getenv("WORK_LOG") + "0");
             var processor = ParallelStreamProcessor.createEosStreamProcessor(options.build())) {
            processor.subscribe(List.of(System.getenv("TOPIC")));
            processor.poll(context -> log.print(work(context.getSingleConsumerRecord())));
            Thread.sleep(Long.MAX_VALUE);
        }
    }

    /** Works on a record, and returns its line of the work log. */
    private static String work(ConsumerRecord<String, String> record) {
        long begun = micros();
        try {
            LockSupport.parkNanos(1000 * Long.parseLong(Files.readString(Path.of(System.getenv("PACE")))));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        String head = record.value().split("\\|")[0];
        return "R %d %d %d %d %s\n".formatted(begun, micros(), record.partition(), record.offset(), head);
    }

    private static long micros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
