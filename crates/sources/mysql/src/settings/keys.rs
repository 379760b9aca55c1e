//! The configuration keys, with their defaults and documentation.

use highwater_cdc::columns::type_rules::{BINLOG_CONVERTERS, converter_keys};
use highwater_cdc::debezium::driver::Alias;
use highwater_cdc::debezium::keys::{Ignored, Restricted};
use highwater_cdc::source;
use highwater_connector::{ConfigDef, ConfigKey, Importance, KeyType, keys};
use highwater_database::IAM_KEYS;

const JAVA: &str = "Java code cannot be loaded. Remove the key.";
const WHOLE_SETS: &str =
    "Every transaction of the server is read. Select tables with the include lists.";

const RESTRICTED: &[Restricted] = &[
    (
        "topic.naming.strategy",
        &[
            "io.debezium.schema.DefaultTopicNamingStrategy",
            "io.debezium.schema.DefaultUnicodeTopicNamingStrategy",
        ],
        "Topics are named prefix.database.table. Rename them with RegexRouter.",
    ),
    (
        "snapshot.locking.mode",
        &["minimal", "minimal_percona", "minimal_percona_no_table_locks", "none"],
        "Snapshots never hold a lock while they read. Remove the key.",
    ),
    (
        "inconsistent.schema.handling.mode",
        &["fail"],
        "Use table.change.handling.mode for rows whose columns are unknown.",
    ),
    (
        "event.deserialization.failure.handling.mode",
        &["fail"],
        "An event that cannot be decoded stops the task, because it may hold rows.",
    ),
    ("gtid.source.includes", &[], WHOLE_SETS),
    ("gtid.source.excludes", &[], WHOLE_SETS),
    (
        "gtid.ignore.on.recovery",
        &["false"],
        "GTIDs are used only if the file position cannot be. Remove the key.",
    ),
    (
        "sourceinfo.struct.maker",
        &[
            "io.debezium.connector.mysql.MySqlSourceInfoStructMaker",
            "io.debezium.connector.mariadb.MariaDbSourceInfoStructMaker",
        ],
        JAVA,
    ),
    ("database.whitelist", &[], "This is Debezium 1's name. Use database.include.list."),
    ("database.blacklist", &[], "This is Debezium 1's name. Use database.exclude.list."),
    ("database.useSSL", &["false"], "Use database.ssl.mode."),
    ("driver.useSSL", &["false"], "Use database.ssl.mode."),
    ("driver.requireSSL", &["false"], "Use database.ssl.mode."),
    ("driver.verifyServerCertificate", &["false"], "Use database.ssl.mode."),
];

const IGNORED: &[Ignored] = &[
    (
        &[
            "schema.history.internal",
            "schema.history.internal.<setting>",
            "database.history",
            "database.history.<setting>",
        ],
        "Ignored: there is no schema history. Columns come from the binary log and the dictionary.",
    ),
    (
        &[
            "connect.keep.alive",
            "connect.keep.alive.interval.ms",
            "use.nongraceful.disconnect",
            "database.query.timeout.ms",
            "binlog.net.read.timeout",
            "binlog.net.write.timeout",
        ],
        "Ignored: database.answer.timeout.ms limits how long a connection may be silent.",
    ),
    (
        &["binlog.buffer.size"],
        "Ignored: rows that were rolled back are never delivered, whatever their number.",
    ),
    (
        &["snapshot.fetch.size", "min.row.count.to.stream.results"],
        "Ignored: a snapshot is read in chunks of incremental.snapshot.chunk.size.",
    ),
    (
        &[
            "database.connectionTimeZone",
            "database.serverTimezone",
            "driver.connectionTimeZone",
            "driver.serverTimezone",
            "driver.forceConnectionTimeZoneToSession",
            "driver.preserveInstants",
        ],
        "Ignored: a TIMESTAMP is always read in UTC.",
    ),
    (
        &["driver.useUnicode", "driver.characterEncoding", "driver.characterSetResults"],
        "Ignored: text is read in its column's character set, and delivered in UTF-8.",
    ),
    (
        &["driver.tinyInt1isBit", "driver.yearIsDateType", "driver.zeroDateTimeBehavior"],
        "Ignored: snapshots deliver values in the same form as the binary log does.",
    ),
    (
        &[
            "driver.autoReconnect",
            "driver.tcpKeepAlive",
            "driver.useCompression",
            "driver.useCursorFetch",
            "driver.defaultFetchSize",
            "driver.cachePrepStmts",
            "driver.useServerPrepStmts",
        ],
        "Ignored: it tunes the JDBC driver.",
    ),
    (&["enable.time.adjuster"], "Ignored: years below 100 are delivered as they are stored."),
    (
        &[
            "database.allowPublicKeyRetrieval",
            "driver.allowPublicKeyRetrieval",
            "database.jdbc.driver",
            "database.protocol",
            "connector.adapter",
        ],
        "Ignored: there is no JDBC driver, and the kind of server is detected.",
    ),
    (
        &["database.ssl.keystore.password", "database.ssl.truststore.password"],
        "Ignored: the stores are PEM files without a password.",
    ),
    (&["gtid.source.filter.dml.events"], "Ignored: no transaction is filtered by its GTID."),
    (&["database.dbname"], "Ignored: select databases with database.include.list."),
];

