//! Finds each table's newest complete snapshot in a trail.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use highwater_connector::Generation;

use super::{Filter, is_baseline};
use crate::decode::{ChangeEvent, Operation, hw_header};
use crate::rules::RowVersions;
use crate::schema::SchemaAction;

/// The place at which a new consumer starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Start {
    /// The first offset to read.
    pub offset: i64,
    /// The filter to apply from there on.
    pub filter: Filter,
}

#[derive(Clone, Copy, Debug)]
enum MarkKind {
    Begin {
        is_baseline: bool,
    },
    End,
    /// The table was renamed, replaced or dropped, so the earlier records under its name are void.
    Void,
}

#[derive(Clone, Copy, Debug)]
struct TrailMark {
    offset: i64,
    kind: MarkKind,
}

/// The snapshot from which a new consumer would start one table.
struct TableStart {
    offsets: Range<i64>,
    /// Whether a consumer that starts here ends with all rows.
    is_complete: bool,
}

/// The snapshot marks, renames and drops in the retained part of a trail.
#[derive(Clone, Debug, Default)]
pub struct SnapshotIndex {
    marks: BTreeMap<String, Vec<TrailMark>>,
    /// The offset of each table's newest gap record.
    gaps: BTreeMap<String, i64>,
    /// The offset of each table's newest record other than DDL, unless a later rename or drop voided it.
    last_records: BTreeMap<String, i64>,
    row_versions: RowVersions,
    generation: Option<Generation>,
    /// The first offset of the newest generation. Changes may have been skipped before it.
    generation_start: i64,
    next: i64,
}

impl SnapshotIndex {
    /// Returns the first offset that the index has not seen.
    pub const fn next_offset(&self) -> i64 {
        self.next
    }

    /// Notes that the index has seen every record before `next`.
    pub fn advance(&mut self, next: i64) {
        self.next = self.next.max(next);
    }

    /// Forgets the records that retention has deleted.
    pub fn forget_before(&mut self, log_start: i64) {
        if self.next < log_start {
            self.row_versions.note_gap();
        }
        self.advance(log_start);
        self.gaps.retain(|_, offset| *offset >= log_start);
        self.last_records.retain(|_, offset| *offset >= log_start);
        self.marks.retain(|_, marks| {
            marks.retain(|mark| mark.offset >= log_start);
            !marks.is_empty()
        });
    }

