//! The connector's configuration keys, grouped by subject.

use highwater_connector::{ConfigDef, ConfigKey, Importance, KeyType, keys};

/// The worker's key for the maximum record size. The connector reads it too, because its other size
/// limits must not exceed it.
pub(crate) const RECORD_LIMIT: &str = "producer.override.max.request.size";

const DAY_MS: i64 = 86_400_000;

/// Returns the definition of the connector's configuration keys.
pub fn definition() -> ConfigDef {
    let parts = [
        database_keys(),
        table_keys(),
        key_keys(),
        log_keys(),
        step_keys(),
        buffer_keys(),
        transaction_keys(),
        value_keys(),
        super::snapshot::snapshot_keys(),
        super::snapshot::build_keys(),
        record_keys(),
        own_topic_keys(),
        running_keys(),
        batch_keys(),
        super::debezium::keys(),
        super::inherited::keys(),
    ];
    ConfigDef::new(parts.into_iter().flatten().collect())
}

fn database_keys() -> Vec<ConfigKey> {
    use Importance::{High, Medium};
    use KeyType::{Int, List, Password, String};
    keys! {
        /// Host name or address of the listener. Required unless cdc.database.url is set.
        "cdc.database.host": String, Some(""), High;
        /// Port of the listener, 1 to 65535.
        "cdc.database.port": Int { min: 1, max: 65_535 }, Some("1521"), High;
        /// Service to connect to. In a container database, use the root container's service,
        /// because LogMiner runs there. The service of a pluggable database captures only that
        /// database, in range mode. With cdc.database.host, set either this key or
        /// cdc.database.sid.
        "cdc.database.service": String, Some(""), High;
        /// SID to connect to, if the listener has no service name for the database.
        "cdc.database.sid": String, Some(""), Medium;
        /// Connect string to use instead of host, port and service: host:port/service, a full
        /// descriptor (DESCRIPTION=...) or host:port:sid, each optionally prefixed with
        /// jdbc:oracle:thin:@. The addresses in a list are tried in order. Must not contain a user
        /// name or password.
        "cdc.database.url": String, Some(""), Medium;
        /// User that runs LogMiner. In a container database, this must be a common user (C##...)
        /// whose CONTAINER_DATA is ALL.
        "cdc.database.user": String, None, High;
        /// Password of the user.
        "cdc.database.password": Password, None, High;
        /// Directory that contains ewallet.pem, with the trusted certificate authorities and the
        /// client certificate. With cdc.database.host, this key enables TLS. A URL must enable TLS
        /// itself, as in tcps://host:port/service. If empty, no wallet is used.
        "cdc.database.wallet.location": KeyType::Path, Some(""), Medium;
        /// Password of the private key in the wallet, if it has one.
        "cdc.database.wallet.password": Password, Some(""), Medium;
        /// Pluggable databases whose tables are captured. Leave empty for a database without
        /// containers, or when connecting to the service of a pluggable database.
        "cdc.database.pdbs": List, Some(""), High;
    }
    .into()
}

fn table_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Boolean, List};
    keys! {
        /// Tables to capture, as comma-separated regular expressions. Each must match the full name
        /// PDB.SCHEMA.TABLE, or SCHEMA.TABLE in a database without containers. A matching table
        /// that is created later is captured from its first row.
        "cdc.tables.include": List, None, High;
        /// Tables to exclude even if they match cdc.tables.include, in the same format.
        "cdc.tables.exclude": List, Some(""), Medium;
        /// Whether the include and exclude patterns are case-sensitive.
        "cdc.tables.case.sensitive": Boolean, Some("false"), Low;
        /// Columns whose values are never written to a topic or a spill file, as regular
        /// expressions that match the full name PDB.SCHEMA.TABLE.COLUMN, or SCHEMA.TABLE.COLUMN.
        /// Key columns cannot be excluded.
        "cdc.columns.exclude": List, Some(""), Medium;
        /// Oracle users whose transactions are not captured, spelled as in the data dictionary. An
        /// example is a user that loads data which consumers get elsewhere.
        "cdc.users.exclude": List, Some(""), Medium;
    }
    .into()
}