/// The MySQL and MariaDB configuration keys that are accepted only with certain values, and the
/// keys that are ignored. The manual lists both groups.
pub const UNIMPLEMENTED_KEYS: (&[Restricted], &[Ignored]) = (RESTRICTED, IGNORED);

pub(super) fn restricted() -> Vec<Restricted> {
    source::keys::restricted(RESTRICTED, IGNORED)
}

pub(crate) fn definition() -> ConfigDef {
    let driver = super::driver::ALIASES.iter().map(Alias::key).collect();
    let own = [
        login_keys(),
        IAM_KEYS.to_vec(),
        driver,
        capture_keys(),
        converter_keys(BINLOG_CONVERTERS),
    ];
    source::keys::definition(own.concat(), RESTRICTED, IGNORED)
}

fn login_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Choice, Int, Password, Path, String};
    const SSL_MODES: &[&str] = &[
        "disabled",
        "preferred",
        "required",
        "verify_ca",
        "verify_identity",
        "disable",
        "trust",
        "verify-ca",
        "verify-full",
    ];
    keys! {
        /// Host name or address of the server.
        /// A value that begins with / is the path of its Unix socket.
        /// Of a list of NAME[:PORT] with commas, the first server that is not read-only is used.
        "database.hostname": String, None, High;
        /// Port of the server.
        "database.port": Int { min: 1, max: 65_535 }, Some("3306"), High;
        /// Database user. Requires REPLICATION SLAVE, REPLICATION CLIENT, and SELECT on the captured tables.
        "database.user": String, None, High;
        /// Password of the user.
        "database.password": Password, Some(""), High;
        /// The id under which the connector reads the binary log. It must differ from the id of the server and
        /// of its other readers. 0: a random id at each start.
        "database.server.id": Int { min: 0, max: 4_294_967_295 }, Some("0"), Low;
        /// disabled: no TLS. preferred: TLS if the server offers it. required: TLS without verifying the server.
        /// verify_ca: the certificate must be signed by a trusted CA. verify_identity: it must also name
        /// database.hostname. The other four values are MariaDB's names of these modes.
        "database.ssl.mode": Choice(SSL_MODES), Some("preferred"), Medium;
        /// PEM file of trusted CA certificates, for the two verifying modes. Empty: those of the operating system.
        "database.ssl.truststore": Path, Some(""), Medium;
        /// PEM file with the client's certificate chain and its unencrypted key.
        "database.ssl.keystore": Path, Some(""), Medium;
        /// PEM file with the client's unencrypted key, if database.ssl.keystore has only certificates.
        "database.ssl.key": Path, Some(""), Low;
        /// Time limit for connecting and logging in, in milliseconds.
        "connect.timeout.ms": Int { min: 100, max: 2_147_483_647 }, Some("30000"), Low;
        /// Maximum time that the server may be silent before the task retries, in milliseconds.
        "database.answer.timeout.ms": Int { min: 2_000, max: 86_400_000 }, Some("120000"), Low;
    }
    .into()
}

