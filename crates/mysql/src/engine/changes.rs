//! Turns a committed transaction into records.

use std::sync::{Arc, OnceLock};

use highwater_cdc::debezium::{Signal, side};
use highwater_cdc::{Cell, Op, Origin};
use highwater_connector::{ConnectorError, ErrorKind, Position};
use highwater_database::mysql::reader::lossy;

use super::{BATCH_BYTES, Engine};
use crate::binlog::event::{Event, kind};
use crate::binlog::rows::{Action, Field, Rows, table_id};
use crate::binlog::table_map::MapHead;
use crate::binlog::transaction::{Body, Transaction};
use crate::delivery::state::{Job, Reach};
use crate::delivery::{SourceBlock, Table};
use crate::error::{Result, code, connection, unreadable};
use crate::name::TableName;
use crate::position::resume::skip_to;
use crate::position::{InsideTransaction, Location, Offset, Start};
use crate::schema::{Image, Layout};
use crate::snapshot::{key_of, sort_key};

/// A captured table as one table map describes it.
#[derive(Debug)]
pub(super) struct Mapped {
    pub(super) name: TableName,
    pub(super) rows: MappedRows,
    /// The table version for the records, prepared when the first row is delivered.
    pub(super) table: OnceLock<Table>,
}

#[derive(Debug)]
pub(super) enum MappedRows {
    Decoded(Arc<Layout>),
    /// The rows belong to a sequence and are not delivered.
    Ignored,
    /// The names of the columns are unknown. The flag is true if a later statement is the cause.
    Unnamed(bool),
}

/// The transaction that is being delivered.
pub(super) struct Open {
    /// The offset before the transaction, and that offset's position as text.
    base: Arc<(Offset, String)>,
    pub(super) start: Location,
    pub(super) end: Location,
    lane: Arc<str>,
    gtid: Option<String>,
    id: String,
    time_us: i64,
    thread: Option<u64>,
    /// The number of events seen so far in this transaction. An earlier run of the task has already
    /// delivered the first `delivered` of them.
    index: u64,
    delivered: u64,
    /// The index of the transaction's first record in the output.
    first: usize,
    maps: Vec<(u64, Arc<Mapped>)>,
    query: Option<String>,
    metadata: Option<side::Transaction>,
    /// The tables for which the transaction has a gap record.
    pub(super) gaps: Vec<TableName>,
}

impl Open {
    /// Returns the restart position after `events` events.
    pub(super) fn after(&self, events: u64) -> Arc<dyn Position> {
        Arc::new(InsideTransaction(Arc::clone(&self.base), events.max(self.delivered)))
    }

    /// Returns true if an earlier run delivered the next event.
    pub(super) const fn is_repeat(&self) -> bool {
        self.index < self.delivered
    }

    /// Returns the origin and the source fields of the next change, which is row number `row` of
    /// `event`.
    pub(super) fn origin<'a>(&'a self, event: &Event, row: u64) -> (Origin<'a>, SourceBlock<'a>) {
        let origin = Origin {
            lane: Some(&self.lane),
            position: &self.base.1,
            index: self.index,
            xid: Some(&self.id),
            time_us: self.time_us,
            ..Origin::default()
        };
        let source = SourceBlock {
            server_id: event.server_id,
            gtid: self.gtid.as_deref(),
            file: &self.start.file,
            // MariaDB 11.4 logs no offsets inside a transaction.
            pos: event.end.checked_sub(event.size).map_or(self.start.offset, u64::from),
            row,
            thread: self.thread,
            query: self.query.as_deref(),
        };
        (origin, source)
    }
}

impl Engine {
    pub(super) async fn transaction(&mut self, mut transaction: Transaction) -> Result<()> {
        let body = self.committed_body(&mut transaction).await?;
        let mut open = None;
        if let Some(body) =
            body.filter(|it| it.events.as_ref().is_none_or(|events| !events.is_empty()))
        {
            self.deliver(open.insert(self.open(&transaction, &body)), body).await?;
        }
        if let Some(earlier) = self.before_file.take() {
            self.offset.gtids = Some(earlier);
        }
        match (&transaction.gtid, &mut self.offset.gtids) {
            (Some(gtid), Some(gtids)) => gtids.add(gtid),
            // A start by GTID would not find this point again.
            (_, gtids) => *gtids = None,
        }
        transaction.gtid.iter().for_each(|gtid| self.seen.add(gtid));
        (self.offset.partial, self.offset.time) = (None, Some(transaction.time_us / 1_000_000));
        (self.is_advanced, self.is_busy) = (true, true);
        self.advance();
        self.window.iter_mut().for_each(|window| window.transactions += 1);
        let Some(open) = open else { return Ok(()) };
        if let Some(hw) =
            self.output.records[open.first..].iter_mut().rev().find_map(|it| it.hw.as_mut())
        {
            hw.count = Some(open.index);
        }
        let end = open.metadata.as_ref().and_then(side::Transaction::end);
        if let (Some(topic), Some(end)) = (&self.settings.options.transaction_topic, end) {
            self.output.side(topic, end, open.after(open.index));
        }
        if self.state.has_changes() {
            self.write_state(&open.after(open.index));
            self.checkpoint().await?;
        } else if self.output.records.len() > open.first {
            self.end_batch();
        }
        Ok(())
    }

