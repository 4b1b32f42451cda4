import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A consumer that prints each value, and fails at the value `poison`: BOOTSTRAP GROUP TOPIC close|throw|crash. */
public final class Fragile {
    private Fragile() {}

    public static void main(String[] args) {
        String ending = args[3];
        boolean commitsByTimer = ending.equals("crash");
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", args[0],
                "group.id", args[1],
                "auto.offset.reset", "earliest",
                "session.timeout.ms", 6000,
                "enable.auto.commit", commitsByTimer);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        try {
            consumer.subscribe(List.of(args[2]));
            while (true) {
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    System.out.println(record.value());
                    if (record.value().equals("poison")) {
                        throw new IllegalStateException("cannot process offset " + record.offset());
                    }
                }
                if (!commitsByTimer) {
                    consumer.commitSync();
                }
            }
        } finally {
            if (ending.equals("close")) {
                consumer.close();
            } else if (ending.equals("crash")) {
                Runtime.getRuntime().halt(1);
            }
        }
    }
}
