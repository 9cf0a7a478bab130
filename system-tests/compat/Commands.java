import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Runs Kafka's tools and clients for the script `commands`, all in one JVM because each start takes seconds.
 * A line of input is a class with its arguments, or an action, separated by tabs. END follows its output.
 */
public class Commands {
    private static final List<Thread> members = new ArrayList<>();
    private static volatile boolean isStopping;
    private static KafkaStreams streams;

    private static class Exited extends Error {}

    public static void main(String[] unused) throws Exception {
        Exit.setExitProcedure((status, message) -> {
            throw new Exited();
        });
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split("\t");
            try {
                run(words[0], Arrays.copyOfRange(words, 1, words.length));
            } catch (InvocationTargetException e) {
                if (!(e.getCause() instanceof Exited)) e.getCause().printStackTrace(System.out);
            } catch (Exception e) {
                e.printStackTrace(System.out);
            }
            System.out.println("\nEND");
        }
        Runtime.getRuntime().halt(0);
    }

    private static void run(String name, String[] arguments) throws Exception {
        switch (name) {
            case "join" -> join(arguments[0], arguments[1], arguments[2]);
            case "committed" -> committed(arguments[0], arguments[1]);
            case "leave" -> leave();
            case "transact" -> transact(arguments[0], arguments[1], arguments[2], arguments[3]);
            default -> Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) arguments);
        }
    }

    private static Properties properties(String address, String... pairs) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", address);
        for (int i = 0; i < pairs.length; i += 2) properties.put(pairs[i], pairs[i + 1]);
        return properties;
    }

    /** Starts a member of each type of group. Each group is named after its type. */
    private static void join(String address, String topic, String stateDirectory) {
        isStopping = false;
        StringDeserializer text = new StringDeserializer();
        for (String protocol : List.of("classic", "consumer")) {
            Properties properties = properties(address, "group.id", protocol, "group.protocol", protocol,
                "auto.offset.reset", "earliest", "auto.commit.interval.ms", "200");
            members.add(new Thread(() -> {
                try (var consumer = new KafkaConsumer<>(properties, text, text)) {
                    consumer.subscribe(List.of(topic));
                    while (!isStopping) consumer.poll(Duration.ofMillis(500));
                }
            }));
        }
        members.add(new Thread(() -> {
            try (var consumer = new KafkaShareConsumer<>(properties(address, "group.id", "share"), text, text)) {
                consumer.subscribe(List.of(topic));
                while (!isStopping) consumer.poll(Duration.ofMillis(500));
            }
        }));
        members.forEach(Thread::start);

        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String())).foreach((key, value) -> {});
        streams = new KafkaStreams(builder.build(), properties(address, "application.id", "streams",
            "group.protocol", "streams", "commit.interval.ms", "200", "state.dir", stateDirectory));
        streams.start();
    }

    private static void leave() throws InterruptedException {
        isStopping = true;
        streams.close();
        for (Thread member : members) member.join();
        members.clear();
    }

    private static void committed(String address, String group) throws Exception {
        try (Admin admin = Admin.create(properties(address))) {
            admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get()
                .forEach((partition, offset) -> System.out.println(partition + " " + offset.offset()));
        }
    }

    /** Writes the transactional id as one compressed record, and then commits, aborts or leaves the transaction open. */
    private static void transact(String address, String topic, String id, String ending) throws Exception {
        Properties properties = properties(address, "transactional.id", id, "transaction.timeout.ms", "600000",
            "compression.type", "gzip");
        var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, id)).get();
        if (ending.equals("commit")) producer.commitTransaction();
        if (ending.equals("abort")) producer.abortTransaction();
    }
}
