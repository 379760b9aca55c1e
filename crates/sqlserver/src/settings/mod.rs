//! The configuration, under the names of Debezium's SQL Server connector.

mod keys;
pub(crate) mod url;

use std::time::Duration;

use highwater_cdc::debezium::Options;
use highwater_cdc::encode::ValueModes;
use highwater_cdc::filter::{Engine, NameFilter, WorkTable};
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_cdc::settings::{self as shared, ChangeHandling, RECORD_LIMIT, Skipped};
use highwater_connector::{CONNECTOR_NAME, Config, ConnectorError, Problem, Topics, patterns};
use jiff::tz::TimeZone;
use tiberius::{AuthMethod, EncryptionLevel};

use crate::error::{Result, patch, wrong_config};
use crate::schema::{TableName, UserTables};
pub use keys::UNIMPLEMENTED_KEYS;
pub(crate) use keys::definition;

pub(crate) const TASK_DATABASES: &str = "task.databases";
pub(crate) const POLICY_EXEMPT: &str = "snapshot.row.security.exempt";

/// The size of the range of table versions that each database gets when several databases share one
/// schema topic.
pub(crate) const VERSIONS: u32 = 10_000;

/// The value of `snapshot.mode`, which determines when the connector takes snapshots on its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotMode {
    Initial,
    InitialOnly,
    WhenNeeded,
    Always,
    NoData,
}

/// The address and the credentials of one database.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) database: String,
    pub(crate) user: String,
    pub(crate) encryption: EncryptionLevel,
    /// The credentials and the TLS settings.
    pub(crate) driver: tiberius::Config,
    pub(crate) connect_timeout: Duration,
    pub(crate) query_timeout: Duration,
}

/// The checked configuration of one database.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) login: Login,
    pub(crate) prefix: String,
    /// The prefix of the state and signals topics.
    pub(crate) scope: String,
    /// The number that is added to the versions of this database's tables.
    pub(crate) version_base: u32,
    pub(crate) is_per_table: bool,
    pub(crate) tombstones: bool,
    pub(crate) tables: NameFilter,
    pub(crate) modes: Option<ValueModes>,
    pub(crate) options: Options,
    pub(crate) skipped: Skipped,
    pub(crate) snapshot: SnapshotMode,
    /// Whether the operator has confirmed that row-level security hides no row from the user.
    pub(crate) is_policy_exempt: bool,
    pub(crate) handling: ChangeHandling,
    pub(crate) zone: Option<TimeZone>,
    pub(crate) chunk_rows: usize,
    pub(crate) page_rows: usize,
    pub(crate) window_transactions: usize,
    pub(crate) poll_interval: Duration,
    pub(crate) stall_timeout: Duration,
    pub(crate) placeholder: String,
    pub(crate) record_limit: usize,
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        shared::check(config).map_err(wrong_config)?;
        let of_key =
            |problem: Problem| wrong_config(format!("{} {}", problem.key, problem.message));
        let (options, tables, zone) = checked(config).map_err(of_key)?;
        let (is_per_table, database) = (shared::is_per_table(config), database(config));
        let size = |key: &str| usize::try_from(config.int(key)).unwrap_or(usize::MAX);
        let size_or = |key: &str, zero| Some(size(key)).filter(|it| *it > 0).unwrap_or(zero);
        let snapshot = match config.text("snapshot.mode") {
            "initial" => SnapshotMode::Initial,
            "initial_only" => SnapshotMode::InitialOnly,
            "when_needed" => SnapshotMode::WhenNeeded,
            "always" => SnapshotMode::Always,
            _ => SnapshotMode::NoData,
        };
        // A second snapshot repairs a table only where consumers learn of the vanished rows (rule R7).
        let repairs = snapshot != SnapshotMode::NoData && options.has_row_keys();
        let has_several = config.list("database.names").len() > 1;
        Ok(Self {
            login: login(config),
            prefix: config.text("topic.prefix").to_owned(),
            scope: scope(config, database),
            version_base: if has_several { version_base(database) } else { 0 },
            is_per_table,
            tombstones: config.text("tombstones.on.delete") != "false",
            tables,
            modes: ValueModes::read(config, is_per_table).map_err(wrong_config)?,
            options,
            skipped: Skipped::of(config),
            snapshot,
            is_policy_exempt: config.flag(POLICY_EXEMPT),
            handling: match config.text("table.change.handling.mode") {
                "snapshot" => ChangeHandling::Snapshot,
                "" if repairs => ChangeHandling::Snapshot,
                "warn" => ChangeHandling::Warn,
                _ => ChangeHandling::Fail,
            },
            zone,
            chunk_rows: size("incremental.snapshot.chunk.size"),
            page_rows: size_or("streaming.fetch.size", 5_000),
            window_transactions: size_or("max.iteration.transactions", 100_000),
            poll_interval: config.millis("poll.interval.ms"),
            stall_timeout: config.millis("capture.stall.timeout.ms"),
            placeholder: config.text("unavailable.value.placeholder").to_owned(),
            record_limit: size(RECORD_LIMIT),
        })
    }

    /// Returns true if the table is to be captured, in a database that has `all` tables.
    pub(crate) fn selects(&self, name: &TableName, all: &UserTables) -> bool {
        let plain = name.plain();
        self.tables.accepts(&plain) && !self.is_work_table(name, all)
            || self.is_signal_table(&plain)
    }

    /// Returns true if the table matches the table patterns but is excluded anyway: it is a
    /// temporary work table of a table-rebuild tool, and only a wildcard selects it.
    pub(crate) fn is_left_out(&self, name: &TableName, all: &UserTables) -> bool {
        self.tables.accepts(&name.plain()) && !self.selects(name, all)
    }

    fn is_work_table(&self, name: &TableName, all: &UserTables) -> bool {
        let exists =
            |table: &str| all.iter().any(|(it, _)| it.schema == name.schema && it.table == table);
        WorkTable::recognize(Engine::SqlServer, &name.schema, &name.table)
            .is_some_and(|work| work.original.is_none_or(exists))
            && !self.tables.include.spells_out(&name.plain(), &name.table)
    }

    /// Returns false if the column lists exclude this column of a `schema.table`.
    pub(crate) fn delivers(&self, table: &str, column: &str) -> bool {
        let mut column = ColumnSchema::new(column, LogicalType::Text, true);
        self.options.columns.apply(table, &mut column, None);
        !column.is_excluded
    }

    pub(crate) fn is_signal_table(&self, table: &str) -> bool {
        self.options.signal_table.as_ref().is_some_and(|name| {
            let name = name.replace(['"', '[', ']'], "");
            name.eq_ignore_ascii_case(table) || name.eq_ignore_ascii_case(&self.full_name(table))
        })
    }

    /// Returns `database.schema.table`, which Debezium's signals and snapshot keys use.
    pub(crate) fn full_name(&self, table: &str) -> String {
        format!("{}.{table}", self.login.database)
    }

    /// With `snapshot.mode=no_data`, extends a remedy that advises starting over: the mode must
    /// first be set to `initial`, or no table would be read.
    pub(crate) fn advised(&self, error: ConnectorError) -> ConnectorError {
        if self.snapshot != SnapshotMode::NoData {
            return error;
        }
        let plan = format!("highwater offsets set {CONNECTOR_NAME} --to snapshot");
        let steps = format!("{}; {plan}", patch("snapshot.mode=initial"));
        ConnectorError { remedy: error.remedy.replace(&plan, &steps), ..error }
    }
}

