//! Runs a task that reads several source partitions. Each partition has its own poll loop and
//! record writer. The loops stop together and report one status.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_cdc::source::CodedWarning;
use highwater_connector::remedy::STEPS_FACT;
use highwater_connector::{ConnectorError, Fact, Retry};
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::Instant;

use super::poll_loop::RunningSource;
use super::row_skipper::SKIPPED_ROWS;
use super::startup;
use crate::plan::SourcePipeline;
use crate::status::Status;
use crate::task::shared::{Shared, StopSignal};
use crate::telemetry::TaskMetrics;

/// Time between merges of the readers' statuses.
const REPORT_PAUSE: Duration = Duration::from_millis(200);

/// The poll loops of a task that reads several source partitions, and their shared stop signal.
pub(crate) struct Readers {
    running: Vec<RunningSource>,
    stop: watch::Sender<Option<Instant>>,
    meter: Arc<TaskMetrics>,
}

impl Readers {
    /// Opens all readers. If one fails, stops the others and returns its error.
    pub(crate) async fn open(
        task: &SourcePipeline,
        shared: &Shared,
        meter: &Arc<TaskMetrics>,
    ) -> Result<Self, ConnectorError> {
        let stop = watch::Sender::new(None);
        let mut openings = Vec::new();
        for reader in &task.partition_readers {
            let used = shared.active_topics.of_task(&task.name, task.task);
            let shown = (watch::Sender::new(Status::unassigned()), Arc::clone(meter));
            openings.push(startup::open(reader, shared, used, stop.subscribe(), shown));
        }

        let mut opened = join_all(openings).await;
        if opened.iter().any(Result::is_err) {
            for running in &mut opened {
                let Ok(running) = running else { continue };
                running.task.stop().await;
            }
        }

        let running =
            opened.into_iter().map(|reader| Ok(RunningSource { is_only_reader: false, ..reader? }));
        let running = running.collect::<Result<_, ConnectorError>>()?;
        Ok(Self { running, stop, meter: Arc::clone(meter) })
    }

    /// Runs until told to stop or until one reader fails. The other readers then store what they
    /// have sent.
    ///
    /// # Errors
    /// A reader's error. One that needs operator action takes precedence.
    pub(crate) async fn run(
        self,
        mut stopped: StopSignal,
        status: &watch::Sender<Status>,
    ) -> Result<(), ConnectorError> {
        let Self { running, stop, meter } = self;
        let statuses: Vec<_> = running.iter().map(|reader| reader.status.subscribe()).collect();
        let report = || {
            status.send_modify(|status| merge_statuses(&statuses, status));
            meter.stale_tables.set(status.borrow().stale_tables.len().try_into().ok());
        };
        let stop = &stop;
        let run = |reader: RunningSource| async move {
            let ended = reader.run().await;
            // The end of one reader stops the others.
            stop.send_modify(|deadline| *deadline = deadline.or(Some(Instant::now())));
            ended.err()
        };
        let mut all = std::pin::pin!(join_all(running.into_iter().map(run)));
        let errors = loop {
            tokio::select! {
                errors = &mut all => break errors,
                Ok(()) = stopped.changed() => stop.send_modify(|it| *it = *stopped.borrow()),
                () = tokio::time::sleep(REPORT_PAUSE) => report(),
            }
        };
        report();
        let errors: Vec<_> = errors.into_iter().flatten().collect();
        let permanent = errors.iter().find(|error| error.retry == Retry::Never);
        permanent.or(errors.first()).cloned().map_or(Ok(()), Err)
    }
}

/// Merges the statuses of a task's readers into the task's status. Joins their activity sentences,
/// and the values of facts with the same name. The merged status has no source position.
fn merge_statuses(readers: &[watch::Receiver<Status>], task: &mut Status) {
    let mut sentences = Vec::new();
    let mut facts = Vec::<Fact>::new();
    task.stale_tables.clear();
    for reader in readers {
        let reader = reader.borrow();
        sentences.push(reader.activity.clone());
        for (name, value) in &reader.facts {
            match facts.iter_mut().find(|(known, _)| known == name) {
                // All readers share this counter.
                Some((SKIPPED_ROWS, count)) => count.clone_from(value),
                Some(("warnings" | CodedWarning::FACT | STEPS_FACT, lines)) => {
                    lines.extend(["\n", value])
                }
                Some((_, values)) => values.extend([", ", value]),
                None => facts.push((name, value.clone())),
            }
        }

        task.stale_tables.extend_from_slice(&reader.stale_tables);
        task.last_record = task.last_record.max(reader.last_record);
        if reader.stall.describe_stall(Timestamp::now()).is_some() {
            task.stall = reader.stall.clone();
        }
    }
    (task.activity, task.facts) = (sentences.join(". "), facts);
}
