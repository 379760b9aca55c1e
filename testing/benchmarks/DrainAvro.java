import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Avro;
import java.io.BufferedOutputStream;
import java.io.DataOutputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;

/**
 * Drains a slot with Debezium Engine as Avro. The arguments and the last line are those of Drain.java.
 *
 * <p>If a file is named, each value is written to it after its length in four bytes.
 */
public final class DrainAvro {
    private static long wanted;
    private static DataOutputStream out;
    private static long first;
    private static long firstAt;
    private static long count;

    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        try (var file = Files.newInputStream(Path.of(arguments[0]))) {
            properties.load(file);
        }
        wanted = Long.parseLong(arguments[1]);
        if (arguments.length > 2) {
            out = new DataOutputStream(new BufferedOutputStream(new FileOutputStream(arguments[2])));
        }
        DebeziumEngine.create(Avro.class)
            .using(properties)
            .using((success, message, error) -> {
                System.err.println(message + ": " + error);
                Runtime.getRuntime().halt(1);
            })
            .notifying(DrainAvro::take)
            .build()
            .run();
    }

    private static void take(
        List<ChangeEvent<byte[], byte[]>> events,
        DebeziumEngine.RecordCommitter<ChangeEvent<byte[], byte[]>> committer
    ) throws InterruptedException {
        for (var event : events) {
            committer.markProcessed(event);
        }
        committer.markBatchFinished();
        if (out != null) {
            write(events);
        }
        count += events.size();
        if (firstAt == 0 && count > 0) {
            first = count;
            firstAt = System.nanoTime();
        }
        if (count >= wanted) {
            System.out.println(first + " " + count + " " + (System.nanoTime() - firstAt));
            System.out.flush();
            Runtime.getRuntime().halt(0);
        }
    }

    private static void write(List<ChangeEvent<byte[], byte[]>> events) {
        try {
            for (var event : events) {
                out.writeInt(event.value().length);
                out.write(event.value());
            }
            out.flush();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
