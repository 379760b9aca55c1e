//! The configuration keys and the validated settings of a trail.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::decode::JournalField;
use highwater_cdc::filter::{NameFilter, Patterns};
use highwater_cdc::rules::shape::{self, DestinationShape, ShapeSpec};
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use highwater_cdc::settings::RECORD_LIMIT;
use highwater_cdc::source::{self, Dialect, QualifiedName, SourceSettings};
use highwater_connector::Importance::{High, Low, Medium};
use highwater_connector::KeyType::{Choice, List, String as Text};
use highwater_connector::{
    AllowedPaths, Config, ConfigDef, ConfigKey, ConnectorError, ErrorKind, Problem,
    RECOVERY_POLICY, advice, patterns, start_over_remedy,
};

use crate::client::Client;
use crate::connection::Connection;
use crate::error::{Error, invalid};
use crate::instances::Instances;
use crate::keys::{DAY, URL, between, config_keys, count, ensure};
use crate::query::BaseQuery;
use crate::source::keys as plain;
use crate::source::table::{PREFIX, Table};

/// The schema of all tables. ServiceNow has none, and this one keeps the tables of a copy in the
/// default schema of its database.
pub(super) const SCHEMA: &str = "public";

config_keys! {
    /// Host of the instance, such as `acme.service-now.com`.
    "database.hostname" as HOST: Text, None, High;
    /// Port of the instance.
    "database.port" as PORT: between(1, 65_535), Some("443"), Low;
    /// Name of the instance in records, where it is `source.db`.
    "database.dbname" as INSTANCE: Text, Some("servicenow"), Low;
    /// `verify-full` uses HTTPS. With `disable`, credentials are sent unencrypted.
    "database.sslmode" as TLS: Choice(&["verify-full", "disable"]), Some("verify-full"), Low;
    /// Regular expressions for at most 100 tables, such as `public\.incident`. A pattern that is not
    /// a plain name is looked up in `sys_db_object` when the task starts.
    "table.include.list" as TABLES: List, Some(""), High;
    /// Regular expressions for the tables to leave out of those that are included.
    "table.exclude.list" as EXCLUDED_TABLES: List, Some(""), Low;
    /// All tables share one topic.
    "topic.routing": Choice(&["trail"]), Some("trail"), Low;
    /// Fields that are text whatever their type in the dictionary, as `FIELD` or `TABLE.FIELD`.
    "snow.text.fields" as TEXT_FIELDS: List, Some(""), Medium;
    /// The dictionary's types whose fields are left out. A new pipeline sets `password,password2`.
    "snow.omitted.field.types" as OMITTED_TYPES: List, Some(""), Medium;
    /// Fields that are delivered although their type is omitted, as `FIELD` or `TABLE.FIELD`.
    "snow.requested.fields" as REQUESTED_FIELDS: List, Some(""), Medium;
    /// The tables whose entries are delivered if `sys_journal_field` is selected. A new pipeline sets
    /// `captured`. Exclusions and masks apply with either value.
    "snow.journal.tables" as JOURNAL_TABLES: Choice(&["all", "captured"]), Some("all"), Low;
    /// Interval at which each table's definition is read again. A row with an unknown field and a
    /// barrier also cause that.
    "snow.dictionary.interval.ms" as DICTIONARY_INTERVAL: between(1_000, DAY), Some("300000"), Low;
    /// Maximum number of row IDs that are stored, in all tables that extend another, to delete the rows
    /// that change their class. With 0, such rows remain in copies, and no base table is polled.
    "snow.class.changes.max.rows" as TRACKED_ROWS: between(0, 100_000_000), Some("5000000"), Low;
    /// Requests per hour that the audit and `highwater verify` may send together. A twelfth of them
    /// may be sent without a pause.
    "snow.compare.requests.per.hour" as BUDGET: between(12, 3_600_000), Some("3600"), Medium;
    /// Interval between polls of a table that has caught up.
    "snow.source.poll.interval.ms": between(1, DAY), Some("5000"), Medium;
    /// Number of rows per page, in polls and snapshots.
    "snow.source.batch.size": between(1, 50_000), Some("1000"), Medium;
    /// Number of seconds that each poll reads again. It must cover the instance's longest
    /// transaction.
    "snow.source.overlap.seconds": between(1, 86_400), Some("60"), High;
}

/// The keys of the plain source that have the same meaning and default here.
const PLAIN_KEYS: [&str; 2] = [plain::SAFETY_LAG, plain::BAD_ROW];

