import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor;
import org.apache.kafka.common.Cluster;
import org.apache.kafka.common.TopicPartition;

/** An assignor that only its clients know: all partitions go to the member whose id comes first. */
public class OwnAssignor implements ConsumerPartitionAssignor {
    /** The same without data of its own. */
    public static final class Silent extends OwnAssignor {
        @Override
        public String name() {
            return "own-silent";
        }

        @Override
        public ByteBuffer subscriptionUserData(Set<String> topics) {
            return null;
        }
    }

    @Override
    public String name() {
        return "own";
    }

    @Override
    public ByteBuffer subscriptionUserData(Set<String> topics) {
        return ByteBuffer.wrap(new byte[] {1});
    }

    @Override
    public GroupAssignment assign(Cluster cluster, GroupSubscription group) {
        Map<String, Subscription> members = group.groupSubscription();
        Map<String, Assignment> assignments = new HashMap<>();
        members.keySet().forEach(member -> assignments.put(member, new Assignment(List.of())));
        String first = Collections.min(members.keySet());
        List<TopicPartition> all = new ArrayList<>();
        for (String topic : members.get(first).topics()) {
            cluster.partitionsForTopic(topic).forEach(row -> all.add(new TopicPartition(topic, row.partition())));
        }
        assignments.put(first, new Assignment(all));
        return new GroupAssignment(assignments);
    }
}
