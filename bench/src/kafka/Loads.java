import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The loads that need Kafka's Java client. Arguments: LOAD SERVERS TOPIC PARTITIONS SIZE.
 *
 * <p>Prints "ready". For each input line it then runs a round, prints its count, checks it, and prints "ready" again.
 */
final class Loads {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    private record Topic(String servers, String name, int partitions, int size) {
        Map<String, Object> settings(Map<String, Object> own) {
            var all = new HashMap<>(own);
            all.put("bootstrap.servers", servers);
            return all;
        }
    }

    private interface Load {
        long run(long amount) throws Exception;

        void check(long count);
    }

    public static void main(String[] args) {
        try {
            var topic = new Topic(args[1], args[2], Integer.parseInt(args[3]), Integer.parseInt(args[4]));
            Load load = args[0].equals("share") ? new Share(topic) : new Transactions(topic);
            var input = new BufferedReader(new InputStreamReader(System.in));
            System.out.println("ready");
            for (String line; (line = input.readLine()) != null; System.out.println("ready")) {
                long count = load.run(Long.parseLong(line));
                System.out.println(count);
                load.check(count);
            }
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static long sum(List<Callable<Long>> workers) throws Exception {
        long sum = 0;
        for (var result : THREADS.invokeAll(workers)) {
            sum += result.get();
        }
        return sum;
    }

    /** Commits transactions of two messages in different partitions, for a number of milliseconds. */
    private static final class Transactions implements Load {
        private final Topic topic;
        private final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        private final KafkaConsumer<byte[], byte[]> reader;

        Transactions(Topic topic) {
            this.topic = topic;
            for (int index = 0; index < 16; index++) {
                var settings = topic.settings(Map.of("transactional.id", topic.name + "-" + index));
                producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
                producers.get(index).initTransactions();
            }
            var settings = topic.settings(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest"));
            reader = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            reader.assign(IntStream.range(0, topic.partitions).mapToObj(it -> new TopicPartition(topic.name, it)).toList());
        }

        @Override
        public long run(long millis) throws Exception {
            long end = System.nanoTime() + millis * 1_000_000;
            return sum(producers.stream().<Callable<Long>>map(it -> () -> commitUntil(it, end)).toList());
        }

        private long commitUntil(KafkaProducer<byte[], byte[]> producer, long end) {
            long count = 0;
            for (int next = producers.indexOf(producer); System.nanoTime() < end; count++) {
                producer.beginTransaction();
                for (int message = 0; message < 2; message++) {
                    producer.send(new ProducerRecord<>(topic.name, next++ % topic.partitions, null, new byte[topic.size]));
                }
                // Otherwise the client's sender thread may, rarely, send the commit before the messages.
                producer.flush();
                producer.commitTransaction();
            }
            return count;
        }

        @Override
        public void check(long count) {
            long read = 0;
            for (int more = 1; read < 2 * count && more > 0; read += more) {
                more = reader.poll(TIMEOUT).count();
            }
            if (read != 2 * count) {
                throw new IllegalStateException(read + " messages of " + count + " transactions");
            }
        }
    }

    /** Accepts a number of messages, which are numbered from 0. The round ends when their acknowledgements are confirmed. */
    private static final class Share implements Load {
        private final List<KafkaShareConsumer<byte[], byte[]>> consumers = new ArrayList<>();
        private final BitSet seen = new BitSet();

        Share(Topic topic) throws Exception {
            try (var admin = Admin.create(topic.settings(Map.of()))) {
                var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
                admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic.name), List.of(earliest)))
                        .all()
                        .get();
            }
            for (int index = 0; index < 4; index++) {
                var settings = topic.settings(Map.of("group.id", topic.name));
                consumers.add(new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer()));
                consumers.get(index).subscribe(List.of(topic.name));
            }
        }

        @Override
        public long run(long count) throws Exception {
            var left = new AtomicLong(count);
            seen.clear();
            return sum(consumers.stream().<Callable<Long>>map(it -> () -> drain(it, left)).toList());
        }

        private long drain(KafkaShareConsumer<byte[], byte[]> consumer, AtomicLong left) throws Exception {
            long count = 0;
            for (long end = System.nanoTime() + 5 * TIMEOUT.toNanos(); left.get() > 0 && System.nanoTime() < end; ) {
                var records = consumer.poll(Duration.ofMillis(10));
                synchronized (seen) {
                    records.forEach(it -> seen.set((int) ByteBuffer.wrap(it.value()).order(ByteOrder.LITTLE_ENDIAN).getLong()));
                }
                count += records.count();
                left.addAndGet(-records.count());
            }
            for (var failure : consumer.commitSync().values()) {
                if (failure.isPresent()) {
                    throw failure.get();
                }
            }
            return count;
        }

        @Override
        public void check(long count) {
            if (seen.nextClearBit(0) != count || seen.cardinality() != count) {
                throw new IllegalStateException(seen.cardinality() + " different messages among " + count);
            }
        }
    }
}
