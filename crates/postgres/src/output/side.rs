//! Builds Debezium's records that are not row changes: heartbeats, metadata, notifications and
//! messages.

use std::sync::Arc;

use highwater_cdc::debezium::side::{self, Notification};
use highwater_cdc::schema::{Key, TableSchema};
use highwater_cdc::{Change, Op, Origin};
use highwater_connector::{ConnectorError, Position, SchemaAndValue, SourceItem, SourceRecord};

use super::delivery::Delivery;
use super::row::Image;
use super::{Output, Source, now_us};
use crate::error::unreadable;
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::tracking::state::{Ending, Snapshots};

impl Output {
    /// Returns a record of the transaction topic, if there is one.
    pub(crate) fn metadata(
        &self,
        values: [SchemaAndValue; 2],
        position: Arc<dyn Position>,
    ) -> Option<SourceRecord> {
        Some(self.records.side(self.settings.options.transaction_topic.as_ref()?, values, position))
    }

    /// Returns the record of a logical decoding message.
    ///
    /// # Errors
    /// When a position does not fit its field.
    pub(crate) fn message(
        &mut self,
        message: (&str, &[u8]),
        (origin, xid, lsn): (Origin<'_>, Option<u32>, Lsn),
        position: Arc<dyn Position>,
    ) -> Result<SourceRecord, ConnectorError> {
        let table = &*self.message_table.get_or_insert_with(|| {
            let topic = format!("{}.message", self.settings.prefix).into();
            TableSchema::new([&self.database, "", ""], topic, 0, Vec::new(), Key::None)
        });
        let (op, source) =
            (Op::<Image<'_>>::Truncate, Source { xid, lsn, has_modes: self.modes.is_some() });
        let change = Change { op, table, row_id: None, origin, source, now_us: now_us() };
        self.records
            .message(&change, message, position)
            .map_err(|error| unreadable(error.to_string()))
    }
}

impl Delivery {
    /// Appends a heartbeat record. Call this only between transactions.
    pub(crate) fn heartbeat(&self, topic: &Arc<str>, items: &mut Vec<SourceItem>) {
        self.side(topic, side::heartbeat(&self.output.settings.prefix, now_us()), items);
    }

    /// Reports the progress of a snapshot with the next flush. `request` is `None` for a first snapshot.
    pub(crate) fn notify(
        &mut self,
        request: Option<&str>,
        kind: &'static str,
        data: &[(&'static str, &str)],
    ) {
        let options = &self.output.settings.options;
        if options.logs_notifications {
            tracing::info!(request, ?data, "snapshot notification {kind}");
        }
        if options.notification_topic.is_some() {
            let data = data.iter().map(|(name, text)| (*name, (*text).to_owned())).collect();
            self.notifications.push(Notification {
                request: request.map(str::to_owned),
                kind,
                data,
            });
        }
    }

    /// Reports that one of the listed tables was read.
    pub(crate) fn notify_scanned(
        &mut self,
        request: Option<&str>,
        (table, all): (&str, &str),
        rows: &str,
        status: &str,
    ) {
        let data = [
            ("data_collections", all),
            ("scanned_collection", table),
            ("total_rows_scanned", rows),
            ("status", status),
        ];
        self.notify(request, "TABLE_SCAN_COMPLETED", &data);
    }

    /// Ends the first job of a table, and reports it if it was requested.
    pub(crate) fn end_job(&mut self, name: &TableName, ending: Ending, failure: Option<String>) {
        let job = self.tracker.job(name).cloned().unwrap_or_default();
        let all = self.requested(job.request.as_deref());
        self.tracker.end_job(name, ending, failure);
        let Some(request) = job.request.as_deref() else { return };
        let status = match ending {
            Ending::Completed if job.rows == 0 => "EMPTY",
            Ending::Completed => "SUCCEEDED",
            _ => "SQL_EXCEPTION",
        };
        self.notify_scanned(Some(request), (&name.plain(), &all), &job.rows.to_string(), status);
        if self.requested(Some(request)).is_empty() {
            self.notify(Some(request), "COMPLETED", &[]);
        }
    }

    /// Lists the tables that a request still waits for.
    pub(crate) fn requested(&self, request: Option<&str>) -> String {
        let has_job = |it: &Snapshots| it.jobs.iter().any(|job| job.request.as_deref() == request);
        let tables =
            self.tracker.all_snapshots().filter(|(_, it)| request.is_some() && has_job(it));
        tables.map(|(name, _)| name.plain()).collect::<Vec<_>>().join(",")
    }

    pub(crate) const fn has_notifications(&self) -> bool {
        !self.notifications.is_empty()
    }

    pub(crate) fn flush_notifications(&mut self, items: &mut Vec<SourceItem>) {
        for notification in std::mem::take(&mut self.notifications) {
            let settings = &self.output.settings;
            if let Some(topic) = &settings.options.notification_topic {
                self.side(topic, notification.record(&settings.prefix, now_us()), items);
            }
        }
    }

    fn side(&self, topic: &Arc<str>, values: [SchemaAndValue; 2], items: &mut Vec<SourceItem>) {
        let record = self.output.records.side(topic, values, self.tracker.position(self.at));
        let boundary = self.at.1.is_none() && !self.tracker.has_changes();
        items.push(SourceItem::Record(SourceRecord { boundary, ..record }));
    }
}
