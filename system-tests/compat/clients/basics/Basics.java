// The basics through any Java client from 2.8 on: Basics.java ADDRESS TOPIC

import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

public class Basics {
    static String address, topic;

    public static void main(String[] arguments) throws Exception {
        address = arguments[0];
        topic = arguments[1];
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            var created = new NewTopic(topic, 2, (short) 1).configs(Map.of("retention.ms", "3600000"));
            admin.createTopics(List.of(created)).all().get();
            admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(3))).all().get();

            for (var codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
                try (var producer = producer(Map.of("compression.type", codec, "enable.idempotence", "true"))) {
                    var sent = send(producer, codec);
                    // A new member of the same group must resume after the previous codec's records.
                    consume(sent, null);
                }
            }
            try (var producer = producer(Map.of("transactional.id", topic))) {
                producer.initTransactions();
                producer.beginTransaction();
                send(producer, "aborted");
                producer.abortTransaction();
                producer.beginTransaction();
                var sent = send(producer, "committed");
                producer.commitTransaction();
                consume(sent, producer);
                producer.beginTransaction();
                sent = send(producer, "last");
                producer.commitTransaction();
                consume(sent, null);
            }

            var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
            var configs = admin.describeConfigs(List.of(resource)).all().get().get(resource);
            check("3600000", configs.get("retention.ms").value());
            check(3, admin.listConsumerGroupOffsets(topic).partitionsToOffsetAndMetadata().get().size());
            check(true, admin.listTopics().names().get().contains(topic));
            admin.deleteTopics(List.of(topic)).all().get();
        }
        System.out.println("produce, group consume, admin and transactions passed");
    }

    static Producer<String, String> producer(Map<String, Object> extra) {
        var settings = new HashMap<>(extra);
        settings.put("bootstrap.servers", address);
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static List<String> send(Producer<String, String> producer, String prefix) throws Exception {
        var values = new ArrayList<String>();
        var sent = new ArrayList<java.util.concurrent.Future<RecordMetadata>>();
        for (int index = 0; index < 30; index++) {
            values.add(prefix + "-" + index);
            sent.add(producer.send(new ProducerRecord<>(topic, index % 3, "key", values.get(index))));
        }
        for (var result : sent) result.get();
        return values;
    }

    /** Reads exactly these values, and commits the offsets, in a transaction if there is a producer. */
    static void consume(List<String> expected, Producer<String, String> producer) {
        Map<String, Object> settings = Map.of("bootstrap.servers", address, "group.id", topic,
            "auto.offset.reset", "earliest", "enable.auto.commit", "false", "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            var values = new ArrayList<String>();
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            long deadline = System.currentTimeMillis() + 60_000;
            while (values.size() < expected.size() && System.currentTimeMillis() < deadline) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    values.add(record.value());
                    offsets.put(new TopicPartition(topic, record.partition()), new OffsetAndMetadata(record.offset() + 1));
                }
            }
            check(expected.stream().sorted().toList(), values.stream().sorted().toList());
            if (producer == null) {
                consumer.commitSync(offsets);
            } else {
                producer.beginTransaction();
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                producer.commitTransaction();
            }
        }
    }

    static void check(Object expected, Object actual) {
        if (!expected.equals(actual)) throw new AssertionError("expected " + expected + ", but got " + actual);
    }
}
