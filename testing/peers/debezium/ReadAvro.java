import io.apicurio.registry.serde.avro.AvroKafkaDeserializer;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.HexFormat;
import java.util.Map;
import org.apache.avro.generic.GenericContainer;

/**
 * Reads Avro records with Apicurio's deserializer. The argument is the registry's URL.
 *
 * <p>Each input line is a record in hexadecimal. Each output line is JSON with the record's schema and
 * data, or with the deserializer's error.
 */
public final class ReadAvro {
    public static void main(String[] arguments) throws Exception {
        var deserializer = new AvroKafkaDeserializer<GenericContainer>();
        deserializer.configure(Map.of(
            "apicurio.registry.url", arguments[0],
            "apicurio.registry.as-confluent", "true",
            "apicurio.registry.headers.enabled", "false"), false);
        var in = new BufferedReader(new InputStreamReader(System.in));
        var out = new PrintStream(System.out, false, "UTF-8");
        for (String line; (line = in.readLine()) != null; ) {
            try {
                var record = deserializer.deserialize("topic", HexFormat.of().parseHex(line));
                out.println("{\"schema\":" + record.getSchema() + ",\"payload\":" + record + "}");
            } catch (RuntimeException error) {
                out.println("{\"unreadable\":\"" + error.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ") + "\"}");
            }
        }
        out.flush();
        System.exit(0);
    }
}
