import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.BatchListenerFailedException;
import org.springframework.kafka.listener.ConsumerSeekAware;
import org.springframework.kafka.listener.ContainerProperties.AckMode;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.Acknowledgment;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.util.backoff.FixedBackOff;

/** Spring Kafka with one of several listeners. compat/README.md describes its environment. */
@EnableKafka
public class Application {
    private static final String NAME = System.getenv("APPLICATION");

    /** A stateless listener, with the container's defaults. */
    static class Listener {
        @KafkaListener(topics = "${TOPIC}")
        void work(ConsumerRecord<String, String> record) {
            Work.on(Work.member(), record);
        }
    }

    /** Works on two threads for each member, chosen by key, so that acknowledgements come out of order. */
    static class AsyncAcks implements ConsumerSeekAware {
        private final ThreadLocal<List<ExecutorService>> workers =
                ThreadLocal.withInitial(() -> Stream.generate(Executors::newSingleThreadExecutor).limit(2).toList());

        @KafkaListener(topics = "${TOPIC}")
        void work(ConsumerRecord<String, String> record, Acknowledgment acknowledgment) {
            String member = Work.member();
            workers.get().get(Math.floorMod(record.key().hashCode(), 2)).execute(() -> {
                Work.on(member, record);
                acknowledgment.acknowledge();
            });
        }

        /** Finishes the queued records, as it must on Kafka to keep a key with one member at a time. */
        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            workers.get().forEach(worker -> CompletableFuture.runAsync(() -> {}, worker).join());
        }
    }

    /** Stores the next offset with each result, and seeks to it on assignment. The map stands in for a database. */
    static class StoredOffsets implements ConsumerSeekAware {
        private final Map<Integer, Long> stored = new ConcurrentHashMap<>();

        @KafkaListener(topics = "${TOPIC}")
        void work(ConsumerRecord<String, String> record) {
            Work.on(Work.member(), record);
            stored.put(record.partition(), record.offset() + 1);
        }

        @Override
        public void onPartitionsAssigned(Map<TopicPartition, Long> assigned, ConsumerSeekCallback callback) {
            for (TopicPartition partition : assigned.keySet()) {
                callback.seek(partition.topic(), partition.partition(), stored.getOrDefault(partition.partition(), 0L));
            }
        }
    }

    /** Wants only the records that are written after its assignment. */
    static class SeekToEnd extends Listener implements ConsumerSeekAware {
        @Override
        public void onPartitionsAssigned(Map<TopicPartition, Long> assigned, ConsumerSeekCallback callback) {
            callback.seekToEnd(assigned.keySet());
        }
    }

    /** Copies each record in the container's transaction, and fails now and then after the copy is written. */
    static class Transactions {
        private static final int FAIL_EVERY = 50;
        static final DefaultKafkaProducerFactory<String, String> PRODUCERS = new DefaultKafkaProducerFactory<>(Map.of(
                "bootstrap.servers", System.getenv("BOOTSTRAP"),
                "transactional.id", System.getenv("GROUP") + "-" + System.getenv("PROCESS") + "-",
                "key.serializer", StringSerializer.class,
                "value.serializer", StringSerializer.class));
        private final KafkaTemplate<String, String> template = new KafkaTemplate<>(PRODUCERS);
        private final AtomicInteger calls = new AtomicInteger();

        @KafkaListener(topics = "${TOPIC}")
        void work(ConsumerRecord<String, String> record) {
            template.send(System.getenv("SINK"), record.key(), record.value());
            template.flush();
            Work.on(Work.member(), record);
            if (calls.incrementAndGet() % FAIL_EVERY == 0) {
                throw new IllegalStateException("this transaction is to be aborted");
            }
        }
    }

    /** Fails at a record. The error handler then seeks back to it. */
    static class FailingRecord {
        @KafkaListener(topics = "${TOPIC}")
        void work(ConsumerRecord<String, String> record) {
            if (Work.fails(record)) {
                throw new IllegalStateException("this key fails");
            }
            Work.on(Work.member(), record);
        }
    }

    /** Names the record of a batch that fails. The error handler commits those before it, and seeks back to it. */
    static class FailingBatch {
        @KafkaListener(topics = "${TOPIC}", batch = "true")
        void work(List<ConsumerRecord<String, String>> records) {
            for (var record : records) {
                if (Work.fails(record)) {
                    throw new BatchListenerFailedException("this key fails", record);
                }
                Work.on(Work.member(), record);
            }
        }
    }

    /** Fails at a whole batch. The error handler pauses the consumer, and retries the batch from memory. */
    static class FailingPaused {
        @KafkaListener(topics = "${TOPIC}", batch = "true")
        void work(List<ConsumerRecord<String, String>> records) {
            if (records.stream().anyMatch(Work::fails)) {
                throw new IllegalStateException("this batch fails");
            }
            records.forEach(record -> Work.on(Work.member(), record));
        }
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        Map<String, Object> settings = new HashMap<>(Map.of(
                "bootstrap.servers", System.getenv("BOOTSTRAP"),
                "group.id", System.getenv("GROUP"),
                "auto.offset.reset", "earliest",
                "key.deserializer", StringDeserializer.class,
                "value.deserializer", StringDeserializer.class));
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        if (NAME.equals("transactions")) {
            // A killed member is missed sooner, and a slow one polls often enough to follow rebalances.
            settings.putAll(Map.of("isolation.level", "read_committed", "session.timeout.ms", 10_000, "max.poll.records", 50));
            factory.getContainerProperties().setKafkaAwareTransactionManager(new KafkaTransactionManager<>(Transactions.PRODUCERS));
            // By default a record is skipped after ten failures.
            factory.setAfterRollbackProcessor(new DefaultAfterRollbackProcessor<>(new FixedBackOff(0, FixedBackOff.UNLIMITED_ATTEMPTS)));
        }
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(settings));
        factory.setConcurrency(Integer.valueOf(System.getenv("MEMBERS")));
        if (NAME.equals("async-acks")) {
            factory.getContainerProperties().setAckMode(AckMode.MANUAL);
            factory.getContainerProperties().setAsyncAcks(true);
        }
        if (NAME.startsWith("failing-")) {
            // By default a record is skipped after ten failures.
            factory.setCommonErrorHandler(new DefaultErrorHandler(new FixedBackOff(500, FixedBackOff.UNLIMITED_ATTEMPTS)));
        }
        return factory;
    }

    public static void main(String[] arguments) {
        Class<?> listener = switch (NAME) {
            case "listener" -> Listener.class;
            case "async-acks" -> AsyncAcks.class;
            case "stored-offsets" -> StoredOffsets.class;
            case "seek-to-end" -> SeekToEnd.class;
            case "transactions" -> Transactions.class;
            case "failing-record" -> FailingRecord.class;
            case "failing-batch" -> FailingBatch.class;
            case "failing-paused" -> FailingPaused.class;
            default -> throw new IllegalArgumentException("no application is named " + NAME);
        };
        new AnnotationConfigApplicationContext(Application.class, listener).registerShutdownHook();
    }
}
