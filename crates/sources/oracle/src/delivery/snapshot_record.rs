//! Builds the records for snapshot rows. When all tables share one topic, it also builds the
//! markers that begin and end each table's snapshot (rule R2).
//!
//! A record has two positions. The `position` argument is the source offset at which the connector
//! resumes. The *position text* (`origin_text`) goes into the record's [`Origin`], and with an
//! `index` identifies the record to consumers.
//!
//! Each method that looks up a table's [`Shape`] first appends the table's description record to
//! `out`, if that version of the table is new.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::schema::{CHANGES_REPLACED, Dialect, SchemaChange};
use highwater_cdc::snapshot::SnapshotEdge;
use highwater_cdc::task::vanished::Search;
use highwater_cdc::{Change, Op, Origin, SnapshotMark};
use highwater_connector::{Generation, Hw, Position, SourceRecord};
use serde::{Deserialize, Serialize};

use super::headers;
use super::image::{RowImage, Statement};
use super::output::{Delivery, Output};
use super::shape::Shape;
use super::source::Source;
use super::value::form::Form;
use super::value::temporal::DATE_MASK;
use crate::schema::Layouts;
use crate::statement::{Columns, Literal};
use crate::{
    ColumnLayout, ColumnValue, LobColumn, OracleError, RedoPoint, RedoThread, Scn, TableName, Verb,
};

/// Fields shared by all records of a table's snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotTable<'a> {
    /// The table that the snapshot reads.
    pub table: &'a Arc<TableName>,
    /// The table's layout version.
    pub version: u32,
    /// The SCN at which the table is read.
    pub point: Scn,
    /// Time of the read, in microseconds since 1970.
    pub time_us: i64,
}

/// A row of a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotRow<'a> {
    /// The columns that were read.
    pub columns: &'a [ColumnLayout],
    /// One value per column.
    pub values: Vec<ColumnValue>,
    /// The row's ROWID, if known.
    pub row_id: Option<&'a str>,
    /// Whether this is the first or the last row of the snapshot.
    pub mark: SnapshotMark,
}

/// A committed change that is not delivered, because its table is read again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplacedChange<'a> {
    pub(crate) table: &'a Arc<TableName>,
    pub(crate) version: u32,
    pub(crate) scn: Scn,
    /// The text of the gap record.
    pub(crate) what: &'a str,
    /// Whether the change needs a gap record. One record covers all later changes of the table, up
    /// to its snapshot.
    pub(crate) is_reported: bool,
    pub(crate) now_ms: i64,
}

/// The point among a table's records at which its snapshot began.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotStart {
    pub(crate) generation: Generation,
    /// The SCN as of which the first chunk was read.
    pub(crate) scn: u64,
    /// The position text of the last earlier commit of each redo thread.
    pub(crate) commits: BTreeMap<String, String>,
}

impl SnapshotStart {
    /// Returns the position text of the snapshot's first rows.
    pub(crate) fn position(&self) -> String {
        position_text(Scn(self.scn))
    }

    /// Returns true for a change that was committed after the snapshot began. Its row may be in no
    /// chunk. A commit without a redo address has no order, so it counts too.
    pub(crate) fn precedes_change(&self, hw: &Hw) -> bool {
        let last = hw.lane.as_ref().and_then(|lane| self.commits.get(lane));
        hw.xid.is_some() && last.is_none_or(|last| hw.position > *last)
    }
}

impl Delivery {
    /// Appends the TRUNCATE that precedes the repeated snapshot of a table without a key.
    pub(crate) fn snapshot_truncate(
        &mut self,
        table: &SnapshotTable<'_>,
        index: u64,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let shape = self.snapshot_shape(table, index, layouts, position, out)?;
        let origin_text = position_text(table.point);
        let mark = (SnapshotMark::Incremental, None);
        let change =
            table.change((&shape, Op::Truncate), (&origin_text, index), mark, &self.output);
        self.records.records(&change, |_| Arc::clone(position), out)
    }

