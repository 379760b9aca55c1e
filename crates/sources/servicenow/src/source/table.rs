//! The validated source settings for one table.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::remedy::{Action, OffsetEdit};
use highwater_connector::{Config, ConnectorError, ErrorKind, Problem, advice};
use sha2::{Digest, Sha256};

use super::keys;
use super::schema::Mode;
use crate::call::Call;
use crate::clock::Second;
use crate::connection::{instance_name, instance_url};
use crate::error::Error;
use crate::keys::{count, ensure, name};
use crate::query::{BaseQuery, is_name};

pub(crate) const MOD_COUNT: &str = "sys_mod_count";
/// The field that has a row's own class, in a table that can be extended.
pub(super) const CLASS: &str = "sys_class_name";
/// The field of `sys_audit` and `sys_audit_delete` that has the ID of the audited row.
pub(super) const DELETED_ID: &str = "documentkey";
pub(crate) const PREFIX: &str = "snow.table.";
const MAX_TABLES: usize = 100;

/// The kind of value that cells contain: stored, displayed or both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cells {
    Stored,
    Displayed,
    Both,
}

/// The rows that a snapshot reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Range {
    pub(crate) since: Second,
    pub(crate) until: Option<Second>,
    /// A ServiceNow encoded query that snapshot rows must match, in addition to the table's
    /// configured query.
    pub(crate) condition: String,
}

impl Range {
    pub(super) const ALL: Self = Self { since: Second(0), until: None, condition: String::new() };
}

#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) alias: String,
    pub(crate) instance: String,
    pub(crate) name: String,
    pub(crate) topic: Arc<str>,
    pub(crate) start: Second,
    /// The latest row timestamp to read, or `None` to keep polling indefinitely.
    pub(super) end: Option<Second>,
    pub(crate) time_column: String,
    pub(crate) id_column: String,
    pub(crate) query: BaseQuery,
    pub(crate) fingerprint: String,
    /// The columns to read. Empty means all columns.
    pub(crate) columns: Vec<String>,
    pub(crate) cells: Cells,
    pub(crate) excludes_links: bool,
    keeps_domain: bool,
    category: String,
    pub(crate) batch_size: usize,
    pub(crate) interval: Duration,
    /// Number of seconds before the last read position that are read again, to catch rows that
    /// became visible late.
    pub(crate) overlap: i64,
    /// Number of seconds by which polls stay behind the instance's clock.
    pub(crate) lag: i64,
    pub(crate) dedup_bound: usize,
    pub(crate) skips_bad_rows: bool,
    pub(crate) probes: bool,
    /// Whether the reader looks for rows with a future timestamp, which it does not deliver yet.
    pub(super) warns_of_future_rows: bool,
    pub(super) mode: Mode,
    pub(crate) has_envelope: bool,
    /// True if records have exactly the same format as those of OSO's ServiceNow connector. This is
    /// the case when the configuration uses OSO's connector class name.
    pub(crate) has_oso_shapes: bool,
    /// The names of the tables whose deletes are emitted: this table and its configured child
    /// tables. Empty if deletes are disabled.
    pub(super) deleted_classes: Vec<String>,
    /// Whether the plain source emits a delete for a row that a change of class removes.
    pub(super) follows_class_changes: bool,
    /// This table and the others that are read into its topic. A row that moves between them keeps
    /// its key there, so it must not be deleted.
    pub(super) topic_tables: Vec<String>,
}

impl Table {
    /// Reads the settings of all tables of a connector.
    pub(crate) fn all(config: &Config) -> Result<Vec<Self>, Problem> {
        let aliases = config.list(keys::TABLES);
        ensure(
            (1..=MAX_TABLES).contains(&aliases.len()),
            keys::TABLES,
            "must have 1 to 100 aliases",
        )?;
        ensure(
            aliases.iter().all(|it| is_name(it)),
            keys::TABLES,
            "must contain only names made of a-z, 0-9 and _",
        )?;
        check_aliases(config, &aliases)?;
        let mut tables = Vec::<Self>::new();
        for alias in aliases {
            let table = Self::read(config, alias)?;
            ensure(
                tables.iter().all(|it| it.alias != alias),
                keys::TABLES,
                "contains a duplicate alias",
            )?;
            let is_distinct =
                tables.iter().all(|it| it.topic != table.topic || !it.shares_offset(&table));
            ensure(
                is_distinct,
                &format!("{PREFIX}{alias}.topic"),
                "is already the topic of another alias with the same table and query",
            )?;
            tables.push(table);
        }
        Ok(tables)
    }

