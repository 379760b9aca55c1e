//! Chooses the tasks that share a worker: those of a source and of the sinks that read only its topics.

use highwater_cdc::direct::SINK_KEY;
use highwater_kafka::Subscription;

use crate::config::ownership;
use crate::distributed::Work;
use crate::herder::Herder;
use crate::plan::Plan;

/// The number of tasks beyond which a pipeline's sinks are spread, so that it can use several servers.
const MAX_TASKS: usize = 4;

/// Returns the tasks of each pipeline that fit on one worker. The source's task is the first.
///
/// A connector with several tasks is left out, because it has them in order to be spread.
pub(super) fn of_pipelines(herder: &Herder) -> Vec<Vec<Work>> {
    let mut names = herder.names();
    names.retain(|name| herder.configs().task_count(name) <= 1);
    let plans: Vec<_> =
        names.iter().filter_map(|name| Some((name, herder.plan(name).ok()?))).collect();

    let mut bundles = Vec::new();
    for (name, plan) in &plans {
        let Some(source) = plan.tasks.first().and_then(|task| task.source()) else { continue };
        let direct = source.given.get(SINK_KEY);

        let mut sinks: Vec<_> =
            plans.iter().filter(|(_, sink)| feeds(plan, sink)).map(|(name, _)| *name).collect();
        // A direct copy works only within one process.
        sinks.sort_by_key(|sink| Some(*sink) != direct);

        let members = [*name].into_iter().chain(sinks).take(MAX_TASKS);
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
