//! The configuration, under the names of Debezium's MySQL connector. Uses `client`.

mod filter;
mod keys;
pub(crate) mod url;

use highwater_cdc::debezium::Options;
use highwater_cdc::encode::{TimeMode, ValueModes};
use highwater_cdc::settings::{self as shared, ChangeHandling, RECORD_LIMIT, Skipped};
use highwater_connector::{CONNECTOR_NAME, Config, ConnectorError, Problem, RecordPath};
use highwater_database::mysql::{Login, SslMode, client_tls};

use crate::error::{Result, patch, wrong_config};
use crate::name::{TableName, check_condition};
pub(crate) use filter::Filter;
pub use keys::UNIMPLEMENTED_KEYS;
pub(crate) use keys::definition;

/// The occasions on which tables are read without a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotMode {
    Initial,
    InitialOnly,
    WhenNeeded,
    Always,
    NoData,
}

/// A checked configuration.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) login: Login,
    /// The server ID under which the binary log is read. `None` selects a random ID.
    pub(crate) server_id: Option<u32>,
    pub(crate) prefix: String,
    pub(crate) is_per_table: bool,
    pub(crate) tombstones: bool,
    pub(crate) filter: Filter,
    pub(crate) modes: Option<ValueModes>,
    pub(crate) options: Options,
    pub(crate) skipped: Skipped,
    pub(crate) snapshot: SnapshotMode,
    pub(crate) chunk_rows: usize,
    /// The value of `table.change.handling.mode`. `None` if the user has not set it.
    pub(crate) change_handling: Option<ChangeHandling>,
    pub(crate) is_bigint_precise: bool,
    pub(crate) has_schema_changes: bool,
    pub(crate) has_queries: bool,
    pub(crate) heartbeat_query: Option<String>,
    pub(crate) placeholder: String,
    pub(crate) record_limit: usize,
    /// The envelope's `source.connector`.
    pub(crate) connector: &'static str,
    pub(crate) fingerprint: String,
}

impl Settings {
    /// Extends an error's advice to start over with a step that sets `snapshot.mode=initial`, if
    /// the mode is `no_data`. Otherwise starting over would not read the tables.
    pub(crate) fn advised(&self, error: ConnectorError) -> ConnectorError {
        if self.snapshot != SnapshotMode::NoData {
            return error;
        }
        let plan = format!("highwater offsets set {CONNECTOR_NAME} --to snapshot");
        let steps = format!("{}; {plan}", patch("snapshot.mode=initial"));
        ConnectorError { remedy: error.remedy.replace(&plan, &steps), ..error }
    }

    pub(crate) fn new(config: &Config) -> Result<Self> {
        shared::check(config).map_err(wrong_config)?;
        let of_key =
            |problem: Problem| wrong_config(format!("{} {}", problem.key, problem.message));
        let (options, filter) = selection(config).map_err(of_key)?;
        let is_per_table = shared::is_per_table(config);
        let mut modes = ValueModes::read(config, is_per_table).map_err(wrong_config)?;
        // Milliseconds in 32 bits cannot hold every TIME.
        if let Some(modes) = modes.as_mut().filter(|it| it.time == TimeMode::Adaptive) {
            modes.time = TimeMode::AdaptiveMicros;
        }
        let size = |key: &str| usize::try_from(config.int(key)).unwrap_or(usize::MAX);
        Ok(Self {
            login: login(config),
            server_id: u32::try_from(config.int("database.server.id")).ok().filter(|id| *id > 0),
            prefix: config.text("topic.prefix").to_owned(),
            is_per_table,
            tombstones: config.text("tombstones.on.delete") != "false",
            filter,
            modes,
            options,
            skipped: Skipped::of(config),
            snapshot: match config.text("snapshot.mode") {
                "initial" => SnapshotMode::Initial,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                "always" => SnapshotMode::Always,
                _ => SnapshotMode::NoData,
            },
            chunk_rows: size("incremental.snapshot.chunk.size"),
            change_handling: match config.text("table.change.handling.mode") {
                "snapshot" => Some(ChangeHandling::Snapshot),
                "warn" => Some(ChangeHandling::Warn),
                "fail" => Some(ChangeHandling::Fail),
                _ => None,
            },
            is_bigint_precise: config.text("bigint.unsigned.handling.mode") == "precise",
            has_schema_changes: config.flag("include.schema.changes"),
            has_queries: config.flag("include.query"),
            heartbeat_query: config.given("heartbeat.action.query").map(str::to_owned),
            placeholder: config.text("unavailable.value.placeholder").to_owned(),
            record_limit: size(RECORD_LIMIT),
            connector: if config.class().to_ascii_lowercase().contains("mariadb") {
                "mariadb"
            } else {
                "mysql"
            },
            fingerprint: fingerprint(config),
        })
    }

