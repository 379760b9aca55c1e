//! Parses the connector's configuration, which uses the same keys as Debezium's SQL Server
//! connector.

mod keys;
pub(crate) mod url;

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::debezium::{Options, SKIP_UNCHANGED};
use highwater_cdc::filter::{Engine, NameFilter, WorkTable};
use highwater_cdc::schema::{ColumnSchema, LogicalType, new_id};
use highwater_cdc::snapshot::check_condition_in;
use highwater_cdc::source::{Dialect, Name as _, SourceSettings, name_filter};
use highwater_cdc::sql::Syntax;
use highwater_cdc::{ListedTables, settings as shared};
use highwater_connector::{Config, Problem, RECOVERY_POLICY, TableDescription, Topics};
use jiff::tz::TimeZone;
use tiberius::{AuthMethod, EncryptionLevel};

use crate::error::{Result, code};
use crate::schema::{Object, TableName, UserTable};
pub use keys::UNIMPLEMENTED_KEYS;
pub(crate) use keys::definition;

pub(crate) static DIALECT: Dialect = Dialect {
    config_code: code::CONFIG,
    connection_code: code::CONNECTION,
    offset_code: code::OFFSET,
    value_code: code::VALUE,
    check_condition,
};

pub(crate) const TASK_DATABASES: &str = "task.databases";
pub(crate) const POLICY_EXEMPT: &str = "snapshot.row.security.exempt";
const INSTANCE_LISTS: &str = "internal.capture.instance";
pub(crate) const INCLUDED_INSTANCES: &str = "internal.capture.instance.include.list";
pub(crate) const EXCLUDED_INSTANCES: &str = "internal.capture.instance.exclude.list";

/// The number of schema version numbers reserved for each database when several databases share one
/// schema topic.
pub(crate) const VERSIONS: u32 = 10_000;

/// The address and the credentials of one database.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) database: String,
    pub(crate) user: String,
    pub(crate) encryption: EncryptionLevel,
    /// The name that the server's certificate must have instead of the host's. It can be a wildcard.
    pub(crate) certificate_name: Option<String>,
    /// The credentials and the TLS settings.
    pub(crate) driver: tiberius::Config,
    pub(crate) connect_timeout: Duration,
    pub(crate) query_timeout: Duration,
}

/// The validated configuration for capturing one database.
#[derive(Clone)]
pub struct Settings {
    pub(crate) source: SourceSettings,
    pub(crate) login: Login,
    /// The start of this database's range of schema version numbers. It is added to each table's
    /// version, so that databases that share a schema topic do not collide.
    pub(crate) version_base: u32,
    /// The databases of all readers of the connector.
    all_databases: Vec<String>,
    pub(crate) tables: NameFilter,
    pub(crate) listed: ListedTables,
    /// The capture instances that may be read.
    pub(crate) instances: NameFilter,
    /// The text of whichever of the two lists of capture instances is set.
    pub(crate) instance_list: String,
    /// Whether the operator has confirmed that row-level security hides no row from the user.
    pub(crate) is_policy_exempt: bool,
    /// Whether the source may resume from Debezium's offset (rule R6).
    pub(crate) accepts_debezium_offset: bool,
    /// Whether the first snapshots replace changes that were lost with a data folder.
    pub(crate) follows_loss: bool,
    /// Whether the pipeline may recover from a lost position by itself.
    pub(crate) recovers: bool,
    pub(crate) zone: Option<TimeZone>,
    pub(crate) page_rows: usize,
    pub(crate) window_transactions: usize,
    pub(crate) poll_interval: Duration,
    pub(crate) stall_timeout: Duration,
}

impl AsRef<SourceSettings> for Settings {
    fn as_ref(&self) -> &SourceSettings {
        &self.source
    }
}

