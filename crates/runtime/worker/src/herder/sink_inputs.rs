//! Reports what a sink reads and how far its target has confirmed it. Everything comes from the log,
//! so no database is queried, and any server can answer.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::baseline;
use highwater_cdc::baseline::SourceTables;
use highwater_connector::{
    Config, ConnectorError, ErrorKind, Routing, SourceOffset, TableDescription, TopicPartition,
};
use highwater_kafka_client::Subscription;
use serde_json::Value;

use super::Refusal;
use super::offsets::{OFFSET, TOPIC};
use super::sources::SourceClient;
use super::state::{ConnectorRegistry, WorkerState, unplannable};
use crate::config::masking;
use crate::plan::TaskPlan;
use crate::plugins::Properties;
use crate::secrets::{Redactor, has_reference};
use crate::storage::{Move, log_error};
use crate::task::Shared;

/// A connector's settings, with the defaults of its class. It has no `Debug`, because it holds
/// secrets.
#[derive(Clone)]
pub struct EffectiveSettings {
    /// The canonical name of the connector's class.
    pub class: &'static str,
    /// The settings with their references resolved. They must never be shown.
    pub resolved: BTreeMap<String, String>,
    /// The settings as the REST API shows them: secrets are masked, and references are unresolved.
    pub shown: BTreeMap<String, String>,
    redactor: Redactor,
}

impl EffectiveSettings {
    /// Returns a text without the secrets that the settings refer to.
    pub fn redact(&self, text: &str) -> String {
        self.redactor.text(text)
    }
}

/// A sink's settings, and the connectors that feed it.
pub struct SinkInputs {
    /// The sink's settings.
    pub settings: EffectiveSettings,
    /// The rules that select records, in the JSON form of a data stream's.
    pub rules: Option<Value>,
    /// Whether a transform can drop a record or change its topic.
    pub reroutes: bool,
    /// The topics that the sink reads, grouped by their writer.
    pub feeds: Vec<Feed>,
}

/// The topics that a sink reads from one source connector.
#[derive(Default)]
pub struct Feed {
    /// The source connector. `None` for the topics that no connector writes.
    pub source: Option<String>,
    /// The canonical name of the source's class.
    pub class: &'static str,
    /// The source's `database.dbname`, unless a reference supplies it.
    pub database: Option<String>,
    /// The topics' names.
    pub topics: Vec<String>,
    /// The source's trail, if it is one of the topics.
    pub trail: Option<String>,
    /// Every version of the source's tables, in the order of its schema topic.
    pub descriptions: Vec<TableDescription>,
}

/// A sink's position in a trail, and the state of the trail's source just afterwards.
pub struct TrailPosition {
    /// The offset before which the target has confirmed all records.
    pub confirmed: Option<i64>,
    /// The offset before which the sink receives baselines.
    pub baselines_until: i64,
    /// Whether an operator has moved the sink past records that it had not delivered.
    pub has_skipped: bool,
    /// The tables that the source captures.
    pub captured: SourceTables,
    /// The source's `snapshot` report, or null if it has none.
    pub snapshots: Value,
}

/// Reports a sink's settings, feeds and position.
pub(crate) struct SinkInspector {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    sources: Arc<SourceClient>,
}