    /// Adds the trail's next record. A record that the index has seen is ignored.
    pub fn observe(
        &mut self,
        offset: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(String, Bytes)],
    ) {
        let is_new = offset >= self.next;
        self.advance(offset + 1);
        if !is_new {
            return;
        }

        let Some(hw) = hw_header(headers) else { return };
        if self.generation.replace(hw.generation) != Some(hw.generation) {
            self.generation_start = offset;
        }

        let Ok(event) = ChangeEvent::decode(offset, key, value, headers) else { return };
        let Some(table) = event.qualified_table() else { return };
        // `get_mut` avoids the allocation of a key for each record.
        match self.last_records.get_mut(table) {
            _ if event.operation == Operation::Ddl => {}
            Some(last) => *last = offset,
            None => _ = self.last_records.insert(table.to_owned(), offset),
        }

        let version = hw.table_version.unwrap_or_default();
        if event.operation == Operation::SnapshotBegin && !is_baseline(headers) {
            self.row_versions.note_snapshot(table, version, offset);
        } else if event.envelope.after.is_some() {
            self.row_versions.note_row(table, version, offset);
        }

        let mut add_mark = |table: &str, kind| {
            self.marks.entry(table.to_owned()).or_default().push(TrailMark { offset, kind });
        };
        match event.operation {
            Operation::SnapshotBegin => {
                add_mark(table, MarkKind::Begin { is_baseline: is_baseline(headers) })
            }
            Operation::SnapshotEnd => add_mark(table, MarkKind::End),
            Operation::Ddl => {
                for name in voided_names(&event) {
                    self.last_records.remove(&name);
                    add_mark(&name, MarkKind::Void);
                }
            }
            Operation::Gap if !is_baseline(headers) => {
                self.gaps.insert(table.to_owned(), offset);
            }
            _ => {}
        }
    }

    /// Returns the start of a new consumer of `tables`.
    ///
    /// # Errors
    /// The tables of which the trail holds no usable snapshot.
    pub fn start(&self, tables: &[String]) -> Result<Start, Vec<String>> {
        let mut offset = self.next;
        let mut missing = Vec::new();
        for table in tables {
            match self.snapshot(table) {
                Some(offsets) => offset = offset.min(offsets.start),
                None => missing.push(table.clone()),
            }
        }
        if !missing.is_empty() {
            return Err(missing);
        }
        // Consumers that start between the same two marks get equal filters.
        Ok(Start { offset, filter: self.filter(self.marks_end()) })
    }

    /// Returns the offsets of the snapshot from which a new consumer can start a table. The trail
    /// must have all of the table's later changes.
    pub fn snapshot(&self, table: &str) -> Option<Range<i64>> {
        let start = table_start(self.marks.get(table)?, self.next)?;
        // A new generation or a gap after the snapshot's end means that changes may be missing.
        let has_all_later_changes = self.generation_start < start.offsets.end
            && self.gaps.get(table).is_none_or(|gap| *gap < start.offsets.end);
        (start.is_complete && has_all_later_changes).then_some(start.offsets)
    }

    /// Returns true if a snapshot of the table has begun that every reader of the trail receives.
    pub fn has_shared_snapshot(&self, table: &str) -> bool {
        let mut marks = self.marks.get(table).into_iter().flatten();
        marks.any(|mark| matches!(mark.kind, MarkKind::Begin { is_baseline: false }))
    }

    /// Returns the offset of the newest record of the selected tables. DDL does not count, nor do
    /// the records before a rename or drop, which every filter hides.
    pub fn last_record(&self, selects: impl Fn(&str) -> bool) -> Option<i64> {
        self.last_records.iter().filter(|(table, _)| selects(table)).map(|(_, last)| *last).max()
    }

    /// Returns the table versions whose rows the trail's readers can have.
    pub const fn row_versions(&self) -> &RowVersions {
        &self.row_versions
    }

    /// Returns the offset after the last mark, rename or drop.
    pub fn marks_end(&self) -> i64 {
        let ends = self.marks.values().filter_map(|marks| Some(marks.last()?.offset + 1));
        ends.max().unwrap_or(0)
    }

    /// Returns the filter with this [`Filter::until`]. The index must have seen the records from
    /// the consumer's next offset up to `until`.
    pub fn filter(&self, until: i64) -> Filter {
        let starts = self
            .marks
            .iter()
            .filter_map(|(table, marks)| Some((table.clone(), table_start(marks, until)?.offsets)));
        Filter::new(until, starts.collect())
    }
}

/// Returns the names that mean another table, or none, after a DDL event.
fn voided_names(event: &ChangeEvent<'_>) -> Vec<String> {
    let Ok(Some(change)) = event.schema_change() else { return Vec::new() };
    let names = change.actions.iter().flat_map(|action| match action {
        SchemaAction::TableRenamed { from } => vec![from.clone(), change.table.clone()],
        SchemaAction::TableReplaced { .. } => vec![change.table.clone()],
        SchemaAction::TableDropped if !change.is_displaced => vec![change.table.clone()],
        _ => Vec::new(),
    });
    names.collect()
}

/// Replays a table's marks before offset `until` to find its newest snapshot.
fn table_start(marks: &[TrailMark], until: i64) -> Option<TableStart> {
    let mut start = None::<TableStart>;
    // The offset of a begin mark whose end mark has not been seen yet.
    let mut open_begin = None;
    for &TrailMark { offset, kind } in marks.iter().take_while(|mark| mark.offset < until) {
        let after = offset + 1;
        match (kind, &mut start) {
            // Every consumer empties the table at this mark.
            (MarkKind::Begin { is_baseline: false }, Some(start)) => {
                open_begin = Some(offset);
                start.is_complete = false;
            }
            (MarkKind::Begin { .. }, _) => open_begin = Some(offset),
            // A crash can repeat the last chunk and the end mark.
            (MarkKind::End, Some(start)) if open_begin.is_none() => start.offsets.end = after,
            // Without its first mark, a snapshot serves only the consumers that are inside it.
            (MarkKind::End, _) => {
                let is_complete = open_begin.is_some();
                start = Some(TableStart {
                    offsets: open_begin.take().unwrap_or(0)..after,
                    is_complete,
                });
            }
            (MarkKind::Void, _) => {
                open_begin = None;
                start = Some(TableStart { offsets: after..after, is_complete: false });
            }
        }
    }
    start
}
