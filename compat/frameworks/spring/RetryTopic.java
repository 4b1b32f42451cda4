import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.event.EventListener;
import org.springframework.kafka.annotation.EnableKafkaRetryTopic;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.event.ConsumerPartitionPausedEvent;
import org.springframework.kafka.retrytopic.RetryTopicConfiguration;
import org.springframework.kafka.retrytopic.RetryTopicConfigurationBuilder;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * Spring Kafka's non-blocking retries, with a delay of an hour. The bean does what {@code @RetryableTopic} does, whose attributes
 * differ between Spring Kafka 3 and 4. Arguments: BOOTSTRAP GROUP TOPIC.
 */
@EnableKafkaRetryTopic
public class RetryTopic {
    private static final long DELAY_MS = 3_600_000;

    /** Prints each value, and fails at the value {@code later}. */
    static class Listener {
        @KafkaListener(topics = "${topic}")
        void work(String value) {
            if (value.equals("later")) {
                throw new IllegalStateException("this record is to be retried");
            }
            System.out.println(value);
        }

        @EventListener
        void paused(ConsumerPartitionPausedEvent event) {
            System.out.println("paused");
        }
    }

    @Bean
    RetryTopicConfiguration retries() {
        var producers = new DefaultKafkaProducerFactory<String, String>(Map.of(
                "bootstrap.servers", System.getProperty("bootstrap"),
                "key.serializer", StringSerializer.class,
                "value.serializer", StringSerializer.class));
        return RetryTopicConfigurationBuilder.newInstance()
                .fixedBackOff(DELAY_MS)
                .maxAttempts(2)
                .useSingleTopicForSameIntervals()
                .doNotAutoCreateRetryTopics()
                .doNotConfigureDlt()
                .create(new KafkaTemplate<>(producers));
    }

    @Bean
    ThreadPoolTaskScheduler scheduler() {
        return new ThreadPoolTaskScheduler();
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(Map.of(
                "bootstrap.servers", System.getProperty("bootstrap"),
                "group.id", System.getProperty("group"),
                "auto.offset.reset", "earliest",
                "key.deserializer", StringDeserializer.class,
                "value.deserializer", StringDeserializer.class)));
        return factory;
    }

    public static void main(String[] arguments) {
        System.setProperty("bootstrap", arguments[0]);
        System.setProperty("group", arguments[1]);
        System.setProperty("topic", arguments[2]);
        new AnnotationConfigApplicationContext(RetryTopic.class, Listener.class).registerShutdownHook();
    }
}