/// The starts of the names of the database sources' keys that have an effect here.
const SHARED_KEYS: [&str; 13] = [
    "topic.prefix",
    "skipped.operations",
    "snapshot.mode",
    "consumers.follow.ids",
    "column.include.list",
    "column.exclude.list",
    "column.mask.",
    "column.truncate.",
    "heartbeat.interval.ms",
    "topic.heartbeat.prefix",
    "unavailable.value.placeholder",
    RECORD_LIMIT,
    highwater_cdc::skip::KEY.name,
];

pub(super) static DIALECT: Dialect = Dialect {
    config_code: "CONFIG_INVALID",
    connection_code: "SNOW_UNAVAILABLE",
    offset_code: "SNOW_OFFSET_INVALID",
    value_code: "SNOW_SCHEMA_MISMATCH",
    check_condition: |text| {
        BaseQuery::parse(text).map(drop).map_err(|_| "is not an encoded query, such as priority<3")
    },
};

pub(super) fn definition() -> ConfigDef {
    let shared = source::keys::definition(Vec::new(), &[], &[]);
    let applies = |key: &&ConfigKey| SHARED_KEYS.iter().any(|start| key.name.starts_with(start));
    let keys = (KEYS.iter())
        .chain(plain::KEYS.iter().filter(|key| PLAIN_KEYS.contains(&key.name)))
        .chain(shared.keys().iter().filter(applies))
        .chain(crate::keys::KEYS.iter().filter(|key| key.name != URL));
    ConfigDef::new(keys.cloned().collect())
}

/// Stands for a copy's key, because a row reader computes no hash.
const ANY_MASK_KEY: &str = "any key of the right length";

/// The rules that decide which journal entries a copy has.
pub(super) struct CopyRules {
    tables: NameFilter,
    excluded_columns: Patterns,
    shape: DestinationShape,
}

impl CopyRules {
    pub(super) fn selects(&self, field: &JournalField) -> bool {
        field.passes(&self.tables, &self.excluded_columns) && !self.shape.withholds(field)
    }
}

pub(crate) struct Settings {
    pub(super) shared: SourceSettings,
    pub(super) instances: Instances,
    pub(super) instance: String,
    pub(super) filter: NameFilter,
    pub(super) included: Vec<String>,
    pub(super) dictionary_interval: Duration,
    /// The configuration, with the keys from which the plain source's parts read their settings.
    config: Config,
}

impl AsRef<SourceSettings> for Settings {
    fn as_ref(&self) -> &SourceSettings {
        &self.shared
    }
}

/// Adds `snow.url`, and the defaults of the keys that a trail does not offer.
fn with_derived_keys(config: &Config) -> Result<Config, Problem> {
    let host = config.text(HOST).trim().trim_matches(['[', ']']);
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-_:".contains(letter);
    let scheme = if config.text(TLS) == "disable" { "http" } else { "https" };
    let bracketed = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let url = format!("{scheme}://{bracketed}:{}", config.int(PORT));
    let is_host = host.chars().all(is_plain) && reqwest::Url::parse(&url).is_ok();
    ensure(is_host, HOST, "must be a host name, such as acme.service-now.com")?;
    let shared = source::keys::definition(Vec::new(), &[], &[]);
    let keys = shared.keys().iter().filter(|key| !key.has_placeholder()).chain(plain::KEYS);
    let defaults = keys.filter_map(|key| Some((key.name, key.default?)));
    let defaults = defaults.fold(Config::default(), |all, (key, value)| all.with(key, value));
    Ok(config.clone().or(defaults).with(URL, &url))
}

fn compile_patterns(config: &Config, key: &str) -> Result<Patterns, Problem> {
    Patterns::new(&patterns(config.text(key)), false).map_err(|error| {
        Problem::new(key, format!("contains an invalid regular expression: {error}"))
    })
}

fn filter(config: &Config) -> Result<NameFilter, Problem> {
    Ok(NameFilter {
        include: compile_patterns(config, TABLES)?,
        exclude: compile_patterns(config, EXCLUDED_TABLES)?,
    })
}

/// Returns the first invalid setting that belongs to one key.
pub(super) fn problem(config: &Config) -> Option<Problem> {
    let check = || {
        let config = with_derived_keys(config)?;
        Connection::read(&config)?;
        filter(&config)?;
        DIALECT.options(&config)
    };
    check().err()
}

impl Settings {
    pub(super) fn read(config: &Config) -> Result<Self, ConnectorError> {
        let config = with_derived_keys(config).map_err(invalid)?;
        let options = DIALECT.options(&config).map_err(invalid)?;
        Ok(Self {
            shared: SourceSettings::new(&config, options, &DIALECT)?,
            // The connector replaces these with the limits that it shares.
            instances: Instances::new(AllowedPaths::new("worker.allowed_paths", Vec::new())),
            instance: config.text(INSTANCE).to_owned(),
            filter: filter(&config).map_err(invalid)?,
            included: patterns(config.text(TABLES)),
            dictionary_interval: config.millis(DICTIONARY_INTERVAL),
            config,
        })
    }

