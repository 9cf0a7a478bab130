import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.BooleanSupplier;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Groups and transactions through Apache Kafka's Java client: `java -cp LIBS Groups.java ADDRESS`. */
public class Groups {
    static final int PARTITIONS = 6;
    static final int RECORDS = 3000;
    static final String COOPERATIVE = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";

    static String address;

    public static void main(String[] arguments) throws Exception {
        address = arguments[0];
        rebalance("java-eager", Map.of(), PARTITIONS);
        rebalance("java-cooperative", Map.of("partition.assignment.strategy", COOPERATIVE), PARTITIONS / 2);
        rebalance("java-consumer-protocol", Map.of("group.protocol", "consumer"), PARTITIONS / 2);
        staticMember("java-static", Map.of());
        staticMember("java-static-consumer-protocol", Map.of("group.protocol", "consumer"));
        transactions("java-transactions", Map.of());
        transactions("java-transactions-consumer-protocol", Map.of("group.protocol", "consumer"));
    }

    /** A consumer that tracks its assigned and revoked partitions. */
    static final class Member implements ConsumerRebalanceListener, AutoCloseable {
        final KafkaConsumer<String, String> consumer;
        final List<String> read = new ArrayList<>();
        final Set<TopicPartition> taken = new HashSet<>();
        int changes;

        Member(String topic, Map<String, String> settings) {
            Map<String, Object> all = new HashMap<>(Map.of(
                "bootstrap.servers", address, "group.id", topic, "auto.offset.reset", "earliest", "max.poll.records", 100));
            all.putAll(settings);
            consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic), this);
        }

        void poll() {
            for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(50))) read.add(record.value());
        }

        int partitions() {
            return consumer.assignment().size();
        }

        @Override public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            changes++;
        }

        @Override public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            changes++;
            taken.addAll(partitions);
        }

        @Override public void close() {
            consumer.close();
        }
    }

    /** A second member joins, gets half of the partitions, and leaves. The join revokes `given` from the first. */
    static void rebalance(String topic, Map<String, String> settings, int given) throws Exception {
        fill(topic);
        List<String> read = new ArrayList<>();
        try (Member first = new Member(topic, settings)) {
            until(topic + ": one member has all", () -> first.partitions() == PARTITIONS, first);
            try (Member second = new Member(topic, settings)) {
                until(topic + ": two members have half each",
                    () -> first.partitions() == PARTITIONS / 2 && second.partitions() == PARTITIONS / 2, first, second);
                require(topic + ": partitions taken", first.taken.size(), given);
                fill(topic);
                until(topic + ": both read", () -> !second.read.isEmpty(), first, second);
                read.addAll(second.read);
                second.read.clear();
            }
            until(topic + ": the rest is read", () -> first.read.size() + read.size() >= 2 * RECORDS, first);
            require(topic + ": partitions in the end", first.partitions(), PARTITIONS);
            require(topic + ": records, each read once", first.read.size() + read.size(), 2 * RECORDS);
        }
        System.out.println("ok  " + topic);
    }

    /** A static member that restarts keeps its partitions, without a rebalance. */
    static void staticMember(String topic, Map<String, String> settings) throws Exception {
        fill(topic);
        try (Member other = new Member(topic, with(settings, "group.instance.id", "other"))) {
            Set<TopicPartition> before;
            try (Member first = new Member(topic, with(settings, "group.instance.id", "first"))) {
                until(topic + ": two members have half each",
                    () -> first.partitions() == PARTITIONS / 2 && other.partitions() == PARTITIONS / 2, first, other);
                before = new HashSet<>(first.consumer.assignment());
            }
            int changes = other.changes;
            try (Member again = new Member(topic, with(settings, "group.instance.id", "first"))) {
                until(topic + ": it is back", () -> again.consumer.assignment().equals(before), again, other);
                require(topic + ": changes for the other member", other.changes, changes);
            }
        }
        System.out.println("ok  " + topic);
    }

    /** Records are read, written elsewhere and committed in transactions, every other one of which is aborted first. */
    static void transactions(String topic, Map<String, String> settings) throws Exception {
        fill(topic);
        String copy = topic + "-copy";
        create(copy);
        Map<String, Object> producing = Map.of("bootstrap.servers", address, "transactional.id", topic);
        Map<String, String> reading = with(with(settings, "enable.auto.commit", "false"), "isolation.level", "read_committed");
        try (Member source = new Member(topic, reading);
            KafkaProducer<String, String> producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            int done = 0;
            for (int round = 0; done < RECORDS; round++) {
                until(topic + ": more to copy", () -> !source.read.isEmpty(), source);
                producer.beginTransaction();
                for (String value : source.read) producer.send(new ProducerRecord<>(copy, value));
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (TopicPartition partition : source.consumer.assignment())
                    offsets.put(partition, new OffsetAndMetadata(source.consumer.position(partition)));
                producer.sendOffsetsToTransaction(offsets, source.consumer.groupMetadata());
                if (round % 2 == 0) {
                    producer.abortTransaction();
                    Map<TopicPartition, OffsetAndMetadata> committed = source.consumer.committed(source.consumer.assignment());
                    for (TopicPartition partition : source.consumer.assignment()) {
                        OffsetAndMetadata offset = committed.get(partition);
                        source.consumer.seek(partition, offset == null ? 0 : offset.offset());
                    }
                } else {
                    producer.commitTransaction();
                    done += source.read.size();
                }
                source.read.clear();
            }
        }
        try (Member reader = new Member(copy, reading)) {
            until(topic + ": the copy is read", () -> reader.read.size() >= RECORDS, reader);
            require(topic + ": different records in the copy", new TreeSet<>(reader.read).size(), RECORDS);
            require(topic + ": records in the copy", reader.read.size(), RECORDS);
        }
        System.out.println("ok  " + topic);
    }

    static void create(String topic) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", address))) {
            if (!admin.listTopics().names().get().contains(topic))
                admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get();
        }
    }

    /** Writes records to a topic, which is created if necessary. */
    static void fill(String topic) throws Exception {
        create(topic);
        try (KafkaProducer<String, String> producer =
            new KafkaProducer<>(Map.of("bootstrap.servers", address), new StringSerializer(), new StringSerializer())) {
            for (int record = 0; record < RECORDS; record++)
                producer.send(new ProducerRecord<>(topic, record % PARTITIONS, null, "record " + record));
        }
    }

    static Map<String, String> with(Map<String, String> settings, String key, String value) {
        Map<String, String> all = new HashMap<>(settings);
        all.put(key, value);
        return all;
    }

    static void until(String what, BooleanSupplier condition, Member... members) {
        long end = System.nanoTime() + Duration.ofSeconds(60).toNanos();
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > end) throw new AssertionError("waited in vain: " + what);
            for (Member member : members) member.poll();
        }
    }

    static void require(String what, int found, int expected) {
        if (found != expected) throw new AssertionError(what + ": " + found + ", not " + expected);
    }
}
