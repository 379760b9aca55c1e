//! Barriers and repairs that a sink requests from the source of its trail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::baseline::{ReadState, SourceTables};
use highwater_cdc::repair::Repair;
use highwater_cdc::schema::STAMPS_REPORT;
use highwater_cdc::{ReadReason, baseline};
use highwater_connector::{ConnectorError, ErrorKind, Routing, SourceBarrier, SourceReads};
use tokio::time::sleep;

use crate::herder::barrier::{BarrierWaiter, UNSUPPORTED};
use crate::herder::sources::SourceClient;
use crate::herder::state::{ConnectorRegistry, StatusView, WorkerState};
use crate::herder::{Refusal, ResourceKind};
use crate::status::{NOT_RUNNING, State};
use crate::task::SourceRequests;

const REPORT_PAUSE: Duration = Duration::from_secs(1);

fn to_connector_error(refusal: Refusal) -> ConnectorError {
    match refusal {
        Refusal::Connector(error) | Refusal::Source(error) => error,
        other => ConnectorError::again(NOT_RUNNING, ErrorKind::Source, other.message()),
    }
}

struct SnapshotReport {
    source: SourceTables,
    replaces_rows: bool,
}

impl SnapshotReport {
    fn tables_in(&self, wanted: ReadState) -> impl Iterator<Item = &String> {
        let tables = self.source.tables.iter().flatten();
        tables.filter(move |(_, state)| **state == wanted).map(|(table, _)| table)
    }
}

/// Returns the signal that requests a read of a whole table for one sink.
fn read_signal(reason: ReadReason, sink: &str, table: &str) -> String {
    let mut repair = Repair {
        id: reason.request_id(&format!("{sink}/{:016x}", rand::random::<u64>())),
        ..Default::default()
    };
    sink.clone_into(&mut repair.sink);
    table.clone_into(&mut repair.table);
    repair.signal()
}

/// Passes a sink's requests to the source that writes its trail.
pub(crate) struct SourceRequester {
    registry: Arc<ConnectorRegistry>,
    statuses: Arc<StatusView>,
    sources: Arc<SourceClient>,
    barriers: Arc<BarrierWaiter>,
}

impl SourceRequester {
    pub(crate) fn new(
        state: &WorkerState,
        sources: &Arc<SourceClient>,
        barriers: &Arc<BarrierWaiter>,
    ) -> Self {
        Self {
            registry: Arc::clone(&state.registry),
            statuses: Arc::clone(&state.statuses),
            sources: Arc::clone(sources),
            barriers: Arc::clone(barriers),
        }
    }

    /// Returns `None` for a source that has no snapshots.
    async fn snapshots_of(&self, name: &str) -> Result<Option<SnapshotReport>, ConnectorError> {
        let (pipeline, json) =
            match Box::pin(self.sources.unredacted_report(name, baseline::REPORT)).await {
                Err(Refusal::Unknown(ResourceKind::Order, _)) => return Ok(None),
                answer => answer.map_err(to_connector_error)?,
            };
        let skipped = pipeline.given.get("skipped.operations");
        // `d` is Debezium's code for deletes.
        let skips_deletes = skipped.is_some_and(|list| list.split(',').any(|it| it.trim() == "d"));
        Ok(serde_json::from_value::<SourceTables>(json).ok().map(|source| SnapshotReport {
            replaces_rows: source.reads_data && source.takes_requests && !skips_deletes,
            source,
        }))
    }
}

