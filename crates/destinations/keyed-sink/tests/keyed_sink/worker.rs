//! The services of a worker whose source is idle. The tests of `highwater-documents` use this file too.

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, RebuildEdit, RebuildLedger, RebuildStore, Receipt, RemovalEvidence,
    RestartHistory, SinkContext, SinkRecord, SourceReads, TableDescription, TopicPartition,
};
use parking_lot::Mutex;

use crate::memory::Result;

#[derive(Default)]
pub(crate) struct Worker {
    pub(crate) position: Mutex<i64>,
    /// The first offset that retention has left.
    pub(crate) first_offset: Mutex<i64>,
    pub(crate) ledger: Mutex<RebuildLedger>,
    pub(crate) descriptions: Mutex<Vec<TableDescription>>,
    /// The tables that the sink has asked the source to read.
    pub(crate) repairs: Mutex<Vec<String>>,
    pub(crate) has_extra_rows: Mutex<bool>,
    /// The number of tables that the source reads at a time.
    pub(crate) request_limit: usize,
}

#[async_trait]
impl SinkContext for Worker {
    fn rewind(&self, _: &TopicPartition, offset: i64) {
        *self.position.lock() = offset.max(*self.first_offset.lock());
    }

    fn request_commit(&self) {}

    async fn report(&self, _: &SinkRecord, error: ConnectorError) -> Result<()> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _: &[Receipt]) -> Result<()> {
        Ok(())
    }

    async fn table_descriptions(&self, _: &str) -> Result<Vec<TableDescription>> {
        Ok(self.descriptions.lock().clone())
    }

    // A record's timestamp is its offset.
    async fn record_time(&self, _: &TopicPartition, from: i64) -> Result<Option<i64>> {
        Ok(Some(from.max(*self.first_offset.lock())))
    }

    async fn first_offset(&self, _: &TopicPartition) -> Result<i64> {
        Ok(*self.first_offset.lock())
    }

    fn removal_evidence(&self) -> Option<&dyn RemovalEvidence> {
        Some(self)
    }

    async fn request_repair(&self, _: &str, table: &str) -> Result<()> {
        self.repairs.lock().push(table.to_owned());
        Ok(())
    }
}

#[async_trait]
impl RemovalEvidence for Worker {
    async fn restart_history(&self, _: &str) -> Result<RestartHistory> {
        Ok(RestartHistory::default())
    }

    async fn has_extra_rows(&self, _: &str, _: &str) -> Result<bool> {
        Ok(*self.has_extra_rows.lock())
    }

    async fn forget_extra_rows(&self, _: &str) -> Result<()> {
        Ok(())
    }

    async fn has_connector(&self, _: &str) -> bool {
        false
    }

    fn rebuild_store(&self) -> Option<&dyn RebuildStore> {
        Some(self)
    }
}

#[async_trait]
impl RebuildStore for Worker {
    async fn pipeline_of(&self, _: &str) -> Option<String> {
        None
    }

    async fn edit_rebuilds(&self, edit: RebuildEdit<'_>) -> Result<RebuildLedger> {
        let mut ledger = self.ledger.lock();
        edit(&mut ledger);
        Ok(ledger.clone())
    }

    async fn source_reads(&self, _: &str) -> Result<Option<SourceReads>> {
        let idle = self.descriptions.lock().iter().map(|it| it.table.clone()).collect();
        Ok(Some(SourceReads { idle, request_limit: self.request_limit, ..SourceReads::default() }))
    }

    async fn request_reads(&self, _: &str, _: &[String]) -> Result<()> {
        Ok(())
    }
}