    pub(super) fn client(&self, max_in_flight: usize) -> Result<Arc<Client>, ConnectorError> {
        self.instances.client(&self.config, max_in_flight).map_err(invalid)
    }

    /// Returns a client for comparisons, which waits for their budget of requests.
    pub(super) fn comparing_client(&self) -> Result<Arc<Client>, ConnectorError> {
        let per_hour = u32::try_from(self.config.int(BUDGET)).unwrap_or(u32::MAX);
        self.instances.budgeted_client(&self.config, per_hour).map_err(invalid)
    }

    /// Returns the settings with which the plain source's reader polls a table.
    pub(super) fn table(&self, name: &str) -> Result<Table, Problem> {
        let config = (self.config.clone().with(plain::TABLES, name))
            .with(&format!("{PREFIX}{name}.name"), name)
            .with(&format!("{PREFIX}{name}.topic"), &self.shared.prefix);
        let mut table = Table::first(&config)?;
        table.warns_of_future_rows = false;
        Ok(table)
    }

    /// Returns true if the first snapshots replace changes that were lost with a data folder.
    pub(super) fn follows_loss(&self) -> bool {
        self.config.given("recovery.gap.enabled") == Some("true")
    }

    /// Returns true if the pipeline has a recovery policy, whose readers expect gap records.
    pub(super) fn recovers(&self) -> bool {
        self.config.given(RECOVERY_POLICY).is_some_and(|policy| policy != "manual")
    }

    pub(super) fn address(&self) -> String {
        format!("{}:{}", self.config.text(HOST).trim().to_ascii_lowercase(), self.config.int(PORT))
    }

    /// Returns true if the list of fields in `key` has this one.
    pub(super) fn lists(&self, key: &str, table: &str, field: &str) -> bool {
        let names = |item: &&str| *item == field || item.split_once('.') == Some((table, field));
        self.list(key).iter().any(names)
    }

    pub(super) fn list(&self, key: &str) -> Vec<&str> {
        self.config.list(key)
    }

    /// Returns the limit of stored IDs, which is 0 if no delete would be delivered.
    pub(super) fn tracked_rows(&self) -> usize {
        let has_deletes = self.shared.snapshot.streams() && !self.shared.skipped.delete;
        if has_deletes { count(&self.config, TRACKED_ROWS) } else { 0 }
    }

    pub(super) fn has_whole_journal(&self) -> bool {
        self.config.text(JOURNAL_TABLES) == "all"
    }

    /// Returns a text field with the exclusion or mask that the configuration gives it.
    pub(super) fn column_rules(&self, table: &str, field: &str) -> ColumnSchema {
        let mut column = ColumnSchema::new(field, LogicalType::Text, true);
        self.shared.options.columns.apply(&format!("{SCHEMA}.{table}"), &mut column, None);
        column
    }

    /// Returns the settings with the connector's own table lists. These differ from those in `self`
    /// if `highwater verify --tables` has replaced them.
    pub(super) fn of_connector(&self) -> Result<Self, ConnectorError> {
        Self::read(&self.config.below(JournalField::SOURCE_PREFIX).or(self.config.clone()))
    }

    /// Returns the rules of the copy that a row reader is compared with.
    pub(super) fn copy_rules(&self) -> Result<CopyRules, Problem> {
        let copy = self.config.below(JournalField::COPY_PREFIX);
        let invalid = |why: String| Problem::new(shape::SETTING, why);
        let spec = ShapeSpec::parse(copy.text(shape::SETTING)).map_err(invalid)?;
        let shape = DestinationShape::new(spec, Some(ANY_MASK_KEY));
        Ok(CopyRules {
            tables: filter(&copy)?,
            excluded_columns: compile_patterns(&copy, "column.exclude.list")?,
            shape: shape.map_err(|error| invalid(error.to_string()))?,
        })
    }

    pub(super) fn failure(&self, table: &str, error: &Error) -> ConnectorError {
        let subject = format!("table {table} of {}", self.config.text(HOST));
        let failure = error.about(ErrorKind::Source, &subject);
        let remedy = match error {
            Error::ClockBehind { .. } => start_over_remedy("start over with a new snapshot"),
            Error::ColumnHidden(column) => {
                advice!("grant the user read access to {table}.{column}, or leave out the table")
            }
            _ => return failure,
        };
        ConnectorError { remedy, ..failure }
    }
}

pub(super) fn qualified(table: &str) -> QualifiedName {
    QualifiedName::new(SCHEMA, table)
}
