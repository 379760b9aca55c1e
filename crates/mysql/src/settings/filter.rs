//! Decides which tables are captured.

use highwater_cdc::filter::NameFilter;
use highwater_connector::{Config, Problem, patterns};

use crate::name::TableName;

const SYSTEM_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];

/// The endings of the tables that gh-ost and pt-online-schema-change work in.
const WORK_TABLES: [&str; 5] = ["_gho", "_ghc", "_del", "_new", "_old"];

/// The include and exclude lists.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) databases: NameFilter,
    pub(crate) tables: NameFilter,
    /// The signal table, which is captured whatever the lists say.
    signals: Option<String>,
}

impl Filter {
    pub(super) fn new(config: &Config, signals: Option<&str>) -> Result<Self, Problem> {
        let lists = |kind: &str| {
            let [include, exclude] =
                ["include", "exclude"].map(|list| format!("{kind}.{list}.list"));
            let [included, excluded] = [&include, &exclude].map(|key| patterns(config.text(key)));
            if !included.is_empty() && !excluded.is_empty() {
                return Err(Problem::new(&exclude, format!("cannot be combined with {include}")));
            }
            let key = if included.is_empty() { exclude } else { include };
            NameFilter::new(&included, &excluded, false).map_err(|error| {
                Problem::new(&key, format!("contains an invalid regular expression: {error}"))
            })
        };
        let signals = signals.map(|name| name.replace(['"', '`'], ""));
        Ok(Self { databases: lists("database")?, tables: lists("table")?, signals })
    }

    pub(crate) fn has_database(&self, database: &str) -> bool {
        !SYSTEM_DATABASES.contains(&database) && self.databases.accepts(database)
    }

    pub(crate) fn is_signal_table(&self, name: &TableName) -> bool {
        self.signals.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(&name.plain()))
    }

    /// Returns true for the work table of an online schema change, unless a list may have named it.
    pub(crate) fn is_work_table(&self, name: &TableName) -> bool {
        let is_work = |rest: &str| WORK_TABLES.iter().any(|ending| rest.ends_with(ending));
        self.tables.include.is_empty() && name.table.strip_prefix('_').is_some_and(is_work)
    }

    pub(crate) fn matches(&self, name: &TableName) -> bool {
        self.has_database(&name.database)
            && self.tables.accepts(&name.plain())
            && !self.is_work_table(name)
            || self.is_signal_table(name)
    }
}
