//! Parses and validates the connector's configuration.

mod database;
pub(crate) mod debezium;
mod engine;
pub(crate) mod fingerprint;
mod inherited;
mod keys;
mod parts;
pub(crate) mod problems;
#[cfg(test)]
pub(crate) mod sample;
mod snapshot;
mod topics;
pub(crate) mod url;

use std::path::PathBuf;
use std::time::Duration;

use highwater_connector::{Config, Problem, Routing};

use crate::Scn;
use crate::delivery::{BatchLimits, DebeziumSettings, OwnTopics};
use crate::mining::{CaptureMode, MiningMode, MiningSettings};
use crate::schema::{KeyRules, MissingKey};
use crate::snapshot::SnapshotSettings;
use crate::statement::Quoting;
use crate::transaction::age::AgeLimit;
use crate::transaction::buffer::BufferSettings;
use crate::transaction::journal::JournalSettings;
use crate::transaction::lob::assembler::{LobMode, LobSettings};
use crate::transaction::orphans::OrphanSettings;
pub use snapshot::BuildSettings;
pub(crate) use snapshot::TABLE_CHANGES;

pub use database::{DatabaseSettings, Target};
pub use debezium::own_properties;
pub use fingerprint::fingerprint;
pub(crate) use inherited::CLASS as INHERITED_CLASS;
pub use keys::definition;
pub use parts::{QuerySettings, RecordSettings, TableSettings};
pub use problems::problems;
pub(crate) use topics::own_topics;

/// A validated configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The connector's name.
    pub name: String,
    /// The database's address and login.
    pub database: DatabaseSettings,
    /// The captured tables and columns.
    pub tables: TableSettings,
    /// Rules for choosing record keys.
    pub keys: KeyRules,
    /// Settings for mining redo.
    pub mining: MiningSettings,
    /// Fetch sizes and timeouts of queries.
    pub queries: QuerySettings,
    /// Memory and disk limits for open transactions.
    pub buffer: BufferSettings,
    /// Settings for writing open transactions to the journal topic.
    pub journal: JournalSettings,
    /// Maximum age of an open transaction.
    pub age: AgeLimit,
    /// Settings for detecting orphaned transactions.
    pub orphans: OrphanSettings,
    /// Settings for large objects.
    pub lobs: LobSettings,
    /// Settings for snapshots.
    pub snapshot: SnapshotSettings,
    /// The schedule for writing the data dictionary into the redo. `None` if these builds are
    /// disabled.
    pub builds: Option<BuildSettings>,
    /// Settings for building records.
    pub records: RecordSettings,
    /// Record settings read from the Debezium-compatible configuration keys.
    pub debezium: DebeziumSettings,
    /// The connector's internal topics.
    pub topics: OwnTopics,
    /// The way `SQL_REDO` escapes a quote inside a string.
    pub quoting: Quoting,
    /// Idle time after which a heartbeat stores the position. With `None`, a heartbeat is written
    /// only at startup.
    pub heartbeat: Option<Duration>,
    /// Maximum number of records per poll.
    pub poll_max_records: usize,
    /// Time that a poll waits for its first record.
    pub poll_linger: Duration,
    /// Limits for batching database commits into one Kafka transaction.
    pub batch: BatchLimits,
    /// Time that a stopping task waits for the engine.
    pub shutdown_timeout: Duration,
    /// Whether transactions that are open at an offset taken over from another connector are read
    /// again from their start.
    pub(crate) checks_takeover: bool,
    /// The response to a table whose redo cannot be decoded.
    pub(crate) on_table_change: crate::engine::OnTableChange,
    /// Whether `recovery.policy` is set, as it is for the source of a new pipeline.
    pub(crate) has_recovery_policy: bool,
    /// Whether a start without an offset reports a gap for each table that was delivered before.
    pub(crate) reports_gaps: bool,
    /// Whether a first start reports a gap for every table, because a lost server delivered them.
    pub(crate) takes_over_copies: bool,
    /// Whether `cdc.lob.unchanged.mode` is `omit`.
    pub(crate) omits_unchanged_lobs: bool,
}

impl Settings {
    /// Returns true if a table without a key or supplemental logging waits while the others are
    /// captured (`cdc.table.change.handling.mode=snapshot`).
    pub fn lets_tables_wait(&self) -> bool {
        self.on_table_change == crate::engine::OnTableChange::Snapshot
    }

    /// Returns true if tables with a BOOLEAN column are captured, by reading their changed rows.
    pub fn captures_booleans(&self) -> bool {
        crate::engine::captures_booleans(self.lobs.mode, self.records.on_decode_error)
    }

