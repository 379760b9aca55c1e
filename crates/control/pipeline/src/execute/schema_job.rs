//! Finishes one copy's schema when its target has caught up, and again after the settings or the
//! source's definitions have changed. It changes no connector, and reads no table again.

use std::time::Duration;

use async_trait::async_trait;
use highwater_api::lifecycle::Phase;
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{TargetCheck, TargetState, setting};
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::{Client, ConnectorState};
use highwater_verify::Database;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::reservation::is_reserved;
use crate::model::record::{BACKGROUND_UPDATE, Record, digest_of};
use crate::model::schema_progress::SchemaProgress;
use crate::model::task_report::TaskDetails;
use crate::model::{Context, StoredConnector};
use crate::observe::stored_copy::StoredCopy;
use crate::waiting::goal::Goal;

type Result<T> = std::result::Result<T, CommandError>;

const TICK: Duration = Duration::from_secs(1);

/// The time within which a change or a deletion of the pipeline ends the work in its target.
const INTERRUPTION_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The shortest time between two reads of the source's definitions.
const CATALOG_INTERVAL: Duration = Duration::from_mins(1);

/// The pause after such a read, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 30;

/// The pauses before the retries, in seconds.
const RETRY_PAUSES: [u64; 4] = [3, 30, 120, 600];

/// The most rejected objects that the pipeline's record names.
const MAX_REJECTED: usize = 100;

/// Returns true if the sink keeps the old database of a move current.
pub(super) fn is_way_back(sink: &StoredConnector) -> bool {
    setting(&sink.config, "schema.adopt.enabled").trim().eq_ignore_ascii_case("true")
}

pub(super) struct SchemaJob<'a> {
    pub(super) context: Context<'a>,
    pub(super) source: StoredConnector,
    pub(super) sink: StoredConnector,
}

/// Returns the time until a retry after `earlier` other failures, or `None` if a person must act.
fn retry_pause(exit: Exit, earlier: usize) -> Option<Duration> {
    let seconds = match exit {
        // Another login could lock the account (rule R8).
        Exit::Denied => None,
        Exit::Unreachable => RETRY_PAUSES.get(earlier).or(RETRY_PAUSES.last()),
        _ => RETRY_PAUSES.get(earlier),
    };
    seconds.copied().map(Duration::from_secs)
}