fn key_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::{Choice, String};
    keys! {
        /// Columns of the record key, if they differ from the primary key. The format is
        /// SCHEMA.TABLE:COL1,COL2 with ; between tables, prefixed with the pluggable database if
        /// needed. By default, the key is the primary key, or else the first unique index by name
        /// whose columns are all NOT NULL.
        "cdc.key.columns": String, Some(""), Medium;
        /// Action for a table without a key. fail: stop the task. rowid: use the ROWID as the key;
        /// ALTER TABLE MOVE and row movement change the ROWID. none: write records without a key.
        "cdc.key.missing": Choice(&["fail", "rowid", "none"]), Some("fail"), Medium;
        /// Whether to capture a database with multiple enabled redo threads (Real Application
        /// Clusters). The offset then has a threads field with the position of each thread. This
        /// has been tested only on a simulated cluster. If false, such a database is rejected
        /// (CDC-5001).
        "cdc.rac.enabled": KeyType::Boolean, Some("false"), Low;
    }
    .into()
}

fn log_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Choice, Int, String};
    keys! {
        /// online: read the archived and online logs of a primary database, with a delay of one
        /// mining step. archive_only: read only the archived logs of a primary, or of a physical
        /// standby that is open for reading; a change is captured after its log is archived.
        "cdc.capture.mode": Choice(&["online", "archive_only"]), Some("online"), High;
        /// Method by which LogMiner finds redo logs. logs: the connector adds each log by name.
        /// range: the connector specifies an SCN range and the database finds the logs; this is the
        /// only mode available inside a pluggable database. auto: range inside a pluggable
        /// database, otherwise logs.
        "cdc.mining.mode": Choice(&["auto", "logs", "range"]), Some("auto"), Low;
        /// SCN to start from when no offset is stored. A transaction that was open at this SCN and
        /// has since ended arrives without its earlier changes, so choose an SCN at which no
        /// transaction was open. With 0, capture starts at the current SCN, and open transactions
        /// arrive complete. Ignored after an offset is stored.
        "cdc.start.scn": Int { min: 0, max: i64::MAX }, Some("0"), Medium;
        /// Archive destination (DEST_NAME, such as LOG_ARCHIVE_DEST_2) whose logs are read. If
        /// empty, the valid local destination with the lowest number is used. Logs in other
        /// destinations are ignored.
        "cdc.archive.destination": String, Some(""), Medium;
    }
    .into()
}

fn step_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::Int;
    keys! {
        /// Target duration of a mining step, in milliseconds; at least 100. After a faster step,
        /// the next step reads twice as many logs.
        "cdc.mining.target.latency.ms": Int { min: 100, max: DAY_MS }, Some("2000"), Medium;
        /// Maximum number of redo logs that one mining step reads, 1 to 256.
        "cdc.mining.max.logs.per.step": Int { min: 1, max: 256 }, Some("8"), Low;
        /// Maximum memory for the rows of a mining step before they are applied, in bytes; at least
        /// 1048576. Additional rows are written to a file in cdc.buffer.spill.dir.
        "cdc.mining.stage.max.bytes": Int { min: 1 << 20, max: 1 << 36 }, Some("67108864"), Low;
        /// Maximum number of V$LOGMNR_CONTENTS rows per fetch, 100 to 1000000. Before 23ai, a fetch
        /// is also limited to 96 KiB, because the driver is slow with more. On later versions, the
        /// limit is 4 MiB.
        "cdc.mining.fetch.size": Int { min: 100, max: 1_000_000 }, Some("10000"), Low;
        /// Timeout for the query of a mining step, in milliseconds; at least 10000. A step that
        /// times out is cancelled and retried in smaller parts. Three timeouts in a row on a single
        /// log cause CDC-4003. A connection that is unresponsive for one more minute is considered
        /// lost.
        "cdc.mining.query.timeout.ms": Int { min: 10_000, max: DAY_MS }, Some("600000"), Low;
        /// Age at which the mining session is reopened to release its server memory (PGA), in
        /// milliseconds; at least 60000.
        "cdc.mining.session.max.age.ms": Int { min: 60_000, max: DAY_MS }, Some("3600000"), Low;
        /// Maximum number of object IDs in one IN list of the mining query, 1 to 1000 (ORA-01795).
        "cdc.mining.inlist.max": Int { min: 1, max: 1_000 }, Some("1000"), Low;
    }
    .into()
}

