import io.debezium.config.Configuration;
import io.debezium.connector.oracle.OracleConnection;
import io.debezium.connector.oracle.OracleConnectorConfig;
import io.debezium.connector.oracle.logminer.parser.LogMinerDmlEntry;
import io.debezium.connector.oracle.logminer.parser.LogMinerDmlParser;
import io.debezium.jdbc.JdbcConfiguration;
import io.debezium.relational.Column;
import io.debezium.relational.CustomConverterRegistry;
import io.debezium.relational.DefaultValueConverter;
import io.debezium.relational.Table;
import io.debezium.relational.TableId;
import io.debezium.relational.TableSchema;
import io.debezium.relational.TableSchemaBuilder;
import io.debezium.schema.SchemaTopicNamingStrategy;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Types;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.util.Base64;
import java.util.List;
import java.util.StringJoiner;
import oracle.jdbc.OracleTypes;
import oracle.sql.CharacterSet;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Struct;

/**
 * What a statement costs Debezium's connector for Oracle: its parser, and its parser with the conversion of both rows
 * into values as its emitter asks for it. Its settings are the defaults. No database takes part.
 *
 * <p>The argument is a file of statements. Answers each line of the input: {@code parse} and {@code values} with the
 * number of statements and the nanoseconds of CPU that this thread has had for them, without the collector's and the
 * compiler's; {@code dump} prints the rows before and after.
 */
public final class Decode {
    private final OracleConnectorConfig config;
    private final LogMinerDmlParser parser;
    private final Table table;
    private final TableSchema schema;
    private final List<String> statements;
    private final ThreadMXBean threads = ManagementFactory.getThreadMXBean();
    /** Keeps what is made from being left out by the compiler. */
    private Object sink;

    private Decode(List<String> statements) {
        this.statements = statements;
        config = new OracleConnectorConfig(Configuration.create()
            .with("topic.prefix", "bench")
            .with("database.dbname", "BENCH")
            .build());
        parser = new LogMinerDmlParser(config);
        table = table();
        var converters = config.getAdapter().getValueConverter(config, new NoConnection());
        var builder = new TableSchemaBuilder(
            converters,
            DefaultValueConverter.passthrough(),
            config.schemaNameAdjuster(),
            new CustomConverterRegistry(List.of()),
            config.getSourceInfoStructMaker().schema(),
            config.getFieldNamer(),
            false,
            config.getEventConvertingFailureHandlingMode());
        schema = builder.create(SchemaTopicNamingStrategy.create(config), table, null, null, config.getKeyMapper());
    }

    /** Answers what converters ask of a connection before there is any row. */
    private static final class NoConnection extends OracleConnection {
        NoConnection() {
            super(JdbcConfiguration.empty(), true);
        }

        @Override
        public CharacterSet getNationalCharacterSet() {
            return CharacterSet.make(CharacterSet.AL16UTF16_CHARSET);
        }

        @Override
        public CharacterSet getDatabaseCharacterSet() {
            return CharacterSet.make(CharacterSet.AL32UTF8_CHARSET);
        }
    }

    private static Table table() {
        return Table.editor()
            .tableId(new TableId("BENCH", "SHOP", "ORDERS"))
            .addColumn(column("ID", "NUMBER", Types.NUMERIC, 10, 0).optional(false).create())
            .addColumn(column("CUSTOMER", "NUMBER", Types.NUMERIC, 10, 0).optional(false).create())
            .addColumn(column("STATE", "VARCHAR2", Types.VARCHAR, 12, null).optional(false).create())
            .addColumn(column("NAME", "VARCHAR2", Types.VARCHAR, 40, null).optional(false).create())
            .addColumn(column("NOTE", "VARCHAR2", Types.VARCHAR, 200, null).optional(true).create())
            .addColumn(column("QUANTITY", "NUMBER", Types.NUMERIC, 5, 0).optional(false).create())
            .addColumn(column("PRICE", "NUMBER", Types.NUMERIC, 10, 2).optional(false).create())
            .addColumn(column("PLACED", "DATE", Types.TIMESTAMP, 0, null).optional(false).create())
            .addColumn(column("CHANGED", "TIMESTAMP(6)", Types.TIMESTAMP, 6, null).optional(false).create())
            .addColumn(column("TOKEN", "RAW", OracleTypes.RAW, 8, null).optional(false).create())
            .setPrimaryKeyNames("ID")
            .create();
    }

