//! Writes the records of one transaction. Change events are numbered, so that those delivered
//! before a restart can be skipped.

use std::sync::Arc;

use highwater_cdc::debezium::side;
use highwater_cdc::schema::{Dialect, SchemaChange};
use highwater_cdc::source::{Name as _, NoRow, SourceRow};
use highwater_cdc::task::now_us;
use highwater_cdc::{Change, Op, Origin};
use highwater_connector::Position;

use super::{SourceBlock, Table};
use crate::binlog::event::Event;
use crate::binlog::transaction::{Body, Transaction};
use crate::error::Result;
use crate::name::TableName;
use crate::offset::{InsideTransaction, Location, TransactionStart};
use crate::source::Context;

/// The contents of a `ddl` record.
pub(crate) struct Ddl<'a> {
    /// The DDL statement's text from the binary log. `None` if no statement was logged, or if the
    /// text may contain a value of an excluded or masked column.
    pub(crate) logged: Option<&'a str>,
    pub(crate) change: Option<&'a SchemaChange>,
}

impl Ddl<'_> {
    /// Returns the DDL text from the binary log if it is available. Otherwise generates a statement
    /// from the schema change.
    pub(crate) fn statement(&self, table: &TableName) -> String {
        match (self.logged, self.change) {
            (Some(logged), _) => logged.to_owned(),
            (None, Some(change)) => change.statement(Dialect::MySql),
            (None, None) => {
                format!(
                    "ALTER TABLE {} /* withheld, because the table has hidden columns */",
                    table.sql()
                )
            }
        }
    }
}

/// The state of the source transaction whose records are currently being written.
pub(crate) struct OpenTransaction {
    before: Arc<TransactionStart>,
    pub(crate) start: Location,
    pub(crate) end: Location,
    /// The server's identity. Positions are comparable only within one lane.
    lane: Arc<str>,
    gtid: Option<String>,
    /// The transaction id in records: the GTID, or else the file position.
    id: String,
    time_us: i64,
    thread: Option<u64>,
    /// The number of change events counted so far in this transaction.
    pub(crate) index: u64,
    /// The number of events that an earlier run of the task has delivered.
    delivered: u64,
    /// The index of the transaction's first record in the output.
    first_record: usize,
    metadata: Option<side::Transaction>,
    /// The SQL statement that produced the following row events. Set only if `include.query` is
    /// enabled.
    pub(crate) query: Option<String>,
    /// The tables for which this transaction has already reported undeliverable changes with a gap
    /// record.
    pub(crate) gaps: Vec<TableName>,
}

impl OpenTransaction {
    pub(crate) fn new(cx: &Context, transaction: &Transaction, body: &Body) -> Self {
        let position = transaction.end.sortable();
        let gtid = transaction.gtid.as_ref().map(ToString::to_string);
        let Location { file, offset, .. } = &transaction.body.start;
        let id = gtid.clone().unwrap_or_else(|| format!("file={file},pos={offset}"));
        let has_metadata = cx.shared().options.transaction_topic.is_some();
        let partial = cx.offset.partial.as_ref().filter(|partial| partial.position == position);
        Self {
            delivered: partial.map_or(0, |partial| partial.events),
            before: Arc::new(TransactionStart { offset: cx.offset.clone(), position }),
            start: body.start.clone(),
            end: transaction.end.clone(),
            lane: cx.offset.server.clone().unwrap_or_default(),
            metadata: has_metadata.then(|| side::Transaction::new(id.clone(), transaction.time_us)),
            gtid,
            id,
            time_us: transaction.time_us,
            thread: transaction.thread,
            index: 0,
            first_record: cx.output.records.len(),
            query: None,
            gaps: Vec::new(),
        }
    }

    /// Returns the transaction's position, as text that sorts in log order.
    pub(crate) fn position(&self) -> &str {
        &self.before.position
    }

    /// Returns the seed for generating the ids of a table or columns that this transaction creates.
    /// The seed is deterministic, so a restart generates the same ids.
    pub(crate) fn id_origin(&self, table: &TableName) -> String {
        format!("{} {} {table}", self.id, self.time_us)
    }

    /// Returns the position from which a restart resumes once the first `events` change events of
    /// this transaction are delivered.
    pub(crate) fn after(&self, events: u64) -> Arc<dyn Position> {
        let events = events.max(self.delivered);
        Arc::new(InsideTransaction { start: Arc::clone(&self.before), events })
    }

    /// Returns true if an earlier run of the task has delivered the next change event.
    pub(crate) const fn is_repeat(&self) -> bool {
        self.index < self.delivered
    }