fn buffer_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::Int;
    keys! {
        /// Maximum memory for the changes of open transactions, in bytes; at least 16777216. Above
        /// this limit, the largest transactions are spilled to disk.
        "cdc.buffer.memory.max.bytes":
            Int { min: 16 << 20, max: i64::MAX }, Some("268435456"), Medium;
        /// Directory for spill files. Must not be shared with another connector, because files
        /// found there are removed at startup. If empty, a directory named after the topic prefix
        /// in the system's temporary directory is used.
        "cdc.buffer.spill.dir": KeyType::Path, Some(""), Medium;
        /// Maximum total size of the spill files, in bytes; at least 67108864. Above this limit,
        /// the task stops with CDC-4001.
        "cdc.buffer.spill.max.bytes":
            Int { min: 64 << 20, max: i64::MAX }, Some("10737418240"), Medium;
        /// Age at which the changes of an open transaction are written to the journal topic, so
        /// that the transaction no longer holds back the position. In milliseconds; at least 1000.
        "cdc.txjournal.threshold.ms": Int { min: 1_000, max: i64::MAX }, Some("300000"), Low;
        /// Number of changes at which a transaction is journaled regardless of its age; at least 1.
        "cdc.txjournal.threshold.events": Int { min: 1, max: i64::MAX }, Some("100000"), Low;
        /// Maximum size of a record in the journal topic, in bytes, 16384 to 8388608.
        "cdc.txjournal.chunk.max.bytes": Int { min: 16_384, max: 8 << 20 }, Some("524288"), Low;
        /// At the first start from another connector's offset, move the position back to the start of
        /// every transaction that was open at it. Without this, a transaction in the old connector's
        /// journal arrives without its earlier changes.
        "cdc.takeover.check.transactions": KeyType::Boolean, Some("true"), Low;
    }
    .into()
}

fn transaction_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::{Choice, Int};
    keys! {
        /// Maximum time that a transaction may be open, in milliseconds; at least 1000, or -1 for
        /// no limit.
        "cdc.transaction.max.age.ms": Int { min: -1, max: i64::MAX }, Some("-1"), Medium;
        /// Action for a transaction that exceeds the maximum age. fail: stop with CDC-4004.
        /// discard: drop its changes, and write an event and a dead letter; if the transaction
        /// commits later, the task stops with CDC-7001.
        "cdc.transaction.max.age.action": Choice(&["fail", "discard"]), Some("fail"), Medium;
        /// Interval between checks for open transactions that the database no longer lists, in
        /// milliseconds; at least 1000. A transaction is orphaned if it is missing in two
        /// consecutive checks, redo has been read past the first check, and its session no longer
        /// exists.
        "cdc.transaction.orphan.check.interval.ms":
            Int { min: 1_000, max: DAY_MS }, Some("300000"), Low;
        /// Action for an orphaned transaction. release: drop it as rolled back, and write an event;
        /// if the transaction commits later, the task stops with CDC-7001. fail: stop with
        /// CDC-7002.
        "cdc.transaction.orphan.action": Choice(&["release", "fail"]), Some("release"), Low;
    }
    .into()
}

