//! Keeps the stopped tables of an interrupted writer in memory, for the next writer of its connector.
//!
//! A stopped table holds its rejected record, with which the writer tests whether the cause is gone. That
//! record is not stored. Each new stop restarts the task, so without a handover the other stopped tables
//! would lose their records, and would be read again although their causes last.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::filter::StoppedTable;

/// The time for which the tables wait for the next writer.
const TIMEOUT: Duration = Duration::from_mins(2);

struct Handover {
    at: Instant,
    tables: Vec<StoppedTable>,
}

/// The handovers by connector name. `SqlSinkConnector` owns them, because it outlives its tasks.
#[derive(Clone, Default)]
pub(crate) struct Handovers(Arc<Mutex<BTreeMap<String, Handover>>>);

impl Handovers {
    pub(super) fn put(&self, connector: &str, tables: Vec<StoppedTable>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(connector.to_owned(), Handover { at: Instant::now(), tables });
    }

    pub(super) fn take(&self, connector: &str) -> Vec<StoppedTable> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, handover| handover.at.elapsed() < TIMEOUT);
        all.remove(connector).map(|handover| handover.tables).unwrap_or_default()
    }
}