impl SinkInspector {
    pub(crate) fn new(state: &WorkerState, sources: &Arc<SourceClient>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            sources: Arc::clone(sources),
        }
    }

    fn effective_settings(&self, task: &TaskPlan) -> EffectiveSettings {
        let (classes, config, given): (_, &Config, &Properties) = match task {
            TaskPlan::Source(own) => (own.connector.classes(), &own.config, &own.given),
            TaskPlan::Sink(own) => (own.connector.classes(), &own.config, &own.given),
        };
        let parsed: Properties =
            config.keys().map(|key| (key.to_owned(), config.text(key).to_owned())).collect();
        EffectiveSettings {
            class: classes.first().copied().unwrap_or_default(),
            resolved: given.clone().into_iter().chain(parsed.clone()).collect(),
            shown: parsed
                .into_iter()
                .chain(masking::masked(self.registry.plugin(given), given))
                .collect(),
            redactor: task.redactor().clone(),
        }
    }

    /// Returns a connector's settings, with the current values of its secrets.
    pub(crate) async fn current_settings(
        &self,
        name: &str,
    ) -> Result<EffectiveSettings, ConnectorError> {
        let plan = self.registry.valid_plan(name)?;
        let task = plan.tasks.first().ok_or_else(|| unplannable(name, &[]))?;
        Ok(self.effective_settings(&task.fresh(&self.shared.worker).await?))
    }

    /// Returns a sink's settings and feeds, or `None` for a source.
    pub(crate) async fn sink_inputs(
        &self,
        name: &str,
    ) -> Result<Option<SinkInputs>, ConnectorError> {
        let plan = self.registry.valid_plan(name)?;
        let Some(sink) = plan.sink() else { return Ok(None) };
        let mut topics = match &sink.sink.consumer.subscription {
            Subscription::Topics(names) => names.iter().cloned().collect(),
            Subscription::Pattern { .. } => {
                let partitions = sink.partitions(&self.shared.cluster.admin).await;
                let partitions = partitions.map_err(|error| log_error(&error))?;
                Vec::from_iter(partitions.iter().map(|partition| partition.topic.to_string()))
            }
        };
        topics.sort();
        topics.dedup();
        let mut feeds = BTreeMap::<Option<String>, Feed>::new();
        for topic in topics {
            let source = self.registry.source_writing(&topic);
            let writer = source.as_ref().map(|source| source.name.clone());
            let feed = feeds.entry(writer.clone()).or_default();
            if let Some(source) = source {
                if feed.topics.is_empty() {
                    feed.class = source.connector.classes().first().copied().unwrap_or_default();
                    let database = source.given.get("database.dbname");
                    feed.database = database.filter(|name| !has_reference(name)).cloned();
                    feed.descriptions =
                        self.sources.described_tables(&source).await.map_err(to_connector_error)?;
                }
                if matches!(&source.topics.routing, Routing::Trail(trail) if *trail == topic) {
                    feed.trail = Some(topic.clone());
                }
            }
            feed.source = writer;
            feed.topics.push(topic);
        }

        Ok(Some(SinkInputs {
            settings: self.effective_settings(&TaskPlan::Sink(Arc::clone(sink))),
            rules: sink.connector.rules(&sink.config).map(|settings| settings.rules),
            reroutes: sink.conversion.rerouting().is_some(),
            feeds: feeds.into_values().collect(),
        }))
    }

    /// Returns a sink's position in the trail of connector `source`.
    pub(crate) async fn trail_position(
        &self,
        sink: &str,
        source: &str,
        trail: &str,
    ) -> Result<TrailPosition, ConnectorError> {
        let plan = self.registry.valid_plan(sink)?;
        let group = &plan.sink().ok_or_else(|| unplannable(sink, &[]))?.sink.consumer.group;
        let admin = &self.shared.cluster.admin;
        let offsets = &self.shared.offsets;
        let committed = admin.group_offsets(group).await.map_err(|error| log_error(&error))?;
        let start = offsets.sink_start(group, trail).await.map_err(|error| log_error(&error))?;
        let moves = offsets.moves(sink).await.map_err(|error| log_error(&error))?;
        let (pipeline, captured) = self
            .sources
            .unredacted_report(source, baseline::REPORT)
            .await
            .map_err(to_connector_error)?;
        let mut snapshots = match self.sources.unredacted_report(source, "snapshot").await {
            Err(Refusal::Unknown(..)) => Value::Null,
            report => report.map_err(to_connector_error)?.1,
        };
        let tables = snapshots.get_mut("tables").and_then(Value::as_array_mut);
        for reason in tables.into_iter().flatten().filter_map(|table| table.get_mut("reason")) {
            *reason = pipeline.redactor.json(reason.take());
        }

        Ok(TrailPosition {
            confirmed: committed.get(&TopicPartition::new(trail, 0)).copied(),
            baselines_until: start.map_or(0, |start| start.until),
            has_skipped: has_skipped(&moves, trail),
            captured: serde_json::from_value(captured).unwrap_or_default(),
            snapshots,
        })
    }
}

/// Returns true if a move went forward in `trail`, and no later one returned to where it began.
/// `moves` are newest first.
fn has_skipped(moves: &[Move], trail: &str) -> bool {
    // The lowest offset that this move or a later one went to. Above the move's start, it left a gap.
    let mut reread_from = i64::MAX;
    let changes = moves.iter().flat_map(|moved| &moved.changes);
    changes.filter(|change| change.partition.0.get(TOPIC).is_some_and(|topic| topic == trail)).any(
        |change| {
            reread_from = reread_from.min(offset_number(change.after.as_ref()));
            reread_from > offset_number(change.before.as_ref())
        },
    )
}

fn offset_number(offset: Option<&SourceOffset>) -> i64 {
    offset.and_then(|offset| offset.number(OFFSET)).unwrap_or(0)
}

fn to_connector_error(refusal: Refusal) -> ConnectorError {
    match refusal {
        Refusal::Connector(error) | Refusal::Source(error) => error,
        other => ConnectorError::again("REQUEST_NOT_DONE", ErrorKind::Log, other.message()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::offsets::stored_offset;
    use crate::herder::test_support::{SINK, herder_with_sink};
    use crate::storage::{PartitionMove, TargetState};

    fn moved(before: i64, after: Option<i64>) -> Move {
        let at = TopicPartition::new("shop", 0);
        let change = PartitionMove {
            partition: stored_offset(&at, 0).partition,
            before: stored_offset(&at, before).offset,
            after: after.and_then(|after| stored_offset(&at, after).offset),
        };
        let (reason, summary) = Default::default();
        Move {
            sequence: 0,
            at_ms: 0,
            who: None,
            reason,
            summary,
            changes: vec![change],
            is_automatic: false,
        }
    }

    #[test]
    fn a_skip_lasts_until_its_records_are_read_again() {
        let skip = moved(10, Some(20));
        assert!(has_skipped(std::slice::from_ref(&skip), "shop"));
        assert!(!has_skipped(std::slice::from_ref(&skip), "other"));
        assert!(has_skipped(&[moved(30, Some(15)), skip.clone()], "shop"));
        assert!(!has_skipped(&[moved(30, Some(10)), skip.clone()], "shop"));
        assert!(!has_skipped(&[moved(30, None), skip], "shop"));
    }

    #[tokio::test]
    async fn a_topic_that_no_connector_writes_is_a_feed_without_a_source() {
        let (_log, herder) = herder_with_sink(TargetState::Stopped).await;
        let inputs = Box::pin(herder.sink_inspector.sink_inputs(SINK)).await.unwrap().unwrap();
        let [feed] = &inputs.feeds[..] else { panic!("{} feeds", inputs.feeds.len()) };
        assert_eq!(feed.source, None);
        assert_eq!(feed.topics, ["orders"]);
    }
}
