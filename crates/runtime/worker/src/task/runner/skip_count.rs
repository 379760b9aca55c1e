//! Stores the number of records that a task has skipped, so that it outlasts a restart.

use std::time::Duration;

use highwater_kafka_client::KafkaError;
use tokio::time::{sleep, timeout};

use crate::plan::TaskPlan;
use crate::task::shared::Shared;
use crate::telemetry::TaskMetrics;

/// The minimum time between two writes, so that a run of bad records causes few.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The stored count of one task, during one run.
pub(super) struct StoredSkips<'a> {
    shared: &'a Shared,
    meter: &'a TaskMetrics,
    connector: String,
    task: u32,
    /// The value of the meter's own count at the last write.
    written: u64,
}

impl<'a> StoredSkips<'a> {
    pub(super) fn new(plan: &TaskPlan, shared: &'a Shared, meter: &'a TaskMetrics) -> Self {
        let (connector, task) = match plan {
            TaskPlan::Source(source) => (source.name.clone(), source.task),
            TaskPlan::Sink(sink) => (sink.name.clone(), sink.task),
        };
        Self { shared, meter, connector, task, written: 0 }
    }

    /// Keeps the count stored until `run` ends. A failure to do so never stops the task.
    pub(super) async fn during<T>(mut self, run: impl Future<Output = T>) -> T {
        let ended = tokio::select! {
            ended = run => ended,
            never = self.follow() => match never {},
        };
        if self.meter.skipped.get() > self.written
            && !matches!(timeout(LAST_WRITE_TIMEOUT, self.update()).await, Ok(Ok(())))
        {
            tracing::warn!("the number of skipped records could not be stored");
        }
        ended
    }

    async fn follow(&mut self) -> ! {
        loop {
            if self.update().await.is_ok() {
                tokio::join!(self.meter.skipped.grown.notified(), sleep(WRITE_PAUSE));
            } else {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn update(&mut self) -> Result<(), KafkaError> {
        let Shared { offsets, journal, .. } = self.shared;
        if self.meter.skipped.earlier.get().is_none() {
            let earlier = Box::pin(offsets.skip_count(&self.connector, self.task)).await?;
            self.meter.skipped.earlier.get_or_init(|| earlier);
        }
        let count = self.meter.skipped.get();
        if count > self.written {
            let record =
                offsets.skip_count_record(&self.connector, self.task, self.meter.skipped.total());
            Box::pin(journal.write(vec![record])).await?;
            self.written = count;
        }
        Ok(())
    }
}
