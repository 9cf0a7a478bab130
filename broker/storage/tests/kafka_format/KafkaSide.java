import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.internals.RecordHeader;

/** Kafka's clients for the format test: `write BROKER` fills topics, `read BROKER TOPIC…` prints them. */
public class KafkaSide {
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");

    public static void main(String[] args) throws Exception {
        if (args[0].equals("write")) write(args[1]);
        else for (String topic : Arrays.copyOfRange(args, 2, args.length)) read(args[1], topic);
    }

    static Properties properties(String broker) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", broker);
        return properties;
    }

    static void write(String broker) throws Exception {
        try (Admin admin = Admin.create(properties(broker))) {
            Map<String, String> small = Map.of("segment.bytes", "1048576", "index.interval.bytes", "200");
            Map<String, String> compacted = new HashMap<>(small);
            compacted.putAll(Map.of("cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.01", "segment.ms", "200"));
            List<NewTopic> topics = new ArrayList<>();
            for (String codec : CODECS) topics.add(new NewTopic(codec, 1, (short) 1).configs(small));
            topics.add(new NewTopic("transactions", 1, (short) 1).configs(small));
            topics.add(new NewTopic("compacted", 1, (short) 1).configs(compacted));
            admin.createTopics(topics).all().get();
        }
        for (String codec : CODECS) {
            try (Producer<byte[], byte[]> producer = producer(broker, codec, null)) {
                for (int i = 0; i < 300; i++) producer.send(record(codec, i, 1000));
            }
        }
        for (int round = 0; round < 4; round++) {
            try (Producer<byte[], byte[]> producer = producer(broker, "lz4", null)) {
                for (int i = 0; i < 50; i++) producer.send(record("compacted", i, 5));
            }
            Thread.sleep(500);
        }
        try (Producer<byte[], byte[]> producer = producer(broker, "none", "writer")) {
            producer.initTransactions();
            for (int round = 0; round < 10; round++) {
                producer.beginTransaction();
                for (int i = 0; i < 5; i++) producer.send(record("transactions", round * 5 + i, 1000));
                producer.flush();
                if (round % 3 == 0) producer.abortTransaction();
                else producer.commitTransaction();
            }
        }
        Thread.sleep(3000); // Give the log cleaner time to run.
    }

    static Producer<byte[], byte[]> producer(String broker, String codec, String transactionalId) {
        Properties properties = properties(broker);
        properties.put("key.serializer", "org.apache.kafka.common.serialization.ByteArraySerializer");
        properties.put("value.serializer", "org.apache.kafka.common.serialization.ByteArraySerializer");
        properties.put("compression.type", codec);
        properties.put("batch.size", "500");
        properties.put("linger.ms", "5");
        if (transactionalId != null) properties.put("transactional.id", transactionalId);
        return new KafkaProducer<>(properties);
    }

    static ProducerRecord<byte[], byte[]> record(String topic, int i, int keys) {
        byte[] key = ("key " + i % keys).getBytes(StandardCharsets.UTF_8);
        byte[] value = ("value " + i + " of " + topic).getBytes(StandardCharsets.UTF_8);
        ProducerRecord<byte[], byte[]> record = new ProducerRecord<>(topic, key, value);
        record.headers().add(new RecordHeader("twice", new byte[] {1})).add(new RecordHeader("twice", null));
        return record;
    }

    static void read(String broker, String topic) {
        Properties properties = properties(broker);
        properties.put("key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        properties.put("value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        properties.put("isolation.level", "read_committed");
        try (Consumer<String, String> consumer = new KafkaConsumer<>(properties)) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end)
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1)))
                    System.out.println("record " + topic + " " + record.offset() + " " + record.key() + "=" + record.value());
        }
    }
}
