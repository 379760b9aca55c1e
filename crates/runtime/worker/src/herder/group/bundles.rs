//! Chooses the tasks that share a worker: those of a source and of the sinks that read only its topics.

use highwater_cdc::direct::{SINK_KEY, sink_names};
use highwater_kafka_client::Subscription;

use crate::config::ownership;
use crate::distributed::Work;
use crate::herder::state::ConnectorRegistry;
use crate::plan::Plan;

/// The number of tasks beyond which a pipeline's sinks are spread, so that it can use several servers.
/// The sinks of a direct copy are never spread, because it works only within one process.
const MAX_TASKS: usize = 4;

/// Returns the tasks of each pipeline that fit on one worker. The source's task is the first.
///
/// A connector with several tasks is left out, because it has them in order to be spread.
pub(super) fn of_pipelines(registry: &ConnectorRegistry) -> Vec<Vec<Work>> {
    let mut names = registry.names();
    names.retain(|name| registry.configs().task_count(name) <= 1);
    let plans: Vec<_> =
        names.iter().filter_map(|name| Some((name, registry.plan(name).ok()?))).collect();

    let mut bundles = Vec::new();
    for (name, plan) in &plans {
        let Some(source) = plan.tasks.first().and_then(|task| task.source()) else { continue };
        let listed = source.given.get(SINK_KEY).map_or("", String::as_str);

        let sinks = plans.iter().filter(|(_, sink)| feeds(plan, sink)).map(|(name, _)| *name);
        let (direct, others): (Vec<_>, Vec<_>) =
            sinks.partition(|sink| sink_names(listed).any(|own| own == sink.as_str()));

        let size = MAX_TASKS.max(1 + direct.len());
        let members = [*name].into_iter().chain(direct).chain(others).take(size);
        bundles.push(members.map(|name| Work::Task(name.clone(), 0)).collect());
    }
    bundles
}

/// Returns true if `sink` names only topics that `source` writes.
fn feeds(source: &Plan, sink: &Plan) -> bool {
    let Some((written, sink)) = source.topics.as_ref().zip(sink.sink()) else { return false };

    match &sink.sink.consumer.subscription {
        Subscription::Topics(read) => read.iter().all(|topic| ownership::writes(written, topic)),
        Subscription::Pattern { .. } => false,
    }
}
