import java.io.FileReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.AuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/**
 * The client side of a migration test. A tenant is a SCRAM user whose ACLs cover the topics, groups and transactional ids that
 * start with its name.
 *
 * <p>Migration CLIENT.PROPERTIES REPLICAS STEP...
 */
public class Migration {
    static final int PARTITIONS = 3;
    static final int RECORDS = 300;
    static final int COMMITTED_OFFSET = 40;
    static final String RETENTION_MS = "987654321";

    static final Properties common = new Properties();
    static short replicas;

    public static void main(String[] arguments) throws Exception {
        common.load(new FileReader(arguments[0]));
        replicas = Short.parseShort(arguments[1]);
        for (var step : List.of(arguments).subList(2, arguments.length)) {
            var parts = step.split("=", 2);
            switch (parts[0]) {
                case "create" -> create(parts[1]);
                case "write" -> write(parts[1]);
                case "verify" -> verify(parts[1]);
                case "fill" -> fill(Integer.parseInt(parts[1]));
                case "delete-filler" -> {
                    try (var admin = Admin.create(login("admin"))) {
                        admin.deleteTopics(List.of("filler")).all().get();
                    }
                }
                case "load" -> Load.run(Path.of(parts[1]));
                default -> throw new IllegalArgumentException("there is no step " + step);
            }
        }
        System.out.println("all steps passed");
    }

    static void check(boolean condition, String message) {
        if (!condition) throw new AssertionError(message);
    }

