import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.AbstractStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;

/**
 * Copies a topic exactly once, on an embedded Flink cluster. The arguments are the servers, the two topics, the naming strategy
 * for transactions, the directory for checkpoints, and optionally the checkpoint to restore.
 */
final class FlinkCopy {
    private FlinkCopy() {}

    public static void main(String[] arguments) throws Exception {
        String servers = arguments[0];
        String directory = arguments[4];
        var settings = new Configuration();
        settings.setString("execution.checkpointing.interval", "2s");
        settings.setString("execution.checkpointing.dir", "file://" + directory);
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        // The scenario restarts the job, so that it notices every failure.
        settings.setString("restart-strategy.type", "none");
        settings.setString("io.tmp.dirs", directory);
        for (String name : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
            settings.setString(name, "127.0.0.1");
        }
        if (arguments.length > 5) {
            settings.setString("execution.state-recovery.path", "file://" + arguments[5]);
        }
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(servers)
                .setTopics(arguments[1])
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(servers)
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic(arguments[2])
                        .setKeySerializationSchema(new SimpleStringSchema())
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(arguments[2])
                .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(arguments[3]))
                .build();
        var environment = StreamExecutionEnvironment.createLocalEnvironment(1, settings);
        environment
                .fromSource(source, WatermarkStrategy.noWatermarks(), "source")
                .transform("stall", Types.STRING, new Stall(directory))
                .sinkTo(sink);
        environment.execute();
    }

    /**
     * Passes messages on. Once the file "stall" exists, it blocks the task between a checkpoint and the commit of that
     * checkpoint's messages, and writes the checkpoint's number to the file "stalled".
     */
    private static final class Stall extends AbstractStreamOperator<String> implements OneInputStreamOperator<String, String> {
        private static final long serialVersionUID = 1;
        private final String directory;
        private boolean hasNewMessages;

        Stall(String directory) {
            this.directory = directory;
        }

        @Override
        public void processElement(StreamRecord<String> record) {
            hasNewMessages = true;
            output.collect(record);
        }

        @Override
        public void prepareSnapshotPreBarrier(long checkpoint) throws Exception {
            if (hasNewMessages && Files.exists(Path.of(directory, "stall"))) {
                Files.writeString(Path.of(directory, "stalled"), Long.toString(checkpoint));
                // The sink shares this task, so the notification that triggers its commit waits behind this mail.
                var mailbox = getContainingTask().getMailboxExecutorFactory().createExecutor(0);
                mailbox.execute(() -> Thread.sleep(Long.MAX_VALUE), "stall");
            }
            hasNewMessages = false;
        }
    }
}
