//! The configuration keys, with their defaults and documentation.

use highwater_connector::{ConfigDef, ConfigKey, Importance, KeyType, keys};
use highwater_database::IAM_KEYS;
use highwater_database::postgres::{ChannelBindingMode, SESSION_ATTRIBUTES, SslMode};

use super::debezium;

/// Returns the definition of all configuration keys.
pub(crate) fn definition() -> ConfigDef {
    let mut keys = login_keys();
    keys.extend(tls_keys());
    keys.extend(IAM_KEYS);
    keys.extend(super::driver::ALIASES.iter().map(highwater_cdc::debezium::driver::Alias::key));
    keys.extend(capture_keys());
    keys.extend(snapshot_keys());
    keys.extend(running_keys());
    keys.extend(debezium::implemented());
    let (restricted, ignored) = debezium::UNIMPLEMENTED_KEYS;
    highwater_cdc::source::keys::definition(keys, restricted, ignored)
}

fn login_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Choice, Int, Password, String};
    keys! {
        /// Host name or address of the PostgreSQL server. A value that begins with / is the
        /// directory of its Unix socket. Several servers are separated by commas, each as HOST or
        /// HOST:PORT. A task uses the first suitable one until it restarts.
        "database.hostname": String, None, High;
        /// IP address to connect to, one for each server. database.hostname is then used only to
        /// verify the certificate. Empty: the name is resolved.
        "database.hostaddr": String, Some(""), Low;
        /// The kind of server that is suitable, as in libpq's target_session_attrs.
        "database.target.session.attrs": Choice(&SESSION_ATTRIBUTES), Some("any"), Low;
        /// Startup options, as in libpq's options. A setting that Highwater chooses for its sessions,
        /// such as DateStyle or search_path, is ignored.
        "database.options": String, Some(""), Low;
        /// Port of the server, 1 to 65535.
        "database.port": Int { min: 1, max: 65_535 }, Some("5432"), High;
        /// Database user. Requires the REPLICATION attribute and SELECT on the captured tables.
        "database.user": String, None, High;
        /// Password of the user. Leave empty if the server does not require one.
        "database.password": Password, Some(""), High;
        /// Authentication methods that the server may use, as in libpq's require_auth: a
        /// comma-separated list of scram-sha-256, md5, password and none, or of such names after !
        /// to forbid them. Empty: any method.
        "database.require.auth": String, Some(""), Low;
        /// Database whose changes are captured. A replication slot covers one database.
        "database.dbname": String, None, High;
        /// Connection timeout in milliseconds, 100 to 600000.
        "database.connect.timeout.ms": Int { min: 100, max: 600_000 }, Some("10000"), Medium;
        /// Timeout for a response during startup, or for rows during a snapshot, in milliseconds,
        /// 1000 to 86400000. After the timeout, the task retries.
        "database.answer.timeout.ms": Int { min: 1_000, max: 86_400_000 }, Some("600000"), Low;
    }
    .into()
}

fn tls_keys() -> Vec<ConfigKey> {
    use Importance::Medium;
    use KeyType::{Choice, Path};
    keys! {
        /// As in libpq. disable: no TLS. prefer: TLS if the server offers it, otherwise
        /// unencrypted; unlike in libpq, a failed handshake is an error beyond loopback.
        /// require: TLS without verifying the server; with database.sslrootcert, the
        /// same as verify-ca. verify-ca: the server certificate must be signed by a CA in
        /// database.sslrootcert. verify-full: the certificate must also have database.hostname as a
        /// subject alternative name. TLS is never used on a Unix socket.
        "database.sslmode": Choice(&SslMode::NAMES), Some("prefer"), Medium;
        /// PEM file of trusted CA certificates, at most 4 MiB. Highwater reads the file for each
        /// connection. Required by verify-ca. With system or no value, verify-full trusts the CAs of the
        /// operating system.
        "database.sslrootcert": Path, Some(""), Medium;
        /// PEM file with the client certificate, followed by any intermediate certificates.
        /// Requires database.sslkey.
        "database.sslcert": Path, Some(""), Medium;
        /// File with the private key of database.sslcert: PEM or PKCS#8 DER, without a passphrase.
        "database.sslkey": Path, Some(""), Medium;
        /// PEM file of certificate revocation lists, as in libpq's sslcrl. If the server is verified,
        /// the file must have a current list from each CA in the server's chain.
        "database.sslcrl": Path, Some(""), Medium;
        /// SCRAM channel binding, as in libpq's channel_binding. prefer: used if the server offers it.
        /// require: a login without it fails before the password is used.
        "database.channel.binding": Choice(&ChannelBindingMode::NAMES), Some("prefer"), Medium;
    }
    .into()
}

