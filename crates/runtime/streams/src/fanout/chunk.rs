//! Fetches records and formats them as a chunk of JSON output. All connections at the same read
//! position can send the same chunk.

use std::sync::Arc;

use highwater_kafka_client::ReadRecord;
use tokio::time::{Instant, timeout_at};

use crate::format::batch::{Batch, Piece};
use crate::format::close_reason::CloseReason;
use crate::format::gap::Gap;
use crate::pipeline::processor::{Outcome, Processor, RequiredTable};
use crate::pipeline::transaction::{TransactionExtent, Transactions};
use crate::resource::qos::OnGone;
use crate::source::cursor::{Cursor, Interruption};
use crate::source::overlap;
use crate::source::schema_cache::{SchemaCache, SchemaTopic};

/// Maximum size in bytes of the JSON that is formatted in one step (a chunk). The fetch size is not
/// a sufficient limit, because formatting can make records much larger.
const MAX_CHUNK_BYTES: usize = 4 << 20;

/// The formatted records of one fetch, shared by all connections at the same position.
pub(crate) struct Chunk {
    pub(crate) pieces: Vec<Piece>,
    pub(crate) bytes: usize,
    /// The number of duplicate records that were left out of this chunk.
    pub(crate) suppressed: u64,
    /// The state from which the next chunk is read, or the reason to close the connection. The
    /// chunk's records are valid and are sent in both cases.
    pub(crate) next: Result<Arc<ReadState>, CloseReason>,
}

/// The read position and processing state from which the next chunk of formatted records is
/// produced.
#[derive(Clone)]
pub(crate) struct ReadState {
    pub(crate) cursor: Cursor,
    pub(crate) processor: Processor,
    pub(crate) on_gone: OnGone,
    /// The token (`pos`) with which a client can resume from this state. `None` if resuming here
    /// would not be safe.
    pub(crate) pos: Option<String>,
    pub(crate) schemas: Arc<SchemaCache>,
    /// The most recently used schema topic, which stores table descriptions, paired with the name
    /// of the source server that it belongs to.
    pub(crate) tables: Option<(String, Arc<SchemaTopic>)>,
}

impl ReadState {
    /// Returns true if reading from this state and from `other` yields the same formatted records.
    /// Both states must belong to the same `FanoutGroup`.
    pub(crate) fn is_equivalent_to(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || (self.cursor.is_equivalent_to(&other.cursor)
                && self.pos == other.pos
                && self.processor.is_equivalent_to(&other.processor))
    }

    /// Waits for records and formats them as a chunk.
    ///
    /// The callback `end` can shorten the chunk. It receives the offset at which the fetched
    /// records end, and returns the offset at which the chunk should end.
    pub(crate) async fn read(mut self, end: impl FnOnce(i64) -> i64) -> Chunk {
        let mut batch = self.processor.begin_batch();
        let mut suppressed = 0;
        let read = match self.cursor.read().await {
            Ok(records) => {
                let end = end(self.cursor.next());
                self.process_records(&records, end, &mut batch, &mut suppressed).await
            }
            Err(interruption) => self.interrupted(interruption, &mut batch).await,
        };
        let bytes = batch.bytes();
        let next = read.map(|()| Arc::new(self));
        Chunk { pieces: batch.into_pieces(), bytes, suppressed, next }
    }

    /// Processes `records` until the offset `end` or the chunk's size limit is reached, but at least
    /// one. The cursor is moved back to the first record that was not processed.
    async fn process_records(
        &mut self,
        records: &[ReadRecord],
        end: i64,
        batch: &mut Batch,
        suppressed: &mut u64,
    ) -> Result<(), CloseReason> {
        let mut rest = records;
        let mut last = None;
        while let [record, later @ ..] = rest {
            if last.is_some() && (record.offset >= end || batch.bytes() >= MAX_CHUNK_BYTES) {
                break;
            }

            // A `Needs…` outcome leaves the record in `rest`, so it is passed again after the load.
            match self.processor.process(record, batch)? {
                Outcome::NeedsTable(needed) => self.describe(&needed, batch).await?,
                Outcome::NeedsAliases(missing) => {
                    self.processor.context().load_aliases(&missing).await?
                }
                Outcome::NeedsOverlap(from) => self.read_back(record.offset, from).await?,
                Outcome::NeedsEnd(mut extent) => {
                    self.extend(&mut extent, later).await?;
                    // Send the records before this transaction now, instead of waiting for its end.
                    if extent.is_open() && last.is_some() {
                        break;
                    }
                    self.read_ahead(extent).await?;
                }
                outcome => {
                    *suppressed += u64::from(outcome == Outcome::Suppressed);
                    rest = later;
                    last = Some(record);
                }
            }
        }

        let Some(last) = last else { return Ok(()) };
        self.pos = self.processor.pos_after(last);
        if let Some(next) = rest.first() {
            self.cursor.go_back(last, next.offset);
        }
        Ok(())
    }

