import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Prints what the members of a `read_committed` share group with locks of 15 s get: BOOTSTRAP GROUP TOPIC. */
public final class ShareRules {
    private final String bootstrap;
    private final String group;
    private final String topic;
    private final KafkaProducer<String, String> producer;

    private ShareRules(String[] args) {
        bootstrap = args[0];
        group = args[1];
        topic = args[2];
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "transactional.id", group);
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
    }

    private KafkaShareConsumer<String, String> join(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", group, "share.acknowledgement.mode", "explicit"));
        var member = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(topic));
        return member;
    }

    private void write(String... values) {
        producer.beginTransaction();
        for (String value : values) {
            producer.send(new ProducerRecord<>(topic, value));
        }
        producer.flush();
        if (values[0].equals("aborted")) {
            producer.abortTransaction();
        } else {
            producer.commitTransaction();
        }
    }

    /** Waits for records, and prints each with its delivery count. */
    private static List<ConsumerRecord<String, String>> take(KafkaShareConsumer<String, String> member) {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        while (records.isEmpty()) {
            member.poll(Duration.ofSeconds(1)).forEach(records::add);
        }
        var words = records.stream().map(one -> one.value() + ":" + one.deliveryCount().orElseThrow());
        System.out.println(String.join(",", words.toList()));
        return records;
    }

    /** Acknowledges records, and prints any error. */
    private static void acknowledge(
            KafkaShareConsumer<String, String> member, List<ConsumerRecord<String, String>> records, AcknowledgeType type) {
        records.forEach(one -> member.acknowledge(one, type));
        var errors = member.commitSync().values().stream().flatMap(Optional::stream);
        errors.forEach(error -> System.out.println(error.getClass().getSimpleName()));
    }

    private void run() throws InterruptedException {
        try (var member = join(Map.of("share.acquire.mode", "record_limit", "max.poll.records", 1))) {
            write("released");
            for (int delivery = 0; delivery < 5; delivery++) {
                acknowledge(member, take(member), AcknowledgeType.RELEASE);
            }
            write("aborted");
            write("rejected", "accepted");
            acknowledge(member, take(member), AcknowledgeType.REJECT);
            acknowledge(member, take(member), AcknowledgeType.ACCEPT);
            write("renewed");
            for (int renewal = 0; renewal < 4; renewal++) {
                var records = take(member);
                Thread.sleep(4_500);
                acknowledge(member, records, renewal < 3 ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT);
            }
            write("closed");
            take(member);
        }
        try (var slow = join(Map.of("share.acquire.mode", "record_limit")); var other = join(Map.of())) {
            var expired = take(slow);
            var held = take(other);
            acknowledge(slow, expired, AcknowledgeType.ACCEPT);
            acknowledge(other, held, AcknowledgeType.ACCEPT);
        }
        try (var member = join(Map.of("fetch.min.bytes", 100_000, "fetch.max.wait.ms", 4_000))) {
            write("small");
            acknowledge(member, take(member), AcknowledgeType.ACCEPT);
            write("small");
            System.out.println(member.poll(Duration.ofMillis(500)).isEmpty() ? "waits" : "hurries");
        }
        producer.close();
    }

    public static void main(String[] args) throws InterruptedException {
        new ShareRules(args).run();
    }
}
