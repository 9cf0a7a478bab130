import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/** Prints what the Java clients see of a tiered topic. The output must be the same for both brokers. */
public class TieredStorage {
    static final TopicPartition PARTITION = new TopicPartition("archive", 0);
    /** Five records fill a segment. */
    static final byte[] VALUE = new byte[200_000];
    static final long FIRST_TIME = System.currentTimeMillis() - 3_600_000;
    static String address;
    static Admin admin;

    public static void main(String[] arguments) throws Exception {
        address = arguments[0];
        admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address));
        create(PARTITION.topic(), "segment.bytes=1048576");
        produce();
        printOffsets("not enabled");
        alter("remote.storage.enable=true");
        await("the closed segments are copied", () -> offset(OffsetSpec.latestTiered()) >= 38);
        printOffsets("copied");
        alter("local.retention.bytes=1500000");
        await("two segments are local", () -> offset(OffsetSpec.earliestLocal()) >= 33);
        printOffsets("offloaded");
        consume("read_committed", 0);
        consume("read_uncommitted", 0);
        consume("read_committed", 9);
        if (arguments.length > 1) consumeShared();
        for (String configs : List.of("cleanup.policy=compact", "retention.bytes=1000", "local.retention.ms=-1",
                "remote.log.copy.disable=true", "remote.storage.enable=false", "remote.copy.lag.bytes=1500001",
                "remote.copy.lag.ms=604800001", "local.retention.ms=604800001")) {
            alter(configs);
        }
        for (String configs : List.of("cleanup.policy=compact", "retention.ms=5 local.retention.ms=6",
                "retention.ms=-1 local.retention.ms=-1", "remote.log.copy.disable=true")) {
            create("other-" + Math.abs(configs.hashCode()), "remote.storage.enable=true " + configs);
        }
        Optional<Path> firstSegment = kafkasFirstRemoteSegment();
        admin.deleteRecords(Map.of(PARTITION, RecordsToDelete.beforeOffset(8))).all().get();
        printOffsets("after DeleteRecords");
        consume("read_committed", 3);
        // Kafka counts a remote segment below the log start offset towards retention.bytes until it has deleted it.
        await("Kafka deletes its first segment", () -> firstSegment.filter(Files::exists).isEmpty());
        alter("retention.bytes=4500000");
        await("retention deletes remote segments", () -> offset(OffsetSpec.earliest()) >= 16);
        printOffsets("after retention");
        alter("remote.log.copy.disable=true local.retention.bytes=-2");
        consume("read_uncommitted", offset(OffsetSpec.earliest()));
        alter("remote.storage.enable=false remote.log.delete.on.disable=true");
        await("the remote records are deleted", () -> offset(OffsetSpec.earliest()) == offset(OffsetSpec.earliestLocal()));
        printOffsets("disabled");
        admin.close();
    }

    /** Empty unless the broker is Kafka, whose store is the directory KAFKA_STORE. */
    static Optional<Path> kafkasFirstRemoteSegment() throws Exception {
        String store = System.getenv("KAFKA_STORE");
        if (store == null) return Optional.empty();
        try (var files = Files.walk(Path.of(store))) {
            return Optional.of(files.filter(file -> file.getFileName().toString().matches("0{20}-.*\\.log")).findAny().orElseThrow());
        }
    }

    /** Five transactions of eight records, of which the second and the fourth are aborted. */
    static void produce() throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "transactional.id", "archiver");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer())) {
            producer.initTransactions();
            for (int transaction = 0; transaction < 5; transaction++) {
                producer.beginTransaction();
                for (int index = 8 * transaction; index < 8 * transaction + 8; index++) {
                    producer.send(new ProducerRecord<>(PARTITION.topic(), 0, FIRST_TIME + 1000 * index, "k", VALUE)).get();
                }
                if (transaction % 2 == 0) producer.commitTransaction(); else producer.abortTransaction();
            }
        }
        await("the last marker is written", () -> offset(OffsetSpec.latest()) == 45);
    }

    static void consume(String isolation, long from) {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "isolation.level", isolation, "auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(PARTITION));
            consumer.seek(PARTITION, from);
            List<Long> offsets = new ArrayList<>();
            while (consumer.position(PARTITION) < 45) {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> offsets.add(record.offset()));
            }
            System.out.println(isolation + " from " + from + ": " + offsets);
        } catch (OffsetOutOfRangeException error) {
            System.out.println(isolation + " from " + from + ": out of range");
        }
    }

    /** Not compared: with Kafka 4.4.0 this consumer does not reach the end. */
    static void consumeShared() throws Exception {
        set(new ConfigResource(ConfigResource.Type.GROUP, "shared"), "share.auto.offset.reset=earliest share.isolation.level=read_committed");
        Map<String, Object> config = Map.of("bootstrap.servers", address, "group.id", "shared");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(PARTITION.topic()));
            var offsets = new TreeSet<Long>();
            while (!offsets.contains(43L)) {
                consumer.poll(Duration.ofMillis(200)).forEach(record -> offsets.add(record.offset()));
            }
            if (offsets.size() != 24 || offsets.first() != 0) throw new AssertionError("the share group has read " + offsets);
        }
    }

    static void printOffsets(String when) throws Exception {
        StringBuilder line = new StringBuilder(when + ":");
        var specs = new TreeMap<>(Map.of("earliest", OffsetSpec.earliest(), "local", OffsetSpec.earliestLocal(),
                "tiered", OffsetSpec.latestTiered(), "pending", OffsetSpec.earliestPendingUpload(), "latest", OffsetSpec.latest(),
                "time-0", OffsetSpec.forTimestamp(0), "time-5.5", OffsetSpec.forTimestamp(FIRST_TIME + 5_500), "max-time", OffsetSpec.maxTimestamp(),
                "time-39", OffsetSpec.forTimestamp(FIRST_TIME + 39_000)));
        for (var spec : specs.entrySet()) {
            var found = list(spec.getValue());
            line.append(" ").append(spec.getKey()).append("=").append(found.offset()).append("/").append(found.leaderEpoch().orElse(-1));
        }
        System.out.println(line);
    }

    static ListOffsetsResult.ListOffsetsResultInfo list(OffsetSpec spec) throws Exception {
        return admin.listOffsets(Map.of(PARTITION, spec)).partitionResult(PARTITION).get();
    }

    static long offset(OffsetSpec spec) throws Exception {
        return list(spec).offset();
    }

    static Map<String, String> parse(String configs) {
        Map<String, String> parsed = new HashMap<>();
        for (String config : configs.split(" ")) parsed.put(config.split("=")[0], config.split("=")[1]);
        return parsed;
    }

    static Void set(ConfigResource resource, String configs) throws Exception {
        List<AlterConfigOp> operations = new ArrayList<>();
        parse(configs).forEach((key, value) -> operations.add(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)));
        return admin.incrementalAlterConfigs(Map.of(resource, operations)).all().get();
    }

    static void alter(String configs) throws Exception {
        printResult("alter " + configs, () -> set(new ConfigResource(ConfigResource.Type.TOPIC, PARTITION.topic()), configs));
    }

    static void create(String topic, String configs) throws Exception {
        printResult("create " + configs, () -> admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1).configs(parse(configs)))).all().get());
    }

    static void printResult(String request, Callable<Void> call) throws Exception {
        try {
            call.call();
            System.out.println(request + ": accepted");
        } catch (ExecutionException error) {
            System.out.println(request + ": " + error.getCause().getClass().getSimpleName());
        }
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        for (long deadline = System.nanoTime() + 90_000_000_000L; !condition.call(); Thread.sleep(100)) {
            if (System.nanoTime() > deadline) {
                printOffsets("timed out until " + what);
                System.exit(1);
            }
        }
    }
}
