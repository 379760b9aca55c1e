//! Barriers and repairs that a sink requests from the source of its trail.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::baseline::{self, ReadState, SourceTables};
use highwater_cdc::internal::ReadReason;
use highwater_cdc::repair::Repair;
use highwater_cdc::schema::STAMPS_REPORT;
use highwater_connector::{ConnectorError, ErrorKind, SourceBarrier};
use highwater_kafka::OffsetSpec;
use tokio::time::sleep;

use super::{BarrierState, NOT_RUNNING, UNSUPPORTED};
use crate::herder::{Herder, Refusal, ResourceKind};
use crate::storage::log_error;
use crate::task::SourceRequests;

const REPORT_PAUSE: Duration = Duration::from_secs(1);

fn failure(refusal: Refusal) -> ConnectorError {
    match refusal {
        Refusal::Connector(error) | Refusal::Source(error) => error,
        other => ConnectorError::again(NOT_RUNNING, ErrorKind::Source, other.message()),
    }
}

struct Report {
    source: SourceTables,
    replaces_rows: bool,
}

impl Report {
    fn tables_in(&self, wanted: ReadState) -> impl Iterator<Item = &String> {
        let tables = self.source.tables.iter().flatten();
        tables.filter(move |(_, state)| **state == wanted).map(|(table, _)| table)
    }
}

impl Herder {
    /// Returns `None` for a source that has no snapshots.
    async fn snapshots_of(&self, name: &str) -> Result<Option<Report>, ConnectorError> {
        let (pipeline, json) = match Box::pin(self.unredacted_report(name, baseline::REPORT)).await
        {
            Err(Refusal::Unknown(ResourceKind::Order, _)) => return Ok(None),
            answer => answer.map_err(failure)?,
        };
        let skipped = pipeline.given.get("skipped.operations");
        let keeps_rows = skipped.is_some_and(|list| list.split(',').any(|it| it.trim() == "d"));
        Ok(serde_json::from_value::<SourceTables>(json).ok().map(|source| Report {
            replaces_rows: source.reads_data && source.takes_requests && !keeps_rows,
            source,
        }))
    }

    /// Returns the trail's end at a new barrier, or `None` if the source has no barriers.
    async fn barrier_end(&self, source: &str, sink: &str) -> Result<Option<i64>, Refusal> {
        let mut earlier = None;
        while !self.runs_elsewhere(source) {
            match Box::pin(self.barrier(source, earlier)).await? {
                BarrierState::Reached { trail, .. } => return Ok(trail.map(|end| end.offset)),
                BarrierState::Waiting { ticket, .. } => earlier = ticket,
            }
        }
        Ok(Box::pin(self.remote_barrier(source, sink)).await?.trail_end)
    }
}

#[async_trait]
impl SourceRequests for Herder {
    async fn source_barrier(
        &self,
        sink: &str,
        topic: &str,
    ) -> Result<Option<SourceBarrier>, ConnectorError> {
        let Some(source) = self.source_writing(topic) else { return Ok(None) };
        let end = match self.barrier_end(&source.name, sink).await.map_err(failure) {
            Err(error) if error.code == UNSUPPORTED => None,
            end => end?,
        };
        let report = loop {
            let Some(report) = self.snapshots_of(&source.name).await? else { return Ok(None) };
            if end.is_some() || report.tables_in(ReadState::Snapshot).next().is_none() {
                break report;
            }
            sleep(REPORT_PAUSE).await;
        };
        let mut barrier = SourceBarrier::default();
        barrier.offset = match end {
            Some(end) => end,
            None => {
                let end =
                    self.shared.cluster.reader.list_offset(topic, 0, OffsetSpec::Latest).await;
                end.map_err(|error| log_error(&error))?.map_or(0, |listed| listed.offset)
            }
        };
        barrier.stale_tables = report.tables_in(ReadState::Stale).cloned().collect();
        barrier.replaces_rows = report.replaces_rows;
        Ok(Some(barrier))
    }

    async fn table_stamps(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ConnectorError> {
        let Some(source) = self.source_writing(topic) else { return Ok(None) };
        match Box::pin(self.unredacted_report(&source.name, STAMPS_REPORT)).await {
            Ok((_, json)) => Ok(serde_json::from_value(json).ok()),
            Err(Refusal::Unknown(..)) => {
                // A source with several readers has no reports at all.
                let plan = self.plan(&source.name).ok();
                Ok(plan.filter(|plan| plan.readers().len() == 1).map(|_| BTreeMap::new()))
            }
            Err(refusal) => Err(failure(refusal)),
        }
    }

    async fn repair_for(&self, sink: &str, topic: &str, table: &str) -> Result<(), ConnectorError> {
        let Some(source) = self.source_writing(topic) else { return Ok(()) };
        let Some(report) = self.snapshots_of(&source.name).await? else { return Ok(()) };
        if !report.replaces_rows || report.tables_in(ReadState::Idle).all(|idle| idle != table) {
            return Ok(());
        }
        let mut repair = Repair::default();
        repair.id =
            ReadReason::Change.request_id(&format!("{sink}/{:016x}", rand::random::<u64>()));
        sink.clone_into(&mut repair.sink);
        table.clone_into(&mut repair.table);
        self.signal(&report.source, repair.signal()).await
    }
}
