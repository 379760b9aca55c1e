//! Checks a sink's transforms when the sink is created or updated. The transforms must suit the
//! sink's converters, and are tried on the newest records of its topics.

use std::time::Duration;

use highwater_connector::Problem;
use highwater_kafka_client::{KafkaError, OffsetSpec};
use tokio::time::timeout;

use crate::plan::SinkPipeline;
use crate::storage::Cluster;
use crate::task::sink::log_record;

/// Timeout for trying a sink's transforms on existing records. The trial is best effort: the
/// running task finds the same problems, only later.
const TIMEOUT: Duration = Duration::from_secs(3);

const MAX_PARTITIONS: usize = 32;
const RECORDS_PER_PARTITION: i64 = 200;
const FETCH_BYTES: u32 = 256 << 10;

/// Checks that a sink's transforms suit its converters, and runs them on the newest records of
/// the sink's topics. Warnings from this trial run stay in the transforms.
///
/// # Errors
/// Fails if a transform can never work, or if it should hide a field of an existing record and
/// cannot.
pub(super) async fn check_transforms(
    cluster: &Cluster,
    sink: &SinkPipeline,
) -> Result<(), Vec<Problem>> {
    let chain = &sink.conversion.chain;
    let mut problems = chain.mismatches();
    if problems.is_empty() && !chain.is_empty() {
        drop(timeout(TIMEOUT, try_transforms(cluster, sink)).await);
        problems = chain.leaks();
    }
    if problems.is_empty() { Ok(()) } else { Err(sink.redactor.problems(problems, &sink.given)) }
}

/// Runs the transforms on the newest records. The results are dropped, because the chain itself
/// remembers each transform that could not hide a field, and `leaks` returns those.
async fn try_transforms(cluster: &Cluster, sink: &SinkPipeline) -> Result<(), KafkaError> {
    let admin = &cluster.admin;
    let reader = &cluster.reader;
    let mut partitions = sink.partitions(admin).await?;
    // Every topic gets a turn before the second partition of any.
    partitions.sort_by_key(|at| at.partition);
    for at in partitions.into_iter().take(MAX_PARTITIONS) {
        let start = reader.list_offset(&at.topic, at.partition, OffsetSpec::Earliest).await?;
        let end = reader.list_offset(&at.topic, at.partition, OffsetSpec::Latest).await?;
        let Some((start, end)) = start.zip(end) else { continue };
        let from = start.offset.max(end.offset - RECORDS_PER_PARTITION);
        for record in reader.fetch(&at.topic, at.partition, from, FETCH_BYTES).await?.records {
            if let Ok(record) = sink.conversion.read(&log_record((at.clone(), record))).await {
                drop(sink.conversion.transform(record));
            }
        }
    }
    Ok(())
}