    fn open(&self, transaction: &Transaction, body: &Body) -> Open {
        let (position, gtid) =
            (transaction.end.sortable(), transaction.gtid.as_ref().map(ToString::to_string));
        let Location { file, offset, .. } = &transaction.body.start;
        let id = gtid.clone().unwrap_or_else(|| format!("file={file},pos={offset}"));
        let has_metadata = self.settings.options.transaction_topic.is_some();
        Open {
            delivered: self
                .offset
                .partial
                .as_ref()
                .filter(|it| it.0 == position)
                .map_or(0, |it| it.1),
            base: Arc::new((self.offset.clone(), position)),
            start: body.start.clone(),
            end: transaction.end.clone(),
            lane: self.offset.server.clone().unwrap_or_default(),
            metadata: has_metadata.then(|| side::Transaction::new(id.clone(), transaction.time_us)),
            gtid,
            id,
            time_us: transaction.time_us,
            thread: transaction.thread,
            index: 0,
            first: self.output.records.len(),
            maps: Vec::new(),
            query: None,
            gaps: Vec::new(),
        }
    }

    async fn deliver(&mut self, open: &mut Open, mut body: Body) -> Result<()> {
        if let Some(events) = body.events.take() {
            for (number, event) in events {
                self.event(open, &event, body.is_undone(number)).await?;
            }
            return Ok(());
        }
        let (mut again, mut number) =
            (self.source.scan(&Start::File(body.start.clone(), None)).await?, 0);
        while number < body.count {
            let event = again
                .next_event()
                .await?
                .ok_or_else(|| connection("the binary log ended inside a transaction"))?;
            if Body::counts(&event) {
                self.event(open, &event, body.is_undone(number)).await?;
                number += 1;
            }
        }
        Ok(())
    }

    async fn event(&mut self, open: &mut Open, event: &Event, is_undone: bool) -> Result<()> {
        match (event.kind, Action::of(event.kind)) {
            // A rollback does not undo a statement on a table without transactions.
            (kind::QUERY | kind::COMPRESSED_QUERY | kind::LOAD_QUERY, _) => {
                self.statement(open, event).await?
            }
            _ if is_undone => {}
            (_, Some(action)) => self.rows(open, event, action)?,
            (kind::TABLE_MAP, _) => {
                let head =
                    MapHead::read(&event.body).map_err(|why| unreadable(&open.start, why))?;
                open.maps.retain(|(id, _)| *id != head.id);
                let mapped = match self.maps.get(&event.body[6..]) {
                    Some(mapped) => Some(Arc::clone(mapped)),
                    None => self.map(open, &head, event).await?,
                };
                open.maps.extend(mapped.map(|mapped| (head.id, mapped)));
            }
            (kind::ROWS_QUERY | kind::ANNOTATE_ROWS, _) => {
                let text = event.body.get(usize::from(event.kind == kind::ROWS_QUERY)..);
                open.query = text.filter(|_| self.settings.has_queries).map(lossy);
            }
            (other, _) => return Err(unknown_event(open, other)),
        }
        if self.output.bytes >= BATCH_BYTES {
            // The last event waits, because it may have to carry the transaction's count.
            let last =
                self.output.records.iter().rposition(|record| record.hw.is_some()).unwrap_or(0);
            open.first = open.first.saturating_sub(last);
            self.send_first(last, None).await?;
        }
        Ok(())
    }

    fn rows(&mut self, open: &mut Open, event: &Event, action: Action) -> Result<()> {
        let place = open.start.clone();
        let malformed = |why| unreadable(&place, why);
        let id = table_id(event).map_err(malformed)?;
        let Some(mapped) = open.maps.iter().find(|it| it.0 == id).map(|it| Arc::clone(&it.1))
        else {
            return Ok(());
        };
        let layout = match &mapped.rows {
            MappedRows::Decoded(layout) => layout,
            MappedRows::Ignored => return Ok(()),
            MappedRows::Unnamed(is_explained) => {
                return self.unnamed_rows(open, event, &mapped.name, *is_explained);
            }
        };
        let reach = self.state.job(&mapped.name).map(|job| job.reach.clone());
        let is_signal = action == Action::Insert && self.settings.options.signal_table.is_some();
        let is_signal = is_signal && self.settings.filter.is_signal_table(&mapped.name);
        let rows = Rows::read(event, action).map_err(malformed)?;
        let (mut reader, mut images) = (rows.images(), [Vec::new(), Vec::new()]);
        for row in 0.. {
            if reader.is_empty() {
                break;
            }
            rows.next(&layout.storage, &mut reader, &mut images).map_err(malformed)?;
            let mut change = images
                .each_ref()
                .map(|it| Some(&it[..]).filter(|it| !it.is_empty() && !layout.is_history(it)));
            if let Some(reach) = &reach {
                self.during_snapshot(&mapped.name, layout, change);
                change = change.map(|image| image.filter(|it| is_reached(reach, layout, it)));
            }
            self.row(open, (&mapped, layout), (event, row), change)?;
            if is_signal {
                let text = |at| match images[1].get(at).map(|field| layout.owned(at, field)) {
                    Some(Field::Text(text)) => text,
                    _ => String::new(),
                };
                self.take_signal(
                    Signal::of_row(&text(0), &text(1), &text(2)),
                    &open.after(open.index),
                );
            }
        }
        Ok(())
    }

