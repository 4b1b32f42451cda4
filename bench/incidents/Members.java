import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Java consumers with default settings; see members.py, which takes the same arguments and input.
 *
 * <p>System properties: {@code group} names another group than the topic. With {@code drop.from} the members pass over the
 * records from that number on. With {@code contention} they share a store that bears one call at a time: with n calls, each
 * takes n to that power times as long. While the file {@code outage} exists, each record with the id 0 fails: its member goes
 * back to it, and continues with its other partitions.
 */
public final class Members {
    private static final long DROP_FROM = Long.getLong("drop.from", Long.MAX_VALUE);
    private static final double CONTENTION = Double.parseDouble(System.getProperty("contention", "0"));
    private static final String OUTAGE = System.getProperty("outage");
    private static final AtomicInteger CALLS = new AtomicInteger();

    private Members() {}

    public static void main(String[] arguments) {
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split(" ");
            String protocol = words.length > 2 ? words[2] : "classic";
            long workMs = Long.parseLong(words[1]);
            new Thread(() -> consume(arguments[0], arguments[1], workMs, words[0], protocol)).start();
        }
        System.exit(0);
    }

    private static void consume(String bootstrap, String topic, long workMs, String name, String protocol) {
        String group = System.getProperty("group", topic);
        Map<String, Object> settings =
                Map.of("bootstrap.servers", bootstrap, "group.id", group, "client.id", name, "group.protocol", protocol);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                var failed = new HashSet<Integer>();
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (failed.contains(record.partition())) {
                        continue;
                    }
                    if (OUTAGE != null && record.value().startsWith("{\"id\":0,") && Files.exists(Path.of(OUTAGE))) {
                        Thread.sleep(workMs);
                        failed.add(record.partition());
                        consumer.seek(new TopicPartition(topic, record.partition()), record.offset());
                        continue;
                    }
                    long begun = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
                    String[] parts = record.value().split("@");
                    if (DROP_FROM < Long.MAX_VALUE && Long.parseLong(parts[0]) >= DROP_FROM) {
                        continue;
                    }
                    double cost = parts.length == 1 ? 1 : Double.parseDouble(parts[1]);
                    Thread.sleep(Math.round(workMs * cost * Math.pow(CALLS.incrementAndGet(), CONTENTION)));
                    CALLS.decrementAndGet();
                    System.out.println(record.value() + " " + begun);
                }
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }
}
