import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.storage.Converter;

/**
 * Reads records with one of Apicurio's converters, and writes them again with another instance.
 *
 * <p>Each input line is JSON with the converter's class and options, the topic, whether the data is a
 * key, and the data and headers in hexadecimal. Each output line has the value that was read, and the
 * data and headers that were written, or the converter's error.
 */
public final class Convert {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final HexFormat HEX = HexFormat.of();
    private static final Map<String, Converter> CONVERTERS = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, false, "UTF-8");
        for (String line; (line = in.readLine()) != null; ) {
            try {
                out.println(convert(JSON.readTree(line)));
            } catch (RuntimeException error) {
                error.printStackTrace();
                out.println(JSON.createObjectNode().put("error", error.toString()));
            }
        }
        out.flush();
        System.exit(0);
    }

    private static ObjectNode convert(JsonNode record) throws Exception {
        String topic = record.get("topic").asText();
        var given = new RecordHeaders();
        record.get("headers").fields().forEachRemaining(
            header -> given.add(header.getKey(), HEX.parseHex(header.getValue().asText())));
        var read = converter("reader", record).toConnectData(topic, given, HEX.parseHex(record.get("data").asText()));
        var plain = new JsonConverter();
        plain.configure(Map.of("schemas.enable", false, "replace.null.with.default", false), false);
        ObjectNode result = JSON.createObjectNode();
        result.set("value", JSON.readTree(plain.fromConnectData(topic, read.schema(), read.value())));
        var added = new RecordHeaders();
        byte[] written = converter("writer", record).fromConnectData(topic, added, read.schema(), read.value());
        result.put("data", HEX.formatHex(written));
        ObjectNode headers = result.putObject("headers");
        added.forEach(header -> headers.put(header.key(), HEX.formatHex(header.value())));
        return result;
    }

    private static Converter converter(String use, JsonNode record) throws Exception {
        String name = use + record.get("class") + record.get("is_key") + record.get("options");
        if (!CONVERTERS.containsKey(name)) {
            var converter = (Converter) Class.forName(record.get("class").asText()).getConstructor().newInstance();
            var options = new HashMap<String, Object>();
            record.get("options").fields().forEachRemaining(
                option -> options.put(option.getKey(), option.getValue().asText()));
            converter.configure(options, record.get("is_key").asBoolean());
            CONVERTERS.put(name, converter);
        }
        return CONVERTERS.get(name);
    }
}
