//! The tables that have left or joined the capture, and are not completely read yet.
//!
//! A table *joins* when a change of the configuration adds it. Its earlier changes were not mined,
//! so it needs a snapshot. `migration::joining` decides when. The states are stored in the offset.

use std::collections::BTreeMap;

use highwater_cdc::source::{Warnings, warning_code};
use serde::{Deserialize, Serialize};

use crate::TableName;
use crate::engine::state::OffsetFields;

const OPEN_TRANSACTION: &str = "open transaction";

/// The offset's field `joined_tables`, by table name.
pub(in crate::engine) type JoinsByTable = BTreeMap<String, Join>;

/// The state of a table whose changes were not mined for some time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::engine) enum Join {
    /// The table was captured, and the filter now omits it.
    Left,
    /// Mining includes the table from SCN `since`. It is read when mining reaches `due`, unless the
    /// redo shows before then that it is new, so that all of its rows are in the redo.
    Joined { since: u64, due: u64 },
    /// The table was read while a transaction from before `since` was open. That transaction may
    /// have changes that neither the snapshot nor the mined redo has.
    Read { since: u64 },
}

/// Keeps the offset and the warnings in step with the state of each such table.
#[derive(Debug, Default)]
pub(in crate::engine) struct Joins {
    tables: JoinsByTable,
}

impl Joins {
    /// Returns true if a table has joined and is not read yet.
    pub(in crate::engine) fn is_joining(&self, table: &TableName) -> bool {
        matches!(self.tables.get(&table.to_string()), Some(Join::Joined { .. }))
    }

    /// Returns true if any table has joined and is not read yet.
    pub(in crate::engine) fn has_joining(&self) -> bool {
        self.tables.values().any(|join| matches!(join, Join::Joined { .. }))
    }

    /// Returns the joined tables whose first read is due, each with the SCN at which it joined.
    pub(in crate::engine) fn due_at(&self, mined_to: u64) -> Vec<(String, u64)> {
        let due = self.tables.iter().filter_map(|(name, join)| match *join {
            Join::Joined { since, due } if due <= mined_to => Some((name.clone(), since)),
            _ => None,
        });
        due.collect()
    }

    /// Returns the tables that were read while an older transaction was open, each with the SCN at
    /// which it joined.
    pub(in crate::engine) fn awaiting_second_read(&self) -> Vec<(String, u64)> {
        let read = self.tables.iter().filter_map(|(name, join)| match *join {
            Join::Read { since } => Some((name.clone(), since)),
            _ => None,
        });
        read.collect()
    }

    /// Notes that a table is no longer mined, so that it is read again if it joins later.
    pub(in crate::engine) fn note_left(
        &mut self,
        offset: &mut impl OffsetFields,
        warnings: &mut Warnings,
        table: &TableName,
    ) {
        self.change(offset, warnings, |joins| {
            joins.insert(table.to_string(), Join::Left);
        });
    }

    /// Cancels the read of a joined table, because a mined DDL statement has brought it into the
    /// capture.
    pub(in crate::engine) fn forget(
        &mut self,
        offset: &mut impl OffsetFields,
        warnings: &mut Warnings,
        table: &TableName,
    ) {
        if self.is_joining(table) {
            self.change(offset, warnings, |joins| {
                joins.remove(&table.to_string());
            });
        }
    }

    /// Changes the states, and then rewrites the offset's field and the warnings from them.
    pub(in crate::engine) fn change(
        &mut self,
        offset: &mut impl OffsetFields,
        warnings: &mut Warnings,
        change: impl FnOnce(&mut JoinsByTable),
    ) {
        change(&mut self.tables);
        offset.base().joined_tables =
            if self.tables.is_empty() { None } else { serde_json::to_string(&self.tables).ok() };

        let texts = self.awaiting_second_read().into_iter().map(|(name, since)| {
            format!(
                "{name} joined while a transaction from before SCN {since} was open, so it is read \
                 again when that transaction has ended"
            )
        });
        warnings.replace_general(OPEN_TRANSACTION, warning_code::TABLE_WAITING, texts);
    }
}
