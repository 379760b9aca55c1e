"""The configurations and SQL that referee.py gives to both connectors."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest

from testing.peers.debezium.case import SCHEMALESS

UNICODE = "io.debezium.schema.DefaultUnicodeTopicNamingStrategy"
# The values of each column, by its definition. A column is NULL in the rows for which it has no value.
Columns = Mapping[str, Sequence[object]]


@dataclass(frozen=True)
class Case:
    """One pipeline. Its name is its database and its topic prefix. `setup` runs before the snapshot."""

    name: str
    setup: str
    changes: str
    config: Mapping[str, str] = field(default_factory=dict)
    has_gtids: bool = True
    # The first major release of MySQL that can run the SQL.
    release: int = 8

    def topic(self, table: str) -> str:
        """Returns the topic of a table whose name has only ASCII letters and underscores."""
        topic = f"{self.name}.{self.name}.{table}"
        return topic.replace("_", "_u005f") if self.config.get("topic.naming.strategy") == UNICODE else topic


INTEGERS: Columns = {
    "c_boolean BOOLEAN": [0, 1, 2],
    "c_tiny1 TINYINT(1)": [0, 1, -128],
    "c_tiny TINYINT": [-128, 127, 0],
    "c_tiny_u TINYINT UNSIGNED": [0, 255],
    "c_small SMALLINT": [-(2**15), 2**15 - 1],
    "c_small_u SMALLINT UNSIGNED": [0, 2**16 - 1],
    "c_medium MEDIUMINT": [-(2**23), 2**23 - 1],
    "c_medium_u MEDIUMINT UNSIGNED": [0, 2**24 - 1],
    "c_int INT": [-(2**31), 2**31 - 1],
    "c_int_u INT UNSIGNED": [0, 2**32 - 1],
    "c_zerofill INT(5) ZEROFILL": [0, 42],
    "c_big BIGINT": [-(2**63), 2**63 - 1],
    "c_big_u BIGINT UNSIGNED": [0, 2**63 - 1],
}
FRACTIONS: Columns = {
    "c_float FLOAT": [0, 1.5, -0.1, 3.4e38, 1.2345678],
    "c_double DOUBLE": [0, 0.1, -1.7976931348623157e308, 5e-324, 1e7],
    "c_decimal DECIMAL(12,2)": [0, "-0.01", "9999999999.99", "1.28"],
    "c_decimal_u DECIMAL(5,0) UNSIGNED": [0, 99999, 128],
    "c_wide DECIMAL(65,30)": [0, f"-{'9' * 35}.{'9' * 30}", f"0.{'0' * 29}1"],
}
BYTES: Columns = {
    "c_bit1 BIT(1)": [0, 1],
    "c_bit10 BIT(10)": [0, 1, 0x201],
    "c_bit64 BIT(64)": [0, 258, 2**64 - 1],
    "c_binary BINARY(4)": ["''", "x'6100'", "x'00ff10fe'"],
    "c_varbinary VARBINARY(300)": ["''", "x'6100'", "REPEAT(x'ff', 300)"],
    "c_tinyblob TINYBLOB": ["''", "x'00ff'"],
    "c_blob BLOB": ["''", "x'00ff'"],
    "c_longblob LONGBLOB": ["''", "x'00ff'"],
}
TEXTS: Columns = {
    "c_char CHAR(5)": ["''", "'a  '", "'é😀'"],
    "c_varchar VARCHAR(300)": ["''", "'a  '", r"'\"\\\n\t\0é😀'"],
    "c_latin VARCHAR(9) CHARSET latin1": ["''", "'é€'"],
    "c_utf16 VARCHAR(9) CHARSET utf16": ["''", "'é😀'"],
    "c_collated VARCHAR(9) COLLATE utf8mb4_bin": ["''", "'é'"],
    "c_text TEXT": ["''", "'é😀'"],
    "c_longtext LONGTEXT": ["''", "REPEAT('ab', 200)"],
    "c_enum ENUM('a','b c','é')": ["'a'", "'b c'", "'é'", "'invalid'"],
    "c_set SET('a','b','c')": ["''", "'c,a'", "'a,b,c'"],
    "c_json JSON": ["'null'", """'{"b": [1.5], "a": 1}'""", """'"é"'""", "'[]'", "'18446744073709551615'"],
}
TIMES: Columns = {
    "c_year YEAR": [1901, 2155, 2024],
    "c_date DATE": ["'1000-01-01'", "'9999-12-31'", "'1969-12-31'"],
    "c_time TIME": ["'00:00:00'", "'23:59:59'", "'12:00:01'"],
    "c_time3 TIME(3)": ["'00:00:00.001'", "'23:59:59.999'"],
    "c_time6 TIME(6)": ["'00:00:00.000001'", "'23:59:59.999999'"],
    "c_datetime DATETIME": ["'1000-01-01 00:00:00'", "'9999-12-31 23:59:59'", "'1969-12-31 23:59:59'"],
    "c_datetime3 DATETIME(3)": ["'1969-12-31 23:59:59.999'", "'2020-01-02 03:04:05.5'"],
    "c_datetime6 DATETIME(6)": ["'1969-12-31 23:59:59.999999'", "'9999-12-31 23:59:59.999999'"],
    "c_timestamp TIMESTAMP": ["'1970-01-01 00:00:01'", "'2038-01-19 03:14:07'"],
    "c_timestamp3 TIMESTAMP(3)": ["'2020-01-02 03:04:05.5'", "'2020-01-02 03:04:05'", "'2020-01-02 03:04:05.123'"],
    "c_timestamp6 TIMESTAMP(6)": ["'2020-01-02 03:04:05.000001'", "'2020-01-02 03:04:05.12'"],
}
# With time.precision.mode=connect, Debezium accepts only times of day.
DURATIONS: Columns = {
    "c_time TIME": ["'-838:59:59'", "'838:59:59'", "'-00:00:01'"],
    "c_time2 TIME(2)": ["'-01:02:03.45'", "'-00:00:00.01'"],
    "c_time6 TIME(6)": ["'-01:02:03.000004'", "'100:00:00.5'"],
}
ZEROS: Columns = {
    "c_year YEAR": [0],
    "c_date DATE": ["'0000-00-00'", "'2020-00-00'", "'2020-01-00'"],
    "c_datetime DATETIME": ["'0000-00-00'", "'2020-01-00 01:02:03'"],
    "c_timestamp TIMESTAMP": ["'0000-00-00'"],
    "r_date DATE NOT NULL": ["'0000-00-00'"] * 4,
    "r_datetime DATETIME(6) NOT NULL": ["'0000-00-00'"] * 4,
    "r_timestamp TIMESTAMP NOT NULL": ["'0000-00-00'"] * 4,
}
SHAPES: Columns = {
    "c_point POINT": ["POINT(1.5, -2)", "ST_GeomFromText('POINT(10 20)', 4326)"],
    "c_geometry GEOMETRY": ["POINT(0, 0)", "ST_GeomFromText('LINESTRING(0 0, 1 1)', 3857)"],
    "c_polygon POLYGON": ["ST_GeomFromText('POLYGON((0 0, 1 0, 1 1, 0 0))')"],
}
VECTORS: Columns = {
    "c_vector VECTOR(3)": ["STRING_TO_VECTOR('[1.5, -2, 0.1]')", "STRING_TO_VECTOR('[1, 2]')"],
    "c_after VARCHAR(9) CHARSET latin1": ["'é'"],
}
DEFAULTS: Columns = {
    f"c_{name} {definition}": ["DEFAULT"]
    for name, definition in {
        "nullable": "INT DEFAULT 7",
        "boolean": "BOOLEAN NOT NULL DEFAULT TRUE",
        "int": "INT NOT NULL DEFAULT -7",
        "big_u": "BIGINT UNSIGNED NOT NULL DEFAULT 7",
        "float": "FLOAT NOT NULL DEFAULT 1.5",
        "double": "DOUBLE NOT NULL DEFAULT 0.1",
        "decimal": "DECIMAL(6,2) NOT NULL DEFAULT 1.5",
        "bit1": "BIT(1) NOT NULL DEFAULT b'1'",
        "bit10": "BIT(10) NOT NULL DEFAULT b'1000000010'",
        "varbinary": "VARBINARY(4) NOT NULL DEFAULT 'ab'",
        "varchar": "VARCHAR(9) NOT NULL DEFAULT 'it''s é'",
        "empty": "VARCHAR(9) NOT NULL DEFAULT ''",
        "enum": "ENUM('a','b') NOT NULL DEFAULT 'b'",
        "set": "SET('a','b') NOT NULL DEFAULT 'a,b'",
        "year": "YEAR NOT NULL DEFAULT 2020",
        "date": "DATE NOT NULL DEFAULT '2020-01-02'",
        "zero": "DATE NOT NULL DEFAULT '0000-00-00'",
        "time": "TIME NOT NULL DEFAULT '01:02:03'",
        "datetime": "DATETIME(6) NOT NULL DEFAULT '2020-01-02 03:04:05.000006'",
        "timestamp": "TIMESTAMP NOT NULL DEFAULT '2020-01-02 03:04:05'",
        "now": "TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP",
        "now_datetime": "DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP",
        "expression": "INT NOT NULL DEFAULT (1 + 1)",
    }.items()
}
KEYS = """
    CREATE TABLE typed_key (b BIGINT UNSIGNED, s VARCHAR(9), d DECIMAL(6,2), x VARBINARY(4), t DATETIME(6), day DATE,
        PRIMARY KEY (s, b, d, x, t, day));
    INSERT INTO typed_key VALUES (1, 'é"', 1.5, x'00ff', '2020-01-02 03:04:05.5', '2020-01-02');"""
TABLES = {"integers": INTEGERS, "fractions": FRACTIONS, "bytes": BYTES, "texts": TEXTS, "times": TIMES}
TABLES |= {"zeros": ZEROS, "shapes": SHAPES, "defaults": DEFAULTS}
# In the default mode, Debezium makes these values negative and Highwater stops.
UNSIGNED = {"unsigned_big": {"c_big_u BIGINT UNSIGNED": [2**63, 2**64 - 1]}}
MODES = {
    "decimal.handling.mode": "string",
    "time.precision.mode": "connect",
    "binary.handling.mode": "hex",
    "bigint.unsigned.handling.mode": "precise",
}


def values_case(name: str, tables: Mapping[str, Columns], config: Mapping[str, str], release: int = 8) -> Case:
    """Returns a case that has the same rows in the snapshot and in the stream. Each table ends with a row of NULLs."""
    setup, changes = KEYS, "UPDATE typed_key SET b = 2;"
    for table, columns in tables.items():
        rows = [*zip_longest(*columns.values(), fillvalue="NULL")]
        rows.append(tuple("DEFAULT" if "NOT NULL" in column else "NULL" for column in columns))
        values = ", ".join(f"(NULL, {', '.join(map(str, row))})" for row in rows)
        insert = f"INSERT INTO {table} VALUES {values};"
        setup += f"CREATE TABLE {table} (id INT AUTO_INCREMENT PRIMARY KEY, {', '.join(columns)}); {insert}"
        changes += insert
    return Case(name, setup, changes, {"include.schema.changes": "false", **config}, release=release)


SETUP = """
    CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(20));
    CREATE TABLE keyless (n INT, note VARCHAR(20));
    CREATE TABLE unique_key (n INT NOT NULL UNIQUE, note VARCHAR(20));
    CREATE TABLE hidden (id INT PRIMARY KEY, secret INT INVISIBLE, note VARCHAR(20), twice INT AS (id * 2));
    SET sql_generate_invisible_primary_key = ON;
    CREATE TABLE generated_key (note VARCHAR(20));
    INSERT INTO orders VALUES (1, 'a'), (2, 'b');
    INSERT INTO keyless VALUES (1, 'a');
    INSERT INTO unique_key VALUES (1, 'a');
    INSERT INTO hidden (id, secret, note) VALUES (1, 7, 'a');
    INSERT INTO generated_key VALUES ('a');"""
CHANGES = """
    INSERT INTO orders VALUES (3, 'c'), (4, NULL);
    UPDATE orders SET note = 'changed' WHERE id < 3;
    UPDATE orders SET id = 10 WHERE id = 1;
    DELETE FROM orders WHERE id = 2;
    BEGIN;
    UPDATE keyless SET note = 'b';
    DELETE FROM keyless;
    UPDATE unique_key SET note = 'b';
    UPDATE hidden SET secret = 8;
    INSERT INTO generated_key VALUES ('b');
    COMMIT;
    ALTER TABLE orders ADD COLUMN added INT NOT NULL DEFAULT 5 AFTER id;
    INSERT INTO orders VALUES (5, 6, 'e');
    CREATE TABLE created (id INT PRIMARY KEY);
    INSERT INTO created VALUES (1);
    DROP TABLE created;
    TRUNCATE orders;"""
LOG_SETUP = """
    CREATE TABLE compressed (id INT PRIMARY KEY, note TEXT);
    CREATE TABLE tagged (id INT PRIMARY KEY);
    CREATE TABLE partial (id INT PRIMARY KEY, doc JSON);
    CREATE TABLE rolled_back (id INT PRIMARY KEY);
    CREATE TABLE truncated (id INT PRIMARY KEY);
    CREATE TABLE zzz_empty (id INT PRIMARY KEY);
    INSERT INTO partial VALUES (1, JSON_ARRAY(REPEAT('a', 200)));"""
LOG_CHANGES = """
    SET binlog_transaction_compression = ON;
    BEGIN;
    INSERT INTO compressed VALUES (1, REPEAT('a', 500)), (2, REPEAT('b', 500));
    UPDATE compressed SET note = 'c';
    COMMIT;
    SET binlog_transaction_compression = OFF, binlog_row_value_options = PARTIAL_JSON;
    UPDATE partial SET doc = JSON_REPLACE(doc, '$[0]', 'b');
    XA START 'x'; INSERT INTO rolled_back VALUES (1); XA END 'x'; XA PREPARE 'x'; XA ROLLBACK 'x';
    TRUNCATE truncated;
    /*!80300 SET gtid_next = 'AUTOMATIC:etl' */;
    INSERT INTO tagged VALUES (1);"""
# The ids follow the order of the log. referee.py hands over the offset of each of these rows.
TAKEOVER_SETUP = "CREATE TABLE counted (id INT PRIMARY KEY); INSERT INTO counted VALUES (1);"
TAKEOVER_CHANGES = """
    INSERT INTO counted VALUES (2);
    BEGIN; INSERT INTO counted VALUES (3), (4); INSERT INTO counted VALUES (5); COMMIT;
    FLUSH BINARY LOGS;
    SET binlog_transaction_compression = ON;
    BEGIN; INSERT INTO counted VALUES (6); INSERT INTO counted VALUES (7); COMMIT;
    SET binlog_transaction_compression = OFF;
    INSERT INTO counted VALUES (8);"""
NO_DDL = {"include.schema.changes": "false"}
METADATA = NO_DDL | {"provide.transaction.metadata": "true"}
CONVERTED: Columns = {
    "c_boolean BOOLEAN": [0, 1, 2],
    "c_tiny1 TINYINT(1) NOT NULL DEFAULT 1": [0, 1, 7],
    "c_tiny TINYINT": [0, 5, 1],
    "c_tiny_u TINYINT UNSIGNED": [0, 255],
    "c_flag TINYINT(1)": [0, 1, -3],
    "c_real REAL": [1.5, -0.1],
    "c_float FLOAT": [1.5],
    "c_text VARCHAR(9) CHARSET utf8mb4": ["'é'"],
}
BUILT_IN = "io.debezium.connector.binlog.converters."
CONVERTERS = {
    "converters": "sink,flags,wide",
    "sink.type": BUILT_IN + "JdbcSinkDataTypesConverter",
    "sink.selector.boolean": ".*c_flag",
    "sink.selector.real": ".*c_real,.*c_float",
    "sink.selector.string": ".*c_text",
    "flags.type": BUILT_IN + "TinyIntOneToBooleanConverter",
    "wide.type": "io.debezium.connector.mysql.converters.TinyIntOneToBooleanConverter",
    "wide.selector": ".*c_tiny_u",
    "wide.length.checker": "false",
}
BY_TYPE = {"datatype.propagate.source.type": ".+[.]varchar,.+[.]DECIMAL", "column.truncate.to.2.chars": ".*c_latin"}
UNCHANGED_SETUP = """
    CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(20), seen INT, secret TEXT);
    INSERT INTO orders VALUES (1, 'a', 0, 'x'), (2, NULL, 0, 'x');"""
UNCHANGED_CHANGES = """
    UPDATE orders SET seen = 1;
    UPDATE orders SET secret = 'y';
    UPDATE orders SET note = 'a', seen = 2;
    UPDATE orders SET id = 3 WHERE id = 1;"""
UNCHANGED = NO_DDL | {
    "skip.messages.without.change": "true",
    "column.exclude.list": ".*seen",
    "column.mask.with.3.chars": ".*secret",
}
UNICODE_SETUP = "CREATE TABLE `ü_$ж中` (id INT PRIMARY KEY); INSERT INTO `ü_$ж中` VALUES (1);"
DRIVER = {"driver.connectTimeout": "60000", "driver.characterEncoding": "UTF-8", "driver.tcpKeepAlive": "true"}

CASES = [
    values_case("types", TABLES | {"durations": DURATIONS}, {}),
    values_case("schemaless", TABLES | {"durations": DURATIONS}, SCHEMALESS),
    values_case("modes", TABLES | UNSIGNED, MODES),
    values_case("big_precise", UNSIGNED, {"bigint.unsigned.handling.mode": "precise"}),
    values_case("vectors", {"vectors": VECTORS}, {}, release=9),
    values_case("converters", {"converted": CONVERTED}, CONVERTERS),
    values_case("column_types", TABLES, {"column.propagate.source.type": ".*"}),
    values_case("data_types", {"texts": TEXTS, "fractions": FRACTIONS}, BY_TYPE | DRIVER),
    Case("unchanged", UNCHANGED_SETUP, UNCHANGED_CHANGES, UNCHANGED),
    Case("unicode", UNICODE_SETUP, "INSERT INTO `ü_$ж中` VALUES (2);", NO_DDL | {"topic.naming.strategy": UNICODE}),
    Case("changes", SETUP, CHANGES),
    Case("metadata", SETUP, CHANGES, METADATA),
    Case("metadata_by_file", SETUP, CHANGES, METADATA, has_gtids=False),
    Case("events", LOG_SETUP, LOG_CHANGES, NO_DDL | {"skipped.operations": "none"}),
    Case("takeover", TAKEOVER_SETUP, TAKEOVER_CHANGES, NO_DDL),
    Case("takeover_by_file", TAKEOVER_SETUP, TAKEOVER_CHANGES, NO_DDL, has_gtids=False),
]