    /// Returns true if a signal with this record key is meant for this connector.
    pub(crate) fn takes_signal(&self, key: Option<&[u8]>) -> bool {
        let names = [&self.name, &self.records.prefix];
        key.is_none_or(|key| key.is_empty() || names.iter().any(|name| name.as_bytes() == key))
    }

    /// Validates and reads a configuration that conforms to [`definition`].
    ///
    /// # Errors
    /// Returns every problem found, each with the key at fault.
    pub fn new(config: &Config) -> Result<Self, Vec<Problem>> {
        let problems = problems(config);
        if !problems.is_empty() {
            return Err(problems);
        }

        let one = |problem| vec![problem];
        let heartbeat = config.millis("cdc.heartbeat.interval.ms");
        let mut tables = TableSettings::read(config).map_err(one)?;
        let has_recovery_policy = config.given(highwater_connector::RECOVERY_POLICY).is_some();
        tables.tables =
            tables.tables.of_pipeline(has_recovery_policy && routing_name(config) != "table");

        Ok(Self {
            name: config.connector().to_owned(),
            database: DatabaseSettings::read(config).map_err(one)?,
            debezium: debezium::read(config, &tables).map_err(one)?,
            tables,
            keys: keys_of(config).map_err(one)?,
            mining: mining(config),
            queries: QuerySettings::read(config).map_err(one)?,
            buffer: buffer(config),
            journal: parts::journal(config),
            age: parts::age(config),
            orphans: parts::orphans(config),
            lobs: lobs(config),
            snapshot: snapshot::snapshot(config).map_err(one)?,
            builds: snapshot::builds(config).map_err(one)?,
            records: RecordSettings::read(config),
            topics: own_topics(config),
            quoting: match config.text("cdc.decode.quoting") {
                "relaxed" => Quoting::Relaxed,
                _ => Quoting::Strict,
            },
            heartbeat: Some(heartbeat).filter(|interval| !interval.is_zero()),
            poll_max_records: size(config, "cdc.poll.max.records"),
            poll_linger: config.millis("cdc.poll.linger.ms"),
            batch: BatchLimits {
                records: config.int("cdc.eos.batch.max.records").unsigned_abs(),
                bytes: config.int("cdc.eos.batch.max.bytes").unsigned_abs(),
            },
            shutdown_timeout: config.millis("cdc.shutdown.timeout.ms"),
            on_table_change: snapshot::on_table_change(config),
            has_recovery_policy,
            reports_gaps: config
                .given(highwater_connector::RECOVERY_POLICY)
                .is_some_and(|policy| policy != "manual"),
            takes_over_copies: config.given("recovery.gap.enabled") == Some("true"),
            omits_unchanged_lobs: config.text("cdc.lob.unchanged.mode") == "omit",
            checks_takeover: config.flag("cdc.takeover.check.transactions"),
        })
    }
}

/// Returns the routing of the connector's records: one topic for all tables (a trail), or one topic
/// per table.
pub fn routing(config: &Config) -> Routing {
    let prefix = config.text("cdc.topic.prefix").to_owned();
    match routing_name(config) {
        "table" => Routing::Tables(prefix),
        _ => Routing::Trail(prefix),
    }
}

/// Returns `topic.routing`, or its default for the connector's class.
fn routing_name(config: &Config) -> &str {
    match config.text("topic.routing") {
        "" if config.class() == INHERITED_CLASS => "table",
        "" => "trail",
        given => given,
    }
}

fn keys_of(config: &Config) -> Result<KeyRules, Problem> {
    let missing = match config.text("cdc.key.missing") {
        "rowid" => MissingKey::RowId,
        "none" => MissingKey::None,
        _ => MissingKey::Fail,
    };
    KeyRules::parse(config.text("cdc.key.columns"), missing)
        .map_err(|what| Problem::new("cdc.key.columns", what))
}

