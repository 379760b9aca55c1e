//! Parses the connector's configuration, which uses the same keys as Debezium's MySQL connector.

mod driver;
mod filter;
mod keys;
pub(crate) mod url;

use highwater_cdc::columns::type_rules::{BINLOG_CONVERTERS, converter_problems};
use highwater_cdc::debezium::{self, Options};
use highwater_cdc::direct::SINK_KEY;
use highwater_cdc::encode::TimeMode;
use highwater_cdc::schema::HANDOVER_KEY;
use highwater_cdc::source::{Name as _, SourceSettings};
use highwater_connector::{Config, Problem, RECOVERY_POLICY};
use highwater_database::Address;
use highwater_database::mysql::{Login, SslMode, client_tls, with_key_file};

use crate::error::{DIALECT, Result};
use crate::name::TableName;
pub(crate) use filter::Filter;
pub use keys::UNIMPLEMENTED_KEYS;
pub(crate) use keys::definition;

/// The validated configuration of a MySQL or MariaDB connector.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(crate) shared: SourceSettings,
    pub(crate) login: Login,
    /// The server ID under which the binary log is read. `None` selects a random ID.
    pub(crate) server_id: Option<u32>,
    pub(crate) filter: Filter,
    /// The number of connections that read the chunks of a snapshot.
    pub(crate) snapshot_threads: usize,
    /// The sinks that receive the first snapshot of a new trail directly, separated by commas.
    pub(crate) direct_sink: Option<String>,
    /// Whether the pipeline may recover from a lost position by itself.
    pub(crate) recovers: bool,
    /// Whether a person decides after the restore of a dump, as in a pipeline by default.
    pub(crate) stops_at_restore: bool,
    /// Whether the first snapshots replace changes that were lost with an earlier connector.
    pub(crate) follows_loss: bool,
    /// Whether a cut-over is handing the trail over to this server.
    pub(crate) is_handover: bool,
    /// Whether changes are delivered before the first snapshot has reached their rows.
    pub(crate) needs_events: bool,
    /// Whether the source may resume from Debezium's offset (rule R6).
    pub(crate) accepts_debezium_offset: bool,
    pub(crate) expects_gtid_gaps: bool,
    pub(crate) is_bigint_precise: bool,
    /// The value of `include.schema.changes`.
    pub(crate) has_schema_changes: bool,
    /// The value of `include.query`.
    pub(crate) has_queries: bool,
    /// The value of `consumers.apply.defaults`.
    pub(crate) applies_defaults: bool,
    pub(crate) heartbeat_query: Option<String>,
    /// The value of the `source.connector` field in change events.
    pub(crate) connector: &'static str,
    pub(crate) fingerprint: String,
}

impl AsRef<SourceSettings> for Settings {
    fn as_ref(&self) -> &SourceSettings {
        &self.shared
    }
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let config = &with_driver_keys(config).map_err(|problem| DIALECT.wrong_key(&problem))?;
        let (options, filter) = selection(config).map_err(|problem| DIALECT.wrong_key(&problem))?;
        let mut shared = SourceSettings::new(config, options, DIALECT)?;
        // Milliseconds in 32 bits cannot hold every TIME.
        if let Some(modes) = shared.modes.as_mut().filter(|modes| modes.time == TimeMode::Adaptive)
        {
            modes.time = TimeMode::AdaptiveMicros;
        }

