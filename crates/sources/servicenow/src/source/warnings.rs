//! Warnings about problems that do not stop a table from being read, such as hidden rows. They
//! appear in the connector's status and in `highwater doctor`.

use highwater_cdc::source::CodedWarning;
use highwater_connector::remedy::DISCARDS;
use highwater_connector::{Config, Finding, Severity, advice};

use super::table::{PREFIX, Table};

/// The rows and columns that a reader could not deliver since it started.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Omissions {
    pub(super) hidden_rows: usize,
    /// The reason why the first skipped row could not be delivered.
    pub(super) skipped: Option<String>,
    /// The name of the first configured column that was missing from a row.
    pub(super) missing_column: Option<String>,
    /// The number of rows whose timestamp lies in the future, as far as they were counted.
    pub(super) future_rows: usize,
}

impl Omissions {
    pub(super) fn findings(&self, table: &Table) -> Vec<Finding> {
        let name = &table.name;
        let hidden = (self.hidden_rows > 0).then(|| {
            Finding::new(
                Severity::Warning,
                "SNOW_ROWS_HIDDEN",
                format!(
                    "the instance counted but hid at least {} rows of {name}",
                    self.hidden_rows
                ),
                "access rules hide these rows from the user, so they are not delivered",
                format!(
                    "grant the user read access to {name} and read the rows again, or exclude \
                     them with the table's query"
                ),
            )
            .about(name)
        });
        let skipped = self.skipped.as_ref().map(|why| {
            Finding::new(
                Severity::Warning,
                "SNOW_BAD_ROW",
                format!("rows of {name} were skipped: {why}"),
                "snow.source.bad.row.behavior=skip does not deliver these rows",
                format!("fix the rows, then take a snapshot, {DISCARDS}: highwater snapshot"),
            )
        });
        let missing = self.missing_column.as_ref().map(|column| {
            hidden_columns(format!("some rows of {name} are returned without {column}"), table)
        });
        let future = (self.future_rows > 0).then(|| {
            Finding::new(
                Severity::Warning,
                "SNOW_FUTURE_ROWS",
                format!(
                    "at least {} rows of {name} are missing, because their {} lies in the future",
                    self.future_rows, table.time_column
                ),
                "rows are delivered in the order of their timestamps, so these wait until then",
                format!(
                    "update these rows of {name} in the instance, or capture the table with a \
                     servicenow:// URL"
                ),
            )
        });
        [hidden, skipped, missing, future].into_iter().flatten().collect()
    }
}

pub(super) fn hidden_columns(what: String, table: &Table) -> Finding {
    Finding::new(
        Severity::Warning,
        "SNOW_COLUMN_HIDDEN",
        what,
        "access rules hide these columns, so records do not include them",
        format!(
            "grant the user read access to these columns, or list only the other columns in \
             snow.table.{}.fields",
            table.alias
        ),
    )
    .about(&table.name)
}

/// Returns the status warning for a finding.
pub(super) fn of_finding(finding: &Finding) -> CodedWarning {
    let Finding { code, what, remedy, .. } = finding;
    CodedWarning::of_finding(finding, advice!("{code}: {what}; {remedy}"))
}

/// Returns warnings about problems with the table aliases in the connector's configuration.
///
/// Only the first table's task reports them, so that each warning appears once (rule U5 in
/// `internals/invariants.md`).
pub(super) fn of_aliases(config: &Config, table: &Table) -> Vec<Finding> {
    let tables = Table::all(config).unwrap_or_default();
    if tables.first().is_none_or(|first| first.alias != table.alias) {
        return Vec::new();
    }

    let warning = |what, reason, remedy| {
        Finding::new(Severity::Warning, "CONFIG_INVALID", what, reason, remedy)
    };
    let named = config.keys().filter_map(|key| key.strip_prefix(PREFIX)?.strip_suffix(".name"));
    let unlisted = named.filter(|alias| tables.iter().all(|it| it.alias != *alias)).map(|alias| {
        let what = format!("alias {alias} is not listed in snow.tables");
        warning(what, "its table is not read", "list the alias, or remove its keys")
    });
    let sharing = tables.iter().enumerate().filter_map(|(at, table)| {
        let other = tables[..at].iter().find(|other| other.shares_offset(table))?;
        let what = format!("aliases {} and {} share one offset", other.alias, table.alias);
        Some(warning(what, "a restart can skip rows", "move one alias to another connector"))
    });
    unlisted.chain(sharing).collect()
}