fn value_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::{Choice, Int, String};
    keys! {
        /// Delivery mode for large objects. skip: omit them from records. inline: deliver values
        /// that are complete in the redo, and the placeholder for the others. reselect: like
        /// inline, but read missing values from the table as of the commit, with one query per row;
        /// if the undo has expired, the placeholder is delivered.
        "cdc.lob.mode": Choice(&["skip", "inline", "reselect"]), Some("skip"), Medium;
        /// The handling of a large object that an update leaves alone, with cdc.lob.mode=reselect.
        /// reselect: read it from the table. omit: mark it as unchanged, without a query, unless
        /// the key changes. Every consumer must then keep its own value.
        "cdc.lob.unchanged.mode": Choice(&["reselect", "omit"]), Some("reselect"), Medium;
        /// Maximum size of a delivered large object, in bytes, 1 to 1073741824.
        "cdc.lob.max.bytes": Int { min: 1, max: 1 << 30 }, Some("1048576"), Medium;
        /// Action for a large object that exceeds cdc.lob.max.bytes. fail: stop with CDC-3003.
        /// placeholder: deliver the placeholder.
        "cdc.lob.oversize.action": Choice(&["fail", "placeholder"]), Some("fail"), Medium;
        /// Text delivered in place of a large object whose value is unknown, so that consumers can
        /// keep their current value. The hw.states header lists the affected columns.
        "cdc.unavailable.placeholder": String, Some("__cdc_unavailable_value"), Low;
        /// Action for a committed row that cannot be decoded, or any row that LogMiner reports as
        /// UNSUPPORTED. fail: stop before the row with CDC-3001. dlq: write the row to
        /// cdc.dlq.topic and continue; consumers then have an incomplete copy of the table.
        "cdc.on.decode.error": Choice(&["fail", "dlq"]), Some("fail"), Medium;
        /// Escaping of a quote inside a string in SQL_REDO. strict: quotes are doubled, as in SQL,
        /// and anything else is an error. relaxed: for Oracle releases that may not double quotes
        /// in strings longer than 4000 bytes (MAX_STRING_SIZE=EXTENDED); strict parsing is tried
        /// first.
        "cdc.decode.quoting": Choice(&["strict", "relaxed"]), Some("strict"), Low;
    }
    .into()
}

fn record_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Choice, Int, String};
    keys! {
        /// Name of the trail topic, or prefix of the per-table topic names. Also the logical server
        /// name in offsets and records. At most 200 letters, digits, '.', '_' and '-'.
        "cdc.topic.prefix": String, None, High;
        /// trail: one topic with one partition for all tables, in the commit order of each redo
        /// thread. table: one topic per table, partitioned by record key. If empty, trail is used,
        /// or table if connector.class is the class name of OSO's connector.
        "topic.routing": Choice(&["", "trail", "table"]), Some(""), High;
        /// Template for per-table topic names, with the variables ${prefix}, ${pdb}, ${schema},
        /// ${table} and ${database}. Must begin with ${prefix} and a dot. If empty,
        /// ${prefix}.${pdb}.${schema}.${table} is used, without ${pdb} in a database without
        /// containers. Characters that Kafka does not allow are replaced with '_'. Requires
        /// topic.routing=table.
        "cdc.topic.template": String, Some(""), Medium;
        /// Whether a DELETE on a per-table topic is followed by a tombstone (a record with the same
        /// key and no value), which lets compaction remove the row. Empty means true. A trail is
        /// never compacted and has no tombstones.
        "cdc.tombstones.on.delete": Choice(&["", "true", "false"]), Some(""), Low;
        /// Number of changes at which a database transaction is split into multiple log
        /// transactions; at least 1. Consumers that read committed records may then see the first
        /// part before the rest.
        "cdc.eos.split.max.records": Int { min: 1, max: i64::MAX }, Some("500000"), Low;
        /// Total record size at which a database transaction is split, in bytes; at least 1048576.
        "cdc.eos.split.max.bytes": Int { min: 1 << 20, max: i64::MAX }, Some("268435456"), Low;
        /// Maximum record size in bytes, including key and headers. A larger record stops the task.
        /// The trail topic is created to accept records of this size.
        RECORD_LIMIT: Int { min: 1_024, max: 1 << 30 }, Some("10485760"), Medium;
    }
    .into()
}

