//! Builds Debezium's records that are not row changes: heartbeats, metadata, notifications and
//! messages. Also builds the trail's record of a message for an outbox.

use std::sync::Arc;

use highwater_cdc::rules::events::outbox::message::{CARRIER_TABLE, STATEMENT, TrailMessage};
use highwater_cdc::schema::{Key, TableSchema};
use highwater_cdc::{Cell, Change, Op, Origin};
use highwater_connector::{ConnectorError, Position, SchemaAndValue, SourceItem, SourceRecord};

use super::delivery::Delivery;
use super::row::Image;
use super::{Output, Source, now_us};
use crate::error::unreadable;
use crate::offset::lsn::Lsn;

impl Output {
    /// Builds a `BEGIN` or `END` record for the transaction metadata topic. Returns `None` if that
    /// topic is not enabled.
    pub(crate) fn metadata(
        &self,
        values: [SchemaAndValue; 2],
        position: Arc<dyn Position>,
    ) -> Option<SourceRecord> {
        Some(self.shared.factory.side(
            self.settings.options.transaction_topic.as_ref()?,
            values,
            position,
        ))
    }

    /// Builds the record for a message that was written with `pg_logical_emit_message`.
    ///
    /// # Errors
    /// When a WAL position is too large for its record field.
    pub(crate) fn message(
        &mut self,
        message: (&str, &[u8]),
        origin: Origin<'_>,
        xid: Option<u32>,
        lsn: Lsn,
        position: Arc<dyn Position>,
    ) -> Result<SourceRecord, ConnectorError> {
        let source = self.source(xid, lsn);
        let table = &*self.message_table.get_or_insert_with(|| {
            let topic = format!("{}.message", self.settings.prefix).into();
            TableSchema::new([&self.database, "", ""], topic, 0, Vec::new(), Key::None)
        });
        // The operation is a placeholder, because a message has none.
        let op = Op::<Image<'_>>::Truncate;
        let change = Change { op, table, row_id: None, origin, source, now_us: now_us() };
        self.shared
            .factory
            .message(&change, message, position)
            .map_err(|error| unreadable(error.to_string()))
    }

    /// Builds the trail's record of a message for an outbox. `number` is its place among the messages
    /// of its transaction.
    ///
    /// # Errors
    /// When a WAL position is too large for its record field.
    pub(crate) fn outbox_message(
        &mut self,
        message: &TrailMessage<'_>,
        origin: Origin<'_>,
        number: u32,
        source: Source,
        position: &Arc<dyn Position>,
    ) -> Result<Option<SourceRecord>, ConnectorError> {
        let table = &*self.message_table.get_or_insert_with(|| {
            let [schema, table] = CARRIER_TABLE;
            let trail = self.settings.prefix.as_str().into();
            TableSchema::new([&self.database, schema, table], trail, 0, Vec::new(), Key::None)
        });
        let op: Op<'_, &[Cell<'_>]> =
            Op::Ddl { statement: STATEMENT, is_inferred: true, change: None };
        let change = Change { op, table, row_id: None, origin, source, now_us: now_us() };

        let mut records = Vec::with_capacity(1);
        let built = self.shared.factory.records(&change, |_| Arc::clone(position), &mut records);
        built.map_err(|error| unreadable(error.to_string()))?;

        for record in &mut records {
            message.attach(record);
            if let Some(hw) = &mut record.hw {
                hw.part = number;
                // No consumer may wait for a further record of this lane, or for a table's description.
                hw.count = Some(hw.index + 1);
                hw.table_version = None;
            }
        }
        Ok(records.pop())
    }
}

impl Delivery {
    /// Appends a heartbeat record. Call this only between transactions.
    pub(crate) fn heartbeat(&mut self, items: &mut Vec<SourceItem>) {
        self.output.shared.heartbeat(self.tracker.position(self.at));
        self.take_side_records(items);
    }

    /// Appends the pending notification records, which report snapshot progress.
    pub(crate) fn flush_notifications(&mut self, items: &mut Vec<SourceItem>) {
        let notifications = self.tracker.jobs.take_notifications();
        self.output.shared.notify(notifications, &self.tracker.position(self.at));
        self.take_side_records(items);
    }

    fn take_side_records(&mut self, items: &mut Vec<SourceItem>) {
        let boundary = self.at.1.is_none() && !self.tracker.has_changes();
        let records = self.output.shared.records.drain(..);
        items.extend(records.map(|record| SourceItem::Record(SourceRecord { boundary, ..record })));
    }
}
