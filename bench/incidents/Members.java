import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Java consumers with default settings; see members.py, which takes the same arguments and input. */
public final class Members {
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
        Map<String, Object> settings =
                Map.of("bootstrap.servers", bootstrap, "group.id", topic, "client.id", name, "group.protocol", protocol);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    long begun = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
                    String[] parts = record.value().split("@");
                    Thread.sleep(parts.length == 1 ? workMs : Math.round(workMs * Double.parseDouble(parts[1])));
                    System.out.println(record.value() + " " + begun);
                }
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }
}