    /// Appends the tombstone of a row that a repeated snapshot did not find. `partition` and `key`
    /// are those of the row's last record.
    pub(crate) fn snapshot_tombstone(
        &mut self,
        (table, index): (&SnapshotTable<'_>, u64),
        (partition, key): (i32, Bytes),
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let shape = self.snapshot_shape(table, index, layouts, position, out)?;
        let origin_text = position_text(table.point);
        let mark = (SnapshotMark::Incremental, None);
        // No TRUNCATE is delivered. The change only supplies the tombstone's topic and headers.
        let change =
            table.change((&shape, Op::Truncate), (&origin_text, index), mark, &self.output);
        self.records.tombstone(&change, (partition, key), position, out)
    }

    /// Prepares the search for the keys that a table's topic has only from before `start`.
    pub(crate) fn search(
        &mut self,
        (table, start): (&SnapshotTable<'_>, &SnapshotStart),
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<Search, OracleError> {
        let shape = self.snapshot_shape(table, 0, layouts, position, out)?;
        let topics = self.output.topics.registry();
        Ok(Search::new(&shape.schema, topics, start.position(), start.generation))
    }

    /// Appends the gap record of a replaced change. `position` returns the source position before
    /// the change for 0, and after it for 1.
    pub(super) fn replaced_change(
        &mut self,
        change: &ReplacedChange<'_>,
        origin: Origin<'_>,
        layouts: &Layouts,
        position: impl Fn(u64) -> Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let ReplacedChange { table, version, scn, what, now_ms, .. } = *change;
        let at = (origin.position, origin.index);
        let shape = self.shape((table, version), layouts, at, || position(0), out)?;
        let time_us = now_ms.saturating_mul(1_000);
        let table = SnapshotTable { table, version, point: scn, time_us };
        let op = Op::Gap { code: CHANGES_REPLACED, what };
        // The gap takes the replaced change's origin, so the snapshot mark is discarded.
        let gap = table.change((&shape, op), at, (SnapshotMark::True, None), &self.output);
        self.records.records(&Change { origin, ..gap }, |_| position(1), out)
    }

    /// Appends the record of a snapshot row to `out`. `index` is the record's number within the
    /// snapshot.
    ///
    /// # Errors
    /// Fails if a value cannot be decoded or the table has no topic.
    pub(crate) fn snapshot_row(
        &mut self,
        (table, row): (&SnapshotTable<'_>, SnapshotRow<'_>),
        index: u64,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let shape = self.snapshot_shape(table, index, layouts, position, out)?;
        let (after, lobs) = as_in_redo(&shape, row.columns, row.values, table.point);
        let before = &Columns::new();
        let statement = &Statement { verb: Verb::Insert, before, after: &after, lobs: &lobs };
        self.images.read(&shape, statement)?;
        let slots = &self.images.after[..];
        let output = &self.output;
        let op = Op::Read(RowImage { shape: &shape, statement, slots, output, needs_key: false });
        let origin_text = position_text(table.point);
        let change =
            table.change((&shape, op), (&origin_text, index), (row.mark, row.row_id), output);
        self.records.records(&change, |_| Arc::clone(position), out)?;
        if let Some(record) = out.last_mut() {
            // The snapshot's headers go before those that the record already has.
            let snapshot_headers = headers::snapshot(&mut self.headers, &shape, table.point);
            let other_headers = std::mem::replace(&mut record.headers, snapshot_headers);
            record.headers.extend(other_headers);
        }
        Ok(())
    }

    /// Appends the begin or end marker of a table's snapshot to `out`. Only a trail (the single
    /// topic for all tables) receives markers.
    ///
    /// # Errors
    /// Fails if the table version is unknown.
    pub(crate) fn snapshot_edge(
        &mut self,
        (table, edge): (&SnapshotTable<'_>, SnapshotEdge),
        index: u64,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        if self.output.topics.are_per_table() {
            return Ok(());
        }
        let shape = self.snapshot_shape(table, index, layouts, position, out)?;
        let point = table.point.to_string();
        let origin_text = position_text(table.point);
        let op = match edge {
            SnapshotEdge::Begin => Op::SnapshotBegin(&point),
            SnapshotEdge::End => Op::SnapshotEnd(&point),
        };
        let change = table.change(
            (&shape, op),
            (&origin_text, index),
            (SnapshotMark::True, None),
            &self.output,
        );
        self.records.records(&change, |_| Arc::clone(position), out)
    }

    /// Appends a gap record, which reports that changes of a table were skipped, to `out`. Does
    /// nothing if each table has its own topic.
    ///
    /// A gap record is not ordered within a redo thread.
    pub(crate) fn gap(
        &mut self,
        (table, code, what): (&SnapshotTable<'_>, &'static str, &str),
        index: u64,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        if self.output.topics.are_per_table() {
            return Ok(());
        }
        let shape = self.snapshot_shape(table, index, layouts, position, out)?;
        let op = Op::Gap { code, what };
        let origin_text = format!("gap.{:016x}", table.point.0);
        let mut change = table.change(
            (&shape, op),
            (&origin_text, index),
            (SnapshotMark::True, None),
            &self.output,
        );
        // `SnapshotTable::change` always sets a mark, but this record belongs to no snapshot.
        change.origin.snapshot = None;
        self.records.records(&change, |_| Arc::clone(position), out)
    }

    /// Appends the record of a schema change whose statement was not mined. Like a gap record, it
    /// is not ordered within a redo thread.
    pub(crate) fn unmined_ddl(
        &mut self,
        (table, change): (&SnapshotTable<'_>, &SchemaChange),
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let shape = self.snapshot_shape(table, 0, layouts, position, out)?;
        let statement = &change.statement(Dialect::Oracle);
        let op = Op::Ddl { statement, is_inferred: true, change: Some(change) };
        // Several tables can be missing at one SCN, and each record needs its own identity.
        let id = change.table_id.as_deref().unwrap_or_default();
        let origin_text = format!("ddl.{:016x}.{id}", table.point.0);
        let mut record =
            table.change((&shape, op), (&origin_text, 0), (SnapshotMark::True, None), &self.output);
        // As for a gap, the mark is removed, because this record belongs to no snapshot.
        record.origin.snapshot = None;
        self.records.records(&record, |_| Arc::clone(position), out)
    }

    fn snapshot_shape(
        &mut self,
        table: &SnapshotTable<'_>,
        index: u64,
        layouts: &Layouts,
        position: &Arc<dyn Position>,
        out: &mut Vec<SourceRecord>,
    ) -> Result<Arc<Shape>, OracleError> {
        let origin_text = position_text(table.point);
        let version = (table.table, table.version);
        self.shape(version, layouts, (&origin_text, index), || Arc::clone(position), out)
    }
}

impl<'a> SnapshotTable<'a> {
    /// Builds a change of this table that has a snapshot mark, and no transaction or redo thread.
    fn change(
        &self,
        (shape, op): (&'a Shape, Op<'a, RowImage<'a>>),
        (origin_text, index): (&'a str, u64),
        (mark, row_id): (SnapshotMark, Option<&'a str>),
        output: &Output,
    ) -> Change<'a, RowImage<'a>, Source<'a>> {
        let time_us = self.time_us;
        let snapshot = Some(mark);
        let pdb = self.table.pdb.as_deref();
        let origin =
            Origin { position: origin_text, index, time_us, snapshot, ..Origin::default() };
        let scn = self.point;
        let is_debezium = output.debezium.options.has_defaults;
        let source = Source { scn, address: None, transaction: None, row_id, pdb, is_debezium };
        Change { op, table: &shape.schema, row_id, origin, source, now_us: time_us }
    }
}

/// Converts values to the form that LogMiner gives, so that a snapshot row and a mined row are
/// encoded identically.
fn as_in_redo<'a>(
    shape: &Shape,
    columns: &'a [ColumnLayout],
    values: Vec<ColumnValue>,
    scn: Scn,
) -> (Columns<'a>, Vec<LobColumn>) {
    let mut after = Columns::new();
    let mut lobs = Vec::new();
    let last = RedoPoint { thread: RedoThread(0), scn, address: None };
    for (nth, (column, value)) in columns.iter().zip(values).enumerate() {
        let form_of_column =
            shape.place(&column.name, nth).and_then(|place| shape.forms.get(place));
        match form_of_column.copied().unwrap_or(Form::Unread) {
            form if form.is_large() => {
                lobs.push(LobColumn { column: column.name.clone(), value: value.into(), last });
            }
            form => after.push((column.name.as_str().into(), literal(form, value))),
        }
    }
    (after, lobs)
}

/// Returns a value that was read from a table as the literal that LogMiner writes for it.
pub(crate) fn literal(form: Form, value: ColumnValue) -> Literal<'static> {
    let value = match value {
        ColumnValue::Null => return Literal::Null,
        ColumnValue::TooLarge => return Literal::Unsupported,
        ColumnValue::Bytes(bytes) => {
            return Literal::Raw(base16ct::lower::encode_string(&bytes).into());
        }
        ColumnValue::Text(text) => text.into(),
    };
    match form {
        Form::Date => Literal::Date { value, mask: DATE_MASK.into() },
        Form::Timestamp => Literal::Timestamp { value, mask: None },
        Form::ZonedTimestamp | Form::LocalTimestamp => Literal::TimestampTz { value, mask: None },
        Form::YearToMonth => Literal::YearToMonth(value),
        Form::DayToSecond => Literal::DayToSecond(value),
        _ => Literal::Text(value),
    }
}

/// Returns the position text for rows of a snapshot at SCN `point`.
fn position_text(point: Scn) -> String {
    format!("snapshot.{:016x}", point.0)
}
