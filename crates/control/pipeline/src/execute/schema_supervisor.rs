//! Runs a [`SchemaJob`] on the leader for each running copy of an applied file.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use highwater_api::lifecycle::Phase;
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::kind::require_class;
use serde_json::json;
use tokio::time::MissedTickBehavior;

use super::schema_job::{SchemaJob, is_way_back};
use crate::model::pipeline::{Kind, discover};
use crate::model::record::digest_of;
use crate::model::{Context, StoredConnector};

const TICK: Duration = Duration::from_secs(1);

/// Keeps the copies' schemas complete until the future is dropped, while `is_leader` returns true.
pub(crate) async fn run(context: Context<'_>, is_leader: impl Fn() -> bool) -> ! {
    let mut running = FuturesUnordered::new();
    let mut handles = BTreeMap::<String, AbortHandle>::new();
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some(_) = running.next() => continue,
        }

        let jobs = if is_leader() { due_jobs(context) } else { BTreeMap::new() };
        for (_, outdated) in handles.extract_if(.., |key, _| !jobs.contains_key(key)) {
            outdated.abort();
        }

        for (key, job) in jobs {
            handles.entry(key).or_insert_with(|| {
                let (future, handle) = abortable(Box::pin(job.run()));
                running.push(future);
                handle
            });
        }
    }
}

/// Returns the jobs that should run, each by a digest of its connectors' settings. An adopted
/// pipeline has one only for a way back, and a copy that an operator or a cut-over has stopped has none.
fn due_jobs(context: Context<'_>) -> BTreeMap<String, SchemaJob<'_>> {
    let mut jobs = BTreeMap::new();
    let records = context.platform.records();
    let connectors = context.platform.connectors();
    if records.is_empty() && !connectors.iter().any(is_way_back) {
        return jobs;
    }

    let is_active = |it: &StoredConnector| !ConnectorState::from(it.state.as_str()).is_inactive();
    for pipeline in discover(context.kinds, &connectors, &[], &records).into_values() {
        let Some(source) = pipeline.source.filter(is_active) else { continue };
        // Without the source's catalog, a job would take its work for done.
        if require_class(context.kinds, &source.name, &source.class).is_err() {
            continue;
        }

        let is_applied = pipeline.record.phase == Phase::Applied;
        let is_adopted = pipeline.record.phase == Phase::Adopted;
        if pipeline.record.recovery.is_some() {
            continue;
        }

        let copies = pipeline.members.into_iter().filter(|member| member.kind == Kind::Copy);
        for sink in copies.map(|copy| copy.stored).filter(is_active) {
            if is_applied || is_adopted && is_way_back(&sink) {
                let key = digest_of(&json!([sink.name, source.config, sink.config, is_applied]));
                jobs.insert(key, SchemaJob { context, source: source.clone(), sink });
            }
        }
    }
    jobs
}
