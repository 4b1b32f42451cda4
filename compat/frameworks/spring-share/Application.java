import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.kafka.core.DefaultShareConsumerFactory;
import org.springframework.kafka.listener.AcknowledgingShareConsumerAwareMessageListener;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.ShareKafkaMessageListenerContainer;

/** The program of docs/reference/share-groups.md as a listener of Spring Kafka. Arguments: BOOTSTRAP GROUP TOPIC. */
public class Application {
    public static void main(String[] args) throws InterruptedException {
        AcknowledgingShareConsumerAwareMessageListener<String, String> listener = (payment, acknowledgment, consumer) -> {
            if (payment.value().endsWith("invalid")) {
                acknowledgment.reject();
            } else if (payment.value().endsWith("busy") && payment.deliveryCount().orElseThrow() == 1) {
                acknowledgment.release();
            } else {
                System.out.println(payment.value());
                acknowledgment.acknowledge();
            }
        };
        var properties = new ContainerProperties(args[2]);
        properties.setGroupId(args[1]);
        properties.setShareAckMode(ContainerProperties.ShareAckMode.MANUAL);
        properties.setMessageListener(listener);
        var factory = new DefaultShareConsumerFactory<String, String>(
                Map.of("bootstrap.servers", args[0]), StringDeserializer::new, StringDeserializer::new);
        new ShareKafkaMessageListenerContainer<>(factory, properties).start();
        Thread.currentThread().join();
    }
}
