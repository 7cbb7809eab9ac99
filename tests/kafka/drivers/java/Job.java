import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Collectors;

/** One running command. */
final class Job {
    private static final Map<String, String> SETTING_OF_OPTION = Map.ofEntries(
            Map.entry("servers", "bootstrap.servers"),
            Map.entry("mechanism", "sasl.mechanism"),
            Map.entry("codec", "compression.type"),
            Map.entry("group", "group.id"),
            Map.entry("instance", "group.instance.id"),
            Map.entry("protocol", "group.protocol"),
            Map.entry("session", "session.timeout.ms"),
            Map.entry("id", "transactional.id"),
            Map.entry("timeout", "transaction.timeout.ms"),
            Map.entry("isolation", "isolation.level"),
            Map.entry("refresh", "metadata.max.age.ms"));

    final Map<String, String> options = new HashMap<>();
    final String topic;
    /** The fields of each input "send" or "step". An empty list ends them. */
    final BlockingQueue<List<String>> inputs = new LinkedBlockingQueue<>();
    volatile boolean stopped;
    private final String id;

    Job(String id, List<String> options) {
        this.id = id;
        for (String option : options) {
            String[] parts = option.split("=", 2);
            this.options.put(parts[0], parts[1]);
        }
        topic = this.options.get("topic");
    }

    void stop() {
        stopped = true;
        inputs.add(List.of());
    }

    void report(Object... fields) {
        String line = Arrays.stream(fields).map(String::valueOf).collect(Collectors.joining("\t"));
        System.out.println(id + "\t" + line.replace('\n', ' '));
    }

    Map<String, Object> settings() throws IOException {
        Map<String, Object> settings = new HashMap<>();
        SETTING_OF_OPTION.forEach((option, name) -> settings.compute(name, (key, unset) -> options.get(option)));
        if ("cooperative".equals(options.get("assignor"))) {
            settings.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor");
        }
        if (options.containsKey("token_url")) {
            String names = "org.apache.kafka.common.security.oauthbearer.";
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", options.get("token_url"));
            settings.put("security.protocol", "SASL_PLAINTEXT");
            // The clients of one process share a login if this text is equal.
            settings.put("sasl.jaas.config", names + "OAuthBearerLoginModule required owner=\"" + options.get("user") + "\";");
            settings.put("sasl.login.callback.handler.class", names + "OAuthBearerLoginCallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", options.get("token_url"));
            settings.put("sasl.oauthbearer.client.credentials.client.id", options.get("user"));
            settings.put("sasl.oauthbearer.client.credentials.client.secret", options.get("password"));
        } else if (options.containsKey("mechanism")) {
            String module = options.get("mechanism").equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            settings.put("security.protocol", "SASL_PLAINTEXT");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";"
                    .formatted(module, options.get("user"), options.get("password")));
        }
        if (options.containsKey("ca")) {
            settings.put("security.protocol", "SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", options.get("ca"));
            settings.put("ssl.keystore.type", "PEM");
            settings.put("ssl.keystore.certificate.chain", Files.readString(Path.of(options.get("cert"))));
            settings.put("ssl.keystore.key", Files.readString(Path.of(options.get("key"))));
        }
        return settings;
    }
}
