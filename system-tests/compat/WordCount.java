import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Produced;

/** Counts words with exactly-once semantics: each word's counts must come as 1, 2, 3 …, none twice and none left out. */
public class WordCount {
    static final List<String> WORDS = List.of("the", "load", "line", "is", "painted", "on", "ship");
    static final int LINES = 4000;
    static String protocol, lines, output;
    /** Writing continues past the half only once words are counted, so that the broker is killed under a running group. */
    static final CountDownLatch COUNTING = new CountDownLatch(1);

    /** Takes the broker's address, the state directory and the group protocol. */
    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        protocol = arguments[2];
        lines = "lines-" + protocol;
        output = "counts-" + protocol;
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin.createTopics(List.of(new NewTopic(lines, 4, (short) 1), new NewTopic(output, 2, (short) 1))).all().get();
        }
        try (KafkaStreams streams = streams(bootstrap, arguments[1])) {
            streams.start();
            Thread writer = new Thread(() -> write(bootstrap));
            writer.setDaemon(true);
            writer.start();
            check(bootstrap);
            writer.join();
        }
    }

    static KafkaStreams streams(String bootstrap, String stateDir) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(lines)
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .to(output, Produced.with(Serdes.String(), Serdes.Long()));
        Properties properties = new Properties();
        properties.put(StreamsConfig.APPLICATION_ID_CONFIG, "word-count-" + protocol);
        properties.put("group.protocol", protocol);
        properties.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, bootstrap);
        properties.put(StreamsConfig.STATE_DIR_CONFIG, stateDir);
        properties.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        properties.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 100);
        properties.put(StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2);
        properties.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        properties.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.String().getClass());
        properties.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.String().getClass());
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        streams.setUncaughtExceptionHandler(error -> {
            System.err.println("a stream thread is replaced: " + error);
            return StreamThreadExceptionResponse.REPLACE_THREAD;
        });
        return streams;
    }

    /** Every word occurs once in each line. */
    static void write(String bootstrap) {
        Map<String, Object> properties = Map.of(ProducerConfig.BOOTSTRAP_SERVERS_CONFIG, bootstrap);
        try (KafkaProducer<String, String> producer =
                new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            IntStream.range(0, LINES).forEach(line -> {
                producer.send(new ProducerRecord<>(lines, "" + line, String.join(" ", WORDS)));
                try {
                    if (line == LINES / 2) {
                        producer.flush();
                        COUNTING.await();
                        System.out.println("half of the lines are written");
                    }
                    Thread.sleep(2);
                } catch (InterruptedException stop) {
                    throw new IllegalStateException(stop);
                }
            });
        }
    }

    static void check(String bootstrap) {
        Map<String, Object> properties = Map.of(
            ConsumerConfig.BOOTSTRAP_SERVERS_CONFIG, bootstrap,
            ConsumerConfig.AUTO_OFFSET_RESET_CONFIG, "earliest",
            ConsumerConfig.ENABLE_AUTO_COMMIT_CONFIG, false,
            ConsumerConfig.ISOLATION_LEVEL_CONFIG, "read_committed");
        Map<String, Long> counts = new HashMap<>();
        long deadline = System.nanoTime() + Duration.ofMinutes(4).toNanos();
        try (KafkaConsumer<String, Long> consumer =
                new KafkaConsumer<>(properties, new StringDeserializer(), new LongDeserializer())) {
            // A group member rejoins after a rebootstrap, and would then read from offset 0 again.
            consumer.assign(List.of(new TopicPartition(output, 0), new TopicPartition(output, 1)));
            while (!WORDS.stream().allMatch(word -> counts.getOrDefault(word, 0L) == LINES)) {
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException("not all words are counted in time: " + counts);
                }
                consumer.poll(Duration.ofMillis(200)).forEach(record -> {
                    long before = counts.getOrDefault(record.key(), 0L);
                    if (record.value() != before + 1) {
                        throw new IllegalStateException(
                            record.key() + " is counted " + record.value() + " after " + before + ", at offset " + record.offset());
                    }
                    counts.put(record.key(), record.value());
                    COUNTING.countDown();
                });
            }
        }
        System.out.println("every word is counted once: " + counts);
    }
}
