import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.IntegerSerializer;

/** Writes the numbers from 0 to a topic's partitions in turn, with an idempotent producer. Every write must succeed. */
final class Writer {
    static final int PARTITIONS = 4;

    private final Thread thread;
    private volatile int sent;
    private volatile boolean isStopping;

    Writer(String bootstrap, String topic) {
        thread = Failover.spawn(() -> write(bootstrap, topic));
    }

    /** The number of records that were given to the producer. */
    int sent() {
        return sent;
    }

    /** Returns the number of records, once all are acknowledged. */
    int stop() throws InterruptedException {
        isStopping = true;
        thread.join();
        return sent;
    }

    private void write(String bootstrap, String topic) throws InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(config, new IntegerSerializer(), new IntegerSerializer())) {
            while (!isStopping) {
                producer.send(new ProducerRecord<>(topic, sent % PARTITIONS, sent, sent), (metadata, error) -> {
                    if (error != null) {
                        Failover.fail(error);
                    }
                });
                sent++;
                Thread.sleep(5);
            }
        }
    }
}
