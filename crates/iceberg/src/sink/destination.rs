//! Runs the blocking writer on a thread of its own, for which a stopping server does not wait.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::{ConnectorError, TopicPartition};
use highwater_destination::{Destination, Entry, Round, Traffic, Written};
use tokio::sync::oneshot;

use super::errors::{Result, interrupted};
use super::reader::Item;
use super::writer::Writer;

/// The minimum time between two checks of the target.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a check, as a multiple of its duration. A check reads every table's description.
const CHECK_PAUSE_FACTOR: u32 = 10;

type Job = Box<dyn FnOnce(&mut Writer) + Send>;

/// The handle of the writer's thread. Dropping it ends the thread after its current job.
pub(crate) struct LakeDestination {
    jobs: mpsc::Sender<Job>,
    partition: TopicPartition,
    commit_interval: Duration,
    checked: Instant,
    /// The duration of the latest check.
    check_cost: Duration,
}

impl LakeDestination {
    pub(super) fn start(
        mut writer: Writer,
        partition: TopicPartition,
        commit_interval: Duration,
    ) -> Result<Self> {
        let (jobs, received) = mpsc::channel::<Job>();
        let span = tracing::Span::current();
        std::thread::Builder::new()
            .name("iceberg-writer".to_owned())
            .spawn(move || span.in_scope(|| received.iter().for_each(|job| job(&mut writer))))
            .map_err(|error| interrupted(format!("the writer cannot start: {error}")))?;
        Ok(Self {
            jobs,
            partition,
            commit_interval,
            checked: Instant::now(),
            check_cost: Duration::ZERO,
        })
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Writer) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (answer, answered) = oneshot::channel();
        // If the thread has panicked, the job is dropped without an answer.
        let _ = self.jobs.send(Box::new(move |writer| drop(answer.send(work(writer)))));
        answered.await.map_err(|_| interrupted("the writer ended unexpectedly"))?
    }
}

#[async_trait]
impl Destination for LakeDestination {
    type Item = Item;

    async fn write(&mut self, batch: &mut Vec<Entry<Item>>, round: &mut Round) -> Result<Written> {
        let entries = std::mem::take(batch);
        let outcome = self.run(|writer| writer.write(entries)).await?;
        *batch = outcome.entries;
        if outcome.has_snapshot_end {
            round.allow_early_commit();
        }
        Ok(outcome.written)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        let applied = round.checkpoints()[&self.partition].clone();
        let omissions = round.omissions();
        self.run(move |writer| writer.commit(&applied, omissions)).await
    }

    async fn fail(&mut self, error: ConnectorError) -> ConnectorError {
        let cause = error.clone();
        let _ = self
            .run(move |writer| {
                writer.fail(&cause);
                Ok(())
            })
            .await;
        error
    }

    async fn maintain(&mut self) -> Result<()> {
        self.run(Writer::maintain).await
    }

    async fn check(&mut self, round: &mut Round, traffic: Traffic) -> Result<()> {
        if let Some(next_offset) = round.checkpoints()[&self.partition].next_offset
            && !round.is_open()
            && self.run(move |writer| writer.has_news(next_offset)).await?
        {
            round.note_change();
            round.allow_early_commit();
        }

        let pause = CHECK_INTERVAL.max(self.check_cost * CHECK_PAUSE_FACTOR);
        if self.checked.elapsed() < self.commit_interval.max(pause) {
            return Ok(());
        }

        let began = Instant::now();
        let applied = round.checkpoints()[&self.partition].clone();
        if self.run(move |writer| writer.check(&applied, traffic == Traffic::CaughtUp)).await? {
            round.note_change();
        }

        self.checked = Instant::now();
        self.check_cost = began.elapsed();
        if round.changed().is_empty() { self.maintain().await } else { Ok(()) }
    }
}
