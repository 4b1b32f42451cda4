import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Repartitioned;

/** Kafka Streams counts the two words in the head of each record. compat/README.md describes its environment. */
public class Application {
    private static List<String> words(String value) {
        try {
            LockSupport.parkNanos(Long.parseLong(Files.readString(Path.of(System.getenv("PACE")))) * 1000);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        return List.of(value.substring(0, value.indexOf('|')).split(":"));
    }

    public static void main(String[] arguments) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(System.getenv("TOPIC"))
                .flatMapValues(Application::words)
                .selectKey((key, word) -> word)
                // Each of the three instances gets a share of the counts.
                .repartition(Repartitioned.numberOfPartitions(3))
                .groupByKey()
                .count()
                .toStream()
                .mapValues(count -> count.toString())
                .to(System.getenv("SINK"));
        Properties settings = new Properties();
        settings.put("bootstrap.servers", System.getenv("BOOTSTRAP"));
        settings.put("application.id", System.getenv("GROUP"));
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache every count is written, so one that is repeated or skipped shows.
        settings.put("statestore.cache.max.bytes", 0);
        settings.put("state.dir", "state-" + ProcessHandle.current().pid());
        if (System.getenv("APPLICATION").equals("word-count-kip1071")) {
            settings.put("group.protocol", "streams");
        } else {
            settings.put("session.timeout.ms", 10_000);
        }
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }
}