    /// Parses the settings of the first table in a configuration. The configuration that the worker
    /// gives to a running source task assigns it only one table.
    pub(crate) fn first(config: &Config) -> Result<Self, Problem> {
        let aliases = [config.list(keys::TASK_TABLES), config.list(keys::TABLES)].concat();
        Self::read(config, aliases.first().unwrap_or(&""))
    }

    fn read(config: &Config, alias: &str) -> Result<Self, Problem> {
        let prefix = format!("{PREFIX}{alias}.");
        // A key with the literal `<alias>` holds the default for every table.
        let table_config = config.below(&prefix).or(config.below(&format!("{PREFIX}<alias>.")));
        let with_full_key =
            |problem: Problem| Problem { key: format!("{prefix}{}", problem.key), ..problem };
        let invalid_key = |key, why| with_full_key(Problem::new(key, why));
        // A table's count of 0 means that the connector's setting applies.
        let count_or_shared = |key, shared| {
            Some(count(&table_config, key)).filter(|it| *it > 0).unwrap_or(count(config, shared))
        };
        let start = Second::parse(table_config.text("start.timestamp").trim());
        let table_name = name(&table_config, "name").map_err(with_full_key)?;
        let classes = [vec![&*table_name], table_config.list("deletes.child.tables")].concat();
        let has_deletes = table_config.flag("deletes");
        let key = "deletes.child.tables";
        let why = "must contain table names, and requires deletes=true";
        ensure(classes[1..].iter().all(|it| has_deletes && is_name(it)), key, why)
            .map_err(with_full_key)?;
        let table = Self {
            alias: alias.to_owned(),
            instance: instance_name(&instance_url(config)?),
            name: table_name.clone(),
            end: None,
            topic: table_config.text("topic").trim().into(),
            start: start.ok_or_else(|| {
                invalid_key("start.timestamp", "must be yyyy-MM-dd HH:mm:ss".into())
            })?,
            time_column: name(&table_config, "timestamp.field").map_err(with_full_key)?,
            id_column: name(&table_config, "sys.id.field").map_err(with_full_key)?,
            query: BaseQuery::parse(table_config.text("query"))
                .map_err(|why| invalid_key("query", why))?,
            fingerprint: fingerprint(
                &table_name,
                table_config.text("query"),
                table_config.flag("query.domain"),
            ),
            columns: table_config.list("fields").into_iter().map(str::to_owned).collect(),
            cells: match table_config.text("display.value") {
                "true" => Cells::Displayed,
                "all" => Cells::Both,
                _ => Cells::Stored,
            },
            excludes_links: table_config.flag("exclude.reference.link"),
            keeps_domain: table_config.flag("query.domain"),
            category: table_config.text("query.category").trim().to_owned(),
            batch_size: count_or_shared("batch.size", keys::BATCH_SIZE),
            interval: Duration::from_millis(
                count_or_shared("poll.interval.ms", keys::POLL_INTERVAL) as u64,
            ),
            overlap: config.int(keys::OVERLAP),
            lag: config.int(keys::SAFETY_LAG),
            dedup_bound: count(config, keys::DEDUP_WINDOW),
            skips_bad_rows: config.text(keys::BAD_ROW) == "skip",
            probes: config.flag(keys::STARTUP_PROBE),
            warns_of_future_rows: true,
            mode: Mode::read(config)?,
            has_envelope: config.flag(keys::ENVELOPE),
            has_oso_shapes: config.class().starts_with("sh.oso."),
            deleted_classes: classes.into_iter().filter(|_| has_deletes).map(Into::into).collect(),
            follows_class_changes: has_deletes && table_config.flag("deletes.class.changes"),
            topic_tables: topic_tables(config, alias),
        };
        table.check().map_err(with_full_key)?;
        Ok(table)
    }

