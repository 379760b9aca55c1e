//! Decides which tables are captured.

use std::collections::BTreeSet;

use highwater_cdc::ListedTables;
use highwater_cdc::filter::{Engine, NameFilter, WorkTable};
use highwater_cdc::source::{Name as _, name_filter};
use highwater_connector::{Config, Problem};

use crate::name::TableName;

const SYSTEM_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];
/// The tables in which the SQL sink keeps its own state.
const BOOKKEEPING: [&str; 3] = ["highwater_offsets", "highwater_tables", "highwater_snapshot_keys"];

/// Selects the tables to capture, using the configured include and exclude lists for databases and
/// tables.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) databases: NameFilter,
    pub(crate) tables: NameFilter,
    pub(crate) listed: ListedTables,
    /// The configured text of `table.exclude.list`. Error messages use it to suggest a longer list.
    pub(crate) exclude_list: String,
    /// The tables that are ignored because `snapshot.mode=initial_only` has finished with them.
    pub(crate) finished: BTreeSet<TableName>,
    /// The name of the signal table, which is captured regardless of the include and exclude lists.
    signals: Option<String>,
    captures_bookkeeping: bool,
}

impl Filter {
    pub(super) fn new(config: &Config, signals: Option<&str>) -> Result<Self, Problem> {
        let signals = signals.map(|name| name.replace(['"', '`'], ""));
        Ok(Self {
            databases: name_filter(config, "database")?,
            tables: name_filter(config, "table")?,
            listed: ListedTables::read(config),
            exclude_list: config.text("table.exclude.list").to_owned(),
            finished: BTreeSet::new(),
            signals,
            captures_bookkeeping: config.text("bookkeeping.tables.enabled") != "false",
        })
    }

    pub(crate) fn has_database(&self, database: &str) -> bool {
        !SYSTEM_DATABASES.contains(&database) && self.databases.accepts(database)
    }

    pub(crate) fn is_signal_table(&self, name: &TableName) -> bool {
        self.signals.as_ref().is_some_and(|table| table.eq_ignore_ascii_case(&name.plain()))
    }

    fn is_listed(&self, name: &TableName) -> bool {
        let plain = name.plain();
        self.has_database(&name.database)
            && (self.captures_bookkeeping || !BOOKKEEPING.contains(&&*name.table))
            && (self.tables.accepts(&plain) || self.listed.is_renamed(&plain))
    }

    /// Returns true if a listed table stays captured after a rename to `name`.
    pub(crate) fn may_follow(&self, name: &TableName) -> bool {
        self.has_database(&name.database) && !self.is_work_table(name)
    }

    pub(crate) fn is_work_table(&self, name: &TableName) -> bool {
        WorkTable::recognize(Engine::MySql, &name.database, &name.table).is_some()
            && !self.tables.include.spells_out(&name.plain(), &name.table)
    }

    /// Returns true if the include and exclude lists select the table, but it is skipped as a
    /// temporary table of an online schema change tool such as gh-ost.
    ///
    /// Only tables that are selected by a wildcard are skipped.
    pub(crate) fn is_left_out(&self, name: &TableName) -> bool {
        self.is_listed(name) && self.is_work_table(name) && !self.is_signal_table(name)
    }

    pub(crate) fn matches(&self, name: &TableName) -> bool {
        (self.is_listed(name) && !self.is_work_table(name) || self.is_signal_table(name))
            && !self.finished.contains(name)
    }
}