fn own_topic_keys() -> Vec<ConfigKey> {
    let key = |name, documentation| {
        ConfigKey::new(name, KeyType::String, Some(""), Importance::Low, documentation)
    };
    vec![
        key(
            "cdc.ops.topic",
            "Topic for operational events, such as a start, a DDL statement or a stop. If empty, \
             PREFIX.cdc.ops is used.",
        ),
        key(
            "cdc.heartbeat.topic",
            "Topic for heartbeat records, which advance the position while the database is idle. If empty, \
             PREFIX.cdc.heartbeat is used.",
        ),
        key(
            "cdc.dlq.topic",
            "Dead-letter topic for rows and transactions that a setting allowed the connector to skip. If \
             empty, PREFIX.cdc.dlq is used.",
        ),
        key(
            "cdc.txjournal.topic",
            "Topic that stores the changes of long transactions until they commit. The topic is compacted and \
             has no time-based retention. If empty, PREFIX.cdc.txjournal is used.",
        ),
        key(
            "cdc.signals.topic",
            "Topic for signals, such as snapshot requests. Anyone who can write to this topic can run SQL \
             conditions as cdc.database.user. If empty, PREFIX.cdc.signals is used.",
        ),
    ]
}

fn running_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::{Int, List};
    keys! {
        /// Time without a record after which a heartbeat stores the position, in milliseconds. With
        /// 0, a heartbeat is written only at startup.
        "cdc.heartbeat.interval.ms": Int { min: 0, max: DAY_MS }, Some("10000"), Low;
        /// Maximum time to retry an unreachable database before the task fails with CDC-1001 and
        /// errors.retry.timeout applies, in milliseconds; at least 1000.
        "cdc.retry.max.time.ms": Int { min: 1_000, max: i64::MAX }, Some("86400000"), Medium;
        /// Additional error codes, such as ORA-12805, after which the session is reopened and the
        /// mining step is retried.
        "cdc.retry.extra.error.codes": List, Some(""), Low;
        /// Maximum time that a stopping task waits for a database call before abandoning the call,
        /// in milliseconds.
        "cdc.shutdown.timeout.ms": Int { min: 0, max: 600_000 }, Some("5000"), Low;
        /// Maximum number of records per poll, 1 to 1000000. The queue holds four times as many,
        /// and at least 1000. A record larger than 8 KiB counts as up to 256 records.
        "cdc.poll.max.records": Int { min: 1, max: 1_000_000 }, Some("2000"), Low;
        /// Maximum time that a poll waits for its first record, in milliseconds, 0 to 10000. Each
        /// wait lasts at least 10 ms and at most 150 ms. After reaching the end of the redo, mining
        /// pauses for twice this value, and at least 100 ms. While no captured table changes, that
        /// pause grows to one second.
        "cdc.poll.linger.ms": Int { min: 0, max: 10_000 }, Some("50"), Low;
    }
    .into()
}

fn batch_keys() -> Vec<ConfigKey> {
    let key = |name, default, documentation| {
        let number = KeyType::Int { min: 1, max: i64::MAX };
        ConfigKey::new(name, number, Some(default), Importance::Low, documentation)
    };
    vec![
        key(
            "cdc.eos.batch.max.records",
            "5000",
            "With transaction.boundary=connector, database commits that are delivered together share one log \
             transaction, which ends at the first commit after it reaches this number of records. With 1, \
             each commit has its own transaction.",
        ),
        key(
            "cdc.eos.batch.max.bytes",
            "16777216",
            "The same limit as cdc.eos.batch.max.records, in bytes.",
        ),
    ]
}
