import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Writes JSON in zstd. Arguments: the broker, the topic, the records, and the producers that take turns. */
public final class LargeBacklog {
    static final int KEYS = 50_000;
    /** Far more than a response holds, so that no value compresses against a copy of itself. */
    private static final int VALUES = 200_000;

    private LargeBacklog() {}

    public static void main(String[] arguments) {
        var random = new Random(1);
        var values = new byte[VALUES][];
        for (int index = 0; index < VALUES; index++) {
            values[index] = order(random).getBytes(StandardCharsets.UTF_8);
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "compression.type", "zstd", "linger.ms", 1000);
        var producers = new ArrayList<KafkaProducer<Integer, byte[]>>();
        while (producers.size() < Integer.parseInt(arguments[3])) {
            producers.add(new KafkaProducer<>(settings, new IntegerSerializer(), new ByteArraySerializer()));
        }
        int records = Integer.parseInt(arguments[2]);
        for (int number = 0; number < records; number++) {
            var record = new ProducerRecord<>(arguments[1], random.nextInt(KEYS), values[number % VALUES]);
            producers.get(number % producers.size()).send(record, (stored, error) -> {
                if (error != null) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
            });
        }
        producers.forEach(KafkaProducer::close);
    }

    /** Returns about 470 bytes. */
    private static String order(Random random) {
        return """
            {"order_id":"%016x%016x","trace_id":"%016x","customer_id":%d,"created_at_ms":%d,"status":"%s",\
            "item":{"sku":"SKU-%06d","quantity":%d,"unit_price_cents":%d,"currency":"%s"},\
            "shipping":{"method":"%s","postal_code":"%05d","warehouse":"fulfilment-%d","signature_required":%b},\
            "payment":{"provider":"%s","authorized":%b},"origin":"checkout-service","schema":"orders.v3"}"""
            .formatted(random.nextLong(), random.nextLong(), random.nextLong(), random.nextInt(1_000_000),
                1_790_000_000_000L + random.nextInt(3_600_000), oneOf(random, "created", "paid", "packed", "shipped"),
                random.nextInt(200_000), 1 + random.nextInt(5), random.nextInt(30_000), oneOf(random, "EUR", "USD", "GBP"),
                oneOf(random, "standard", "express", "pickup"), random.nextInt(100_000), random.nextInt(12), random.nextBoolean(),
                oneOf(random, "card", "invoice", "wallet"), random.nextBoolean());
    }

    private static String oneOf(Random random, String... words) {
        return words[random.nextInt(words.length)];
    }
}
