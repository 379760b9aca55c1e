//! Responds to writes and function calls that were logged as text instead of row events.

use std::collections::BTreeSet;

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
        let names = self.written_tables(cx, writes);
        if names.is_empty()
            && writes.iter().any(|(name, _)| cx.settings.filter.has_database(&name.database))
        {
            let text = format!(
                "{code}: a write was logged as a statement, so what its triggers and views write to captured tables is lost"
            );
            self.notice(cx, code, "", text);
        }

        let mut tables = names.iter().filter_map(|name| cx.state.tables().get(name)?.definition());
        let is_versioned = tables.any(Definition::is_versioned_by_transaction);
        let (reason, prevention) = match is_versioned {
            true => (VERSIONING, Some("exclude the table or version it by timestamps")),
            false => (SESSION_FORMAT, Some("have every session use binlog_format=ROW")),
        };
        let handling = cx.shared().change_handling.unwrap_or(ChangeHandling::Fail);
        for name in &names {
            let what = format!(
                "the changes of table {name} at {} are not in the binary log: {reason}",
                open.start
            );
            let stale =
                StaleFinding { code, reason: reason.to_owned(), what, handling, prevention };
            self.skip_changes(cx, open, event, name, stale)?;
        }
        Ok(())
    }

    /// Returns the captured tables that the writes name. If there are none, returns those that the writes
    /// may reach indirectly.
    fn written_tables(&self, cx: &Context, writes: &[(TableName, Effect)]) -> BTreeSet<TableName> {
        let tables = cx.state.tables();
        let is_written = |known: &Known, effect: &Effect| match (known.traced(), effect) {
            (Some(table), Effect::WriteColumn(column)) => table.position(column).is_some(),
            _ => true,
        };
        let direct = writes.iter().filter(|(name, effect)| {
            tables.get(name).is_some_and(|known| is_written(known, effect))
        });
        let direct: BTreeSet<TableName> = direct.map(|(name, _)| name.clone()).collect();
        if !direct.is_empty() {
            return direct;
        }

        // A function, or a view that the lists match, may write any table of its database.
        let may_be_view = |name: &TableName| {
            cx.settings.filter.matches(name)
                && !tables.contains_key(name)
                && !self.temporary.contains(name)
        };
        let indirect =
            writes.iter().filter(|(name, effect)| *effect == Effect::Call || may_be_view(name));
        let databases: Vec<&String> = indirect.map(|(name, _)| &name.database).collect();
        if databases.is_empty() {
            return direct;
        }
        tables.keys().filter(|table| databases.contains(&&table.database)).cloned().collect()
    }
}