    fn during_snapshot(
        &mut self,
        name: &TableName,
        layout: &Layout,
        change: [Option<&[Field<'_>]>; 2],
    ) {
        if let Some(window) = self.window.as_mut().filter(|it| it.table == *name) {
            window.add(layout, change);
        }
        // A row that moves out of the unread keys is never read, and a minimal image does not replace it.
        let [Some(before), Some(after)] = change else { return };
        let has_begun = self.state.job(name).is_some_and(|job| job.reach != Reach::Nothing);
        if has_begun
            && after.contains(&Field::Absent)
            && key_of(layout, before) != key_of(layout, after)
        {
            let reason = Some(
                "a key changed during the last snapshot, and its row was not logged whole"
                    .to_owned(),
            );
            self.state.change_snapshots(name, |it| {
                let condition = it.jobs.front().and_then(|job| job.condition.clone());
                it.jobs.extend((it.jobs.len() == 1).then(|| Job {
                    reason,
                    condition,
                    ..Job::default()
                }));
            });
        }
    }

    #[inline]
    fn row(
        &mut self,
        open: &mut Open,
        (mapped, layout): (&Mapped, &Arc<Layout>),
        place: (&Event, u64),
        [before, after]: [Option<&[Field<'_>]>; 2],
    ) -> Result<()> {
        let skipped = self.settings.skipped;
        let is_skipped = match (before, after) {
            (None, None) => true,
            (None, Some(_)) => skipped.insert,
            (Some(_), Some(_)) => skipped.update,
            (Some(_), None) => skipped.delete,
        };
        if is_skipped {
            return Ok(());
        }
        let table = match mapped.table.get() {
            Some(table) => table,
            None => {
                let table = self.output.table(
                    &mapped.name,
                    layout,
                    (&open.base.1, open.index),
                    open.after(open.index),
                )?;
                mapped.table.get_or_init(|| table)
            }
        };
        let op = match (before, after) {
            (Some(old), Some(new)) => Op::Update {
                before: Some(table.image(old, Cell::Absent)),
                after: table.image(new, Cell::Unchanged),
                key_changed: table
                    .schema
                    .key_columns()
                    .any(|(at, _)| old[at] != new[at] && old[at] != Field::Absent),
            },
            (Some(old), None) => Op::Delete(table.image(old, Cell::Absent)),
            (None, new) => Op::Create(table.image(new.unwrap_or_default(), Cell::Unavailable)),
        };
        self.emit(open, table, op, place)
    }

    /// Counts an event, and appends its records unless an earlier run delivered it.
    #[inline]
    pub(super) fn emit(
        &mut self,
        open: &mut Open,
        table: &Table,
        op: Op<'_, Image<'_>>,
        (event, row): (&Event, u64),
    ) -> Result<()> {
        let mut numbers = None;
        if let (Some(metadata), Some(topic)) =
            (&mut open.metadata, &self.settings.options.transaction_topic)
        {
            let begin = (open.index + open.delivered == 0).then(|| metadata.begin());
            let events = 1 + u64::from(matches!(op, Op::Update { key_changed: true, .. }));
            numbers = Some(metadata.add(&table.name.plain(), events));
            begin.into_iter().for_each(|begin| self.output.side(topic, begin, open.after(0)));
        }
        if !open.is_repeat() {
            let (mut origin, source) = open.origin(event, row);
            (origin.block, origin.table_order) =
                numbers.map(|(all, own)| ((open.id.as_str(), all), own)).unzip();
            self.output.change((table, op), (origin, source), |is_last| {
                open.after(open.index + u64::from(is_last))
            })?;
        }
        open.index += 1;
        Ok(())
    }
}

/// Returns true if changes of this row are delivered.
fn is_reached(reach: &Reach, layout: &Layout, row: &[Field<'_>]) -> bool {
    match reach {
        Reach::Nothing => false,
        Reach::All => true,
        Reach::UpTo(last) => key_of(layout, row).is_none_or(|key| {
            sort_key(&layout.definition, &key) <= sort_key(&layout.definition, last)
        }),
    }
}

fn unknown_event(open: &Open, kind: u8) -> ConnectorError {
    let what = match kind {
        kind::INCIDENT => "an incident: the server failed to log some changes".to_owned(),
        _ => format!("an event of the unknown type {kind}, which may hold rows"),
    };
    ConnectorError::stop(
        code::UNREADABLE,
        ErrorKind::Data,
        format!("the transaction at {} has {what}", open.start),
        format!(
            "skip the transaction, and then request a snapshot of the tables that it changed: {}",
            skip_to(&open.end)
        ),
    )
}