#[async_trait]
impl SourceRequests for SourceRequester {
    async fn source_barrier(
        &self,
        sink: &str,
        topic: &str,
    ) -> Result<Option<SourceBarrier>, ConnectorError> {
        let Some(source) = self.registry.source_writing(topic) else { return Ok(None) };
        let end = match self
            .barriers
            .wait_for_trail_end(&source.name, sink)
            .await
            .map_err(to_connector_error)
        {
            Err(error) if error.code == UNSUPPORTED => None,
            end => end?,
        };
        // Without a barrier, wait until the source reports no snapshot.
        let report = loop {
            let Some(report) = self.snapshots_of(&source.name).await? else { return Ok(None) };
            if end.is_some() || report.tables_in(ReadState::Snapshot).next().is_none() {
                break report;
            }
            sleep(REPORT_PAUSE).await;
        };
        let barrier = SourceBarrier {
            offset: match end {
                Some(end) => end,
                None => self.sources.end_of_trail(topic).await?,
            },
            stale_tables: report.tables_in(ReadState::Stale).cloned().collect(),
            replaces_rows: report.replaces_rows,
        };
        Ok(Some(barrier))
    }

    async fn table_stamps(
        &self,
        topic: &str,
    ) -> Result<Option<BTreeMap<String, String>>, ConnectorError> {
        let Some(source) = self.registry.source_writing(topic) else { return Ok(None) };
        match Box::pin(self.sources.unredacted_report(&source.name, STAMPS_REPORT)).await {
            Ok((_, json)) => Ok(serde_json::from_value(json).ok()),
            Err(Refusal::Unknown(..)) => {
                // A source with several readers has no reports at all.
                let plan = self.registry.plan(&source.name).ok();
                Ok(plan.is_some_and(|plan| plan.readers().len() == 1).then(BTreeMap::new))
            }
            Err(refusal) => Err(to_connector_error(refusal)),
        }
    }

    async fn repair_for(&self, sink: &str, topic: &str, table: &str) -> Result<(), ConnectorError> {
        let Some(source) = self.registry.source_writing(topic) else { return Ok(()) };
        let Some(report) = self.snapshots_of(&source.name).await? else { return Ok(()) };
        if !report.replaces_rows || report.tables_in(ReadState::Idle).all(|idle| idle != table) {
            return Ok(());
        }
        self.sources.signal(&report.source, read_signal(ReadReason::Change, sink, table)).await
    }

    fn source_settings(&self, topic: &str) -> Option<BTreeMap<String, String>> {
        self.registry.source_writing(topic).map(|source| source.given.clone())
    }

    fn is_source_running(&self, topic: &str) -> bool {
        let Some(source) = self.registry.source_writing(topic) else { return true };
        let status = self.statuses.status(&source.name);
        status.is_ok_and(|status| status.is_known() && status.state() == State::Running)
    }

    fn trail_owner(&self, topic: &str) -> Option<String> {
        let name = self.registry.source_writing(topic)?.name.clone();
        let plan = self.registry.plan(&name).ok()?;
        matches!(plan.topics.as_ref()?.routing, Routing::Trail(_)).then_some(name)
    }

    async fn source_reads(&self, topic: &str) -> Result<Option<SourceReads>, ConnectorError> {
        let Some(source) = self.registry.source_writing(topic) else { return Ok(None) };
        let Some(report) = self.snapshots_of(&source.name).await? else { return Ok(None) };
        let SourceTables {
            tables: Some(tables), has_pending_signals: false, request_limit, ..
        } = report.source
        else {
            return Ok(None);
        };

        // The end is read after the report, so it follows the marks of every job that the report omits.
        let trail_end = self.sources.end_of_trail(topic).await?;
        let mut reads = SourceReads { request_limit, trail_end, ..SourceReads::default() };
        for (table, state) in tables {
            if matches!(state, ReadState::Failed(_)) {
                reads.failed.insert(table.clone());
            }
            match state {
                ReadState::Snapshot | ReadState::Baseline => reads.busy.insert(table),
                _ => reads.idle.insert(table),
            };
        }
        Ok(Some(reads))
    }

    async fn request_reads(
        &self,
        sink: &str,
        topic: &str,
        tables: &[String],
    ) -> Result<(), ConnectorError> {
        let Some(source) = self.registry.source_writing(topic) else { return Ok(()) };
        let Some(report) = self.snapshots_of(&source.name).await? else { return Ok(()) };
        for table in tables {
            self.sources
                .signal(&report.source, read_signal(ReadReason::Requested, sink, table))
                .await?;
        }
        Ok(())
    }
}