fn capture_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Boolean, Choice, List, String};
    keys! {
        /// Tables to capture, as comma-separated regular expressions. Each is matched
        /// case-insensitively against the entire schema.table name. Empty: all tables. Cannot be
        /// combined with table.exclude.list.
        "table.include.list": List, Some(""), High;
        /// Tables to exclude, in the same format. Cannot be combined with table.include.list.
        "table.exclude.list": List, Some(""), Medium;
        /// Schemas to capture, in the same format, matched against the schema name. Cannot be
        /// combined with schema.exclude.list.
        "schema.include.list": List, Some(""), Medium;
        /// Schemas to exclude, in the same format. Cannot be combined with schema.include.list.
        "schema.exclude.list": List, Some(""), Medium;
        /// Name of the publication that changes are read from, at most 63 bytes.
        "publication.name": String, Some("dbz_publication"), Medium;
        /// filtered: the publication is created for the captured tables, and matching tables are
        /// added while the connector runs; nothing is removed. all_tables: it is created FOR ALL
        /// TABLES if it does not exist. disabled: it must exist. all_tables_if_safe, the default under
        /// debezium.defaults: as all_tables if every table has a replica identity, otherwise as filtered, but
        /// tables are added later only if an include list is set.
        "publication.autocreate.mode":
            Choice(&["filtered", "all_tables", "disabled", "all_tables_if_safe"]), Some("filtered"), Medium;
        /// Whether changes to partitions carry the name of the partitioned table. Used only when
        /// the connector creates the publication. If true, PostgreSQL does not send TRUNCATE of a
        /// single partition.
        "publish.via.partition.root": Boolean, Some("false"), Low;
        /// Whether records have stored generated columns. Applies from PostgreSQL 18 on, when the
        /// connector creates the publication.
        "publish.generated.columns": Boolean, Some("false"), Low;
        /// Whether the tables of extensions, such as PostGIS, are captured. If false, such a table
        /// is captured only if table.include.list has its exact name. New pipelines set false.
        "extension.tables.enabled": Boolean, Some("true"), Low;
        /// Name of the replication slot: at most 63 lower-case letters, digits and '_'. Two
        /// connectors cannot share a slot.
        "slot.name": String, Some("debezium"), High;
        /// Action if the slot exists and no offset is stored. Empty: fail. stream: continue from
        /// the slot's position, without a snapshot. resnapshot: drop the slot and start over. Only
        /// an unused pgoutput slot of database.dbname is adopted or dropped.
        "slot.adopt": Choice(&["", "stream", "resnapshot"]), Some(""), Medium;
        /// Whether the slot is synchronized to standbys, so that the connector can continue after a
        /// promotion. Needs a primary of PostgreSQL 17 or later. auto: wherever that is possible.
        "slot.failover": Choice(&["auto", "true", "false"]), Some("auto"), Medium;
    }
    .into()
}

