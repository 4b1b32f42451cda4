import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Books payments as a member of a share group. Arguments: BOOTSTRAP GROUP TOPIC. */
public class Payments {
    static AcknowledgeType book(ConsumerRecord<String, String> payment) {
        if (payment.value().endsWith("invalid")) {
            return AcknowledgeType.REJECT; // never delivered again
        }
        if (payment.value().endsWith("busy") && payment.deliveryCount().orElseThrow() == 1) {
            return AcknowledgeType.RELEASE; // delivered again after the backoff
        }
        System.out.println(payment.value());
        return AcknowledgeType.ACCEPT;
    }

    public static void main(String[] args) {
        Map<String, Object> settings =
                Map.of("bootstrap.servers", args[0], "group.id", args[1], "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[2]));
            while (true) {
                for (var payment : consumer.poll(Duration.ofSeconds(1))) {
                    consumer.acknowledge(payment, book(payment));
                }
            }
        }
    }
}