fn mining(config: &Config) -> MiningSettings {
    let destination = config.text("cdc.archive.destination").to_owned();
    let users = config.list("cdc.users.exclude").into_iter();
    let start = config.int("cdc.start.scn").unsigned_abs();
    MiningSettings {
        capture: match config.text("cdc.capture.mode") {
            "archive_only" => CaptureMode::ArchiveOnly,
            _ => CaptureMode::Online,
        },
        mode: match config.text("cdc.mining.mode") {
            "logs" => MiningMode::Logs,
            "range" => MiningMode::Range,
            _ => MiningMode::Auto,
        },
        start_scn: (start > 0).then_some(Scn(start)),
        archive_destination: Some(destination).filter(|name| !name.is_empty()),
        target_latency: config.millis("cdc.mining.target.latency.ms"),
        max_logs_per_step: u32::try_from(config.int("cdc.mining.max.logs.per.step")).unwrap_or(1),
        session_max_age: config.millis("cdc.mining.session.max.age.ms"),
        retry_max_time: config.millis("cdc.retry.max.time.ms"),
        is_rac_enabled: config.flag("cdc.rac.enabled"),
        excluded_users: users.map(str::to_owned).collect(),
        stage_max_bytes: size(config, "cdc.mining.stage.max.bytes"),
        stage_directory: Some(spill_directory(config)),
    }
}

fn buffer(config: &Config) -> BufferSettings {
    BufferSettings {
        memory_max_bytes: config.int("cdc.buffer.memory.max.bytes").unsigned_abs(),
        spill_dir: spill_directory(config),
        spill_max_bytes: config.int("cdc.buffer.spill.max.bytes").unsigned_abs(),
    }
}

fn spill_directory(config: &Config) -> PathBuf {
    match config.text("cdc.buffer.spill.dir") {
        "" => std::env::temp_dir().join(format!("highwater-{}", config.text("cdc.topic.prefix"))),
        path => PathBuf::from(path),
    }
}

fn lobs(config: &Config) -> LobSettings {
    let mode = match config.text("cdc.lob.mode") {
        "inline" => LobMode::Inline,
        "reselect" => LobMode::Reselect,
        _ => LobMode::Skip,
    };
    LobSettings { mode, max_bytes: config.int("cdc.lob.max.bytes").unsigned_abs() }
}

fn size(config: &Config, name: &str) -> usize {
    usize::try_from(config.int(name)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::sample::config;

    #[test]
    fn minimal_configuration_is_valid_and_has_the_defaults() {
        let settings = Settings::new(&config(&[])).unwrap();
        assert_eq!(settings.lobs, LobSettings { mode: LobMode::Skip, max_bytes: 1 << 20 });
        assert_eq!(settings.heartbeat, Some(Duration::from_secs(10)));
        assert_eq!(settings.keys, KeyRules::default());
        assert_eq!(settings.poll_max_records, 2000);
        let spilled = std::env::temp_dir().join("highwater-shop");
        assert_eq!(settings.buffer.spill_dir, spilled);
        let mining = MiningSettings { stage_directory: Some(spilled), ..MiningSettings::default() };
        assert_eq!(settings.mining, mining);
        assert_eq!(routing(&config(&[])), Routing::Trail("shop".to_owned()));
    }

    #[test]
    fn configured_values_are_read_into_the_settings() {
        let config = config(&[
            ("cdc.lob.mode", "inline"),
            ("cdc.heartbeat.interval.ms", "0"),
            ("cdc.decode.quoting", "relaxed"),
            ("cdc.key.missing", "rowid"),
            ("cdc.key.columns", "HR.EMP:ID"),
            ("topic.routing", "table"),
            ("cdc.capture.mode", "archive_only"),
            ("cdc.mining.mode", "logs"),
            ("cdc.start.scn", "4711"),
            ("cdc.archive.destination", "LOG_ARCHIVE_DEST_2"),
            ("cdc.users.exclude", "LOADER, BATCH"),
            ("cdc.rac.enabled", "true"),
            ("cdc.buffer.spill.dir", "/var/spill"),
            ("cdc.buffer.memory.max.bytes", "20000000"),
        ]);
        let settings = Settings::new(&config).unwrap();
        let mining = &settings.mining;
        assert_eq!((mining.capture, mining.mode), (CaptureMode::ArchiveOnly, MiningMode::Logs));
        assert_eq!((mining.start_scn, mining.is_rac_enabled), (Some(Scn(4711)), true));
        assert_eq!(mining.archive_destination.as_deref(), Some("LOG_ARCHIVE_DEST_2"));
        assert_eq!(mining.excluded_users, ["LOADER", "BATCH"]);
        assert_eq!(settings.buffer.memory_max_bytes, 20_000_000);
        assert_eq!(settings.buffer.spill_dir, PathBuf::from("/var/spill"));
        assert_eq!(settings.lobs.mode, LobMode::Inline);
        assert_eq!((settings.heartbeat, settings.quoting), (None, Quoting::Relaxed));
        assert_eq!(settings.keys, KeyRules::parse("HR.EMP:ID", MissingKey::RowId).unwrap());
        assert_eq!(routing(&config), Routing::Tables("shop".to_owned()));
    }
}