/// Returns the databases of a task, or of the whole connector.
pub(crate) fn databases(config: &Config) -> Vec<&str> {
    config.list(config.given(TASK_DATABASES).map_or("database.names", |_| TASK_DATABASES))
}

pub(crate) fn database(config: &Config) -> &str {
    databases(config).first().copied().unwrap_or_default()
}

/// Returns the name prefix of a database's side topics. Each database has its own, so that the
/// names stay the same when another database is added.
fn scope(config: &Config, database: &str) -> String {
    let prefix = config.text("topic.prefix");
    if !shared::is_per_table(config) {
        return prefix.to_owned();
    }
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
    let valid = |letter| if is_valid(letter) { letter } else { '_' };
    format!("{prefix}.{}", database.chars().map(valid).collect::<String>())
}

pub(crate) fn topics(config: &Config) -> Topics {
    let mut topics = shared::topics(config);
    if shared::is_per_table(config) {
        let (common, prefix) = (std::mem::take(&mut topics.side), config.text("topic.prefix"));
        for database in databases(config) {
            topics.side.extend(common.iter().cloned().map(|mut topic| {
                topic.name = topic.name.replacen(prefix, &scope(config, database), 1);
                topic
            }));
        }
    }
    topics
}

fn version_base(database: &str) -> u32 {
    (hash(database) % 200_000 + 1) * VERSIONS
}

