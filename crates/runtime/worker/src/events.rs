//! The worker's part in a pipeline's recent events.

use highwater_api::events::{EventKind, PipelineEvent};
use highwater_cdc::{HandledEvent, RecentEvents};
use jiff::Timestamp;

use crate::Worker;

/// Returns the recent events of these connectors, newest first.
pub fn recent_events(worker: &Worker, connectors: &[&str]) -> Vec<PipelineEvent> {
    let mut all = Vec::new();
    for connector in connectors {
        let own = worker.herder.shared.events.logs.lock().of(connector);
        all.extend(own.into_iter().map(|event| (*connector, event)));
    }
    all.sort_by_key(|(_, event)| event.at_us);

    // The merged list is subject to the same limits as the list of one connector.
    let mut recent = RecentEvents::default();
    for (_, event) in &all {
        recent.add(event.clone());
    }
    all.retain(|(_, event)| recent.as_slice().contains(event));

    all.into_iter().rev().map(|(connector, event)| to_pipeline_event(connector, event)).collect()
}

fn to_pipeline_event(connector: &str, event: HandledEvent) -> PipelineEvent {
    PipelineEvent {
        at: format!("{:.0}", Timestamp::from_microsecond(event.at_us).unwrap_or_default()),
        kind: if event.is_recovery { EventKind::Recovery } else { EventKind::Handled },
        part: connector.to_owned(),
        what: event.what,
    }
}

/// Records that the leader has begun an automatic recovery of the pipeline with this source.
pub fn note_recovery(worker: &Worker, source: &str, what: &str) {
    worker.herder.shared.events.add(source, "leader", HandledEvent::recovery(what));
}

/// Records that a repair has asked for rows of a table to be read again for a sink.
pub fn note_repair(worker: &Worker, sink: &str, table: &str) {
    let what = format!("a repair reads rows of {table} again");
    worker.herder.shared.events.add(sink, "repair", HandledEvent::now(&what));
}

impl Worker {
    /// Returns the metric of recoveries. Every source has a series, so that its first recovery is an
    /// increase.
    pub(crate) fn recovery_metric(&self) -> String {
        let mut sources: Vec<_> =
            self.herder.registry.configs().names().map(str::to_owned).collect();
        sources
            .retain(|name| self.herder.registry.plan(name).is_ok_and(|plan| plan.sink().is_none()));

        self.herder.shared.events.logs.lock().metric(&sources)
    }
}
