import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.cli.ConnectDistributed;

/** A distributed worker with one sink. It commits at the default interval of 60 s. */
public final class Application {
    private Application() {}

    public static void main(String[] arguments) {
        String name = System.getenv("GROUP");
        Map<String, String> worker = new HashMap<>(Map.of(
            "bootstrap.servers", System.getenv("CLUSTER"),
            "group.id", name + "-workers",
            "listeners", "http://127.0.0.1:0",
            "key.converter", "org.apache.kafka.connect.storage.StringConverter",
            "value.converter", "org.apache.kafka.connect.storage.StringConverter",
            "offset.storage.partitions", "1",
            "status.storage.partitions", "1"));
        for (String store : List.of("config", "offset", "status")) {
            worker.put(store + ".storage.topic", name + "-" + store);
            worker.put(store + ".storage.replication.factor", "1");
        }
        Map<String, String> sink = Map.of(
            "name", name,
            "connector.class", WorkSink.class.getName(),
            "tasks.max", System.getenv("MEMBERS"),
            "topics", System.getenv("TOPIC"),
            "consumer.override.bootstrap.servers", System.getenv("BOOTSTRAP"));
        var connect = new ConnectDistributed().startConnect(worker);
        connect.herder().putConnectorConfig(name, sink, false, (error, created) -> {
            if (error != null) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        });
        connect.awaitStop();
    }
}
