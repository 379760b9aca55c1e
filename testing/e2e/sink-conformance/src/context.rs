//! The worker's services for one task of a scenario.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, Receipt, SinkContext, SinkRecord, TableDescription, TopicPartition,
};
use parking_lot::Mutex;

use crate::Result;

/// The offsets of the records in the dead-letter topic.
pub(crate) type DeadLetters = Arc<Mutex<BTreeSet<i64>>>;

#[derive(Default)]
pub(crate) struct ScenarioContext {
    pub(crate) topic_id: u32,
    pub(crate) descriptions: Vec<TableDescription>,
    /// `None` if bad records are not tolerated.
    pub(crate) dead_letters: Option<DeadLetters>,
    /// The dead letters that a crash would lose.
    pub(crate) unflushed: Mutex<BTreeSet<i64>>,
    pub(crate) rewound: Mutex<Option<i64>>,
}

#[async_trait]
impl SinkContext for ScenarioContext {
    fn rewind(&self, _partition: &TopicPartition, offset: i64) {
        *self.rewound.lock() = Some(offset);
    }

    fn request_commit(&self) {}

    async fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        if !self.keeps_dead_letters() {
            return Err(error);
        }
        self.unflushed.lock().insert(record.original.offset);
        Ok(())
    }

    fn keeps_dead_letters(&self) -> bool {
        self.dead_letters.is_some()
    }

    async fn publish(&self, _receipts: &[Receipt]) -> Result<()> {
        Ok(())
    }

    async fn flush_reports(&self) -> Result<()> {
        if let Some(stored) = &self.dead_letters {
            stored.lock().append(&mut self.unflushed.lock());
        }
        Ok(())
    }

    async fn topic_id(&self, _topic: &str) -> Result<Option<String>> {
        Ok(Some(self.topic_id.to_string()))
    }

    async fn table_descriptions(&self, _topic: &str) -> Result<Vec<TableDescription>> {
        Ok(self.descriptions.clone())
    }
}
