//! The configuration keys, with their defaults and documentation.

use highwater_cdc::debezium::keys::{Ignored, NO_CONVERTERS, Restricted, SCHEMA_NAMING};
use highwater_cdc::source::keys as shared;
use highwater_connector::{ConfigDef, ConfigKey, Importance, KeyType, keys};

const TOPIC_NAMES: &str =
    "Topics are named prefix.database.schema.table. Rename them with RegexRouter.";
const SQL_LOGIN: &str = "Only SQL Server logins with a password are supported.";

const RESTRICTED: &[Restricted] = &[
    NO_CONVERTERS,
    ("topic.naming.strategy", SCHEMA_NAMING, TOPIC_NAMES),
    ("topic.delimiter", &["."], TOPIC_NAMES),
    ("database.instance", &[], "SQL Server Browser is not used. Set the instance's database.port."),
    ("database.dbname", &[], "This is Debezium 1's name. Use database.names."),
    ("driver.authentication", &["SqlPassword", "NotSpecified"], SQL_LOGIN),
    ("driver.integratedSecurity", &["false"], SQL_LOGIN),
    (
        "provide.transaction.metadata",
        &["false"],
        "The hw header has each change's commit LSN, and the count on a transaction's last record.",
    ),
    (
        "notification.enabled.channels",
        &["log", "jmx"],
        "The log and highwater snapshot NAME --status report the progress of snapshots.",
    ),
    (
        "heartbeat.action.query",
        &[],
        "The capture job advances the position of an idle database. Remove the key.",
    ),
    (
        "sourceinfo.struct.maker",
        &["io.debezium.connector.sqlserver.SqlServerSourceInfoStructMaker"],
        "Java code cannot be loaded. Remove the key.",
    ),
];

const IGNORED: &[Ignored] = &[
    (
        &["schema.history.internal", "schema.history.internal.<setting>", "include.schema.changes"],
        "Ignored: there is no schema history or schema change topic. PREFIX.schema lists the columns.",
    ),
    (
        &[
            "snapshot.isolation.mode",
            "snapshot.locking.mode",
            "snapshot.max.threads",
            "snapshot.fetch.size",
            "incremental.snapshot.option.recompile",
        ],
        "Ignored: one connection reads committed rows in chunks, and locks no table.",
    ),
    (&["data.query.mode"], "Ignored: change tables are always read directly."),
    (
        &["driver.trustStorePassword", "database.ssl.truststore.password"],
        "Ignored: the trust store is a PEM file without a password.",
    ),
    (
        &["driver.applicationName", "database.applicationName"],
        "Ignored: the application name is Highwater.",
    ),
    (
        &["driver.multiSubnetFailover", "database.multiSubnetFailover"],
        "Ignored: all addresses of the host are always tried in parallel.",
    ),
    (TUNING, "Ignored: these keys tune Microsoft's JDBC driver. A login may take 30 s."),
];

/// The keys that affect only the timeouts, retries and buffers of Microsoft's JDBC driver.
pub(super) const TUNING: &[&str] = &[
    "driver.loginTimeout",
    "database.loginTimeout",
    "driver.sendStringParametersAsUnicode",
    "database.sendStringParametersAsUnicode",
    "driver.socketTimeout",
    "driver.queryTimeout",
    "driver.cancelQueryTimeout",
    "driver.connectRetryCount",
    "driver.connectRetryInterval",
    "driver.responseBuffering",
    "driver.selectMethod",
    "driver.packetSize",
];

/// The SQL Server configuration keys that are accepted only with certain values, and the keys that
/// are ignored. The manual lists both groups.
pub const UNIMPLEMENTED_KEYS: (&[Restricted], &[Ignored]) = (RESTRICTED, IGNORED);

pub(super) fn restricted() -> Vec<Restricted> {
    shared::restricted(RESTRICTED, IGNORED)
}

pub(crate) fn definition() -> ConfigDef {
    shared::definition([login_keys(), capture_keys()].concat(), RESTRICTED, IGNORED)
}