/// Returns the FNV-1a hash. The algorithm must not change, because stored values depend on it.
pub(crate) fn hash(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

fn checked(config: &Config) -> Result<(Options, NameFilter, Option<TimeZone>), Problem> {
    if config.text("database.hostname").contains(['/', '\\', '@', '=', ';', ',']) {
        let what = "must be only a host name; for a named instance, set its database.port";
        return Err(Problem::new("database.hostname", what));
    }
    check_databases(config).map_err(|what| Problem::new("database.names", what))?;
    let options = Options::read(config, config.text("topic.prefix"), shared::is_per_table(config))?;
    options.snapshot.conditions().try_for_each(check_condition).map_err(|fault| {
        Problem::new("snapshot.select.statement.overrides", format!("has a condition that {fault}"))
    })?;
    let [include, exclude] = ["table.include.list", "table.exclude.list"];
    let [included, excluded] = [include, exclude].map(|key| patterns(config.text(key)));
    if !included.is_empty() && !excluded.is_empty() {
        return Err(Problem::new(exclude, format!("cannot be combined with {include}")));
    }
    let tables = NameFilter::new(&included, &excluded, false).map_err(|error| {
        let key = if included.is_empty() { exclude } else { include };
        Problem::new(key, format!("contains an invalid regular expression: {error}"))
    })?;
    let zone = config.given("database.server.timezone").map(TimeZone::get).transpose();
    let zone = zone.map_err(|_| {
        Problem::new("database.server.timezone", "must be an IANA time zone, such as Europe/Berlin")
    })?;
    Ok((options, tables, zone))
}

fn check_databases(config: &Config) -> Result<(), String> {
    let names = config.list("database.names");
    if names.is_empty() {
        return Err("must name a database".to_owned());
    }
    if names.len() > 1 && !shared::is_per_table(config) {
        return Err("lists several databases, but a trail holds one; create a connector for each \
                    database, or set topic.routing=table for per-table topics with at-least-once \
                    delivery"
            .to_owned());
    }
    for (at, name) in names.iter().enumerate() {
        let clashes = |other: &&&str| {
            scope(config, other).eq_ignore_ascii_case(&scope(config, name))
                || version_base(other) == version_base(name)
        };
        if let Some(other) = names[..at].iter().find(clashes) {
            return Err(format!("lists {other} and {name}, which need separate connectors"));
        }
    }
    Ok(())
}

/// Checks that a condition stays inside its parentheses. Brackets quote names in T-SQL.
pub(crate) fn check_condition(condition: &str) -> Result<(), &'static str> {
    let (mut standard, mut end) = (String::new(), None);
    let mut letters = condition.chars().peekable();
    while let Some(letter) = letters.next() {
        let is_in_name = end == Some(']');
        match (end, letter) {
            (Some(']'), ']') if letters.next_if_eq(&']').is_some() => {}
            (Some(quote), _) if quote == letter => end = None,
            (None, '[') => end = Some(']'),
            (None, '\'' | '"') => end = Some(letter),
            _ => {}
        }
        standard.push(if is_in_name { 'x' } else { letter });
    }
    standard.extend((end == Some(']')).then_some('('));
    highwater_cdc::snapshot::check_condition(&standard)
}

/// Returns the problems that belong to one key.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = highwater_cdc::debezium::keys::problems(&keys::restricted(), config);
    problems.extend(checked(config).err());
    problems
}

/// Returns a fingerprint of the settings that decide which events a transaction has.
pub(crate) fn fingerprint(config: &Config) -> String {
    const COUNTED: [&str; 6] = [
        "table.include.list",
        "table.exclude.list",
        "skipped.operations",
        "topic.routing",
        "signal.data.collection",
        "signal.enabled.channels",
    ];
    format!("{:08x}", hash(&COUNTED.map(|key| config.text(key)).join("\0")))
}

fn login(config: &Config) -> Login {
    let given = |name: &str| {
        config.given(&format!("driver.{name}")).or(config.given(&format!("database.{name}")))
    };
    let encryption = match given("encrypt") {
        Some("strict") => EncryptionLevel::Strict,
        Some("false") => EncryptionLevel::Off,
        Some("disable") => EncryptionLevel::NotSupported,
        _ => EncryptionLevel::Required,
    };
    let mut driver = tiberius::Config::new();
    driver.application_name("Highwater");
    driver.database(database(config));
    let (user, password) = (config.text("database.user"), config.text("database.password"));
    driver.authentication(AuthMethod::sql_server(user, password));
    driver.readonly(given("applicationIntent") == Some("ReadOnly"));
    // nvarchar can hold unpaired surrogates, which would otherwise break the connection.
    driver.lossy_utf16_decoding(true);
    driver.handshake_timeout(None);
    driver.command_timeout(None);
    let trusts = ["driver", "database"].map(|it| format!("{it}.trustServerCertificate"));
    let store = config.given("driver.trustStore").or(config.given("database.ssl.truststore"));
    if trusts.iter().any(|key| config.flag(key)) || encryption == EncryptionLevel::Off {
        driver.trust_cert();
    } else if let Some(path) = store {
        driver.trust_cert_ca(path);
    }
    if let Some(name) = config.given("driver.hostNameInCertificate") {
        driver.hostname_in_certificate(name);
    }
    let timeout = Some(config.millis("database.query.timeout.ms")).filter(|it| !it.is_zero());
    Login {
        host: config.text("database.hostname").trim_matches(['[', ']']).to_owned(),
        port: u16::try_from(config.int("database.port")).unwrap_or(1433),
        database: database(config).to_owned(),
        user: user.to_owned(),
        encryption,
        driver,
        connect_timeout: Duration::from_secs(30),
        query_timeout: timeout.unwrap_or(Duration::from_secs(86_400)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bracket_cannot_hide_the_end_of_a_condition() {
        for good in ["[a)b] = 1", "[it's]]] = '['", "n = N'x'"] {
            assert_eq!(check_condition(good), Ok(()), "{good}");
        }
        for bad in ["[(] = 1) DROP TABLE t SELECT ([)]", "['] = 1) OR (1 = [']", "[a", "1=1 --"] {
            assert!(check_condition(bad).is_err(), "{bad}");
        }
    }
}
