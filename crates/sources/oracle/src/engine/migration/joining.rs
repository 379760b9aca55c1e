//! Reads the existing rows of a table that became captured without a DDL statement that says so.

use std::collections::BTreeSet;

use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::state::{Join, JoinsByTable, OffsetFields};
use crate::engine::stream::ChangeStream;
use crate::engine::{Engine, Stopped};
use crate::snapshot::SnapshotMode;
use crate::{Scn, TableName};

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

        let stored = self.stream.stored().base.joined_tables.as_deref();
        let before: JoinsByTable =
            stored.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        let left = described.iter().filter(|table| !self.settings.tables.captures(table));
        let mut joins: JoinsByTable = left.map(|table| (table.to_string(), Join::Left)).collect();
        // All tables that join now share one state, so the database's SCN is queried at most once.
        let mut new_join = None;
        for table in self.stream.objects().tables() {
            let name = table.to_string();
            let join = match before.get(&name) {
                None if described.contains(&*table) || self.snapshots.is_reading_whole(&name) => {
                    continue;
                }
                None | Some(Join::Left) => match new_join {
                    Some(join) => join,
                    None => *new_join.insert(joined_now(&mut self.stream)?),
                },
                Some(join) => *join,
            };
            joins.insert(name, join);
        }

        self.joins.change(self.stream.offset_mut(), &mut self.warnings, |all| *all = joins);
        self.stream.add_joins_to_start();
        Ok(())
    }

    /// Notes a table that the dictionary lists before any DDL statement has named it.
    pub(in crate::engine) fn note_appeared(&mut self, table: &TableName) -> Result<(), Stopped> {
        let name = table.to_string();
        if self.migrations.rereads
            && self.settings.snapshot.mode == SnapshotMode::Initial
            && !self.stream.progress().pending_snapshots().0.contains(&name)
        {
            let join = joined_now(&mut self.stream)?;
            self.joins.change(self.stream.offset_mut(), &mut self.warnings, |joins| {
                joins.entry(name).or_insert(join);
            });
        }
        Ok(())
    }

    /// Queues the snapshot of each joined table that the redo has not shown to be new.
    pub(super) fn read_joined(&mut self) -> Result<(), Stopped> {
        let reached = self.stream.mined_to().0;
        let due = self.joins.due_at(reached);
        if due.is_empty() {
            return Ok(());
        }
        let oldest = self.stream.oldest_transaction()?;
        for (name, since) in due {
            // While an older transaction is open, the table must be read once more later.
            self.read_join(&name, (oldest < Scn(since)).then_some(Join::Read { since }));
        }
        Ok(())
    }

    /// Reads each joined table once more whose older transactions have ended.
    pub(super) fn complete_joined(&mut self) -> Result<(), Stopped> {
        let read = self.joins.awaiting_second_read();
        if read.is_empty() {
            return Ok(());
        }
        let oldest = self.stream.oldest_transaction()?;
        for (name, _) in read.into_iter().filter(|(_, since)| oldest >= Scn(*since)) {
            self.read_join(&name, None);
        }
        Ok(())
    }

    /// Queues the snapshot of a joined table, and replaces its state with `next`.
    fn read_join(&mut self, name: &str, next: Option<Join>) {
        self.joins.change(self.stream.offset_mut(), &mut self.warnings, |joins| {
            joins.remove(name);
            joins.extend(next.map(|next| (name.to_owned(), next)));
        });
        let table =
            self.schema.captured().map(|it| &it.table).find(|it| it.to_string() == name).cloned();
        if let Some(table) = table {
            tracing::info!("{table} has joined the captured tables, so its rows are read");
            self.reread(&table);
        }
    }
}

/// Returns the state of a table that joins at the present SCN.
fn joined_now(stream: &mut ChangeStream<impl RecordOutput>) -> Result<Join, Stopped> {
    let due = stream.query(|session| session.current_scn())?.0;
    Ok(Join::Joined { since: stream.mined_to().0, due })
}
