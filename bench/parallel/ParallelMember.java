import io.confluent.parallelconsumer.PCRetriableException;
import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelConsumerOptions.ProcessingOrder;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Instances of Parallel Consumer, for the incidents. Each stands for a process. The arguments are its threads, its
 * cores, the order ("key" or "none"), and then those of members.py, whose input and output it shares. The system
 * property {@code outage} is that of Members.java.
 */
public final class ParallelMember {
    private static final String OUTAGE = System.getProperty("outage");

    private ParallelMember() {}

    public static void main(String[] arguments) {
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split(" ");
            start(arguments, words[0], Long.parseLong(words[1]));
        }
        System.exit(0);
    }

    private static void start(String[] arguments, String name, long workMs) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[3], "group.id", arguments[4], "client.id", name, "enable.auto.commit", false);
        var options = ParallelConsumerOptions.<String, String>builder()
            .consumer(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()))
            .ordering("none".equals(arguments[2]) ? ProcessingOrder.UNORDERED : ProcessingOrder.KEY)
            .maxConcurrency(Integer.parseInt(arguments[0]));
        var cores = new Semaphore(Integer.parseInt(arguments[1]), true);
        var processor = ParallelStreamProcessor.createEosStreamProcessor(options.build());
        processor.subscribe(List.of(arguments[4]));
        processor.poll(record -> work(record.value(), workMs, cores));
    }

    private static void work(String value, long workMs, Semaphore cores) {
        if (OUTAGE != null && value.startsWith("{\"id\":0,") && Files.exists(Path.of(OUTAGE))) {
            throw new PCRetriableException("the tenant's downstream is down");
        }
        cores.acquireUninterruptibly();
        long begun = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
        try {
            String[] parts = value.split("@");
            Thread.sleep(parts.length == 1 ? workMs : Math.round(workMs * Double.parseDouble(parts[1])));
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        } finally {
            cores.release();
        }
        System.out.println(value + " " + begun);
    }
}