impl Settings {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let (options, tables, zone) =
            checked(config).map_err(|problem| DIALECT.wrong_key(&problem))?;
        let mut source = SourceSettings::new(config, options, &DIALECT)?;
        let database = database(config);
        source.scope = scope(config, database);
        source.table_prefix = format!("{}.{database}", source.prefix);
        let size_or = |key: &str, if_zero| match config.int(key) {
            0 => if_zero,
            size => usize::try_from(size).unwrap_or(usize::MAX),
        };
        let all_databases: Vec<_> =
            config.list("database.names").iter().map(ToString::to_string).collect();
        Ok(Self {
            accepts_debezium_offset: source.modes.is_some()
                || !source.is_per_table && config.flag("debezium.takeover"),
            source,
            login: login(config),
            version_base: if all_databases.len() > 1 { version_base(database) } else { 0 },
            all_databases,
            tables,
            listed: ListedTables::read(config),
            instances: name_filter(config, INSTANCE_LISTS)
                .map_err(|problem| DIALECT.wrong_key(&problem))?,
            instance_list: [INCLUDED_INSTANCES, EXCLUDED_INSTANCES]
                .map(|key| config.text(key))
                .concat(),
            is_policy_exempt: config.flag(POLICY_EXEMPT),
            recovers: config.given(RECOVERY_POLICY).is_some_and(|policy| policy != "manual"),
            follows_loss: config.given("recovery.gap.enabled") == Some("true"),
            zone,
            page_rows: size_or("streaming.fetch.size", 5_000),
            window_transactions: size_or("max.iteration.transactions", 100_000),
            poll_interval: config.millis("poll.interval.ms"),
            stall_timeout: config.millis("capture.stall.timeout.ms"),
        })
    }

    /// Returns the topics of the described tables in all databases.
    pub(crate) fn table_topics(&self, tables: &[TableDescription]) -> Vec<Arc<str>> {
        let topics = |database: &String| {
            let base = if self.all_databases.len() > 1 { version_base(database) } else { 0 };
            let own = tables.iter().filter(|it| (base..base + VERSIONS).contains(&it.version));
            self.source.table_topics(&format!("{}.{database}", self.source.prefix), own)
        };
        self.all_databases.iter().flat_map(topics).collect()
    }

    /// Shortens the connect timeout to 10 s for serving an operator's request. The worker abandons
    /// a request after 12 s, with an error that does not name the unreachable server.
    pub(crate) const fn for_operator(mut self) -> Self {
        self.login.connect_timeout = Duration::from_secs(10);
        self
    }

    /// Returns true if the settings select the table for capture. `all` lists the database's
    /// tables, and is used to recognize the work tables of table-rebuild tools.
    pub(crate) fn selects(&self, name: &TableName, all: &[UserTable]) -> bool {
        let plain = name.plain();
        (self.tables.accepts(&plain) || self.listed.is_renamed(&plain))
            && !self.is_work_table(name, all)
            || self.is_signal_table(name)
    }

    /// Returns true if the table patterns match the table, but it is skipped as a temporary table
    /// of a table-rebuild tool. Only tables matched by a wildcard are skipped.
    pub(crate) fn is_left_out(&self, name: &TableName, all: &[UserTable]) -> bool {
        self.tables.accepts(&name.plain()) && !self.selects(name, all)
    }

    fn is_work_table(&self, name: &TableName, all: &[UserTable]) -> bool {
        let exists = |table: &str| {
            all.iter().any(|other| other.name.schema == name.schema && other.name.table == table)
        };
        WorkTable::recognize(Engine::SqlServer, &name.schema, &name.table)
            .is_some_and(|work| work.original.is_none_or(exists))
            && !self.tables.include.spells_out(&name.plain(), &name.table)
    }

    /// Returns false if the column lists exclude this column of a `schema.table`.
    pub(crate) fn delivers(&self, table: &str, column: &str) -> bool {
        let mut column = ColumnSchema::new(column, LogicalType::Text, true);
        self.source.options.columns.apply(table, &mut column, None);
        !column.is_excluded
    }

    pub(crate) fn is_signal_table(&self, table: &TableName) -> bool {
        self.source.options.signal_table.as_ref().is_some_and(|name| {
            let name = name.replace(['"', '[', ']'], "");
            let table = table.plain();
            name.eq_ignore_ascii_case(&table) || name.eq_ignore_ascii_case(&self.full_name(&table))
        })
    }

    /// Returns `database.schema.table`, which Debezium's signals and snapshot keys use.
    pub(crate) fn full_name(&self, table: &str) -> String {
        format!("{}.{table}", self.login.database)
    }

    /// Returns the configured SQL condition that filters a table's rows in automatic snapshots, as
    /// opposed to requested ones.
    pub(crate) fn snapshot_condition(&self, name: &TableName) -> Option<String> {
        let plain = name.plain();
        let configured =
            self.source.options.snapshot.condition_of_any(&[&plain, &self.full_name(&plain)]);
        // As in Debezium, earlier signals are not delivered.
        self.is_signal_table(name).then_some("1 = 0").or(configured).map(str::to_owned)
    }

    /// Returns a table's id for table descriptions (rule R9). The id is derived from the database
    /// name, the object id and the creation time.
    ///
    /// The object id alone is not unique: SQL Server reuses object ids, and a restored database has
    /// the same ones.
    pub(crate) fn table_id(&self, table: Object) -> String {
        let database = self.login.database.to_lowercase();
        new_id(&[&database, &table.id.to_string(), &table.created.to_string()])
    }
}

/// Returns the databases of a task, or of the whole connector.
pub(crate) fn databases(config: &Config) -> Vec<&str> {
    config.list(config.given(TASK_DATABASES).map_or("database.names", |_| TASK_DATABASES))
}

pub(crate) fn database(config: &Config) -> &str {
    databases(config).first().copied().unwrap_or_default()
}

