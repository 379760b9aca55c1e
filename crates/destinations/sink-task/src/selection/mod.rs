//! Narrows a shared trail to the tables and columns of one destination (rules R10 and R12).
//!
//! `selector` decides about each version of a table, from the trail's schema topic. `record` removes
//! hidden values, and `omission` remembers what a copy lacks. `narrower` applies all three in the
//! task, before the sink sees a record or a description. `awaited` delays the warnings about unmatched
//! rules. Only `narrower`, `awaited` and `context` do I/O.
//!
//! `highwater_cdc::rules::shape` applies `where`, `columns`, `mask` and `rename`. Records keep the
//! source's table name, and `published` has the name of the copy. `stops` has the tables whose rules
//! fail. `events` applies `when`.

mod awaited;
mod context;
mod direct;
mod events;
mod narrower;
mod omission;
mod published;
mod record;
mod selector;
mod stops;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::filter::{NameFilter, Patterns};
use highwater_cdc::rules::Lineage;
use highwater_cdc::rules::events::When;
use highwater_cdc::rules::shape::{self, DestinationShape, ShapeError, TableShape};
use highwater_cdc::{DROPPED_EXCLUSIONS, DroppedExclusions};
use highwater_connector::Importance::Medium;
use highwater_connector::KeyType::{self, List};
use highwater_connector::{Config, ConfigKey, Problem, WorkerOptions, keys, name_parts, patterns};

pub(crate) use context::NarrowedContext;
pub(crate) use direct::DirectSelection;
pub(crate) use narrower::Narrower;
pub(crate) use omission::{Omission, Omissions};
use published::{PublishedShapes, completed_name};
pub use selector::Selector;

/// The setting that lists the tables to write.
pub const INCLUDED_TABLES: &str = "table.include.list";
/// The setting that lists the tables to leave out.
pub const EXCLUDED_TABLES: &str = "table.exclude.list";
/// The setting that lists the columns to leave out.
pub const EXCLUDED_COLUMNS: &str = "column.exclude.list";

/// Replaces a mask key that only the server knows, so that commands can still derive names and columns.
const STAND_IN_KEY: &str = "no record is hashed with this key";

/// The definitions of the settings.
pub const KEYS: &[ConfigKey] = &keys! {
    /// The trail's tables to write, as regular expressions that match SCHEMA.TABLE. Empty: all.
    /// A table stays selected after a rename.
    INCLUDED_TABLES: List, Some(""), Medium;
    /// The trail's tables to leave out, as regular expressions that match SCHEMA.TABLE. A table
    /// stays excluded after a rename.
    EXCLUDED_TABLES: List, Some(""), Medium;
    /// The columns to leave out, as regular expressions that match SCHEMA.TABLE.COLUMN. A column
    /// stays excluded after a rename. Key columns cannot be excluded.
    EXCLUDED_COLUMNS: List, Some(""), Medium;
    /// The ids of dropped tables and columns that stay excluded in older records, as JSON. A
    /// pipeline sets it when its file no longer has their names.
    DROPPED_EXCLUSIONS: KeyType::String, Some(""), Medium;
};

/// A sink's lists of tables and columns, and its shaping rules. The default selects everything.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    tables: NameFilter,
    columns: Patterns,
    /// The same columns, in the form that follows renames.
    rules: ColumnRules,
    dropped: DroppedExclusions,
    shape: DestinationShape,
    is_shaped: bool,
    /// The triggers of a destination of events. `None` for a copy.
    events: Option<When>,
    /// Whether a destination of events begins with the tables' existing rows.
    sends_first_rows: bool,
    /// Whether `shape` has [`STAND_IN_KEY`].
    lacks_mask_key: bool,
    /// Shared by all clones, so that the sink's settings follow the task's selector.
    published: Arc<Mutex<PublishedShapes>>,
}

impl Selection {
    /// Reads the settings in [`KEYS`].
    ///
    /// # Errors
    /// If a pattern is not a regular expression, or a shaping rule is invalid.
    pub fn read(config: &Config) -> Result<Self, Problem> {
        let list = |key: &str| {
            Patterns::new(&patterns(config.text(key)), false).map_err(|error| {
                Problem::new(key, format!("contains an invalid regular expression: {error}"))
            })
        };
        let columns = Config::default().with(EXCLUDED_COLUMNS, config.text(EXCLUDED_COLUMNS));

        let key = config.text(shape::MASK_KEY);
        // The key is a placeholder, asterisks or empty.
        let is_concealed = key.starts_with("${") || key.bytes().all(|byte| byte == b'*');
        let shape = if is_concealed {
            let rules = Config::default().with(shape::SETTING, config.text(shape::SETTING));
            DestinationShape::read(&rules.with(shape::MASK_KEY, STAND_IN_KEY))?
        } else {
            DestinationShape::read(config)?
        };

        let rules = ColumnRules::read(&columns)?.for_destination(shape.spec().released());
        Ok(Self {
            is_shaped: !shape.is_empty(),
            lacks_mask_key: is_concealed && shape.spec().has_hashes(),
            shape,
            events: None,
            sends_first_rows: false,
            published: Arc::default(),
            tables: NameFilter { include: list(INCLUDED_TABLES)?, exclude: list(EXCLUDED_TABLES)? },
            columns: list(EXCLUDED_COLUMNS)?,
            rules,
            dropped: DroppedExclusions::read(config)?,
        })
    }