    fn check(&self) -> Result<(), Problem> {
        let Self { time_column: time, id_column: id, columns, .. } = self;
        ensure(!self.topic.is_empty(), "topic", "is required")?;
        ensure(time != id, "timestamp.field", "must differ from sys.id.field")?;
        // A delete is recorded under the row's `sys_id`, so that must be the key.
        let are_deletes_valid = self.deleted_classes.is_empty() || self.has_unique_ids();
        ensure(
            are_deletes_valid,
            "deletes",
            "requires sys.id.field=sys_id, so a view cannot have it",
        )?;
        let has_both = columns.is_empty() || (columns.contains(time) && columns.contains(id));
        ensure(has_both, "fields", &format!("must include {time} and {id}"))
    }

    pub(super) fn shares_offset(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint && self.time_column == other.time_column
    }

    /// Returns the settings for reading this table's deletes from `sys_audit_delete`, or `None` if
    /// deletes are not emitted.
    pub(super) fn audit(&self) -> Option<Self> {
        self.deleted_classes.first()?;
        let query = format!("tablenameIN{}", self.deleted_classes.join(","));
        Some(Self {
            alias: format!("{}/deletes", self.alias),
            name: "sys_audit_delete".to_owned(),
            time_column: "sys_created_on".to_owned(),
            query: BaseQuery::parse(&query).ok()?,
            columns: ["sys_id", "sys_created_on", DELETED_ID].map(Into::into).into(),
            warns_of_future_rows: false,
            cells: Cells::Stored,
            ..self.clone()
        })
    }

    /// Returns the label of the metrics of [`Self::base_listing`].
    pub(super) fn base_alias(&self) -> String {
        format!("{}/classes", self.alias)
    }

    /// Returns the settings for listing the ID and class of each changed row of this table's `base`.
    pub(super) fn base_listing(&self, base: &str) -> Result<Self, Error> {
        Ok(Self {
            alias: self.base_alias(),
            name: base.to_owned(),
            start: Second(0),
            time_column: "sys_updated_on".to_owned(),
            query: BaseQuery::parse("").map_err(Error::QueryIgnored)?,
            columns: ["sys_id", "sys_updated_on", CLASS].map(Into::into).into(),
            cells: Cells::Stored,
            // Its position has no ID, so a restart must read the position's second again.
            overlap: self.overlap.max(1),
            skips_bad_rows: true,
            warns_of_future_rows: false,
            ..self.clone()
        })
    }

    /// Returns the table settings with which a snapshot reads `range`. They have no overlap period,
    /// so an interrupted snapshot resumes right after its last row.
    pub(super) fn snapshot(&self, range: &Range) -> Result<Self, Problem> {
        let condition =
            BaseQuery::parse(&range.condition).map_err(|why| Problem::new("--where", why))?;
        Ok(Self {
            alias: format!("{}/snapshot", self.alias),
            start: range.since,
            end: Some(range.until.unwrap_or(Second(i64::MAX))),
            query: self.query.intersection(&condition),
            overlap: 0,
            warns_of_future_rows: false,
            ..self.clone()
        })
    }

    /// Returns a copy of these settings that reads only the timestamp and ID columns.
    pub(crate) fn cursors_only(&self) -> Self {
        let columns = vec![self.time_column.clone(), self.id_column.clone()];
        Self { columns, cells: Cells::Stored, ..self.clone() }
    }

    /// Returns true if no two rows share an ID. In a view, a join can repeat an ID.
    pub(crate) fn has_unique_ids(&self) -> bool {
        self.id_column == "sys_id"
    }

