//! Reads the existing rows of a table that became captured without a DDL statement that says so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use highwater_cdc::source::internal::warning_code;

use crate::engine::output::RecordOutput;
use crate::engine::{Engine, Stopped};
use crate::snapshot::SnapshotMode;
use crate::{Scn, TableName};

const OPEN_TRANSACTION: &str = "open transaction";

/// The offset's field `joined_tables`, by table name.
pub(super) type Joins = BTreeMap<String, Join>;

/// The state of a table whose changes were not mined for some time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Join {
    /// The table was captured, and the filter now omits it.
    Left,
    /// Mining includes the table from SCN `since`. It is read when mining reaches `due`, unless the
    /// redo shows before then that it is new, so that all of its rows are in the redo.
    Joined { since: u64, due: u64 },
    /// The table was read while a transaction from before `since` was open. That transaction may
    /// have changes that neither the snapshot nor the mined redo has.
    Read { since: u64 },
}

impl<O: RecordOutput> Engine<O> {
    /// Compares the captured tables with those that earlier runs have `described`.
    pub(in crate::engine) fn note_joined(
        &mut self,
        described: &BTreeSet<TableName>,
    ) -> Result<(), Stopped> {
        // Without descriptions, the offset is a first one or comes from another connector.
        if self.settings.snapshot.mode != SnapshotMode::Initial
            || !self.migrations.has_offset
            || described.is_empty()
        {
            return Ok(());
        }

        let stored = self.stored.base.joined_tables.as_deref();
        let before: Joins = stored.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let left = described.iter().filter(|table| !self.settings.tables.captures(table));
        let mut joins: Joins = left.map(|table| (table.to_string(), Join::Left)).collect();
        // All tables that join now share one state, so the database's SCN is queried at most once.
        let mut new_join = None;
        for table in self.miner.objects().tables() {
            let name = table.to_string();
            let join = match before.get(&name) {
                None if described.contains(&*table) || self.is_reading_whole(&name) => continue,
                None | Some(Join::Left) => match new_join {
                    Some(join) => join,
                    None => *new_join.insert(self.joined_now()?),
                },
                Some(join) => *join,
            };
            joins.insert(name, join);
        }

        self.change_joins(|all| *all = joins);
        // The task stores this position before the first description, after which the table no
        // longer looks new.
        let written = self.progress.position().base.joined_tables.clone();
        Arc::make_mut(&mut self.stored.base).joined_tables = written;
        Ok(())
    }

    /// Notes a table that the dictionary lists before any DDL statement has named it.
    pub(in crate::engine) fn note_appeared(&mut self, table: &TableName) -> Result<(), Stopped> {
        let name = table.to_string();
        if self.migrations.rereads
            && self.settings.snapshot.mode == SnapshotMode::Initial
            && !self.pending().0.contains(&name)
        {
            let join = self.joined_now()?;
            self.change_joins(|joins| {
                joins.entry(name).or_insert(join);
            });
        }
        Ok(())
    }

    /// Notes that a table is no longer mined, so that it is read if a later list has it.
    pub(super) fn note_left(&mut self, table: &TableName) {
        self.change_joins(|joins| {
            joins.insert(table.to_string(), Join::Left);
        });
    }

    fn joined_now(&mut self) -> Result<Join, Stopped> {
        let due = self.query(|session| session.current_scn())?.0;
        Ok(Join::Joined { since: self.miner.cursor().scn.0, due })
    }

    /// Returns true if a table has joined and is not read yet.
    pub(in crate::engine) fn is_joining(&self, table: &TableName) -> bool {
        matches!(self.migrations.joins.get(&table.to_string()), Some(Join::Joined { .. }))
    }

    /// Returns true if any table has joined and is not read yet.
    pub(in crate::engine) fn has_joining(&self) -> bool {
        self.migrations.joins.values().any(|join| matches!(join, Join::Joined { .. }))
    }

    /// Forgets that a table has joined, because a DDL statement has brought it.
    pub(super) fn forget_join(&mut self, table: &TableName) {
        if self.is_joining(table) {
            self.change_joins(|joins| {
                joins.remove(&table.to_string());
            });
        }
    }

    /// Queues the snapshot of each joined table that the redo has not shown to be new.
    pub(super) fn read_joined(&mut self) -> Result<(), Stopped> {
        let reached = self.miner.cursor().scn.0;
        let due = self.joins_with(|join| match join {
            Join::Joined { since, due } if due <= reached => Some(since),
            _ => None,
        });
        if due.is_empty() {
            return Ok(());
        }
        let oldest = self.oldest_transaction()?;
        for (name, since) in due {
            // While an older transaction is open, the table must be read once more later.
            self.read_join(&name, (oldest < Scn(since)).then_some(Join::Read { since }));
        }
        Ok(())
    }

    /// Reads each joined table once more whose older transactions have ended.
    pub(super) fn complete_joined(&mut self) -> Result<(), Stopped> {
        let read = self.joins_with(|join| match join {
            Join::Read { since } => Some(since),
            _ => None,
        });
        if read.is_empty() {
            return Ok(());
        }
        let oldest = self.oldest_transaction()?;
        for (name, _) in read.into_iter().filter(|(_, since)| oldest >= Scn(*since)) {
            self.read_join(&name, None);
        }
        Ok(())
    }

    /// Queues the snapshot of a joined table, and replaces its state with `next`.
    fn read_join(&mut self, name: &str, next: Option<Join>) {
        self.change_joins(|joins| {
            joins.remove(name);
            joins.extend(next.map(|next| (name.to_owned(), next)));
        });
        let table = self.captured().map(|it| &it.table).find(|it| it.to_string() == name).cloned();
        if let Some(table) = table {
            tracing::info!("{table} has joined the captured tables, so its rows are read");
            self.reread(&table);
        }
    }

    /// Returns the tables for which `since` returns an SCN.
    fn joins_with(&self, since: impl Fn(Join) -> Option<u64>) -> Vec<(String, u64)> {
        let joins = self.migrations.joins.iter();
        joins.filter_map(|(name, join)| since(*join).map(|scn| (name.clone(), scn))).collect()
    }

    fn oldest_transaction(&mut self) -> Result<Scn, Stopped> {
        let open = self.query(|session| session.open_transactions())?;
        Ok(open.iter().map(|open| open.start).min().unwrap_or(Scn::MAX))
    }

    fn change_joins(&mut self, change: impl FnOnce(&mut Joins)) {
        let joins = &mut self.migrations.joins;
        change(joins);
        self.progress.base().joined_tables =
            serde_json::to_string(joins).ok().filter(|_| !joins.is_empty());
        let warnings = joins.iter().filter_map(|(name, join)| match join {
            Join::Read { since } => Some(format!(
                "{name} joined while a transaction from before SCN {since} was open, so it is read \
                 again when that transaction has ended"
            )),
            _ => None,
        });
        self.warnings.replace_general(OPEN_TRANSACTION, warning_code::TABLE_WAITING, warnings);
    }
}
