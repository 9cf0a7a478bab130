import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.common.TopicPartitionInfo;
import org.apache.kafka.common.errors.RetriableException;

/** Kills and starts coordinators through ./run, and ends the program at the first failure of any thread. */
final class Failover {
    private static final Duration TIMEOUT = Duration.ofMinutes(3);
    private static final BufferedReader REPLIES = new BufferedReader(new InputStreamReader(System.in));

    interface Task {
        void run() throws Exception;
    }

    final Admin admin;

    Failover(String bootstrap) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
    }

    /** Kills the leader of an internal topic, runs `whileDown`, and starts that node again. */
    void killCoordinator(String topic, Task whileDown) throws Exception {
        awaitFullIsr();
        int coordinator = partition(topic).leader().id();
        System.out.println("node " + coordinator + " leads " + topic);

        request("kill " + coordinator);
        await("another leader of " + topic, () -> {
            TopicPartitionInfo partition = partition(topic);
            return partition.leader() != null && partition.leader().id() != coordinator;
        });
        whileDown.run();

        request("start " + coordinator);
    }

    /** With a second replica missing, a partition would be below min.insync.replicas. */
    private void awaitFullIsr() throws Exception {
        await("three replicas in every ISR", () -> {
            var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
            return admin.describeTopics(names).allTopicNames().get().values().stream()
                .flatMap(topic -> topic.partitions().stream())
                .allMatch(partition -> partition.isr().size() == 3);
        });
    }

    private TopicPartitionInfo partition(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().get(0);
    }

    private static void request(String line) throws Exception {
        System.out.println(line);
        check(REPLIES.readLine() != null, "no reply to " + line);
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (!holds(condition)) {
            check(System.nanoTime() < deadline, "timed out waiting for " + what);
            Thread.sleep(100);
        }
    }

    private static boolean holds(Callable<Boolean> condition) throws Exception {
        try {
            return condition.call();
        } catch (ExecutionException error) {
            if (error.getCause() instanceof RetriableException) {
                return false;
            }
            throw error;
        }
    }

    static Thread spawn(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (Exception error) {
                fail(error);
            }
        });
        thread.start();
        return thread;
    }

    static void check(boolean condition, String message) {
        if (!condition) {
            fail(new AssertionError(message));
        }
    }

    /** Halts, because the clients' threads would keep the program running. */
    static void fail(Throwable error) {
        System.out.println("FAILED: " + error);
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
