//! Chunks of a snapshot join the stream, where that has come to their SCN.

use std::sync::Arc;

use highwater_connector::SourceOffset;

use super::heartbeat::now_ms;
use super::output::Outlet;
use super::{Engine, RecordPosition, Stopped};
use crate::TableName;
use crate::delivery::{OpsEvent, OpsKind, SnapshotEdge, SnapshotMark, SnapshotRow, SnapshotTable};
use crate::position::Position;
use crate::snapshot::{Chunk, Snapshot, SnapshotMode};

/// What the positions of a chunk's rows have in common.
#[derive(Debug)]
struct BeforeChunk {
    position: Position,
    snapshot: Snapshot,
    table: String,
    order: Vec<String>,
}

/// The position behind a row; it is written out only if it is stored.
#[derive(Debug)]
struct BehindRow {
    before: Arc<BeforeChunk>,
    frontier: Vec<String>,
    records: u64,
}

impl highwater_connector::Position for BehindRow {
    fn offset(&self) -> SourceOffset {
        let BeforeChunk { position, snapshot, table, order } = &*self.before;
        let (mut position, mut snapshot) = (position.clone(), snapshot.clone());
        rule!("snapshot.frontier", snapshot.reach(table, order, &self.frontier) => ());
        snapshot.set_records(self.records);
        Arc::make_mut(&mut position.base).snapshot = Some(snapshot.write());
        position.write()
    }
}

impl<O: Outlet> Engine<O> {
    /// Delivers the chunks whose time has come, and says whether there were any.
    pub(super) fn join_chunks(&mut self) -> Result<bool, Stopped> {
        let is_streaming = self.settings.snapshot.mode != SnapshotMode::Only;
        let reached =
            rule!("snapshot.held", is_streaming => false).then_some(self.miner.cursor().scn);
        let is_due = |chunk: &mut Chunk| reached.is_none_or(|reached| chunk.until <= reached);
        let mut has_joined = false;
        while let Some(chunk) = self.snapshots.held.pop_front_if(is_due) {
            has_joined = true;
            match self.layouts.current(&chunk.table) {
                Some(version) if version.number == chunk.version => self.join(chunk)?,
                // A DDL came between; those behind it go on from its rows.
                _ => self.snapshots.held.clear(),
            }
        }
        let snapshot = &self.snapshots.delivered;
        if snapshot.is_running() && self.next_table(snapshot).is_none() {
            self.end_snapshot("complete");
        }
        Ok(has_joined)
    }

    fn join(&mut self, mut chunk: Chunk) -> Result<(), Stopped> {
        let name = Arc::clone(&chunk.table);
        let (point, time_us) = (chunk.until.previous(), now_ms().saturating_mul(1_000));
        let table = SnapshotTable { table: &name, version: chunk.version, point, time_us };
        let mut behind = self.snapshots.delivered.clone();
        chunk.pass(&mut behind);
        let rows = chunk.rows.len();
        if chunk.is_first {
            let begin =
                |snapshot: &mut Snapshot| snapshot.reach(&name.to_string(), &chunk.order, &[]);
            self.say_edge(&table, SnapshotEdge::Begin, begin)?;
        }
        let ends_all = self.next_table(&behind).is_none();
        self.deliver_rows(&table, &mut chunk, ends_all)?;
        behind.set_records(self.snapshots.delivered.records());
        let pass = |snapshot: &mut Snapshot| *snapshot = behind;
        match chunk.is_last {
            true => self.say_edge(&table, SnapshotEdge::End, pass)?,
            false => self.change_snapshot(pass),
        }
        let details = vec![
            ("table", name.to_string()),
            ("scn", point.to_string()),
            ("rows", rows.to_string()),
            ("table_done", chunk.is_last.to_string()),
        ];
        self.say(&OpsEvent::new(OpsKind::SnapshotChunkDone, details));
        Ok(())
    }

    fn deliver_rows(
        &mut self,
        table: &SnapshotTable<'_>,
        chunk: &mut Chunk,
        ends_all: bool,
    ) -> Result<(), Stopped> {
        let before = Arc::new(BeforeChunk {
            position: self.progress.position().clone(),
            snapshot: self.snapshots.delivered.clone(),
            table: chunk.table.to_string(),
            order: chunk.order.clone(),
        });
        let (count, mut records) = (chunk.rows.len(), before.snapshot.records());
        for (nth, row) in chunk.rows.drain(..).enumerate() {
            let mark = match &before.snapshot {
                snapshot if snapshot.is_scoped() => SnapshotMark::Incremental,
                _ if ends_all && nth + 1 == count => SnapshotMark::Last,
                snapshot if nth == 0 && snapshot.is_untouched() => SnapshotMark::First,
                _ => SnapshotMark::True,
            };
            let index = records;
            records += 1;
            let (before, frontier) = (Arc::clone(&before), row.frontier);
            let position: RecordPosition = Arc::new(BehindRow { before, frontier, records });
            let (columns, values, row_id) = (&chunk.columns[..], row.values, Some(&*row.row_id));
            let row = SnapshotRow { columns, values, row_id, mark };
            let out = &mut self.records;
            self.delivery.snapshot_row((table, row), index, &self.layouts, &position, out)?;
            self.flush_if_full()?;
        }
        self.snapshots.delivered.set_records(records);
        Ok(())
    }

    /// A mark, with which the snapshot has changed so. Where only some rows were asked for there is none: it
    /// would void the others (rule R2).
    fn say_edge(
        &mut self,
        table: &SnapshotTable<'_>,
        edge: SnapshotEdge,
        change: impl FnOnce(&mut Snapshot),
    ) -> Result<(), Stopped> {
        let index = self.snapshots.delivered.records();
        self.change_snapshot(|snapshot| {
            change(snapshot);
            snapshot.set_records(index + 1);
        });
        // The marks tell a consumer that these are all rows.
        let asked = self.snapshots.delivered.condition();
        if self.settings.snapshot.condition(&table.table.to_string(), asked).is_none() {
            let (position, out) = (self.safe(), &mut self.records);
            self.delivery.snapshot_edge((table, edge), index, &self.layouts, &position, out)?;
        }
        Ok(())
    }

    /// No more rows of a table are read, and operators are told why.
    pub(super) fn skip_table(&mut self, table: &TableName, why: &str) {
        self.snapshots.held.retain(|chunk| *chunk.table != *table);
        self.change_snapshot(|snapshot| snapshot.finish(&table.to_string()));
        let details = vec![("table", table.to_string()), ("skipped", why.to_owned())];
        self.say(&OpsEvent::new(OpsKind::SnapshotComplete, details));
    }

    pub(super) fn end_snapshot(&mut self, outcome: &str) {
        self.snapshots.held.clear();
        self.change_snapshot(Snapshot::end);
        self.say(&OpsEvent::new(OpsKind::SnapshotComplete, vec![("outcome", outcome.to_owned())]));
    }
}
