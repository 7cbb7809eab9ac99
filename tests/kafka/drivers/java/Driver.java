import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Drives Apache Kafka's Java client. ../../README.md describes the commands. */
final class Driver {
    private Driver() {}

    public static void main(String[] arguments) throws IOException {
        Map<String, Job> jobs = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> fields = List.of(line.split("\t"));
            String id = fields.get(0);
            String command = fields.get(1);
            List<String> rest = fields.subList(2, fields.size());
            switch (command) {
                case "send", "step" -> jobs.get(id).inputs.add(rest);
                case "stop" -> jobs.get(id).stop();
                default -> {
                    Job job = new Job(id, rest);
                    jobs.put(id, job);
                    new Thread(() -> run(command, job), "job " + id).start();
                }
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static void run(String command, Job job) {
        try {
            switch (command) {
                case "produce" -> produce(job);
                case "consume", "read" -> consume(job);
                case "share" -> share(job);
                case "transact" -> transact(job);
                case "split" -> split(job);
                default -> administer(command, job);
            }
            job.report("done");
        } catch (Exception error) {
            error.printStackTrace();
            job.report("failed", error);
        }
    }

    private static void produce(Job job) throws Exception {
        try (var producer = new KafkaProducer<>(job.settings(), new StringSerializer(), new StringSerializer())) {
            for (var message = job.inputs.take(); !message.isEmpty(); message = job.inputs.take()) {
                var record = new ProducerRecord<>(job.topic, null, Long.valueOf(message.get(0)), message.get(1), message.get(2));
                record.headers().add("key", record.key().getBytes(UTF_8));
                producer.send(record, (receipt, error) -> {
                    if (error == null) {
                        job.report("acked", receipt.partition(), receipt.offset(), record.value());
                    } else {
                        job.report("failed", error);
                    }
                });
            }
        }
    }

    private static void consume(Job job) throws Exception {
        var settings = job.settings();
        settings.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partition = new TopicPartition(job.topic, 0);
            if (job.options.containsKey("pattern")) {
                consumer.subscribe(new SubscriptionPattern(job.topic));
            } else if (job.options.containsKey("group")) {
                consumer.subscribe(List.of(job.topic));
            } else {
                consumer.assign(List.of(partition));
            }
            if (job.options.containsKey("time")) {
                var offsets = consumer.offsetsForTimes(Map.of(partition, Long.valueOf(job.options.get("time"))));
                consumer.seek(partition, offsets.get(partition).offset());
            }
            while (!job.stopped) {
                for (var it : consumer.poll(Duration.ofMillis(200))) {
                    String header = new String(it.headers().lastHeader("key").value(), UTF_8);
                    job.report("record", it.partition(), it.offset(), it.timestamp(), it.key(), it.value(), header);
                }
            }
        }
    }

    private static void share(Job job) throws Exception {
        var settings = job.settings();
        boolean isExplicit = job.options.containsKey("explicit");
        if (isExplicit) {
            settings.putAll(Map.of("share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit"));
        }
        var renewed = new HashSet<String>();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(job.topic.split(",")));
            while (!job.stopped) {
                for (var it : consumer.poll(Duration.ofMillis(200))) {
                    // The client returns a renewed record again.
                    if (!renewed.contains(it.value())) {
                        String header = new String(it.headers().lastHeader("key").value(), UTF_8);
                        job.report("record", it.partition(), it.offset(), it.timestamp(), it.key(), it.value(), header);
                        job.report("delivery", it.value(), it.deliveryCount().orElseThrow());
                    }
                    if (isExplicit) {
                        consumer.acknowledge(it, switch (it.value().split("-")[0]) {
                            case "release" -> AcknowledgeType.RELEASE;
                            case "reject" -> AcknowledgeType.REJECT;
                            case "renew" -> renewed.add(it.value()) ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
                            default -> AcknowledgeType.ACCEPT;
                        });
                    }
                }
                if (isExplicit) {
                    for (var error : consumer.commitSync().values()) {
                        error.ifPresent(it -> job.report("failed", it));
                    }
                }
            }
            // Closing would release the last records.
            consumer.commitSync();
        }
    }

    private static void transact(Job job) throws Exception {
        try (var producer = new KafkaProducer<>(job.settings(), new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(job.settings(), new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            for (var step = job.inputs.take(); !step.isEmpty(); step = job.inputs.take()) {
                switch (step.get(0)) {
                    case "begin" -> producer.beginTransaction();
                    case "write" -> producer.send(recordOf(step.get(1), step.get(2))).get();
                    case "offset" -> {
                        var offset = new OffsetAndMetadata(Long.parseLong(step.get(1)));
                        var offsets = Map.of(new TopicPartition(job.topic, 0), offset);
                        producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                    }
                    case "commit" -> producer.commitTransaction();
                    case "abort" -> producer.abortTransaction();
                    default -> throw new IllegalArgumentException("unknown step " + step);
                }
                job.report("finished");
            }
        }
    }

    private static void split(Job job) throws Exception {
        var settings = job.settings();
        settings.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "max.poll.records", 20));
        try (var producer = new KafkaProducer<>(job.settings(), new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            producer.initTransactions();
            consumer.subscribe(List.of(job.topic));
            int transactions = 0;
            while (!job.stopped) {
                var records = consumer.poll(Duration.ofMillis(200));
                for (boolean committed = records.isEmpty(); !committed; ) {
                    producer.beginTransaction();
                    for (var record : records) {
                        for (String word : record.value().split(" ")) {
                            producer.send(recordOf(job.options.get("output"), word));
                        }
                    }
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.flush();
                    committed = ++transactions % Integer.parseInt(job.options.get("abort")) != 0;
                    if (committed) {
                        producer.commitTransaction();
                        job.report("finished");
                    } else {
                        producer.abortTransaction();
                    }
                }
            }
        }
    }

    private static ProducerRecord<String, String> recordOf(String topic, String value) {
        var record = new ProducerRecord<>(topic, value, value);
        record.headers().add("key", value.getBytes(UTF_8));
        return record;
    }

    private static void administer(String command, Job job) throws Exception {
        int partitions = Integer.parseInt(job.options.getOrDefault("partitions", "0"));
        var retention = new ConfigEntry("retention.ms", job.options.get("retention"));
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, job.topic);
        try (Admin admin = Admin.create(job.settings())) {
            switch (command) {
                case "create" -> {
                    var topic = new NewTopic(job.topic, Optional.of(partitions), Optional.empty());
                    topic.configs(Map.of(retention.name(), retention.value()));
                    admin.createTopics(List.of(topic)).all().get();
                }
                case "grow" -> admin.createPartitions(Map.of(job.topic, NewPartitions.increaseTo(partitions))).all().get();
                case "configure" -> {
                    var change = new AlterConfigOp(retention, AlterConfigOp.OpType.SET);
                    admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
                }
                case "configure-group" -> {
                    var changes = Stream.of(job.options.get("settings").split(","))
                            .map(it -> new ConfigEntry(it.split("=")[0], it.split("=")[1]))
                            .map(it -> new AlterConfigOp(it, AlterConfigOp.OpType.SET));
                    var group = new ConfigResource(ConfigResource.Type.GROUP, job.topic);
                    admin.incrementalAlterConfigs(Map.of(group, changes.toList())).all().get();
                }
                case "describe" -> {
                    var topic = admin.describeTopics(List.of(job.topic)).allTopicNames().get().get(job.topic);
                    var config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
                    job.report("topic", topic.partitions().size(), config.get(retention.name()).value());
                }
                case "delete" -> admin.deleteTopics(List.of(job.topic)).all().get();
                default -> throw new IllegalArgumentException("unknown command " + command);
            }
        }
    }
}