fn snapshot_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Choice, Int, String};
    const MODES: &[&str] =
        &["initial", "initial_only", "always", "when_needed", "no_data", "never"];
    keys! {
        /// initial: each table is read when it becomes captured. initial_only: the tables are read
        /// once, and no slot is kept. when_needed: as initial, and a missing or invalidated slot is
        /// replaced with a new snapshot. always: as when_needed, and the tables are read at every
        /// start. no_data, also called never: tables are read only on request.
        "snapshot.mode": Choice(MODES), Some("initial"), High;
        /// Connections that read the chunks of a first snapshot in parallel, 1 to 64.
        "snapshot.max.threads": Int { min: 1, max: 64 }, Some("1"), Medium;
        /// The order in which a first snapshot reads a table. key: an interrupted read resumes. page:
        /// each page is read once, and an interrupted table starts again in key order; needs topic.routing=trail.
        /// auto: page for a table of a trail that exceeds half of shared_buffers and is not stored in
        /// key order. New copies get auto.
        "snapshot.read.order": Choice(&["auto", "key", "page"]), Some("key"), Low;
        /// The SQL and Iceberg sinks that receive the first snapshot of a new trail directly, if they
        /// run on the same server, separated by commas. The trail gets a gap record instead of each
        /// such table's rows. Empty: all rows go to the trail.
        "snapshot.direct.sink": String, Some(""), Medium;
        /// Rows that a snapshot passes to the worker at a time, 1 to 100000.
        "snapshot.fetch.size": Int { min: 1, max: 100_000 }, Some("1024"), Low;
    }
    .into()
}

fn running_keys() -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::{Boolean, Int, Path, String};
    keys! {
        /// Disk space in bytes for transactions that the server streams before they commit. Above
        /// this limit, or if it is 0, the server keeps transactions until they commit.
        "transaction.spill.max.bytes": Int { min: 0, max: i64::MAX }, Some("4294967296"), Low;
        /// Directory for spilled transactions. Empty: the system's temporary directory.
        "transaction.spill.dir": Path, Some(""), Low;
        /// Maximum time that slot creation waits for open transactions to end, in milliseconds,
        /// 1000 to 86400000. After the timeout, the task reports the transactions and retries.
        "slot.create.timeout.ms": Int { min: 1_000, max: 86_400_000 }, Some("600000"), Low;
        /// Time between two status updates to the server, milliseconds, 100 to 60000; must stay
        /// below the server's wal_sender_timeout.
        "status.update.interval.ms": Int { min: 100, max: 60_000 }, Some("10000"), Low;
        /// Time between two checks of the slot, the publication and the captured tables,
        /// milliseconds, 100 to 3600000.
        "slot.watch.interval.ms": Int { min: 100, max: 3_600_000 }, Some("10000"), Low;
        /// Whether a ddl record carries the constant default of a new column. The table is then not read
        /// again if the trail's only readers are SQL sinks with schema.evolution=follow. A Kafka client
        /// without a consumer group is not seen, and gets a gap record.
        "consumers.apply.defaults": Boolean, Some("false"), Low;
        /// Whether a trail gets every change although the first snapshot is interrupted. Its unfinished
        /// tables then start again as incremental snapshots. Otherwise their rows contain the changes.
        "consumers.need.events": Boolean, Some("false"), Low;
        /// Whether a trail may resume from Debezium's offset, although it has no records in Debezium's
        /// formats. highwater connector import sets it for a pipeline whose destination writes them.
        "debezium.takeover": Boolean, Some("false"), Low;
        /// The prefixes of the logical decoding messages that the trail gets, for the destinations whose
        /// setting outbox names them. A pipeline sets it. Requires PostgreSQL 14.
        "outbox.message.prefixes": KeyType::List, Some(""), Low;
        /// Whether the three tables highwater_* of a SQL sink are captured. A cut-over that moves the
        /// source sets false.
        "bookkeeping.tables.enabled": Boolean, Some("true"), Low;
        /// Set by highwater pipeline cutover for the first start in the new database, which then reads no
        /// table and keeps the ids of tables and columns. Do not set it yourself.
        "cutover.handover": String, Some(""), Low;
        /// Bytes of WAL retained by the slot at which the status shows a warning. The status always
        /// warns from half of max_slot_wal_keep_size.
        "slot.wal.warn.bytes": Int { min: 1, max: i64::MAX }, Some("1073741824"), Low;
        /// Placeholder for an unchanged TOASTed value that the server did not send. The hw.states
        /// header lists the affected columns.
        "unavailable.value.placeholder": String, Some("__debezium_unavailable_value"), Low;
    }
    .into()
}