/// Returns the prefix for the names of a database's auxiliary topics, such as its schema topic.
/// Each database has its own prefix, so that adding a database renames no topics.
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
        let common = std::mem::take(&mut topics.side);
        let prefix = config.text("topic.prefix");
        for database in databases(config) {
            topics.side.extend(common.iter().cloned().map(|mut topic| {
                topic.name = topic.name.replacen(prefix, &scope(config, database), 1);
                topic
            }));
        }
    }
    topics
}

/// Returns the start of a database's range of schema version numbers, which its name determines. It
/// is never 0, the value used when the connector captures only one database.
fn version_base(database: &str) -> u32 {
    (hash(database) % 200_000 + 1) * VERSIONS
}

/// Returns the FNV-1a hash. The algorithm must not change, because stored values depend on it.
pub(crate) fn hash(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// Validates and returns the source options, the table filter and the server's time zone.
fn checked(config: &Config) -> Result<(Options, NameFilter, Option<TimeZone>), Problem> {
    if config.text("database.hostname").contains(['/', '\\', '@', '=', ';', ',']) {
        let what = "must be only a host name; for a named instance, set its database.port";
        return Err(Problem::new("database.hostname", what));
    }
    check_databases(config).map_err(|what| Problem::new("database.names", what))?;
    let options = DIALECT.options(config)?;
    let tables = name_filter(config, "table")?;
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

/// Checks that a user-supplied SQL condition cannot break out of the parentheses that enclose it in
/// a query. Recognizes T-SQL's `[quoted]` names.
fn check_condition(condition: &str) -> Result<(), &'static str> {
    check_condition_in(Syntax::SQL_SERVER, condition)
}

/// Validates the configuration, and returns the errors that can be attributed to a single
/// configuration key.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut problems = highwater_cdc::debezium::keys::problems(&keys::restricted(), config);
    problems.extend(checked(config).err());
    problems.extend(name_filter(config, INSTANCE_LISTS).err());
    // On a trail, the last change of a transaction marks its end, so it cannot be left out.
    if config.flag(SKIP_UNCHANGED) && !shared::is_per_table(config) {
        let message = "requires a topic per table (topic.routing=table)";
        problems.push(Problem::new(SKIP_UNCHANGED, message));
    }
    problems
}

/// Returns a hash of the settings that determine which change events are delivered, such as
/// `table.include.list`. It is used to detect changes to these settings.
pub(crate) fn fingerprint(config: &Config) -> String {
    const KEYS: [&str; 6] = [
        "table.include.list",
        "table.exclude.list",
        "skipped.operations",
        "topic.routing",
        "signal.data.collection",
        "signal.enabled.channels",
    ];
    let mut texts = KEYS.map(|key| config.text(key)).to_vec();
    // Without these lists, the fingerprint must equal the one that earlier releases stored.
    let lists = [INCLUDED_INSTANCES, EXCLUDED_INSTANCES].map(|key| config.text(key));
    if lists != ["", ""] {
        texts.extend(lists);
    }
    format!("{:08x}", hash(&texts.join("\0")))
}

fn login(config: &Config) -> Login {
    let given = |name: &str| {
        config.given(&format!("driver.{name}")).or(config.given(&format!("database.{name}")))
    };
    let encryption = match given("encrypt") {
        Some("strict") => EncryptionLevel::Strict,
        Some("false" | "no" | "optional") => EncryptionLevel::Off,
        Some("disable") => EncryptionLevel::NotSupported,
        _ => EncryptionLevel::Required,
    };
    let mut driver = tiberius::Config::new();
    driver.application_name("Highwater");
    driver.database(database(config));
    let user = config.text("database.user");
    let password = config.text("database.password");
    driver.authentication(AuthMethod::sql_server(user, password));
    driver.readonly(given("applicationIntent") == Some("ReadOnly"));
    // nvarchar can hold unpaired surrogates, which would otherwise break the connection.
    driver.lossy_utf16_decoding(true);
    driver.handshake_timeout(None);
    driver.command_timeout(None);
    let trusts = ["driver", "database"].map(|prefix| format!("{prefix}.trustServerCertificate"));
    let store = config.given("driver.trustStore").or(config.given("database.ssl.truststore"));
    if trusts.iter().any(|key| config.flag(key)) || encryption == EncryptionLevel::Off {
        driver.trust_cert();
    } else if let Some(path) = store {
        driver.trust_cert_ca(path);
    }

    let timeout =
        Some(config.millis("database.query.timeout.ms")).filter(|timeout| !timeout.is_zero());
    Login {
        host: config.text("database.hostname").trim_matches(['[', ']']).to_owned(),
        port: u16::try_from(config.int("database.port")).unwrap_or(1433),
        database: database(config).to_owned(),
        user: user.to_owned(),
        encryption,
        certificate_name: given("hostNameInCertificate").map(str::to_owned),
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
