//! A connector's status together with the totals of its tasks' metrics.

use std::collections::BTreeSet;

use highwater_connector::Routing;
use highwater_kafka_client::Subscription;
use serde_json::{Value, json};

use crate::herder::Herder;
use crate::plan::Plan;
use crate::plugins::Properties;
use crate::rest::status_of;
use crate::status::{ConnectorStatus, KnownStatus, TaskTotals};

/// A connector's status and totals, for the overview of all connectors. The numbers cover the
/// tasks on all workers that report them.
#[derive(Clone, Debug, Default)]
pub struct ConnectorSummary {
    /// The connector's name.
    pub name: String,
    /// The answer of `GET /connectors/NAME/status`.
    pub status: Value,
    /// The connector's class.
    pub class: Option<String>,
    /// Records delivered since the tasks were created. `None` without tasks, or if the state of a part
    /// is unknown.
    pub records: Option<u64>,
    /// The Unix time of the last delivery, in milliseconds.
    pub last_record_ms: Option<i64>,
    /// The highest lag among the connector's tasks, in milliseconds. Each task measures its lag
    /// when it delivers records.
    pub lag_ms: Option<i64>,
    /// The number of records that a sink's target system has not yet confirmed as written.
    pub lag_records: Option<i64>,
    /// Bad records that were skipped since the connector was created.
    pub skipped: u64,
    /// The Unix time in milliseconds at which a sink last skipped a record.
    pub last_skipped_ms: Option<i64>,
    /// The Unix time in milliseconds at which a sink's target system last confirmed a record as
    /// written.
    pub last_written_ms: Option<i64>,
    /// The topic with the descriptions of a source's tables.
    pub schema_topic: Option<String>,
    /// The topic that receives skipped records.
    pub dead_letter_topic: Option<String>,
    /// The topics that the connector writes or reads.
    pub topics: ConnectorTopics,
}

/// The topics of a connector. Only `active` is known while its configuration is invalid.
#[derive(Clone, Debug, Default)]
pub struct ConnectorTopics {
    /// The topics to which a source sends its records, before any transform.
    pub routing: Option<Routing>,
    /// A source's topics for table descriptions, state and dead letters.
    pub auxiliary: BTreeSet<String>,
    /// The topics that a sink reads.
    pub subscription: Option<Subscription>,
    /// A sink's consumer group.
    pub group: Option<String>,
    /// The topics that the connector has used (KIP-558), including under earlier configurations.
    pub active: BTreeSet<String>,
    /// Whether the connector has transforms, which can change a record's topic.
    pub has_transforms: bool,
}

/// Returns a connector's summary, or `None` if the connector does not exist.
pub(crate) fn of(herder: &Herder, name: &str) -> Option<ConnectorSummary> {
    let known = herder.statuses.status(name).ok()?;
    let status = json!(status_of(herder, name, &known));

    let totals = task_totals(herder, name, &known);
    let records = totals.iter().map(|it| it.records).reduce(u64::saturating_add);

    let properties = herder.registry.properties(name).ok()?;
    let installed =
        herder.registry.plugin(&properties).and_then(|it| it.classes().first().copied());
    let class = installed.or_else(|| Some(herder.registry.missing_class(&properties)?.name));
    let plan = herder.registry.plan(name).ok();
    Some(ConnectorSummary {
        name: name.to_owned(),
        class: class.map(str::to_owned),
        records: if known.is_known() { records } else { None },
        last_record_ms: totals.iter().filter_map(|it| it.last_record_ms).max(),
        lag_ms: totals.iter().filter_map(|it| it.lag_ms).max(),
        lag_records: totals.iter().filter_map(|it| it.lag_records).reduce(i64::saturating_add),
        skipped: totals.iter().map(|it| it.skipped).fold(0, u64::saturating_add),
        last_skipped_ms: totals.iter().filter_map(|it| it.last_skipped_ms).max(),
        last_written_ms: totals.iter().filter_map(|it| it.last_written_ms).max(),
        schema_topic: plan.as_ref().and_then(|it| it.topics.as_ref()?.schema.clone()),
        dead_letter_topic: plan.as_deref().and_then(dead_letter_topic),
        topics: topics(plan.as_deref(), &properties, herder.shared.active_topics.of(name)),
        status,
    })
}

fn task_totals(herder: &Herder, name: &str, status: &ConnectorStatus) -> Vec<TaskTotals> {
    let totals = status.tasks.iter().filter_map(|(id, task)| match task {
        KnownStatus::Here(_) => {
            herder.shared.meters.of(name, *id).map(|meter| TaskTotals::of(&meter))
        }
        KnownStatus::Remote(task) => task.report.as_ref()?.totals,
    });
    totals.collect()
}

fn topics(
    plan: Option<&Plan>,
    properties: &Properties,
    active: BTreeSet<String>,
) -> ConnectorTopics {
    let written = plan.and_then(|plan| plan.topics.as_ref());
    let consumer = plan.and_then(Plan::sink).map(|pipeline| &pipeline.sink.consumer);
    let mut auxiliary = BTreeSet::new();
    if let Some(written) = written {
        auxiliary.extend(written.side.iter().map(|side| side.name.clone()));
        auxiliary.extend(written.schema.clone());
        auxiliary.extend(plan.and_then(dead_letter_topic));
    }

    ConnectorTopics {
        routing: written.map(|written| written.routing.clone()),
        auxiliary,
        subscription: consumer.map(|consumer| consumer.subscription.clone()),
        group: consumer.map(|consumer| consumer.group.clone()),
        active,
        has_transforms: properties.get("transforms").is_some_and(|names| !names.trim().is_empty()),
    }
}

fn dead_letter_topic(plan: &Plan) -> Option<String> {
    if let Some(sink) = plan.sink() {
        return Some(sink.sink.dead_letters.as_ref()?.topic.clone());
    }
    let source = plan.tasks.first()?.source()?;
    if let Some(settings) = &source.dead_letters {
        return Some(settings.topic.clone());
    }
    // The Oracle source writes its own dead letters, to one of its side topics.
    let configured = source.given.get("cdc.dlq.topic");
    let mut side = source.topics.side.iter().map(|topic| &topic.name);
    side.find(|name| Some(*name) == configured || name.ends_with(".cdc.dlq")).cloned()
}
