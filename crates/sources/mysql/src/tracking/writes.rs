//! Responds to writes and function calls that were logged as text instead of row events.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::settings::ChangeHandling;

use super::stale::StaleFinding;
use super::{Known, Tracker};
use crate::binlog::event::Event;
use crate::binlog::statement::Effect;
use crate::error::{Result, code};
use crate::name::TableName;
use crate::output::OpenTransaction;
use crate::schema::Definition;
use crate::source::Context;

/// The greatest number of temporary tables whose names are remembered.
const MAX_TEMPORARY: usize = 10_000;

/// The reason shown to the operator when a write was logged as an SQL statement because of the
/// session's `binlog_format`.
const SESSION_FORMAT: &str = "a session with binlog_format=STATEMENT or MIXED wrote to it";

const VERSIONING: &str =
    "MariaDB logs a write as a statement if a table has transaction-precise system versioning";

impl Tracker {
    /// Remembers the name of a temporary table, so that a later write to this unknown name is not
    /// mistaken for a write to a view.
    pub(super) fn note_temporary(&mut self, name: TableName) {
        if self.temporary.len() >= MAX_TEMPORARY {
            self.temporary.pop_first();
        }
        self.temporary.insert(name);
    }

    /// Handles a write that was logged as SQL text instead of row events. Each captured table that
    /// it may have changed is reported as out of date.
    pub(super) fn follow_writes(
        &mut self,
        cx: &mut Context,
        open: &mut OpenTransaction,
        event: &Event,
        writes: &[(TableName, Effect)],
    ) -> Result<()> {
        let code = code::STATEMENT_LOGGED;
        let tables = cx.state.tables();
        let names = written_tables(tables, writes, |name| {
            cx.settings.filter.matches(name) && !self.temporary.contains(name)
        });
        let mut versioned = names.clone();
        versioned.retain(|name| {
            tables
                .get(name)
                .and_then(Known::definition)
                .is_some_and(Definition::is_versioned_by_transaction)
        });

        let handling = cx.shared().change_handling.unwrap_or(ChangeHandling::Fail);
        for name in &names {
            // One such table makes MariaDB log the whole statement as text, with its other tables.
            let (reason, prevention) = if versioned.contains(name) {
                (VERSIONING, "exclude the table or version it by timestamps")
            } else if versioned.is_empty() {
                (SESSION_FORMAT, "have every session use binlog_format=ROW")
            } else {
                (VERSIONING, "version the statement's other tables by timestamps")
            };
            let what = format!(
                "the changes of table {name} at {} are not in the binary log: {reason}",
                open.start
            );
            let stale = StaleFinding {
                code,
                reason: reason.to_owned(),
                what,
                handling,
                prevention: Some(prevention),
            };
            self.skip_changes(cx, open, event, name, stale)?;
        }

        // The text does not show which other tables the statement reaches, even if it names some.
        if writes.iter().any(|(name, _)| cx.settings.filter.has_database(&name.database)) {
            let text = format!(
                "{code}: a write was logged as a statement, so what its triggers, functions and views write to captured tables is lost"
            );
            self.notice(cx, code, "", text);
        }
        Ok(())
    }
}

/// Returns the captured `tables` that the writes name, and those that they may reach through a
/// function or a view. `may_be_view` is asked only about names that are not in `tables`.
fn written_tables(
    tables: &BTreeMap<TableName, Known>,
    writes: &[(TableName, Effect)],
    may_be_view: impl Fn(&TableName) -> bool,
) -> BTreeSet<TableName> {
    let mut written = BTreeSet::new();
    for (name, effect) in writes {
        let is_indirect = match (tables.get(name), effect) {
            (_, Effect::Call) => true,
            (Some(known), Effect::WriteColumn(column))
                if has_column(known, column) == Some(false) =>
            {
                continue;
            }
            (Some(_), _) => false,
            (None, _) if may_be_view(name) && !writes_captured_column(tables, writes, effect) => {
                true
            }
            (None, _) => continue,
        };
        if is_indirect {
            // A function or a view may write any table of its database.
            written.extend(tables.keys().filter(|table| table.database == name.database).cloned());
        } else {
            written.insert(name.clone());
        }
    }
    written
}

/// Returns `None` if the table's column names are not verified.
fn has_column(known: &Known, column: &str) -> Option<bool> {
    known.traced().map(|table| table.position(column).is_some())
}

/// Returns true if `effect` assigns an unqualified column that a captured table of the statement has.
/// A joined view cannot have that column too, because the server rejects an ambiguous name.
fn writes_captured_column(
    tables: &BTreeMap<TableName, Known>,
    writes: &[(TableName, Effect)],
    effect: &Effect,
) -> bool {
    let Effect::WriteColumn(column) = effect else { return false };
    writes.iter().any(|(name, other)| {
        other == effect
            && tables.get(name).and_then(|known| has_column(known, column)) == Some(true)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{Column, Kind};

    /// Returns the written tables among `a.t`, `a.u` and `b.w`. Each has one column with its own name.
    fn written(writes: &[(&str, Effect)]) -> String {
        let tables = [("a", "t"), ("a", "u"), ("b", "w")].map(|(database, table)| {
            let columns = vec![Column::new(table, Kind::Timestamp(6))];
            let definition = Definition { columns, ..Definition::default() };
            (TableName::new(database, table), Known::Exact(definition))
        });
        let writes: Vec<_> = writes
            .iter()
            .map(|(table, effect)| (TableName::new("a", table), effect.clone()))
            .collect();
        let names = written_tables(&BTreeMap::from(tables), &writes, |name| name.table == "view");
        names.into_iter().map(|name| name.table).collect()
    }

    #[test]
    fn a_direct_write_does_not_hide_an_indirect_one() {
        assert_eq!(written(&[("t", Effect::Write), ("excluded", Effect::Write)]), "t");
        assert_eq!(written(&[("t", Effect::Write), ("view", Effect::Write)]), "tu");
        // A function may have the name of a table.
        assert_eq!(written(&[("t", Effect::Call)]), "tu");
    }

    #[test]
    fn a_joined_view_is_written_only_if_no_captured_table_has_the_column() {
        for (column, expected) in [("t", "t"), ("other", "tu")] {
            let effect = Effect::WriteColumn(column.to_owned());
            assert_eq!(written(&[("t", effect.clone()), ("view", effect)]), expected);
        }
    }
}