    fn origin(&self) -> Origin<'_> {
        Origin {
            lane: Some(&self.lane),
            position: self.position(),
            index: self.index,
            xid: Some(&self.id),
            time_us: self.time_us,
            ..Origin::default()
        }
    }

    fn source(&self, event: &Event, row: u64) -> SourceBlock<'_> {
        SourceBlock {
            server_id: event.server_id,
            gtid: self.gtid.as_deref(),
            file: &self.start.file,
            // MariaDB 11.4 logs no offsets inside a transaction.
            pos: event.end.checked_sub(event.size).map_or(self.start.offset, u64::from),
            row,
            thread: self.thread,
            query: self.query.as_deref(),
        }
    }

    /// Counts one change event and appends its records, unless an earlier run of the task delivered
    /// the change. `row` is the row's index within the binlog event `event`.
    #[inline]
    pub(crate) fn emit<R: SourceRow>(
        &mut self,
        cx: &mut Context,
        table: &Table,
        op: Op<'_, R>,
        event: &Event,
        row: u64,
    ) -> Result<()> {
        // With transaction metadata, the event's number in the transaction and among those of its table.
        let mut numbers = None;
        if let (Some(metadata), Some(topic)) =
            (&mut self.metadata, &cx.settings.shared.options.transaction_topic)
        {
            let begin = (self.index + self.delivered == 0).then(|| metadata.begin());
            // A key change counts as a delete and a create.
            let events = 1 + u64::from(matches!(op, Op::Update { key_changed: true, .. }));
            numbers = Some(metadata.add(&table.name.plain(), events));
            if let Some(begin) = begin {
                cx.output.side(topic, begin, self.after(0));
            }
        }

        if !self.is_repeat() {
            let mut origin = self.origin();
            (origin.block, origin.table_order) =
                numbers.map(|(all, own)| ((self.id.as_str(), all), own)).unzip();
            // A change can have several records, and only the last moves the position past it.
            let position = |is_last| self.after(self.index + u64::from(is_last));
            cx.output.change(&table.schema, op, origin, self.source(event, row), position)?;
        }
        self.index += 1;
        Ok(())
    }

    /// Writes a `ddl` record for a schema change to the trail. Does nothing if the connector writes
    /// to one topic per table instead.
    pub(crate) fn emit_ddl(
        &mut self,
        cx: &mut Context,
        table: &Table,
        ddl: &Ddl<'_>,
        event: &Event,
    ) -> Result<()> {
        if cx.shared().is_per_table {
            return Ok(());
        }
        let statement = &ddl.statement(&table.name);
        let is_inferred = ddl.logged.is_none();
        let op: Op<'_, NoRow> = Op::Ddl { statement, is_inferred, change: ddl.change };
        self.emit(cx, table, op, event, 0)
    }

    /// Appends a statement to Debezium's schema change topic, if the connector has one.
    pub(crate) fn emit_schema_change(
        &self,
        cx: &mut Context,
        table: &Table,
        statement: &str,
        event: &Event,
    ) {
        if !cx.shared().is_per_table || !cx.settings.has_schema_changes || self.is_repeat() {
            return;
        }
        let change = Change {
            // A placeholder: the record has a statement instead of an operation.
            op: Op::<NoRow>::Truncate,
            table: &table.schema,
            row_id: None,
            origin: self.origin(),
            source: self.source(event, 0),
            now_us: now_us(),
        };
        let topic = cx.shared().prefix.as_str().into();
        let record = cx.output.factory.schema_change(&topic, (&change, statement), self.after(0));
        cx.output.records.extend(record.ok());
    }

    /// Sends the buffered records to the worker, except for the last change. That change is held
    /// back because the final change of a transaction must carry the transaction's event count.
    pub(crate) async fn send(&mut self, cx: &mut Context) -> Result<()> {
        let last = cx.output.records.iter().rposition(|record| record.hw.is_some()).unwrap_or(0);
        self.first_record = self.first_record.saturating_sub(last);
        cx.send_first(last).await
    }

    /// Finishes writing the transaction's records. The offset in `cx` must already point after the
    /// transaction.
    pub(crate) async fn finish(self, cx: &mut Context) -> Result<()> {
        let mut records = cx.output.records[self.first_record..].iter_mut().rev();
        if let Some(hw) = records.find_map(|record| record.hw.as_mut()) {
            hw.count = Some(self.index);
        }

        let end = self.metadata.as_ref().and_then(side::Transaction::end);
        if let (Some(topic), Some(end)) = (&cx.settings.shared.options.transaction_topic, end) {
            cx.output.side(topic, end, self.after(self.index));
        }

        if cx.has_changes() {
            // A restart must number later events as this run does, so it needs the same state.
            cx.save_state_at(&self.after(self.index));
            cx.checkpoint().await?;
        } else if cx.output.records.len() > self.first_record {
            cx.end_batch();
        }
        Ok(())
    }
}
