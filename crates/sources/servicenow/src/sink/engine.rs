//! Runs the jobs that write queued records to ServiceNow. A record is complete once it is written,
//! or once it is rejected and queued for an error or dead-letter topic.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt as _;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{
    ConnectorError, ErrorKind, Receipt, SinkContext, TopicPartition, advice,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::attempts::Attempts;
use super::batch::Batcher;
use super::columns::Columns;
use super::lanes::{Job, Lanes};
use super::outcome::{Rejection, WriteFailure, Written};
use super::settings::{OnErrors, Settings};
use super::write::Operation;
use super::writer::Writer;
use crate::client::Client;
use crate::counters;
use crate::error::Error;

pub(super) struct Engine {
    pub(super) settings: Arc<Settings>,
    pub(super) client: Arc<Client>,
    pub(super) context: Arc<dyn SinkContext>,
    pub(super) batcher: Batcher,
    pub(super) columns: Columns,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) lanes: Lanes,
    /// The running jobs, by job number.
    pub(super) running_jobs: BTreeMap<u64, Work>,
    /// Pending acknowledgements for the records sent to the success and error topics. The sink's
    /// offsets do not advance until those records are stored.
    pub(super) receipts: Vec<Receipt>,
    /// The error that ends the task.
    pub(super) failure: Option<ConnectorError>,
    /// True if it is unknown whether the most recent request to create a row succeeded.
    pub(super) is_in_doubt: bool,
    pub(super) written: u64,
    pub(super) rejected: u64,
    /// A description of the last write that the instance applied only in part.
    pub(super) unapplied: Option<CodedWarning>,
}

pub(super) struct Work {
    pub(super) job: Arc<Job>,
    pub(super) wait: Option<Wait>,
    task: JoinHandle<()>,
}

impl Work {
    pub(super) fn is_of(&self, partitions: &[TopicPartition]) -> bool {
        partitions.contains(&self.job.record.original.from)
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The reason why a record's write is delayed.
pub(super) struct Wait {
    pub(super) why: String,
    /// True if the write's retries have exceeded the `snow.retry.*` limits.
    pub(super) is_exhausted: bool,
    /// The time at which a deliberate wait ends, such as the wait for a previous task's requests to
    /// finish. `None` if the write is waiting to retry after a failure.
    pub(super) held_until: Option<Instant>,
}

impl Engine {
    pub(super) fn start(
        settings: Arc<Settings>,
        client: Arc<Client>,
        context: Arc<dyn SinkContext>,
    ) -> Arc<Self> {
        let batcher = Batcher::start(Arc::clone(&client), settings.batch_size, settings.in_flight);
        // Start the counters at 0, because an alert on an increase misses a counter that begins at 1.
        for name in Rejection::CLASSIFICATIONS {
            client.counters.by("classification", name).add(counters::REJECTIONS, 0);
        }
        client.counters.add(counters::UNAPPLIED, 0);
        let (columns, state) = Default::default();
        Arc::new(Self { settings, client, context, batcher, columns, state })
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Calls `change` on the engine's locked state, then starts every write job that has become
    /// ready.
    pub(super) fn change<T>(self: &Arc<Self>, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let result = change(&mut state);
        if state.failure.is_some() {
            // A failed task starts no further jobs.
            state.lanes.drain(|_| true);
        }
        while state.running_jobs.len() < self.settings.in_flight * self.settings.batch_size
            && let Some(job) = state.lanes.begin()
        {
            let task = tokio::spawn(Arc::clone(self).work(Arc::clone(&job)).in_current_span());
            state.running_jobs.insert(job.number, Work { job, wait: None, task });
        }
        result
    }

    pub(super) fn record_wait(&self, job: &Job, wait: Wait) {
        self.state().running_jobs.entry(job.number).and_modify(|work| work.wait = Some(wait));
    }

    pub(super) fn keep_receipt(&self, receipt: Option<Receipt>) {
        self.state().receipts.extend(receipt);
    }

    /// Reports a warning that ServiceNow accepted a write but did not store all of its values. The
    /// record still counts as written.
    pub(super) fn warn_unapplied(&self, job: &Job, why: String) {
        let warning = format!("{} was not applied completely: {why}", job.subject());
        self.client.counters.add(counters::UNAPPLIED, 1);
        self.keep_receipt(self.settings.reporter.error(job, &Rejection::Unapplied(why), 0));
        // A read-only column affects every record, so only the first is logged.
        let coded = CodedWarning::occurrence("SNOW_VALUES_IGNORED", "rows", warning.clone());
        if self.state().unapplied.replace(coded).is_none() {
            tracing::warn!("{warning}");
        }
    }

    async fn work(self: Arc<Self>, job: Arc<Job>) {
        let result = AssertUnwindSafe(self.handle(&job)).catch_unwind().await;
        let result =
            result.unwrap_or_else(|_| Err(Error::Panicked.about(ErrorKind::Sink, &job.subject())));
        // Commit promptly after a create, because redelivering a create does the most harm.
        let is_urgent = job.write.as_ref().is_ok_and(|it| it.operation == Operation::Create);
        self.change(|state| {
            state.running_jobs.remove(&job.number);
            match result {
                Ok(()) => state.lanes.complete(&job),
                Err(error) => _ = state.failure.get_or_insert(error),
            }
        });
        if is_urgent {
            self.context.request_commit();
        }
    }

    async fn handle(&self, job: &Job) -> Result<(), ConnectorError> {
        let mut writer =
            Writer { engine: self, job, attempts: Attempts::new(self, job), definition: None };
        match writer.write().await {
            Ok(written) => self.record_success(job, written),
            Err(WriteFailure::Rejected(it)) => {
                self.handle_rejection(job, &it, writer.attempts.backoff.failures()).await?
            }
            // The row was created, so the task stops after this record. Otherwise each restart
            // would create another row.
            Err(WriteFailure::Fatal(error @ Error::IdentityIgnored { .. })) => {
                self.state().failure.get_or_insert(error.about(ErrorKind::Sink, &job.subject()));
            }
            Err(WriteFailure::Fatal(error)) => {
                return Err(error.about(ErrorKind::Sink, &job.subject()));
            }
        }
        Ok(())
    }

    fn record_success(&self, job: &Job, written: Written) {
        let operation = job.write.as_ref().map_or("", |write| write.operation.name());
        self.client.counters.by("operation", operation).add(counters::WRITES, 1);
        self.state().written += 1;
        self.keep_receipt(self.settings.reporter.success(job, written));
    }

    async fn handle_rejection(
        &self,
        job: &Job,
        rejection: &Rejection,
        retries: usize,
    ) -> Result<(), ConnectorError> {
        let error = rejection.error().about(ErrorKind::Sink, &job.subject());
        self.client
            .counters
            .by("classification", rejection.classification())
            .add(counters::REJECTIONS, 1);
        self.state().rejected += 1;
        self.keep_receipt(self.settings.reporter.error(job, rejection, retries));
        if self.context.keeps_dead_letters() {
            self.context.report(&job.record, error.clone()).await?;
        }

        match self.settings.on_errors {
            OnErrors::Fail => {
                let remedy = advice!("{}; or {}", error.remedy, job.skip());
                return Err(ConnectorError { remedy, ..error });
            }
            OnErrors::Log => tracing::warn!(code = error.code, "{}", error.what),
            OnErrors::Ignore => {}
        }
        Ok(())
    }
}
