//! The server as the comparison, the audit and the repair of one sink see it.

use std::cell::RefCell;

use highwater_cdc::baseline::SourceTables;
use highwater_cdc::repair::Repair;
use highwater_connector::remedy::Action;
use highwater_connector::{ConnectorError, TopicPartition, advice};
use highwater_kafka_client::OffsetSpec;
use highwater_pipeline::audit::{AuditServer, Hindrance, Observation, Side};
use highwater_pipeline::lifecycle::is_changing;
use highwater_pipeline::verify::{SourceFeed, StoredPipeline};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Kinds, setting};
use highwater_pipeline_traits::server::Server;
use highwater_reports::delay_of;
use highwater_worker::{EffectiveSettings, Feed, SinkInputs, Worker};
use serde_json::json;

use super::caller::LocalApi;

/// Enough for the transaction markers that can follow the last record of a trail.
const FETCH_BYTES: u32 = 16 << 10;

/// Returns a sink's settings and the sources that feed it. Fails if the connector is missing or is a source.
pub(super) async fn inputs(worker: &Worker, name: &str) -> Result<SinkInputs, CommandError> {
    if worker.summary(name).is_none() {
        let what = format!("Connector {name} not found");
        return Err(CommandError::unchanged(Exit::NotFound, "CONNECTOR_NOT_FOUND", what)
            .remedy(advice!("<command>highwater connector list</command>")));
    }
    let inputs = worker.sink_inputs(name).await.map_err(|error| {
        let exit = if error.code == "CONFIG_INVALID" { Exit::Refused } else { Exit::Unreachable };
        CommandError::unchanged(exit, error.code, error.what).remedy(error.remedy)
    })?;
    inputs.ok_or_else(|| {
        let what = format!("connector {name} is a source");
        CommandError::unchanged(Exit::Refused, "REQUEST_INVALID", what)
            .remedy("name the sink of the replication")
    })
}

/// Returns the pipeline that ends in a sink, or the reason why it cannot be verified.
pub(super) fn pipeline_of(
    kinds: &Kinds,
    sink: &str,
    inputs: &SinkInputs,
) -> Result<StoredPipeline, CommandError> {
    // The feed is passed on only if it is the sink's only one, and its source and trail are known.
    let mut single_feed = None;
    if let [Feed { source: Some(source), trail: Some(trail), class, descriptions, .. }] =
        &inputs.feeds[..]
    {
        let feed = single_feed.insert(SourceFeed::default());
        feed.name = source;
        feed.class = class;
        feed.trail = trail;
        feed.descriptions = descriptions;
    }

    StoredPipeline::of(
        kinds,
        &Connector::new(sink, json!(inputs.settings.resolved)),
        inputs.settings.class,
        single_feed,
    )
}

/// One sink and its source.
pub(super) struct SinkView<'a> {
    api: LocalApi<'a>,
    pub(super) worker: &'a Worker,
    cluster: &'a Cluster,
    pub(super) source: Option<&'a str>,
    pub(super) sink: &'a str,
    /// The settings whose secrets the step uses.
    secrets: RefCell<Vec<EffectiveSettings>>,
}

impl<'a> SinkView<'a> {
    pub(super) fn new(
        api: LocalApi<'a>,
        cluster: &'a Cluster,
        source: Option<&'a str>,
        sink: &'a str,
    ) -> Self {
        let worker = &api.caller.operations.worker;
        Self { api, worker, cluster, source, sink, secrets: RefCell::default() }
    }

    pub(super) fn reason(&self, hindrance: Hindrance) -> String {
        match hindrance {
            Hindrance::Waiting(reason) | Hindrance::Obstacle(reason) => reason,
            Hindrance::Failed(what) => format!("a step has failed: {what}"),
            Hindrance::Login(side, what) => {
                let name = match self.source {
                    Some(source) if side == Side::Source => source,
                    _ => self.sink,
                };
                format!(
                    "the login of {name} was rejected: {what}; correct its password, or run {}",
                    Action::Restart.of(name)
                )
            }
        }
    }
}

fn failed(error: ConnectorError) -> Hindrance {
    Hindrance::Failed(error.what)
}

impl AuditServer for SinkView<'_> {
    fn api(&self) -> &dyn Server {
        &self.api
    }

    fn host(&self) -> &Host {
        &self.api.caller.operations.host
    }

    fn check_running(&self) -> Result<(), Hindrance> {
        for name in self.source.into_iter().chain([self.sink]) {
            let delay =
                self.worker.summary(name).map_or(Some("deleted".to_owned()), |it| delay_of(&it));
            if let Some(state) = delay {
                return Err(Hindrance::Waiting(format!("{name} has the state {state}")));
            }
        }
        let record = self.source.and_then(|name| self.worker.pipeline_records().remove(name));
        if record.as_ref().is_some_and(is_changing) {
            return Err(Hindrance::Waiting("a change of the pipeline has not finished".to_owned()));
        }
        Ok(())
    }

    fn redact(&self, text: &str) -> String {
        self.secrets.borrow().iter().fold(text.to_owned(), |text, settings| settings.redact(&text))
    }

    async fn observe(&self) -> Result<Observation, Hindrance> {
        let inputs = inputs(self.worker, self.sink).await?;
        let pipeline = pipeline_of(&self.api.caller.operations.kinds, self.sink, &inputs)
            .map_err(|error| Hindrance::Obstacle(error.what))?;
        let name = pipeline.names().source;
        let trail = setting(&inputs.settings.resolved, "topics");
        let position = self.worker.trail_position(self.sink, name, trail).await.map_err(failed)?;
        let source = self.worker.current_settings(name).await.map_err(failed)?;
        let sink = self.worker.current_settings(self.sink).await.map_err(failed)?;
        let settings = [source.resolved.clone(), sink.resolved.clone()];
        self.secrets.replace(vec![source, sink]);
        let has_source_values = self.worker.has_source_values(trail);
        Ok(Observation { pipeline, settings, captured: position.captured, has_source_values })
    }

    async fn request_repair(
        &self,
        captured: &SourceTables,
        repair: &Repair,
    ) -> Result<(), Hindrance> {
        self.worker.request_repair(captured, repair).await.map_err(failed)?;
        highwater_worker::note_repair(self.worker, &repair.sink, &repair.table);
        Ok(())
    }

    async fn trail_end(&self, trail: &str) -> Result<u64, CommandError> {
        let end = self.cluster.reader.list_offset(trail, 0, OffsetSpec::Latest).await?;
        let unknown =
            || CommandError::unchanged(Exit::Failed, "KAFKA_FAILED", "the trail has no end offset");
        end.map(|end| end.offset.unsigned_abs()).ok_or_else(unknown)
    }

    /// Asks only the log, because the sink may run on another server.
    async fn has_confirmed(&self, trail: &str, end: u64) -> Result<bool, CommandError> {
        let group = self.worker.summary(self.sink).and_then(|summary| summary.topics.group);
        let Some(group) = group else { return Ok(false) };
        let committed = self.cluster.admin.group_offsets(&group).await?;
        let Some(&confirmed) = committed.get(&TopicPartition::new(trail, 0)) else {
            return Ok(end == 0);
        };
        if confirmed.unsigned_abs() >= end {
            return Ok(true);
        }
        // The sink's offset does not pass a transaction marker at the end of the trail.
        let rest = self.cluster.reader.fetch(trail, 0, confirmed, FETCH_BYTES).await?;
        let next = rest.records.first().map_or(rest.next_offset, |record| record.offset);
        Ok(next.unsigned_abs() >= end)
    }
}
