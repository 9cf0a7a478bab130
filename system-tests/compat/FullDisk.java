import java.nio.ByteBuffer;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.KafkaStorageException;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Fills brokers 1 to 3, consumes and deletes the records, and checks that each is read once and in order. */
public class FullDisk {
    static final int PARTITIONS = 3;
    static final int RECORD_BYTES = 100_000;
    static final int RECORDS_AFTERWARDS = 30;

    static String servers;
    static long sent;
    static long read;
    /** The number of the next record of each partition. */
    static final long[] expected = {0, 1, 2};

    public static void main(String[] arguments) throws Exception {
        servers = arguments[0];
        try (var admin = Admin.create(Map.<String, Object>of("bootstrap.servers", servers));
                var producer = producer(Map.of("delivery.timeout.ms", 600_000));
                var consumer = consumer()) {
            var padding = new NewTopic("padding", Map.of(0, List.of(1), 1, List.of(2), 2, List.of(3)));
            admin.createTopics(List.of(new NewTopic("orders", PARTITIONS, (short) 3), padding)).all().get();

            var blocked = sendUntilBlocked(producer);
            for (int partition = 0; partition < PARTITIONS; partition++) {
                fillRest(partition);
            }
            check(sent > 100, "the producer is blocked after only " + sent + " records");
            consumer.subscribe(List.of("orders"));
            consume(consumer, sent - 1);

            var deletions = new HashMap<TopicPartition, RecordsToDelete>();
            var committed = admin.listConsumerGroupOffsets("billing").partitionsToOffsetAndMetadata().get();
            committed.forEach((partition, offset) -> deletions.put(partition, RecordsToDelete.beforeOffset(offset.offset())));
            check(committed.values().stream().mapToLong(it -> it.offset()).sum() == read, "committed " + committed);
            admin.deleteRecords(deletions).all().get();

            blocked.get(120, TimeUnit.SECONDS);
            for (int count = 0; count < RECORDS_AFTERWARDS; count++) {
                send(producer).get(120, TimeUnit.SECONDS);
            }
            consume(consumer, sent);
            System.out.println("nothing was lost of " + sent + " records");
        }
    }

    /** Returns the send that the full cluster does not acknowledge. The producer keeps retrying it. */
    static Future<RecordMetadata> sendUntilBlocked(KafkaProducer<byte[], byte[]> producer) throws Exception {
        while (true) {
            var result = send(producer);
            try {
                result.get(10, TimeUnit.SECONDS);
            } catch (TimeoutException blocked) {
                return result;
            }
        }
    }

    static Future<RecordMetadata> send(KafkaProducer<byte[], byte[]> producer) {
        byte[] value = ByteBuffer.allocate(RECORD_BYTES).putLong(sent).array();
        return producer.send(new ProducerRecord<>("orders", (int) (sent++ % PARTITIONS), null, value));
    }

    /** Writes to a partition with one replica until its broker reports the full directory. */
    static void fillRest(int partition) throws InterruptedException {
        try (var producer = producer(Map.of("enable.idempotence", false, "retries", 0))) {
            while (true) {
                try {
                    producer.send(new ProducerRecord<>("padding", partition, null, new byte[RECORD_BYTES])).get();
                } catch (ExecutionException refused) {
                    var cause = refused.getCause();
                    if (cause instanceof KafkaStorageException) {
                        check(cause.getMessage().contains("/data"), "the error names no directory: " + cause);
                        return;
                    }
                    check(cause instanceof RetriableException, "the error is not retriable: " + cause);
                }
            }
        }
    }

    static void consume(KafkaConsumer<byte[], byte[]> consumer, long count) {
        var deadline = Instant.now().plusSeconds(120);
        while (read < count) {
            check(Instant.now().isBefore(deadline), "read " + read + " of " + count + " records");
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                long number = ByteBuffer.wrap(record.value()).getLong();
                check(number == expected[record.partition()], "record " + number + " is out of order");
                expected[record.partition()] += PARTITIONS;
                read++;
            }
        }
        consumer.commitSync();
    }

    static KafkaProducer<byte[], byte[]> producer(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("bootstrap.servers", servers);
        return new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
    }

    static KafkaConsumer<byte[], byte[]> consumer() {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", "billing",
                "auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed");
        return new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static void check(boolean condition, String failure) {
        if (!condition) {
            // Closing the producer would wait for the record that it retries.
            System.out.println(failure);
            Runtime.getRuntime().halt(1);
        }
    }
}