fn login_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Boolean, Choice, Int, List, Password, Path, String};
    const ENCRYPT: &[&str] =
        &["", "true", "strict", "false", "disable", "mandatory", "yes", "optional", "no"];
    const INTENTS: &[&str] = &["", "ReadWrite", "ReadOnly"];
    keys! {
        /// Host name or address of the server.
        "database.hostname": String, None, High;
        /// Port of the server.
        "database.port": Int { min: 1, max: 65_535 }, Some("1433"), High;
        /// SQL Server login. Requires SELECT on schema cdc and on the captured tables, and their gating roles.
        "database.user": String, None, High;
        /// Password of the login.
        "database.password": Password, Some(""), High;
        /// Databases to capture, separated by commas. Several require topic.routing=table.
        "database.names": List, None, High;
        /// true: TLS is required. strict: TDS 8.0, which starts with TLS. false: only the login is encrypted,
        /// if the server can, and without verifying it. disable: no TLS. Empty, mandatory and yes: true. optional and no: false.
        "driver.encrypt": Choice(ENCRYPT), Some(""), Medium;
        /// Whether the server's certificate is accepted without verification.
        "driver.trustServerCertificate": Boolean, Some("false"), Medium;
        /// PEM file of CA certificates to trust.
        "driver.trustStore": Path, Some(""), Medium;
        /// The name that the certificate must have, or a wildcard such as *.database.windows.net.
        /// Empty: database.hostname.
        "driver.hostNameInCertificate": String, Some(""), Low;
        /// ReadOnly: an availability group's listener redirects the connection to a readable secondary.
        "driver.applicationIntent": Choice(INTENTS), Some(""), Low;
        /// Older name of driver.encrypt.
        "database.encrypt": Choice(ENCRYPT), Some(""), Low;
        /// Older name of driver.trustServerCertificate.
        "database.trustServerCertificate": Boolean, Some("false"), Low;
        /// Older name of driver.trustStore.
        "database.ssl.truststore": Path, Some(""), Low;
        /// Older name of driver.hostNameInCertificate.
        "database.hostNameInCertificate": String, Some(""), Low;
        /// Older name of driver.applicationIntent.
        "database.applicationIntent": Choice(INTENTS), Some(""), Low;
        /// Maximum time that the server may be silent during a query before the task retries, in
        /// milliseconds. 0: one day.
        "database.query.timeout.ms": Int { min: 0, max: 86_400_000 }, Some("600000"), Low;
        /// The time zone of the server's clock, such as Europe/Berlin, in which commit times are stored.
        /// Empty: the server's present offset from UTC, which is wrong for a backlog across a clock change.
        "database.server.timezone": String, Some(""), Low;
        /// The databases of one task. The connector sets it when it divides database.names among its tasks.
        "task.databases": List, Some(""), Low;
    }
    .into()
}

fn capture_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Boolean, Choice, Int, List};
    const MODES: &[&str] =
        &["initial", "initial_only", "always", "when_needed", "no_data", "schema_only", "recovery"];
    keys! {
        /// Tables to capture, as comma-separated regular expressions. Each is matched case-insensitively
        /// against the entire schema.table name. Empty: all that have a capture instance.
        "table.include.list": List, Some(""), High;
        /// Tables to exclude. Cannot be combined with table.include.list.
        "table.exclude.list": List, Some(""), Medium;
        /// Capture instances that may be read, as comma-separated regular expressions. Each is matched
        /// case-insensitively against the entire name. A table without a matching instance is not captured.
        /// Empty: all.
        "internal.capture.instance.include.list": List, Some(""), Low;
        /// Capture instances that are never read, such as those of other tools. Cannot be combined with
        /// internal.capture.instance.include.list.
        "internal.capture.instance.exclude.list": List, Some(""), Low;
        /// initial: each table is read when it becomes captured. initial_only: the connector stops reading
        /// when that is done. when_needed: as initial, and a cleaned position or a restored database causes a
        /// new snapshot. always: the connector starts over at every start. no_data, and the other values:
        /// tables are read only on request.
        "snapshot.mode": Choice(MODES), Some("initial"), High;
        /// Confirms that row-level security hides no row from the login. Otherwise, a snapshot of a table
        /// with a filter policy is refused.
        "snapshot.row.security.exempt": Boolean, Some("false"), Low;
        /// Whether a trail may resume from Debezium's offset, although it has no records in Debezium's
        /// formats. highwater connector import sets it for a pipeline whose destination writes them.
        "debezium.takeover": Boolean, Some("false"), Low;
        /// The response when a table's changes were lost with its capture instance, or its values changed
        /// without row events. snapshot: the table is read again. warn: the status reports the table as stale.
        /// fail: as warn, but lost changes stop the task. Empty: snapshot, or fail with snapshot.mode no_data
        /// or with transforms.
        "table.change.handling.mode": Choice(&["", "snapshot", "warn", "fail"]), Some(""), Medium;
        /// Pause between two polls of a database without a backlog, in milliseconds.
        "poll.interval.ms": Int { min: 1, max: 3_600_000 }, Some("500"), Low;
        /// The most transactions that one poll reads. 0: 100000.
        "max.iteration.transactions": Int { min: 0, max: 100_000 }, Some("2000"), Low;
        /// The most rows that one query reads from a change table. 0: 5000. All tables share 16 MB.
        "streaming.fetch.size": Int { min: 0, max: 1_000_000 }, Some("0"), Low;
        /// The capture job is reported as stopped if it has not scanned the log for this many milliseconds.
        "capture.stall.timeout.ms": Int { min: 200, max: 604_800_000 }, Some("60000"), Low;
    }
    .into()
}
