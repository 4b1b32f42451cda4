import io.confluent.parallelconsumer.ParallelConsumerOptions;
import io.confluent.parallelconsumer.ParallelStreamProcessor;
import io.confluent.parallelconsumer.PollContext;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Parallel Consumer in key order, with eight threads that work like E2's members: a millisecond for each record,
 * in chunks of eight. Arguments: the broker, the topic, the records of the warm-up, and those of the backlog.
 *
 * <p>Prints "joined". The partition's owner then prints "warm", its deliveries as ShareMembers does, and "done".
 */
public final class ParallelDrain implements ConsumerRebalanceListener {
    private static final int THREADS = 8;
    private static final int CHUNK = 8;
    private static final int BUFFERED_RECORDS = 2_000;
    private static final long WORK_NS = 1_000_000;
    /** A chunk that ended late by at most this is made up for by the thread's next one. */
    private static final long CATCH_UP_NS = 4_000_000;

    private record Delivery(long thread, int key, int seq, long startUs, long doneUs) {}

    private final long originNs = System.nanoTime();
    private final ThreadLocal<Long> dueNs = ThreadLocal.withInitial(() -> 0L);
    private final Queue<Delivery> deliveries = new ConcurrentLinkedQueue<>();
    private final CountDownLatch joined = new CountDownLatch(1);
    private final CountDownLatch warm;
    private final CountDownLatch done;

    private ParallelDrain(int warmUpRecords, int records) {
        warm = new CountDownLatch(warmUpRecords);
        done = new CountDownLatch(records);
    }

    public static void main(String[] arguments) throws InterruptedException {
        new ParallelDrain(Integer.parseInt(arguments[2]), Integer.parseInt(arguments[3]))
            .run(arguments[0], arguments[1]);
    }

    private void run(String bootstrap, String topic) throws InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", topic,
            "auto.offset.reset", "earliest",
            "heartbeat.interval.ms", 1000,
            "enable.auto.commit", false);
        var options = ParallelConsumerOptions.<String, byte[]>builder()
            .consumer(new KafkaConsumer<>(settings, new StringDeserializer(), new ByteArrayDeserializer()))
            .ordering(ParallelConsumerOptions.ProcessingOrder.KEY)
            .maxConcurrency(THREADS)
            .batchSize(CHUNK)
            .messageBufferSize(BUFFERED_RECORDS)
            .commitInterval(Duration.ofSeconds(1));
        try (var processor = ParallelStreamProcessor.createEosStreamProcessor(options.build())) {
            processor.subscribe(List.of(topic), this);
            processor.poll(this::work);
            joined.await();
            System.out.println("joined");
            warm.await();
            System.out.println("warm");
            done.await();
            var text = new StringBuilder();
            for (Delivery one : deliveries) {
                text.append(one.thread).append(' ').append(one.key).append(' ').append(one.seq).append(' ')
                    .append(one.startUs).append(' ').append(one.doneUs).append('\n');
            }
            System.out.println(text.append("done"));
        }
    }

    private void work(PollContext<String, byte[]> chunk) {
        if (warm.getCount() > 0) {
            chunk.forEach(record -> warm.countDown());
            return;
        }
        long startNs = nowNs();
        dueNs.set((startNs - dueNs.get() <= CATCH_UP_NS ? dueNs.get() : startNs) + WORK_NS * chunk.size());
        while (nowNs() < dueNs.get()) {
            LockSupport.parkNanos(dueNs.get() - nowNs());
        }
        long doneUs = nowNs() / 1000;
        long thread = Thread.currentThread().hashCode();
        for (var record : chunk) {
            var value = ByteBuffer.wrap(record.value());
            deliveries.add(new Delivery(thread, value.getInt(), value.getInt(), startNs / 1000, doneUs));
            done.countDown();
        }
    }

    private long nowNs() {
        return System.nanoTime() - originNs;
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        joined.countDown();
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
}
