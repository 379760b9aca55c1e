//! `highwater topic read`: prints records, one per line.

use futures_util::FutureExt;
use futures_util::future::select_all;
use highwater_kafka_client::{OffsetSpec, Watermarks};
use highwater_pipeline_traits::cluster::{Cluster, offset_spec};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_reports::record_text;
use tokio::sync::watch;

use crate::cli::args::TopicRead;
use crate::output::{self, Output};

/// Maximum size of one fetch, in bytes.
const MAX_FETCH_BYTES: u32 = 1 << 20;

/// The read position in one partition.
struct ReadPosition {
    partition: i32,
    next: i64,
}

/// A printer of records that stops at the requested count.
struct Printer<'a> {
    cluster: &'a Cluster,
    output: Output,
    topic: &'a str,
    remaining: Option<u64>,
}

pub(crate) async fn run(
    cluster: &Cluster,
    output: Output,
    read: &TopicRead,
) -> Result<(), CommandError> {
    let mut positions = start_positions(cluster, read).await?;
    let mut printer = Printer { cluster, output, topic: &read.topic, remaining: read.max };
    for position in &mut positions {
        let end =
            look_up_offset(cluster, &read.topic, position.partition, OffsetSpec::Latest).await?;
        printer.print_to(position, end.unwrap_or(position.next)).await?;
    }
    if read.follow { printer.follow(positions).await } else { Ok(()) }
}

/// Returns the starting offset of each requested partition.
async fn start_positions(
    cluster: &Cluster,
    read: &TopicRead,
) -> Result<Vec<ReadPosition>, CommandError> {
    let partitions = cluster.partitions(&read.topic).await?;
    let mut wanted: Vec<i32> = partitions.iter().map(|partition| partition.index).collect();
    if let Some(partition) = read.partition {
        wanted.retain(|index| *index == partition);
    }
    if wanted.is_empty() {
        let what = format!("topic {} has {} partitions", read.topic, partitions.len());
        return Err(CommandError::unchanged(Exit::NotFound, "PARTITION_NOT_FOUND", what)
            .remedy(format!("highwater topic show {} lists them", read.topic)));
    }

    if read.offset.is_some() && wanted.len() > 1 {
        let what = format!("--offset {} needs --partition", read.offset.unwrap_or_default());
        return Err(CommandError::usage(format!(
            "{what}: the topic has {} partitions",
            wanted.len()
        ))
        .remedy("add --partition N"));
    }

    let spec = offset_spec("--begin", &read.begin)?;
    let mut positions = Vec::with_capacity(wanted.len());
    for partition in wanted {
        let next = match read.offset {
            Some(offset) => offset,
            None => match look_up_offset(cluster, &read.topic, partition, spec).await? {
                Some(offset) => offset,
                // No record is that recent, so begin at the end of the partition.
                None => {
                    let latest =
                        look_up_offset(cluster, &read.topic, partition, OffsetSpec::Latest).await?;
                    latest.unwrap_or(0)
                }
            },
        };
        positions.push(ReadPosition { partition, next });
    }
    Ok(positions)
}

async fn look_up_offset(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
    spec: OffsetSpec,
) -> Result<Option<i64>, CommandError> {
    let found = cluster.reader.list_offset(topic, partition, spec).await;
    Ok(found?.map(|found| found.offset))
}

impl Printer<'_> {
    fn has_enough(&self) -> bool {
        self.remaining == Some(0)
    }

    /// Prints a partition's records up to, but not including, offset `end`.
    async fn print_to(
        &mut self,
        position: &mut ReadPosition,
        end: i64,
    ) -> Result<(), CommandError> {
        // If the start offset is past the end, fetch it once so that the broker reports the error.
        let is_past_end = position.next > end;
        while !self.has_enough() && (position.next < end || is_past_end) {
            let ReadPosition { partition, next } = *position;
            let fetched =
                self.cluster.reader.fetch(self.topic, partition, next, MAX_FETCH_BYTES).await?;
            if fetched.next_offset <= next {
                return Ok(());
            }

            position.next = fetched.next_offset;
            for record in &fetched.records {
                if self.has_enough() {
                    return Ok(());
                }
                match self.output {
                    Output::Json => output::line(
                        &record_text::object(self.topic, partition, record).to_string(),
                    )?,
                    Output::Text => {
                        output::line_truncated(record_text::line(self.topic, partition, record))?
                    }
                }
                self.remaining = self.remaining.map(|remaining| remaining - 1);
            }
        }
        Ok(())
    }

    /// Prints new records as they arrive.
    async fn follow(mut self, mut positions: Vec<ReadPosition>) -> Result<(), CommandError> {
        let mut watermarks: Vec<watch::Receiver<Watermarks>> = Vec::with_capacity(positions.len());
        for position in &positions {
            let watched = self.cluster.reader.watch(self.topic, position.partition).await;
            watermarks.push(watched?);
        }

        while !self.has_enough() {
            for (position, watermarks) in positions.iter_mut().zip(&mut watermarks) {
                let end = watermarks.borrow_and_update().last_stable;
                if position.next < end {
                    self.print_to(position, end).await?;
                }
            }
            let changes = watermarks.iter_mut().map(|watermarks| watermarks.changed().boxed());
            let (changed, ..) = select_all(changes).await;
            if changed.is_err() {
                let what = format!("topic {} was deleted while it was being read", self.topic);
                return Err(CommandError::new(Exit::NotFound, "TOPIC_NOT_FOUND", what));
            }
        }
        Ok(())
    }
}