impl SchemaJob<'_> {
    /// Runs until the future is dropped.
    pub(super) async fn run(self) {
        if self.record().phase != Phase::Applied && is_way_back(&self.sink) {
            return Box::pin(self.follow_unrecorded()).await;
        }

        let mut failures = 0;
        let mut last_start = None;
        let mut watched = None;

        loop {
            let sink_start = self.wait_for_tasks().await;
            // Also true for the first attempt. A restart retries rejected objects, even if nothing has changed.
            let is_restarted = last_start.replace(sink_start.clone()).as_ref() != Some(&sink_start);

            match Box::pin(self.attempt(is_restarted, &mut watched)).await {
                Ok(pause) => {
                    failures = 0;
                    self.pause(pause, &sink_start, || self.is_requested()).await;
                }
                Err(error) => {
                    let pause = retry_pause(error.exit, failures);
                    failures += 1;
                    // One failure can be a connector's restart, on which nobody has to act.
                    if failures > 1 || pause.is_none() {
                        self.record_failure(error).await;
                    }

                    let secrets = self.digest_secrets();
                    self.pause(pause, &sink_start, || self.digest_secrets() != secrets).await;
                }
            }
        }
    }

    /// Follows the source's definitions for a way back, whose pipeline has no file. Its views and
    /// routines cannot wait for the next cut-over, because the source may be lost by then.
    async fn follow_unrecorded(&self) {
        let mut finished = None;
        let mut pause = CATALOG_INTERVAL;

        loop {
            sleep(pause).await;
            self.wait_for_tasks().await;

            let began = Instant::now();
            let outcome = Box::pin(self.finish_changed(&mut finished)).await;
            pause = (began.elapsed() * PAUSE_FACTOR).clamp(CATALOG_INTERVAL, CATALOG_INTERVAL * 10);

            let Err(error) = outcome else { continue };
            let sink = &self.sink.name;
            let operator = self.context.api.operator();
            operator.warn(&format!("the schema of {sink} is not finished: {}", error.what));

            // Another login could lock the account (rule R8).
            let secrets = self.digest_secrets();
            while error.exit == Exit::Denied && self.digest_secrets() == secrets {
                sleep(CATALOG_INTERVAL).await;
            }
        }
    }

    /// Finishes the schema if the digest of the source's definitions is no longer `finished`.
    async fn finish_changed(&self, finished: &mut Option<String>) -> Result<()> {
        let Some(mut copy) = StoredCopy::open(self.context, &self.source, &self.sink)? else {
            return Ok(());
        };

        let definitions = copy.target.digest_definitions(self.context.api, &copy.draft).await?;
        if definitions != *finished {
            self.catch_up().await?;
            self.finish(&mut copy).await?;
            *finished = definitions;
        }
        Ok(())
    }

    /// Finishes the schema unless it is current. Returns the time until the next attempt, if the
    /// source's definitions must be watched. `watched` keeps the copy, and so its session, until then.
    async fn attempt(
        &self,
        retries_rejected: bool,
        watched: &mut Option<StoredCopy>,
    ) -> Result<Option<Duration>> {
        // A command's copy beside a file's is adopted too.
        let record = self.record();
        let name = &self.sink.name;
        let is_requested = record.finishing.contains(name);
        if !is_requested && !record.keys.contains_key(name) && !record.schemas.contains_key(name) {
            return Ok(None);
        }
        let Some(mut copy) = StoredCopy::open(self.context, &self.source, &self.sink)? else {
            return self.record_result(None).await.map(|()| None);
        };

        // This precedes the wait, so that a migration during the wait causes another attempt.
        let began = Instant::now();
        let definitions = copy.target.digest_definitions(self.context.api, &copy.draft).await?;
        let pause = CATALOG_INTERVAL.max(began.elapsed() * PAUSE_FACTOR);
        let version = digest_of(&json!([self.source.shown, self.sink.shown, definitions]));

        let SchemaProgress { version: finished_version, mut rejected, .. } =
            record.schemas.get(name).cloned().unwrap_or_default();
        if is_requested || finished_version != version || retries_rejected && !rejected.is_empty() {
            self.catch_up().await?;
            rejected = tokio::select! {
                biased;
                () = self.interruption() => return Ok(Some(TICK)),
                rejected = self.finish(&mut copy) => rejected?,
            };
            rejected.truncate(MAX_REJECTED);
        }

        self.record_result(Some(SchemaProgress { version, rejected, failure: None })).await?;
        *watched = Some(copy);
        Ok(definitions.is_some().then_some(pause))
    }

    async fn catch_up(&self) -> Result<()> {
        let names = Connectors::new(&self.source.name, &self.sink.name);
        let reached =
            Goal::new(None, Box::new(ConfirmedOffset)).reach(self.context.api, names).await;
        // The wait needs no login, so it is retried for as long as it fails.
        reached.map(drop).map_err(|error| error.exit(Exit::Unreachable))
    }

    async fn finish(&self, copy: &mut StoredCopy) -> Result<Vec<String>> {
        // Applications own such a target, even while its sink applies late changes.
        if copy.kind.is_cut_over(&self.sink.name, &copy.resolved).await? {
            return Ok(Vec::new());
        }
        copy.target.finish_stored_copy(self.context.api, &copy.draft).await
    }

    /// Waits until a request changes or deletes the pipeline.
    async fn interruption(&self) {
        while self.record().phase == Phase::Applied {
            sleep(INTERRUPTION_POLL_INTERVAL).await;
        }
    }

    /// Waits until both connectors run, which shows that their logins work. Returns the sink's start.
    async fn wait_for_tasks(&self) -> Value {
        loop {
            if self.running_since(&self.source).await.is_some()
                && let Some(start) = self.running_since(&self.sink).await
            {
                return start;
            }
            sleep(TICK).await;
        }
    }

    async fn running_since(&self, connector: &StoredConnector) -> Option<Value> {
        let status = Client::new(self.context.api).status(&connector.name).await.ok()?;
        let task = status.worst_task().filter(|task| task.state == ConnectorState::Running)?;
        Some(TaskDetails::of(&task.highwater).since)
    }

    /// Waits for `duration`, or until `is_due`. An incomplete schema also ends the pause when the sink
    /// has restarted after `start`.
    async fn pause(&self, duration: Option<Duration>, start: &Value, is_due: impl Fn() -> bool) {
        let began = Instant::now();
        let progress = self.record().schemas.remove(&self.sink.name).unwrap_or_default();
        let is_incomplete = progress.failure.is_some() || !progress.rejected.is_empty();

        while duration.is_none_or(|duration| began.elapsed() < duration) {
            sleep(TICK).await;
            if is_due()
                || is_incomplete && self.running_since(&self.sink).await.as_ref() != Some(start)
            {
                return;
            }
        }
    }

    /// Returns a digest of both connectors' resolved settings, which changes when a secret does.
    fn digest_secrets(&self) -> String {
        let resolved =
            [&self.source, &self.sink].map(|it| self.context.platform.resolve(&it.config).ok());
        digest_of(&json!(resolved))
    }

    fn record(&self) -> Record {
        self.context.platform.records().get(&self.source.name).map(Record::read).unwrap_or_default()
    }

    fn is_requested(&self) -> bool {
        self.record().finishing.contains(&self.sink.name)
    }

    async fn record_result(&self, progress: Option<SchemaProgress>) -> Result<()> {
        let sink = &self.sink.name;
        let change = |record: &mut Record| {
            record.finishing.remove(sink);
            match progress {
                Some(progress) => record.schemas.insert(sink.clone(), progress),
                None => record.schemas.remove(sink),
            };
        };
        self.update(change).await
    }

    async fn record_failure(&self, error: CommandError) {
        let sink = &self.sink.name;
        let operator = self.context.api.operator();
        operator.warn(&format!("the schema of {sink} is not finished: {}", error.what));

        let change = |record: &mut Record| {
            record.schemas.entry(sink.clone()).or_default().failure = Some(error.what);
        };
        if let Err(error) = self.update(change).await {
            operator.warn(&error.what);
        }
    }

    /// Changes the record while no request has reserved the pipeline. It takes no reservation itself,
    /// because that would make a request fail.
    async fn update(&self, change: impl FnOnce(&mut Record)) -> Result<()> {
        let name = &self.source.name;
        let platform = self.context.platform;
        let _guard = loop {
            let guard = BACKGROUND_UPDATE.lock().await;
            if !is_reserved(name) {
                break guard;
            }
            drop(guard);
            sleep(TICK).await;
        };

        let stored = self.record();
        let mut record = stored.clone();
        change(&mut record);

        // The result says nothing about a sink that a request has just changed.
        let is_same =
            |it: &StoredConnector| it.name == self.sink.name && it.config == self.sink.config;
        if record == stored
            || stored.phase != Phase::Applied
            || !platform.connectors().iter().any(is_same)
        {
            return Ok(());
        }
        platform.store(name, Some(json!(record))).await
    }
}

/// Relies on the offset that the target has confirmed. The target's own check may request snapshots.
struct ConfirmedOffset;

#[async_trait(?Send)]
impl TargetCheck for ConfirmedOffset {
    async fn check(
        &mut self,
        _api: &dyn Server,
        _names: Connectors<'_>,
        _source: Option<&mut Database>,
        _offset: Option<u64>,
    ) -> Result<TargetState> {
        Ok(TargetState::Complete)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_outage_is_retried_without_end() {
        let retries = |exit| (0..100).map_while(|earlier| retry_pause(exit, earlier)).count();
        assert_eq!([Exit::Denied, Exit::Failed, Exit::Unreachable].map(retries), [0, 4, 100]);
    }
}