    /// Returns true if everything is selected.
    pub const fn is_empty(&self) -> bool {
        let has_triggers = matches!(&self.events, Some(when) if !when.is_empty());
        !self.lists_tables() && !self.lists_columns() && !self.is_shaped && !has_triggers
    }

    /// Returns true if a table can be left out.
    pub const fn lists_tables(&self) -> bool {
        !self.tables.include.is_empty() || !self.tables.exclude.is_empty()
    }

    /// Returns true if a column can be left out.
    pub const fn lists_columns(&self) -> bool {
        !self.columns.is_empty() || !self.dropped.is_empty()
    }

    /// Rejects transforms. They run before the task, so their dead letters would have hidden values.
    /// Also rejects a hash without its key.
    pub fn conflict(&self, worker: WorkerOptions) -> Option<Problem> {
        if self.lacks_mask_key {
            return Some(Problem::new(shape::MASK_KEY, "is required for the mask hash"));
        }

        let message = if self.is_shaped {
            format!("cannot be combined with {}", shape::SETTING)
        } else {
            format!(
                "cannot be combined with {INCLUDED_TABLES}, {EXCLUDED_TABLES} or {EXCLUDED_COLUMNS}"
            )
        };
        (worker.has_transforms && !self.is_empty()).then(|| Problem::new("transforms", message))
    }

    /// Returns true if a column is excluded under one of these qualified names of its table.
    pub fn excludes_column(&self, tables: &[String], column: &str) -> bool {
        spellings(tables).iter().any(|table| self.columns.matches(&format!("{table}.{column}")))
    }

    /// Decides about a table with these qualified names, which include those of its parents.
    fn selects(&self, names: &[String]) -> bool {
        let NameFilter { include, exclude } = &self.tables;
        let names = spellings(names);
        (include.is_empty() || names.iter().any(|name| include.matches(name)))
            && !names.iter().any(|name| exclude.matches(name))
    }
}

/// The shaping rules, for Highwater's other crates. These methods can change in any release.
impl Selection {
    /// Returns the selection of a destination of events, which no snapshot fills or repairs.
    #[must_use]
    pub fn for_events(self, when: When, sends_first_rows: bool) -> Self {
        Self { shape: self.shape.for_events(), events: Some(when), sends_first_rows, ..self }
    }

    /// Returns the selection of a destination whose readers see the key of every delete.
    #[must_use]
    pub fn showing_deleted_keys(self) -> Self {
        Self { shape: self.shape.showing_deleted_keys(), ..self }
    }

    pub(crate) const fn is_for_events(&self) -> bool {
        self.events.is_some()
    }

    /// Returns the destination's rules for rows and values.
    pub const fn shape(&self) -> &DestinationShape {
        &self.shape
    }

    /// Returns true if the settings conceal the key, so that hashes differ from the sink's.
    pub const fn lacks_mask_key(&self) -> bool {
        self.lacks_mask_key
    }

    /// Returns true if the sink must supply [`Claim::copies`](crate::Claim::copies).
    pub const fn needs_copies(&self) -> bool {
        self.lists_tables() || self.is_shaped
    }

    /// Returns a text that changes with the lists of included and excluded tables.
    pub fn table_lists(&self) -> String {
        // Without any name, every pattern is unmatched.
        let lists = [&self.tables.include, &self.tables.exclude];
        lists.map(|list| list.unmatched(&[]).join(",")).join("\n")
    }

    /// Returns the shaping rules as their setting has them, or `None` if there are none.
    pub fn shaping_rules(&self) -> Option<String> {
        self.is_shaped.then(|| self.shape.spec().to_setting())
    }

    /// Returns the qualified name that `rename` gives a source table. The sink names the copy as if
    /// the source table had that name.
    pub fn copy_name(&self, table: &str) -> Option<String> {
        if !self.is_shaped {
            return None;
        }
        self.published().names.get(table).cloned().or_else(|| self.written_name(table))
    }

    /// Notes that a table was once called `former`, where no selector has its descriptions.
    pub fn note_former_name(&self, table: &str, former: &str) {
        if self.copy_name(table).is_none()
            && let Some(written) = self.shape.target_name(&Lineage::default(), former)
        {
            self.published().add_name(table, written);
        }
    }

    /// Returns the shape of a table's newest version. Returns `None` if it has no rule or no description.
    pub fn shape_of(&self, table: &str) -> Option<Result<Arc<TableShape>, ShapeError>> {
        self.published().shapes.get(table)?.clone()
    }

    /// Returns the name of the copy, if a rule has the table's present name.
    fn written_name(&self, table: &str) -> Option<String> {
        Some(completed_name(table, self.shape.target_name(&Lineage::default(), table)?))
    }

    fn published(&self) -> MutexGuard<'_, PublishedShapes> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the forms against which patterns are matched: without quotes, and for Oracle also
/// without the pluggable database, as in Debezium.
fn spellings(names: &[String]) -> Vec<String> {
    let mut all = Vec::with_capacity(names.len());
    for parts in names.iter().map(|name| name_parts(name)) {
        all.push(parts.join("."));
        if let [_, schema, table] = &parts[..] {
            all.push(format!("{schema}.{table}"));
        }
    }
    all
}