    /// Searches `records` for the end of the transaction that `extent` tracks.
    ///
    /// Filter rules also match the names that tables and columns had before a rename, so those
    /// names are loaded as needed.
    async fn extend(
        &self,
        extent: &mut TransactionExtent,
        records: &[ReadRecord],
    ) -> Result<(), CloseReason> {
        while let Some(missing) = self.processor.extend(extent, records)? {
            self.processor.context().load_aliases(&missing).await?;
        }
        Ok(())
    }

    /// Gives the processor the records before `offset` that were committed at time `from` or later.
    async fn read_back(&mut self, offset: i64, from: i64) -> Result<(), CloseReason> {
        let Cursor { log, source, limits, .. } = &self.cursor;
        let overlap = overlap::read_back(log.as_ref(), source, (offset, from), limits.look_back);
        self.processor.set_overlap(overlap.await?);
        Ok(())
    }

    /// Reads ahead in the topic to find the end of the transaction that `extent` tracks. Gives up
    /// if the transaction's next record does not arrive within `transaction_wait`.
    async fn read_ahead(&mut self, mut extent: TransactionExtent) -> Result<(), CloseReason> {
        let mut ahead = self.cursor.clone();
        let timeout = ahead.limits.transaction_wait;
        let mut deadline = Instant::now() + timeout;
        // Records that are already in the log are read regardless of the timeout.
        let stable_at_start = ahead.watermarks().borrow().last_stable;

        while extent.is_open() {
            let reached = extent.reached();
            match timeout_at(deadline, ahead.read()).await {
                Ok(Ok(records)) => self.extend(&mut extent, &records).await?,
                // The main cursor will reach the gap too, and will report it.
                Err(_) | Ok(Err(Interruption::Purged { .. })) => break,
                Ok(Err(interruption)) => {
                    return Err(CloseReason::interrupted(&ahead, interruption));
                }
            }
            if extent.reached() > reached || ahead.next() < stable_at_start {
                deadline = Instant::now() + timeout;
            }
        }
        self.processor.set_extent(extent);
        Ok(())
    }

    /// Handles an interrupted read. If retention deleted the next records and the `onGone` option
    /// allows it, reading continues after the gap. Otherwise returns the reason to close the
    /// connection.
    async fn interrupted(
        &mut self,
        interruption: Interruption,
        batch: &mut Batch,
    ) -> Result<(), CloseReason> {
        let until = match interruption {
            Interruption::Purged { log_start } if self.on_gone != OnGone::Fail => log_start,
            other => return Err(CloseReason::interrupted(&self.cursor, other)),
        };

        // The create that a held delete waits for may be among the deleted records.
        while let Some(needed) = self.processor.release_held(batch)? {
            self.describe(&needed, batch).await?;
        }

        batch.add(
            &Gap::Purged { after: self.cursor.next() - 1, until }.record(self.processor.encoding()),
        );
        self.processor.start_midstream(Transactions::default());
        self.cursor.skip_to(until);
        // A client that stored the old `pos` again would wrongly consider the gap handled.
        self.pos = None;
        Ok(())
    }

    async fn describe(
        &mut self,
        needed: &RequiredTable,
        batch: &mut Batch,
    ) -> Result<(), CloseReason> {
        let RequiredTable { key, server } = needed;
        let tables = self.tables(server).await?;
        let table = tables.get(key, self.cursor.limits.table_wait).await;
        let table = table
            .ok_or_else(|| CloseReason::undescribed(&key.table, key.version, tables.topic()))?;
        self.processor.describe(&table, batch);
        Ok(())
    }

    async fn tables(&mut self, server: &str) -> Result<Arc<SchemaTopic>, CloseReason> {
        if let Some((_, tables)) = self.tables.as_ref().filter(|(name, _)| name == server) {
            return Ok(tables.clone());
        }
        let found = self.schemas.of_server(server).await?;
        self.tables = Some((server.to_owned(), found.clone()));
        Ok(found)
    }
}
