//! Runs the blocking writer on a thread of its own, for which a stopping server does not wait.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::{ConnectorError, TopicPartition};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::{
    Abilities, Entry, Round, TableStore, TakenOffer, Traffic, TrailItem, Written, offer_id,
};
use tokio::sync::oneshot;

use super::errors::{Result, interrupted};
use super::lake::Positions;
use super::writer::Writer;
use crate::settings::Settings;

/// The minimum time between two checks of the target.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a check, as a multiple of its duration. A check reads every table's description.
const CHECK_PAUSE_FACTOR: u32 = 10;

type Job = Box<dyn FnOnce(&mut Writer) + Send>;

/// The handle of the writer's thread. Dropping it ends the thread after its current job.
pub(crate) struct LakeDestination {
    jobs: mpsc::Sender<Job>,
    partition: TopicPartition,
    connector: String,
    is_history: bool,
    commit_interval: Duration,
    last_check_at: Instant,
    /// The duration of the latest check.
    last_check_duration: Duration,
    /// Whether a source waits for the commit of its direct copy.
    has_loaded: bool,
}

impl LakeDestination {
    pub(super) fn start(
        mut writer: Writer,
        partition: TopicPartition,
        settings: &Settings,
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
            connector: settings.connector.clone(),
            is_history: settings.is_history,
            commit_interval: settings.interval,
            last_check_at: Instant::now(),
            last_check_duration: Duration::ZERO,
            has_loaded: false,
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

    fn positions(&self, round: &Round) -> Positions {
        let head = round.checkpoints()[&self.partition].clone();
        Positions { head, behind: round.tables_behind(), held: round.held_tables() }
    }

    /// Loads the table that a written entry announces, or leaves it to the trail.
    async fn copy_directly(&mut self, entry: &Entry<TrailItem>, is_open: bool) -> Result<()> {
        let offer = match TakenOffer::of(entry, &self.connector) {
            TakenOffer::Open(offer) if is_open || !entry.is_boundary => TakenOffer::Closed(
                offer.decline("the sink is within a source transaction".to_owned()),
            ),
            offer => offer,
        };

        // The writer's thread outlives this call, and must then stop waiting for rows.
        let (_waiting, cancellation) = oneshot::channel();
        let entry = entry.clone();
        self.has_loaded =
            self.run(move |writer| writer.copy_directly(&entry, offer, cancellation)).await?;
        Ok(())
    }
}

#[async_trait]
impl TableStore for LakeDestination {
    type Item = TrailItem;

    fn abilities(&self) -> Abilities {
        // Each table commits by itself.
        Abilities { keeps_current_rows: !self.is_history, keeps_transactions: false }
    }

    /// Gives a direct copy a batch of its own, so that its commit follows at once.
    async fn prepare(
        &mut self,
        batch: &mut [Entry<TrailItem>],
        _round: &mut Round,
    ) -> Result<usize> {
        let first_offer = batch.iter().position(|entry| offer_id(&entry.record).is_some());
        Ok(first_offer.map_or(batch.len(), |at| at.max(1)))
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<TrailItem>>,
        round: &mut Round,
    ) -> Result<Written> {
        let entries = std::mem::take(batch);
        let outcome = self.run(|writer| writer.write(entries)).await?;
        *batch = outcome.entries;
        if outcome.has_snapshot_end {
            round.allow_early_commit();
        }

        if let [entry] = &batch[..]
            && matches!(outcome.written, Written::All)
            && offer_id(&entry.record).is_some()
        {
            self.copy_directly(entry, round.is_open()).await?;
        }
        Ok(outcome.written)
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        let positions = self.positions(round);
        let omissions = round.omissions();
        self.has_loaded = false;
        self.run(move |writer| writer.commit(positions, omissions)).await
    }

    async fn note_gap(&mut self, table: &str, round: &mut Round) -> Result<()> {
        let table = table.to_owned();
        let behind = round.tables_behind();
        self.run(move |writer| {
            writer.note_gap(&table, behind);
            Ok(())
        })
        .await
    }

    async fn probe(
        &mut self,
        table: &str,
        entry: Option<&Entry<TrailItem>>,
    ) -> Result<Option<ConnectorError>> {
        let table = table.to_owned();
        let entry = entry.cloned();
        self.run(move |writer| Ok(writer.probe(&table, entry.as_ref()))).await
    }

    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>> {
        self.run(|writer| Ok(writer.wanted_reads())).await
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
        // The round has passed the announcing record only now.
        if self.has_loaded {
            round.commit(self).await?;
            // The offsets that end the source's snapshot should not wait for the interval either.
            round.allow_early_commit();
            return Ok(());
        }

        let positions = self.positions(round);
        if positions.head.next_offset.is_some()
            && !round.is_open()
            && self.run(move |writer| Ok(writer.needs_commit(&positions))).await?
        {
            let has_records = !round.changed().is_empty();
            round.note_change();
            round.allow_early_commit();

            // The writer has been idle already, so it need not wait for records once more.
            if traffic == Traffic::CaughtUp && !has_records {
                round.commit(self).await?;
                self.maintain().await?;
            }
        }

        let pause = CHECK_INTERVAL.max(self.last_check_duration * CHECK_PAUSE_FACTOR);
        if self.last_check_at.elapsed() < self.commit_interval.max(pause) {
            return Ok(());
        }

        let began = Instant::now();
        let positions = self.positions(round);
        if self.run(move |writer| writer.check(&positions, traffic == Traffic::CaughtUp)).await? {
            round.note_change();
        }

        self.last_check_at = Instant::now();
        self.last_check_duration = began.elapsed();
        if round.changed().is_empty() { self.maintain().await } else { Ok(()) }
    }
}
