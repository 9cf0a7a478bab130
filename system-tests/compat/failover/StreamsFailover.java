import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * An exactly-once application repartitions and counts numbers while its group coordinator and then its transaction
 * coordinator are killed. Each result is `count number`. Every number must have one result, and each key's counts must
 * be 1, 2, 3 and so on, which also checks the state that was restored from the changelog.
 */
public class StreamsFailover {
    static final int KEYS = 11;

    static final Set<Integer> processed = ConcurrentHashMap.newKeySet();
    static volatile boolean isStopping;

    /** Takes the bootstrap servers, the group protocol and the state directory. */
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        String protocol = arguments[1];
        String input = "numbers-" + protocol;
        String output = "counts-" + protocol;
        Failover cluster = new Failover(bootstrap);
        var topics = List.of(new NewTopic(input, Writer.PARTITIONS, (short) 3), new NewTopic(output, 1, (short) 3));
        cluster.admin.createTopics(topics).all().get();

        KafkaStreams streams = new KafkaStreams(topology(input, output).build(), config(bootstrap, protocol, arguments[2]));
        streams.setUncaughtExceptionHandler(error -> {
            Failover.fail(error);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
        Writer writer = new Writer(bootstrap, input);
        Thread checker = Failover.spawn(() -> check(bootstrap, output));

        for (String topic : List.of("__consumer_offsets", "__transaction_state")) {
            awaitProcessed(writer.sent() + 200);
            cluster.killCoordinator(topic, () -> {
                addMember(streams);
                awaitProcessed(writer.sent() + 200);
            });
        }

        int total = writer.stop();
        awaitProcessed(total);
        Failover.check(streams.close(Duration.ofMinutes(1)), "the application did not close");

        isStopping = true;
        checker.join();
        cluster.admin.close();
        Failover.check(processed.size() == total, processed.size() + " records were processed, of " + total);
        System.out.println("all " + total + " records were processed exactly once");
    }

    static StreamsBuilder topology(String input, String output) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<Integer, Integer>stream(input)
            .groupBy((key, number) -> number % KEYS, Grouped.with(Serdes.Integer(), Serdes.Integer()))
            .aggregate(
                () -> "0 none",
                (key, number, result) -> (Integer.parseInt(result.split(" ")[0]) + 1) + " " + number,
                Materialized.with(Serdes.Integer(), Serdes.String()))
            .toStream()
            .to(output, Produced.with(Serdes.Integer(), Serdes.String()));
        return builder;
    }

    static Properties config(String bootstrap, String protocol, String stateDirectory) {
        Properties config = new Properties();
        config.put(StreamsConfig.APPLICATION_ID_CONFIG, "count-" + protocol);
        config.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, protocol);
        config.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, bootstrap);
        config.put(StreamsConfig.STATE_DIR_CONFIG, stateDirectory);
        config.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        config.put(StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2);
        // Without a cache, every record has a result.
        config.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        config.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.Integer().getClass());
        config.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.Integer().getClass());
        return config;
    }

    /** Returns once tasks have moved to the new member, in a rebalance that the group coordinator ran. */
    static void addMember(KafkaStreams streams) throws Exception {
        String name = streams.addStreamThread().orElseThrow();
        Failover.await("active tasks for " + name, () -> streams.metadataForLocalThreads().stream()
            .anyMatch(thread -> thread.threadName().equals(name) && !thread.activeTasks().isEmpty()));
    }

    static void awaitProcessed(int count) throws Exception {
        Failover.await("the first " + count + " records", () -> IntStream.range(0, count).allMatch(processed::contains));
    }

    /** Reads the committed results, up to the end of the topic once the application has closed. */
    static void check(String bootstrap, String output) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        TopicPartition partition = new TopicPartition(output, 0);
        Map<Integer, Integer> counts = new HashMap<>();

        try (var consumer = new KafkaConsumer<>(config, new IntegerDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            while (!isStopping || consumer.position(partition) < consumer.endOffsets(List.of(partition)).get(partition)) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    String[] result = record.value().split(" ");
                    int expected = counts.merge(record.key(), 1, Integer::sum);
                    Failover.check(Integer.parseInt(result[0]) == expected, "expected the count " + expected + " in " + record);
                    Failover.check(processed.add(Integer.parseInt(result[1])), "a number was processed again in " + record);
                }
            }
        }
    }
}