    /// Returns the response to a table that changes without row events. Unless one is configured,
    /// the response is a snapshot, or `fallback` if the snapshot mode is `no_data` or records are
    /// transformed.
    pub(crate) fn handling(&self, fallback: ChangeHandling) -> ChangeHandling {
        // Transforms may turn rows into events, which a second snapshot would send again.
        let reads =
            self.snapshot != SnapshotMode::NoData && self.options.path != RecordPath::Transformed;
        self.change_handling.unwrap_or(if reads { ChangeHandling::Snapshot } else { fallback })
    }

    /// Returns the SQL condition that filters a table's rows in an automatic (not requested)
    /// snapshot.
    pub(crate) fn snapshot_condition(&self, name: &TableName) -> Option<String> {
        // As in Debezium, earlier signals are not delivered.
        let signals = self.filter.is_signal_table(name).then_some("FALSE");
        signals.or(self.options.snapshot.condition(&name.plain())).map(str::to_owned)
    }
}

fn selection(config: &Config) -> Result<(Options, Filter), Problem> {
    if config.text("database.hostname").contains(['/', '@', '=']) {
        let what = "must be only a host name; put the other parts of the URL in their own keys, or use \
                    highwater capture URL --print";
        return Err(Problem::new("database.hostname", what));
    }
    let options = Options::read(config, config.text("topic.prefix"), shared::is_per_table(config))?;
    options.snapshot.conditions().try_for_each(check_condition).map_err(|fault| {
        Problem::new("snapshot.select.statement.overrides", format!("has a condition that {fault}"))
    })?;
    let hides = |key: &str| key.starts_with("column.") && config.given(key).is_some();
    if config.flag("include.query") && config.keys().any(hides) {
        return Err(Problem::new(
            "include.query",
            "would reveal the values that the column.* keys hide",
        ));
    }
    let filter = Filter::new(config, options.signal_table.as_deref())?;
    Ok((options, filter))
}

/// Returns the problems that belong to one key.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = highwater_cdc::debezium::keys::problems(&keys::restricted(), config);
    problems.extend(selection(config).err());
    problems
}

/// Returns a fingerprint of the settings that decide which events a transaction has.
pub(crate) fn fingerprint(config: &Config) -> String {
    const COUNTED: [&str; 8] = [
        "database.include.list",
        "database.exclude.list",
        "table.include.list",
        "table.exclude.list",
        "skipped.operations",
        "topic.routing",
        "signal.data.collection",
        "signal.enabled.channels",
    ];
    format!("{:08x}", crc32fast::hash(COUNTED.map(|key| config.text(key)).join("\0").as_bytes()))
}

fn login(config: &Config) -> Login {
    let mode = config.text("database.ssl.mode");
    Login {
        host: config.text("database.hostname").trim_matches(['[', ']']).to_owned(),
        port: u16::try_from(config.int("database.port")).unwrap_or(3306),
        user: config.text("database.user").to_owned(),
        password: config.text("database.password").into(),
        connect_timeout: config.millis("connect.timeout.ms"),
        answer_timeout: config.millis("database.answer.timeout.ms"),
        ssl_mode: SslMode::of(mode),
        tls: client_tls(
            mode,
            config.given("database.ssl.truststore"),
            config.given("database.ssl.keystore"),
        ),
    }
}