        let stops_at_restore =
            config.given(RECOVERY_POLICY).is_some_and(|policy| policy != "always")
                && !shared.snapshot.may_start_over()
                && !shared.is_per_table;
        Ok(Self {
            accepts_debezium_offset: shared.modes.is_some()
                || !shared.is_per_table && config.flag("debezium.takeover"),
            shared,
            stops_at_restore,
            login: login(config).map_err(|problem| DIALECT.wrong_key(&problem))?,
            server_id: u32::try_from(config.int("database.server.id")).ok().filter(|id| *id > 0),
            filter,
            snapshot_threads: usize::try_from(config.int("snapshot.max.threads"))
                .unwrap_or(1)
                .clamp(1, 32),
            direct_sink: config.given(SINK_KEY).map(str::to_owned),
            recovers: config.given(RECOVERY_POLICY).is_some_and(|policy| policy != "manual"),
            is_handover: config.given(HANDOVER_KEY).is_some(),
            follows_loss: config.given("recovery.gap.enabled") == Some("true"),
            needs_events: config.flag(highwater_cdc::schema::NEED_EVENTS_KEY),
            expects_gtid_gaps: config.flag("gtid.gaps.expected"),
            is_bigint_precise: config.text("bigint.unsigned.handling.mode") == "precise",
            has_schema_changes: config.flag("include.schema.changes"),
            has_queries: config.flag("include.query"),
            applies_defaults: config.flag(highwater_cdc::defaults::KEY),
            heartbeat_query: config.given("heartbeat.action.query").map(str::to_owned),
            connector: if config.class().to_ascii_lowercase().contains("mariadb") {
                "mariadb"
            } else {
                "mysql"
            },
            fingerprint: fingerprint(config),
        })
    }

    /// Returns the SQL condition that filters a table's rows in an automatic (not requested)
    /// snapshot.
    pub(crate) fn snapshot_condition(&self, name: &TableName) -> Option<String> {
        // As in Debezium, earlier signals are not delivered.
        let signals = self.filter.is_signal_table(name).then_some("FALSE");
        signals.or(self.shared.options.snapshot.condition(&name.plain())).map(str::to_owned)
    }
}

fn with_driver_keys(config: &Config) -> Result<Config, Problem> {
    debezium::driver::applied(driver::ALIASES, &definition(), config)
}

fn selection(config: &Config) -> Result<(Options, Filter), Problem> {
    let host = config.text("database.hostname");
    if !host.starts_with('/') && host.contains(['/', '@', '=']) {
        let what = "must be only a host name; put the other parts of the URL in their own keys, or use \
                    highwater capture URL --print";
        return Err(Problem::new("database.hostname", what));
    }

    let options = DIALECT.options(config)?;
    let hides = |key: &str| {
        key.starts_with("column.")
            && !key.starts_with("column.propagate.")
            && config.given(key).is_some()
    };
    if config.flag("include.query") && config.keys().any(hides) {
        return Err(Problem::new(
            "include.query",
            "would reveal the values that the column.* keys hide",
        ));
    }
    let filter = Filter::new(config, options.signal_table.as_deref())?;
    Ok((options, filter))
}

/// Validates the configuration, and returns the errors that can be attributed to a single
/// configuration key.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = debezium::keys::problems(&keys::restricted(), config);
    problems.extend(converter_problems(BINLOG_CONVERTERS, config));
    problems.extend(selection(config).err().into_iter().chain(with_driver_keys(config).err()));
    problems.extend(iam_problem(config));
    problems
}

fn iam_problem(config: &Config) -> Option<Problem> {
    match login(&with_driver_keys(config).ok()?) {
        Ok(login) => Address::MySql(login, String::new()).iam_problem("database.hostname"),
        Err(problem) => Some(problem),
    }
}

/// Returns a checksum of the settings that determine which change events are delivered, such as
/// `table.include.list`. It is used to detect changes to these settings.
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
    let counted = COUNTED.map(|key| config.text(key)).join("\0");
    let all = counted + &debezium::skipping_fingerprint(config);
    format!("{:08x}", crc32fast::hash(all.as_bytes()))
}

fn login(config: &Config) -> Result<Login, Problem> {
    let mode = config.text("database.ssl.mode");
    let tls = client_tls(
        mode,
        config.given("database.ssl.truststore"),
        config.given("database.ssl.keystore"),
    );
    let login = Login {
        host: config.text("database.hostname").trim_matches(['[', ']']).to_owned(),
        port: u16::try_from(config.int("database.port")).unwrap_or(3306),
        user: config.text("database.user").to_owned(),
        password: config.text("database.password").into(),
        connect_timeout: config.millis("connect.timeout.ms"),
        answer_timeout: config.millis("database.answer.timeout.ms"),
        ssl_mode: SslMode::of(mode),
        tls: with_key_file(tls, config.given("database.ssl.key")),
    };
    login.with_iam(&|key| config.text(key).to_owned()).map_err(|why| {
        Problem::new("database.aws.region", format!("belongs to an invalid login: {why}"))
    })
}
