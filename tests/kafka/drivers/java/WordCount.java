import java.util.List;
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Counts the words of the topic "text" into the topic "counts", with one message for each occurrence. The arguments are the
 * servers, the state directory and the processing guarantee.
 */
final class WordCount {
    private WordCount() {}

    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("text")
                .flatMapValues(line -> List.of(line.split("[ -]")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("words"))
                .toStream()
                .mapValues(count -> Long.toString(count))
                .to("counts");
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
                "application.id", "word-count",
                "bootstrap.servers", arguments[0],
                "state.dir", arguments[1],
                "processing.guarantee", arguments[2],
                "statestore.cache.max.bytes", 0,
                "commit.interval.ms", 500,
                // Streams does not leave its group, so a new instance waits for the session of the old one to end.
                "session.timeout.ms", 15_000,
                "default.key.serde", Serdes.StringSerde.class,
                "default.value.serde", Serdes.StringSerde.class)));
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
