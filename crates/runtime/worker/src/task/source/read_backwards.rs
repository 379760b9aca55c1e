//! Reads a partition's records newest first. Kafka fetches only forwards, so the module fetches
//! successively older and larger offset ranges.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use highwater_connector::{ConnectorError, ErrorKind};
use highwater_kafka_client::{OffsetSpec, ReadRecord, Reader};

use crate::storage::log_error;

/// Number of offsets in the first range that is fetched from the end of the partition.
const FIRST_WINDOW: i64 = 16;

/// Maximum bytes per fetch.
const FETCH_BYTES: u32 = 1 << 20;

/// Maximum number of fetches held in memory at once.
const MAX_HELD_FETCHES: usize = 8;

/// Passes a partition's committed records to `take`, newest first, until `take` returns
/// `ControlFlow::Break`.
///
/// # Errors
/// Fails if the log cannot be read.
pub(crate) async fn read_backwards(
    reader: &Reader,
    topic: &str,
    partition: i32,
    take: &mut (dyn FnMut(ReadRecord) -> ControlFlow<()> + Send),
) -> Result<(), ConnectorError> {
    let partition = PartitionReader { reader, topic, partition };
    let start = partition.list_offset(OffsetSpec::Earliest).await?;
    let mut end = partition.list_offset(OffsetSpec::Latest).await?;
    let mut width = FIRST_WINDOW;
    while start < end {
        let from = start.max(end.saturating_sub(width));
        let fetches = partition.window(from..end).await?;
        // A full window may have dropped its oldest fetches. The next window covers them.
        let covered = match fetches.front().and_then(|fetch| fetch.first()) {
            Some(oldest) if fetches.len() == MAX_HELD_FETCHES => oldest.offset,
            _ => from,
        };
        let has_room = fetches.len() <= MAX_HELD_FETCHES / 2;
        width = (end - covered).saturating_mul(if has_room { 2 } else { 1 });
        if fetches.into_iter().flatten().rev().try_for_each(&mut *take).is_break() {
            break;
        }
        end = covered;
    }
    Ok(())
}

struct PartitionReader<'a> {
    reader: &'a Reader,
    topic: &'a str,
    partition: i32,
}

impl PartitionReader<'_> {
    async fn list_offset(&self, spec: OffsetSpec) -> Result<i64, ConnectorError> {
        let listed = self.reader.list_offset(self.topic, self.partition, spec).await;
        let listed = listed.map_err(|error| log_error(&error))?;
        listed.map(|listed| listed.offset).ok_or_else(|| self.unavailable())
    }

    /// Fetches the records in `range`, and returns one list for each non-empty fetch, oldest first.
    /// Keeps only the newest [`MAX_HELD_FETCHES`] lists.
    async fn window(&self, range: Range<i64>) -> Result<VecDeque<Vec<ReadRecord>>, ConnectorError> {
        let mut fetches = VecDeque::new();
        let mut offset = range.start;
        while offset < range.end {
            let fetched = self.reader.fetch(self.topic, self.partition, offset, FETCH_BYTES).await;
            let mut fetched = match fetched {
                Ok(fetched) => fetched,
                // Retention may have deleted the records in the meantime.
                Err(error) => match self.list_offset(OffsetSpec::Earliest).await {
                    Ok(start) if start > offset => {
                        offset = start;
                        continue;
                    }
                    _ => return Err(log_error(&error)),
                },
            };
            if fetched.next_offset <= offset {
                // A broker that has just restarted may briefly show a shorter log.
                if fetched.watermarks.last_stable < range.end {
                    return Err(self.unavailable());
                }
                break;
            }

            offset = fetched.next_offset;
            fetched.records.retain(|record| range.contains(&record.offset));
            if !fetched.records.is_empty() {
                if fetches.len() == MAX_HELD_FETCHES {
                    fetches.pop_front();
                }
                fetches.push_back(fetched.records);
            }
        }
        Ok(fetches)
    }

    fn unavailable(&self) -> ConnectorError {
        let what = format!("the end of {}-{} cannot be read yet", self.topic, self.partition);
        ConnectorError::again("LOG_SILENT", ErrorKind::Log, what)
    }
}
