import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.IntegerDeserializer;

/**
 * A share group consumes while its group coordinator and then its share coordinator are killed. Every record must be
 * accepted, also those that were released first, and none may be delivered after its acceptance was confirmed.
 */
public class ShareFailover {
    static final String GROUP = "queue";
    static final String TOPIC = "jobs";

    static final Set<Integer> released = ConcurrentHashMap.newKeySet();
    static final Set<Integer> accepted = ConcurrentHashMap.newKeySet();
    /** The accepted records whose acknowledgement the broker confirmed. */
    static final Set<Integer> confirmed = ConcurrentHashMap.newKeySet();
    static final AtomicInteger acceptedAgain = new AtomicInteger();
    static final List<Thread> members = new ArrayList<>();
    static volatile boolean isStopping;

    /** Takes the bootstrap servers. */
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        Failover cluster = new Failover(bootstrap);
        cluster.admin.createTopics(List.of(new NewTopic(TOPIC, Writer.PARTITIONS, (short) 3))).all().get();
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        cluster.admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, GROUP), List.of(earliest))).all().get();

        Writer writer = new Writer(bootstrap, TOPIC);
        addMember(bootstrap);
        addMember(bootstrap);

        for (String topic : List.of("__consumer_offsets", "__share_group_state")) {
            awaitAccepted(writer.sent() + 200);
            cluster.killCoordinator(topic, () -> {
                addMember(bootstrap);
                awaitAccepted(writer.sent() + 200);
            });
        }

        int total = writer.stop();
        awaitAccepted(total);
        Failover.await("start offsets at the end of the topic", () -> startOffsetSum(cluster) == total);

        isStopping = true;
        for (Thread member : members) {
            member.join();
        }
        cluster.admin.close();
        Failover.check(accepted.size() == total, accepted.size() + " records were accepted, of " + total);
        System.out.printf("all %d records were accepted: %d after a release, %d again after an unconfirmed acknowledgement%n",
            total, released.size(), acceptedAgain.get());
    }

    static void awaitAccepted(int count) throws Exception {
        Failover.await("the first " + count + " records", () -> IntStream.range(0, count).allMatch(accepted::contains));
    }

    static long startOffsetSum(Failover cluster) throws Exception {
        var offsets = cluster.admin.listShareGroupOffsets(Map.of(GROUP, new ListShareGroupOffsetsSpec())).all().get();
        return offsets.get(GROUP).values().stream().mapToLong(offset -> offset == null ? 0 : offset.startOffset()).sum();
    }

    /** Returns once the new member has had an acknowledgement confirmed, which needs both coordinators. */
    static void addMember(String bootstrap) throws Exception {
        AtomicInteger confirmations = new AtomicInteger();
        members.add(Failover.spawn(() -> consume(bootstrap, confirmations)));
        Failover.await("a new member's first confirmed record", () -> confirmations.get() > 0);
    }

    static void consume(String bootstrap, AtomicInteger confirmations) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", GROUP, "share.acknowledgement.mode", "explicit");
        try (var consumer = new KafkaShareConsumer<>(config, new IntegerDeserializer(), new IntegerDeserializer())) {
            consumer.subscribe(List.of(TOPIC));
            while (!isStopping) {
                List<ConsumerRecord<Integer, Integer>> unconfirmed = new ArrayList<>();
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    AcknowledgeType type = process(record.value());
                    consumer.acknowledge(record, type);
                    if (type == AcknowledgeType.ACCEPT) {
                        unconfirmed.add(record);
                    }
                }

                consumer.commitSync().forEach((partition, error) -> {
                    for (var record : unconfirmed) {
                        if (error.isEmpty() && record.partition() == partition.partition()) {
                            Failover.check(confirmed.add(record.value()), "record " + record.value() + " was confirmed twice");
                            confirmations.incrementAndGet();
                        }
                    }
                });
            }
        }
    }

    /** Every seventh record is released once, so that the share state has gaps to restore. */
    static AcknowledgeType process(int number) {
        Failover.check(!confirmed.contains(number), "record " + number + " was delivered after its acceptance was confirmed");
        if (number % 7 == 0 && released.add(number)) {
            return AcknowledgeType.RELEASE;
        }

        if (!accepted.add(number)) {
            acceptedAgain.incrementAndGet();
        }
        return AcknowledgeType.ACCEPT;
    }
}
