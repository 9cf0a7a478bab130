import java.io.PrintWriter;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.common.serialization.Serdes;

/**
 * Runs groups against a broker, and writes the records of its coordinators as lines of `TOPIC KEY VALUE` in hexadecimal,
 * with `-` for a tombstone. Arguments: the address, the output file, a directory for state, and the groups to run.
 */
public class CoordinatorRecords {
    static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        List<String> groups = List.of(arguments).subList(3, arguments.length);
        Admin admin = Admin.create(config());
        admin.createTopics(List.of(new NewTopic("orders", 2, (short) 1))).all().get();
        var producer = new KafkaProducer<>(config(), new ByteArraySerializer(), new ByteArraySerializer());
        for (int number = 0; number < 4; number++) {
            producer.send(new ProducerRecord<>("orders", 0, "key".getBytes(), "value".getBytes())).get();
        }
        for (String group : groups) {
            switch (group) {
                case "classic" -> join(group, "classic", false);
                case "consumer" -> join(group, "consumer", false);
                case "regex" -> join(group, "consumer", true);
                case "mixed" -> mixed();
                case "deleted" -> {
                    join(group, "consumer", false).close();
                    admin.deleteConsumerGroups(List.of(group)).all().get();
                }
                case "share" -> share(admin);
                case "streams" -> streams(arguments[2]);
                default -> throw new IllegalArgumentException(group);
            }
        }
        try (PrintWriter out = new PrintWriter(arguments[1])) {
            dump("__consumer_offsets", out);
            if (groups.contains("share")) dump("__share_group_state", out);
        }
        // The members must not leave their groups.
        Runtime.getRuntime().halt(0);
    }

    static Map<String, Object> config(String... pairs) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
        for (int at = 0; at < pairs.length; at += 2) config.put(pairs[at], pairs[at + 1]);
        return config;
    }

    static KafkaConsumer<byte[], byte[]> consumer(String... pairs) {
        return new KafkaConsumer<>(config(pairs), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static void until(BooleanSupplier condition) throws InterruptedException {
        long deadline = System.nanoTime() + Duration.ofMinutes(3).toNanos();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadline) throw new IllegalStateException("timed out");
            Thread.sleep(50);
        }
    }

    static int assigned(KafkaConsumer<byte[], byte[]> consumer) {
        consumer.poll(Duration.ofMillis(50));
        return consumer.assignment().size();
    }

    /** A member that owns both partitions and has committed offset 3 of the first. */
    static KafkaConsumer<byte[], byte[]> join(String group, String protocol, boolean byRegex) throws Exception {
        var consumer = consumer("group.id", group, "group.protocol", protocol, "enable.auto.commit", "false");
        if (byRegex) consumer.subscribe(new SubscriptionPattern("ord.*"));
        else consumer.subscribe(List.of("orders"));
        until(() -> assigned(consumer) == 2);
        consumer.commitSync(Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(3, "note")));
        return consumer;
    }

    /** A consumer group with one member of each protocol. */
    static void mixed() throws Exception {
        var classic = join("mixed", "classic", false);
        var modern = consumer("group.id", "mixed", "group.protocol", "consumer", "enable.auto.commit", "false");
        modern.subscribe(List.of("orders"));
        until(() -> assigned(classic) == 1 & assigned(modern) == 1);
    }

    /** Releases the first record and accepts the other three. */
    static void share(Admin admin) throws Exception {
        var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "share"), List.of(earliest))).all().get();
        var config = config("group.id", "share", "share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of("orders"));
        until(() -> {
            var records = consumer.poll(Duration.ofMillis(200));
            records.forEach(record -> consumer.acknowledge(record, record.offset() == 0 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT));
            return !records.isEmpty();
        });
        consumer.commitSync();
    }

    /** An application with a repartition topic and a changelog, whose one member runs all four tasks. */
    static void streams(String stateDir) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("orders").groupBy((key, value) -> value).count();
        Properties properties = new Properties();
        String serde = Serdes.String().getClass().getName();
        properties.putAll(config("application.id", "streams", "group.protocol", "streams", "state.dir", stateDir,
            "application.server", "127.0.0.1:7070", "default.key.serde", serde, "default.value.serde", serde));
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        streams.start();
        until(() -> streams.metadataForLocalThreads().stream().anyMatch(thread -> thread.activeTasks().size() == 4));
    }

    static void dump(String topic, PrintWriter out) throws Exception {
        var consumer = consumer();
        var partitions = consumer.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList();
        HexFormat hex = HexFormat.of();
        for (TopicPartition partition : partitions) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> out.println(
                    topic + " " + hex.formatHex(record.key()) + " " + (record.value() == null ? "-" : hex.formatHex(record.value()))));
            }
        }
    }
}