fn capture_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Boolean, Choice, Int, List};
    const MODES: &[&str] = &[
        "initial",
        "initial_only",
        "always",
        "when_needed",
        "no_data",
        "never",
        "schema_only",
        "recovery",
        "schema_only_recovery",
    ];
    keys! {
        /// Databases to capture, as comma-separated regular expressions. Each is matched case-insensitively
        /// against the entire name. Empty: all but the server's own.
        "database.include.list": List, Some(""), High;
        /// Databases to exclude. Cannot be combined with database.include.list.
        "database.exclude.list": List, Some(""), Medium;
        /// Tables to capture, in the same format, matched against database.table. Empty: all but the work
        /// tables of gh-ost and pt-online-schema-change.
        "table.include.list": List, Some(""), High;
        /// Tables to exclude. Cannot be combined with table.include.list.
        "table.exclude.list": List, Some(""), Medium;
        /// initial: each table is read when it becomes captured. initial_only: the connector stops reading
        /// when that is done. when_needed: as initial, and a purged or reset binary log causes a new snapshot.
        /// always: as when_needed, and the tables are read at every start. no_data, and the other values:
        /// tables are read only on request.
        "snapshot.mode": Choice(MODES), Some("initial"), High;
        /// Connections that read consecutive chunks of a table in parallel. 0 counts as 1, and more than 32
        /// as 32. A direct copy uses 2 to 8.
        "snapshot.max.threads": Int { min: 0, max: 2_147_483_647 }, Some("1"), Medium;
        /// The SQL and Iceberg sinks that receive the first snapshot of a new trail directly, if they
        /// run on the same server, separated by commas. The trail gets a gap record instead of each
        /// such table's rows. Empty: all rows go to the trail.
        "snapshot.direct.sink": KeyType::String, Some(""), Medium;
        /// The response when a table changes without rows that can be delivered. snapshot: the table is read
        /// again. warn: the status reports the table as stale. fail: the task stops. Empty: snapshot, or warn
        /// with snapshot.mode no_data or with transforms; but a write in statement format stops the task.
        "table.change.handling.mode": Choice(&["", "snapshot", "warn", "fail"]), Some(""), Medium;
        /// long: BIGINT UNSIGNED is a number. Its schema is int64, so a value above 2^63 - 1 stops a task with
        /// transforms or Avro, and overflows in Java consumers of JSON. precise: it is a decimal.
        "bigint.unsigned.handling.mode": Choice(&["long", "precise"]), Some("long"), Low;
        /// Whether DDL on captured tables goes to the topic named topic.prefix, when each table has its own
        /// topic. A trail always has it.
        "include.schema.changes": Boolean, Some("false"), Low;
        /// Whether a ddl record carries the constant default of a new column. The table is then not read
        /// again if the trail's only readers are SQL sinks with schema.evolution=follow. A Kafka client
        /// without a consumer group is not seen, and gets a gap record.
        "consumers.apply.defaults": Boolean, Some("false"), Low;
        /// Whether a trail also gets the changes of rows that the first snapshot has yet to read.
        /// Otherwise the snapshot's rows contain them. Set it before the first start.
        "consumers.need.events": Boolean, Some("false"), Low;
        /// Whether a trail may resume from Debezium's offset, although it has no records in Debezium's
        /// formats. highwater connector import sets it for a pipeline whose destination writes them.
        "debezium.takeover": Boolean, Some("false"), Low;
        /// Whether the three tables highwater_* of a SQL sink are captured. A cut-over that moves the
        /// source sets false.
        "bookkeeping.tables.enabled": Boolean, Some("true"), Low;
        /// Set by highwater pipeline cutover for the first start in the new database, which then reads no
        /// table and keeps the ids of tables and columns. Do not set it yourself.
        "cutover.handover": KeyType::String, Some(""), Low;
        /// Whether source.query holds the statement of each change. Needs binlog_rows_query_log_events or
        /// binlog_annotate_row_events, and cannot be combined with rules for columns.
        "include.query": Boolean, Some("false"), Low;
        /// Whether gaps in MariaDB's GTID sequence numbers are normal, because an upstream server filters
        /// transactions. If false, a gap marks the tables as stale.
        "gtid.gaps.expected": Boolean, Some("false"), Low;
    }
    .into()
}
