import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Parallel Consumer in key order, for the incidents. It takes the number of threads and then the arguments of
 * members.py, prints what that prints, and ends with its input.
 */
public final class ParallelMember {
    private ParallelMember() {}

    public static void main(String[] arguments) throws IOException {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", arguments[1], "group.id", arguments[2], "enable.auto.commit", false);
        var options = ParallelConsumerOptions.<String, String>builder()
            .consumer(new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(Integer.parseInt(arguments[0]));
        try (var processor = ParallelStreamProcessor.createEosStreamProcessor(options.build())) {
            processor.subscribe(List.of(arguments[2]));
            processor.poll(record -> work(record.value(), Long.parseLong(arguments[3])));
            System.in.readAllBytes();
        }
    }

    private static void work(String value, long workMs) {
        long begun = System.currentTimeMillis();
        try {
            Thread.sleep(workMs);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
        System.out.println(value + " " + begun);
    }
}