    static Properties login(String user, String... more) {
        var properties = (Properties) common.clone();
        properties.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s-secret\";".formatted(user, user));
        for (int at = 0; at < more.length; at += 2) properties.put(more[at], more[at + 1]);
        return properties;
    }

    static KafkaProducer<String, String> producer(String user, String... more) {
        return new KafkaProducer<>(login(user, more));
    }

    static KafkaConsumer<String, String> consumer(String user, String group) {
        return new KafkaConsumer<>(login(user, "group.id", group));
    }

    static void create(String tenant) throws Exception {
        // Kafka 3.9 can accept connections before it has loaded the credentials.
        awaitUser("admin");
        try (var admin = Admin.create(login("admin"))) {
            var rules = new ArrayList<AclBinding>();
            for (var type : List.of(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)) {
                var entry = new AccessControlEntry("User:" + tenant, "*", AclOperation.ALL, AclPermissionType.ALLOW);
                rules.add(new AclBinding(new ResourcePattern(type, tenant, PatternType.PREFIXED), entry));
            }
            admin.createAcls(rules).all().get();
            var topics = List.of(tenant, tenant + "-transactions").stream();
            admin.createTopics(topics.map(it -> new NewTopic(it, PARTITIONS, replicas).configs(Map.of("retention.ms", RETENTION_MS))).toList()).all().get();
            var credential = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
            admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(tenant, credential, tenant + "-secret"))).all().get();
        }
        // A broker that knows the user knows the ACLs too, which precede it in the metadata log.
        awaitUser(tenant);
    }

    static void awaitUser(String user) throws InterruptedException {
        for (var server : common.getProperty("bootstrap.servers").split(",")) {
            while (true) {
                try (var consumer = new KafkaConsumer<String, String>(login(user, "bootstrap.servers", server))) {
                    consumer.listTopics();
                    break;
                } catch (AuthenticationException notYet) {
                    Thread.sleep(200);
                }
            }
        }
    }

    /** Writes a committed transaction, an aborted one, and a group's offset. */
    static void write(String tenant) {
        try (var producer = producer(tenant, "transactional.id", tenant); var consumer = consumer(tenant, tenant)) {
            producer.initTransactions();
            for (var commits : List.of(true, false)) {
                producer.beginTransaction();
                for (int number = 0; number < RECORDS; number++) {
                    producer.send(new ProducerRecord<>(tenant, number % PARTITIONS, null, commits ? "" + number : "aborted"));
                }
                producer.flush();
                if (commits) producer.commitTransaction();
                else producer.abortTransaction();
            }
            var partition = new TopicPartition(tenant, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, COMMITTED_OFFSET);
            consumer.commitSync();
        }
    }

    static void verify(String tenant) throws Exception {
        try (var admin = Admin.create(login(tenant)); var consumer = consumer(tenant, tenant + System.nanoTime())) {
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, tenant);
            var retention = admin.describeConfigs(List.of(topic)).all().get().get(topic).get("retention.ms").value();
            check(retention.equals(RETENTION_MS), "retention.ms is " + retention);
            var offset = admin.listConsumerGroupOffsets(tenant).partitionsToOffsetAndMetadata().get().get(new TopicPartition(tenant, 0));
            check(offset != null && offset.offset() == COMMITTED_OFFSET, "the group's offset is " + offset);
            var order = new Order(tenant);
            consumer.subscribe(List.of(tenant));
            while (consumer.assignment().isEmpty() || !isAtEnd(consumer)) order.poll(consumer);
            consumer.commitSync();
            check(order.count == RECORDS, "read " + order.count + " records");
            try {
                consumer.partitionsFor("__consumer_offsets");
                check(false, "the ACLs are not enforced");
            } catch (TopicAuthorizationException expected) {
                System.out.println("verified " + tenant);
            }
        }
    }

    static boolean isAtEnd(KafkaConsumer<String, String> consumer) {
        return consumer.endOffsets(consumer.assignment()).entrySet().stream().allMatch(it -> consumer.position(it.getKey()) >= it.getValue());
    }

    /** Small batches make indexes as large as a real node's, and a rescue needs their space. */
    static void fill(int mebibytes) throws Exception {
        try (var admin = Admin.create(login("admin")); var producer = producer("admin", "batch.size", "0")) {
            admin.createTopics(List.of(new NewTopic("filler", 1, replicas))).all().get();
            var value = "x".repeat(1 << 13);
            // Send 1 MiB at a time, because a record's time in the producer's queue counts towards its delivery timeout.
            for (int mebibyte = 0; mebibyte < mebibytes; mebibyte++) {
                var sent = new ArrayList<Future<?>>();
                while (sent.size() < 128) sent.add(producer.send(new ProducerRecord<>("filler", value)));
                for (var acknowledgement : sent) acknowledgement.get();
            }
        }
    }

    /** Checks that record n is the next one of partition n % PARTITIONS. */
    static class Order {
        final String topic;
        final long[] expected = {0, 1, 2};
        long count;

        Order(String topic) {
            this.topic = topic;
        }

        void poll(KafkaConsumer<String, String> consumer) {
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                check(record.value().equals("" + expected[record.partition()]), "expected " + expected[record.partition()] + ", read " + record);
                expected[record.partition()] += PARTITIONS;
                count++;
            }
        }
    }

    /** An idempotent producer, a transactional one and a group, which run until a file exists. */
    static class Load {
        static final String TENANT = "load";
        static Path stop;

        static void run(Path stopFile) throws Exception {
            stop = stopFile;
            create(TENANT);
            var threads = Executors.newCachedThreadPool(task -> {
                var thread = new Thread(task);
                thread.setDaemon(true);
                return thread;
            });
            var idempotent = threads.submit(() -> produce(TENANT, false));
            var transactional = threads.submit(() -> produce(TENANT + "-transactions", true));
            List<Callable<Long>> consumers = List.of(() -> consume(TENANT, idempotent), () -> consume(TENANT + "-transactions", transactional));
            for (var read : threads.invokeAll(consumers)) System.out.println("records read once and in order: " + read.get());
        }

        static long produce(String topic, boolean isTransactional) throws Exception {
            var properties = login(TENANT, "delivery.timeout.ms", "600000", "max.block.ms", "600000", "transaction.timeout.ms", "600000");
            if (isTransactional) properties.put("transactional.id", TENANT);
            long sent = 0, longestMs = 0, acknowledgedMs = 0;
            try (var producer = new KafkaProducer<String, String>(properties)) {
                if (isTransactional) producer.initTransactions();
                for (int round = 0; !Files.exists(stop); round++) {
                    boolean aborts = isTransactional && round % 5 == 4;
                    if (isTransactional) producer.beginTransaction();
                    var acknowledgements = new ArrayList<Future<?>>();
                    for (int partition = 0; partition < PARTITIONS; partition++) {
                        acknowledgements.add(producer.send(new ProducerRecord<>(topic, partition, null, aborts ? "aborted" : "" + (sent + partition))));
                    }
                    for (var acknowledgement : acknowledgements) acknowledgement.get();
                    if (aborts) producer.abortTransaction();
                    else if (isTransactional) producer.commitTransaction();
                    if (!aborts) sent += PARTITIONS;
                    long nowMs = System.nanoTime() / 1_000_000;
                    if (round > 0) longestMs = Math.max(longestMs, nowMs - acknowledgedMs);
                    acknowledgedMs = nowMs;
                    if (round % 10 == 0) System.out.println(topic + " has " + sent);
                    Thread.sleep(50);
                }
            }
            System.out.println("longest pause of the producer of " + topic + ": " + longestMs + " ms");
            return sent;
        }

        /** Rejoins the group often, so a committed offset that went back shows as a repeated record. */
        static long consume(String topic, Future<Long> sent) throws Exception {
            var order = new Order(topic);
            while (!sent.isDone() || order.count < sent.get()) {
                try (var consumer = new KafkaConsumer<String, String>(login(TENANT, "group.id", topic, "default.api.timeout.ms", "600000"))) {
                    consumer.subscribe(List.of(topic));
                    for (int polls = 0; polls < 60; polls++) {
                        long before = order.count;
                        order.poll(consumer);
                        if (order.count > before) consumer.commitSync();
                    }
                }
            }
            check(order.count == sent.get(), "read " + order.count + " of " + sent.get());
            return order.count;
        }
    }
}
