//! Keeps the values that a source has begun to hide from a sink that has yet to read them.
//!
//! The sink gets the records and the descriptions of the same [`HiddenBacklog`]. When that changes, the
//! task reopens its partition, because the sink's queue still has records with those values.

use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_cdc::columns::{Concealment, HiddenBacklog};
use highwater_cdc::decode::hw_header;
use highwater_connector::{ConnectorError, LogRecord, TableDescription, schema_topic};
use tokio::time::Instant;

use super::poll_loop::RunningSink;

/// The pause between two checks of the source's settings.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// The backlog under which a sink has opened its trail.
#[derive(Default)]
pub(crate) struct OpenBacklog {
    /// `None` unless the sink reads exactly one partition.
    trail: Option<Arc<str>>,
    pub(super) hidden: Option<Arc<HiddenBacklog>>,
    checked: Option<Instant>,
}

impl OpenBacklog {
    /// Marks the hidden columns in the descriptions from the schema topic `topic`.
    pub(super) fn describe(&self, topic: &str, tables: &mut [TableDescription]) {
        if let Some((trail, hidden)) = self.trail.as_ref().zip(self.hidden.as_ref())
            && schema_topic(trail) == topic
        {
            for table in tables {
                hidden.describe(table);
            }
        }
    }
}

impl RunningSink {
    async fn present_backlog(
        &mut self,
        trail: Option<Arc<str>>,
    ) -> Result<OpenBacklog, ConnectorError> {
        let services = self.context.services.get().and_then(Weak::upgrade);
        let hidden = match services.zip(trail.as_ref()) {
            Some((services, trail)) => services.baselines.hidden_backlog(trail).await?,
            None => None,
        };
        Ok(OpenBacklog { trail, hidden, checked: Some(Instant::now()) })
    }

    /// Reads the backlog before the sink opens its partitions.
    pub(super) async fn open_backlog(&mut self) -> Result<(), ConnectorError> {
        let partitions = Vec::from_iter(self.context.tracker().accepted().into_keys());
        let trail = match &partitions[..] {
            [partition] => Some(Arc::clone(&partition.topic)),
            _ => None,
        };

        let present = self.present_backlog(trail).await?;
        *self.context.backlog.lock() = present;
        Ok(())
    }

    pub(super) fn is_backlog_check_due(&self) -> bool {
        self.context.backlog.lock().checked.is_some_and(|at| at.elapsed() >= CHECK_PAUSE)
    }

    /// Returns true if the source hides other values than it did when the sink opened its trail.
    pub(super) async fn has_backlog_changed(&mut self) -> Result<bool, ConnectorError> {
        let trail = self.context.backlog.lock().trail.clone();
        let present = self.present_backlog(trail).await?;

        let mut open = self.context.backlog.lock();
        // The pointers save the comparison of every table version.
        let is_same = open.hidden.as_ref().map(Arc::as_ptr)
            == present.hidden.as_ref().map(Arc::as_ptr)
            || HiddenBacklog::hide_the_same(open.hidden.as_deref(), present.hidden.as_deref());
        if is_same || self.context.tracker().is_empty() {
            *open = present;
            return Ok(false);
        }
        Ok(true)
    }

    /// Hides values in a record. Returns false if the sink must not get it at all.
    pub(super) fn conceal(&mut self, backlog: &HiddenBacklog, record: &mut LogRecord) -> bool {
        let LogRecord { from, offset, key, value, headers, .. } = record;
        if backlog.conceal(*offset, key.as_deref(), value, headers) != Concealment::LeftOut {
            return true;
        }

        if let Some(hw) = hw_header(headers) {
            self.note_hidden(from, hw);
        }
        false
    }
}
