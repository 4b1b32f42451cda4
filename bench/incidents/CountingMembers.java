import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;
import org.apache.kafka.common.serialization.IntegerDeserializer;

/**
 * Default consumers of a {@link LargeBacklog}. Arguments: the broker, the topic and the group.
 *
 * <p>A line of input with records a second starts a member. An empty line prints the records that were processed, the
 * repeats, and the records that came after a later one of their key.
 */
public final class CountingMembers {
    /** The bits of a slice offset that are the log offset. */
    private static final long LOG_OFFSET = (1L << 46) - 1;

    private final Map<Integer, BitSet> processed = new HashMap<>();
    private final int[] lastOffsets = new int[LargeBacklog.KEYS];
    private long records;
    private long repeats;
    private long outOfOrder;

    private CountingMembers() {}

    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var group = new CountingMembers();
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "group.id", arguments[2]);
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String line = input.nextLine();
            if (line.isEmpty()) {
                group.report();
            } else {
                new Thread(() -> group.consume(settings, arguments[1], Double.parseDouble(line))).start();
            }
        }
        System.exit(0);
    }

    private void consume(Map<String, Object> settings, String topic, double perSecond) {
        try (var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new ByteBufferDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                var polled = consumer.poll(Duration.ofSeconds(1));
                TimeUnit.MICROSECONDS.sleep((long) (polled.count() * 1e6 / perSecond));
                count(polled);
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    private synchronized void count(ConsumerRecords<Integer, ByteBuffer> polled) {
        for (var record : polled) {
            var offsets = processed.computeIfAbsent(record.partition(), partition -> new BitSet());
            int offset = Math.toIntExact(record.offset() & LOG_OFFSET);
            if (offsets.get(offset)) {
                repeats++;
            } else {
                offsets.set(offset);
                records++;
                outOfOrder += offset < lastOffsets[record.key()] ? 1 : 0;
                lastOffsets[record.key()] = offset;
            }
        }
    }

    private synchronized void report() {
        System.out.println(records + " " + repeats + " " + outOfOrder);
    }
}