    private static io.debezium.relational.ColumnEditor column(
        String name, String type, int jdbcType, int length, Integer scale
    ) {
        return Column.editor().name(name).type(type).jdbcType(jdbcType).nativeType(jdbcType).length(length).scale(scale);
    }

    public static void main(String[] arguments) throws Exception {
        Decode decode = new Decode(Files.readAllLines(Path.of(arguments[0])));
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            long began = decode.threads.getCurrentThreadCpuTime();
            switch (line) {
                case "parse" -> decode.parse();
                case "values" -> decode.values();
                case "dump" -> decode.dump(out);
                default -> throw new IllegalArgumentException(line);
            }
            out.println(decode.statements.size() + " " + (decode.threads.getCurrentThreadCpuTime() - began));
            out.flush();
        }
    }

    private void parse() {
        for (String sql : statements) {
            sink = parser.parse(sql, table);
        }
    }

    private void values() {
        for (String sql : statements) {
            LogMinerDmlEntry entry = parser.parse(sql, table);
            Object[] before = entry.getOldValues();
            Object[] after = entry.getNewValues();
            switch (entry.getEventType()) {
                case INSERT -> sink = schema.valueFromColumnData(after);
                case UPDATE -> {
                    sink = schema.valueFromColumnData(after);
                    sink = schema.valueFromColumnData(before);
                }
                case DELETE -> sink = schema.valueFromColumnData(before);
                default -> throw new IllegalStateException(sql);
            }
        }
    }

    /** Prints rows in Highwater's form of them, so that both can be compared as text. */
    private void dump(PrintStream out) {
        for (String sql : statements) {
            LogMinerDmlEntry entry = parser.parse(sql, table);
            out.println(row(entry.getOldValues()) + " " + row(entry.getNewValues()));
        }
    }

    private String row(Object[] columns) {
        if (columns.length == 0 || columns[0] == null) {
            return "null";
        }
        Struct values = schema.valueFromColumnData(columns);
        StringJoiner row = new StringJoiner(",", "{", "}");
        for (Field field : values.schema().fields()) {
            row.add('"' + field.name() + "\":" + text(field, values.get(field)));
        }
        return row.toString();
    }

    private static String text(Field field, Object value) {
        if (value == null) {
            return "null";
        }
        String kind = field.schema().name();
        if ("io.debezium.time.Timestamp".equals(kind)) {
            return '"' + moment((Long) value * 1000) + '"';
        }
        if ("io.debezium.time.MicroTimestamp".equals(kind)) {
            return '"' + moment((Long) value) + '"';
        }
        if (value instanceof BigDecimal number) {
            return '"' + number.stripTrailingZeros().toPlainString() + '"';
        }
        if (value instanceof ByteBuffer bytes) {
            return '"' + Base64.getEncoder().encodeToString(bytes.array()) + '"';
        }
        return value instanceof String text ? '"' + text + '"' : value.toString();
    }

    private static String moment(long micros) {
        long seconds = Math.floorDiv(micros, 1_000_000);
        long fraction = Math.floorMod(micros, 1_000_000);
        String text = LocalDateTime.ofEpochSecond(seconds, 0, ZoneOffset.UTC).toString().replace('T', ' ');
        text = text.length() == 16 ? text + ":00" : text;
        return fraction == 0 ? text : text + String.format(".%06d", fraction).replaceAll("0+$", "");
    }
}
