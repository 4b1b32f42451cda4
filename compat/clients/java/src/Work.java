import com.fasterxml.jackson.databind.JsonNode;
import java.io.FileOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;

/**
 * What an application does with records: it works on them for a while, writes down what it has done, and commits. The file survives a
 * kill of the process; the README has its lines.
 */
final class Work {
    private static final long BACKOFF_MS = 500;

    final int batch;
    private final Path pace;
    // The file with the key whose records fail; null if none ever does.
    private final Path failing;
    private final boolean failsWholeBatch;
    private final FileOutputStream log;

    Work(JsonNode a) {
        batch = a.get("batch").asInt();
        pace = Path.of(a.get("pace").asText());
        failing = a.has("failing") ? Path.of(a.get("failing").asText()) : null;
        failsWholeBatch = a.path("whole_batch").asBoolean();
        try {
            log = new FileOutputStream(a.get("log").asText(), true);
        } catch (IOException error) {
            throw new IllegalArgumentException(error);
        }
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private static String read(Path file) {
        try {
            return Files.readString(file);
        } catch (IOException error) {
            throw new IllegalStateException(error);
        }
    }

    private void write(String lines) {
        try {
            log.write(lines.getBytes(StandardCharsets.UTF_8));
        } catch (IOException error) {
            throw new IllegalStateException(error);
        }
    }

    void note(String kind, Object... words) {
        StringBuilder line = new StringBuilder(kind).append(' ').append(now());
        for (Object word : words) {
            line.append(' ').append(String.valueOf(word).replace('\n', ' '));
        }
        write(line.append('\n').toString());
    }

    /** Works on a poll. If a record fails, sleeps and seeks back to the first that is not done, in a topic of one partition. */
    void on(ConsumerRecords<byte[], byte[]> polled, KafkaConsumer<byte[], byte[]> consumer) throws InterruptedException {
        List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
        polled.forEach(records::add);
        String prefix = failing == null ? null : read(failing) + ":";
        int good = (int) records.stream().takeWhile(record -> prefix == null || !head(record).startsWith(prefix)).count();
        int done = failsWholeBatch && good < records.size() ? 0 : good;
        if (done > 0) {
            finish(records.subList(0, done), consumer);
        }
        if (done < records.size()) {
            ConsumerRecord<byte[], byte[]> next = records.get(done);
            note("F", "record", head(records.get(good)));
            Thread.sleep(BACKOFF_MS);
            consumer.seek(new TopicPartition(next.topic(), next.partition()), next.offset());
        }
    }

    private static String head(ConsumerRecord<byte[], byte[]> record) {
        return record.value() == null ? "-" : new String(record.value(), StandardCharsets.UTF_8).split("\\|", 2)[0];
    }

    private void finish(List<ConsumerRecord<byte[], byte[]>> records, KafkaConsumer<byte[], byte[]> consumer) throws InterruptedException {
        long begun = now();
        Thread.sleep(records.size() * Long.parseLong(read(pace)) / 1000);
        long ended = now();
        StringBuilder rows = new StringBuilder();
        Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
        for (ConsumerRecord<byte[], byte[]> record : records) {
            rows.append("R ").append(begun).append(' ').append(ended).append(' ').append(record.partition()).append(' ')
                .append(record.offset()).append(' ').append(head(record)).append('\n');
            offsets.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
        }
        write(rows.toString());
        try {
            consumer.commitSync(offsets);
        } catch (RuntimeException error) {
            // The application goes on; what it did not commit comes again.
            note("F", "commit", error);
            return;
        }
        offsets.forEach((where, at) -> note("C", where.partition(), at.offset()));
    }
}
