import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The transactional operations of the Java driver. */
final class Transactions {
    private static final int BATCH = 20;
    private static final int ABORT_EVERY = 7;

    private Transactions() {}

    /** Starts a transactional producer, which fences any other of its id. */
    static KafkaProducer<byte[], byte[]> open(JsonNode a) {
        Properties config = quick(a);
        config.put("transactional.id", a.get("transactional_id").asText());
        config.put("transaction.timeout.ms", 20000);
        KafkaProducer<byte[], byte[]> producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        producer.initTransactions();
        return producer;
    }

    /** Copies records from one topic to another exactly once, until the process ends. Starts again after a fatal error. */
    static void startPipeline(JsonNode a) {
        Properties config = quick(a);
        config.put("group.id", a.get("group").asText());
        config.put("enable.auto.commit", false);
        config.put("auto.offset.reset", "earliest");
        config.put("isolation.level", "read_committed");
        config.put("max.poll.records", BATCH);
        if (a.path("protocol").asText().equals("consumer")) {
            config.put("group.protocol", "consumer");
        } else {
            config.put("session.timeout.ms", 6000);
            config.put("heartbeat.interval.ms", 500);
        }
        Thread thread = new Thread(() -> {
            while (true) {
                try (KafkaProducer<byte[], byte[]> producer = open(a);
                        KafkaConsumer<byte[], byte[]> consumer =
                            new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                    copy(consumer, producer, a);
                } catch (KafkaException | InterruptedException error) {
                    error.printStackTrace();
                }
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    private static Properties quick(JsonNode a) {
        Properties config = new Properties();
        config.put("bootstrap.servers", a.get("bootstrap").asText());
        config.put("reconnect.backoff.max.ms", 500);
        config.put("retry.backoff.ms", 50);
        return config;
    }

    private static void copy(KafkaConsumer<byte[], byte[]> consumer, KafkaProducer<byte[], byte[]> producer, JsonNode a)
            throws InterruptedException {
        consumer.subscribe(List.of(a.get("topic").asText()));
        byte[] by = a.get("transactional_id").asText().getBytes(StandardCharsets.UTF_8);
        int number = 0;
        while (true) {
            ConsumerRecords<byte[], byte[]> records = consumer.poll(Duration.ofMillis(100));
            if (records.isEmpty()) {
                continue;
            }
            producer.beginTransaction();
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            for (ConsumerRecord<byte[], byte[]> record : records) {
                ProducerRecord<byte[], byte[]> copy = new ProducerRecord<>(a.get("sink").asText(), 0, record.key(), record.value());
                copy.headers().add("by", by);
                producer.send(copy);
                offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            Thread.sleep(records.count() * a.get("record_us").asLong() / 1000);
            producer.flush();
            try {
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                if (++number % ABORT_EVERY != 0) {
                    producer.commitTransaction();
                    continue;
                }
            } catch (CommitFailedException error) {
                error.printStackTrace();
            }
            producer.abortTransaction();
            // Back to the first record of the transaction, as Spring does.
            for (TopicPartition partition : records.partitions()) {
                if (consumer.assignment().contains(partition)) {
                    consumer.seek(partition, records.records(partition).get(0).offset());
                }
            }
        }
    }
}