    /// Returns the columns that identify a row and its version.
    pub(crate) fn version_columns(&self) -> [&str; 3] {
        [&self.time_column, &self.id_column, MOD_COUNT]
    }

    /// Builds a request for the first rows that match a query, with the configured columns.
    pub(crate) fn list(&self, query: &str, limit: usize) -> Call {
        let mut columns: Vec<_> = self.columns.iter().map(String::as_str).collect();
        if !columns.is_empty() && !columns.contains(&MOD_COUNT) {
            columns.push(MOD_COUNT);
        }
        self.scoped(Call::list(&self.name, query, limit))
            .with("sysparm_fields", columns.join(","))
            // Request both values, so that the timestamp and ID are available as stored.
            .with(
                "sysparm_display_value",
                if self.cells == Cells::Stored { "false" } else { "all" },
            )
            .with("sysparm_exclude_reference_link", self.excludes_links)
    }

    /// Adds the table's `query.category` and `query.domain` settings to a request, so that all
    /// requests for the table see the same rows.
    pub(crate) fn scoped(&self, call: Call) -> Call {
        call.with("sysparm_query_category", &self.category)
            .with("sysparm_query_no_domain", if self.keeps_domain { "" } else { "true" })
    }

    pub(crate) fn failure(&self, error: &Error) -> ConnectorError {
        const DAY: i64 = 86_400;
        let Self { name, alias, instance, fingerprint, .. } = self;
        let failure =
            error.about(ErrorKind::Source, &format!("table {name} (alias {alias}) of {instance}"));
        let action = match error {
            Error::Offset(_) => Action::DeleteOffsets,
            Error::ClockBehind { now, .. } => OffsetEdit::default()
                .partition("table", name)
                .partition("query_fingerprint", fingerprint)
                .set("timestamp", now.minus(DAY))
                .action(),
            _ => return failure,
        };
        let commands = action.while_stopped();
        ConnectorError { remedy: advice!("{}: {commands}", failure.remedy), ..failure }
    }
}

/// Returns the tables of all aliases that have the topic of `alias`.
fn topic_tables(config: &Config, alias: &str) -> Vec<String> {
    let topic = alias_setting(config, alias, "topic");
    let aliases = config.list(keys::TABLES).into_iter().chain([alias]);
    let sharing = aliases.filter(|other| alias_setting(config, other, "topic") == topic);
    sharing.map(|other| alias_setting(config, other, "name").to_owned()).collect()
}

fn alias_setting<'a>(config: &'a Config, alias: &str, key: &str) -> &'a str {
    config.text(&format!("{PREFIX}{alias}.{key}")).trim()
}

/// Returns a hash of the settings that determine which rows are read.
fn fingerprint(table: &str, query: &str, keeps_domain: bool) -> String {
    let hash = Sha256::digest(format!("{table}\n{}\n{keeps_domain}", query.trim()));
    format!("sha256:{}", base16ct::lower::encode_string(&hash))
}

/// Rejects `snow.table.<alias>.*` keys whose alias is not listed in `snow.tables`, because a
/// mistyped alias would silently have no effect.
///
/// An unlisted alias that has a `name` key is accepted as a disabled table, as in OSO's connector.
fn check_aliases(config: &Config, aliases: &[&str]) -> Result<(), Problem> {
    let is_known_key = |key: &str, alias: &str| {
        let rest = key.strip_prefix(&format!("{PREFIX}{alias}."));
        rest.is_some_and(|rest| keys::KEYS.iter().any(|it| it.name.ends_with(&format!(">.{rest}"))))
    };
    config.keys().filter(|key| key.starts_with(PREFIX)).try_for_each(|key| {
        let alias = key[PREFIX.len()..].split('.').next().unwrap_or_default();
        let is_listed = alias == "<alias>"
            || aliases.contains(&alias)
            || config.given(&format!("{PREFIX}{alias}.name")).is_some();
        ensure(
            is_listed,
            key,
            &format!("uses the alias {alias}, which is not listed in snow.tables"),
        )?;
        ensure(is_known_key(key, alias), key, "is not a known key")
    })
}
