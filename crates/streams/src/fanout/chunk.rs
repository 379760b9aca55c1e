//! A chunk is the formatted result of one fetch. It depends only on the read position, so all
//! connections at that position can send it.

use std::sync::Arc;

use highwater_kafka::ReadRecord;
use tokio::time::{Instant, timeout_at};

use crate::format::batch::{Batch, Piece};
use crate::format::close_reason::CloseReason;
use crate::format::gap::Gap;
use crate::pipeline::processor::{Outcome, Processor, RequiredTable};
use crate::pipeline::transaction::{Extent, Transactions};
use crate::resource::qos::OnGone;
use crate::source::cursor::{Cursor, Interruption};
use crate::source::overlap;
use crate::source::schema_cache::{SchemaCache, SchemaTopic};

/// Maximum size of a chunk in bytes. Records can grow considerably when they are formatted.
const LONGEST: usize = 4 << 20;

/// The formatted records of one fetch, shared by all connections at the same position.
pub(crate) struct Chunk {
    pub(crate) pieces: Vec<Piece>,
    pub(crate) bytes: usize,
    /// The number of duplicates that were suppressed.
    pub(crate) suppressed: u64,
    /// The read state after this chunk, or the reason to close. Records before an error are
    /// complete and are still sent.
    pub(crate) next: Result<Arc<ReadState>, CloseReason>,
}

/// The read state that determines the next chunk.
#[derive(Clone)]
pub(crate) struct ReadState {
    pub(crate) cursor: Cursor,
    pub(crate) processor: Processor,
    pub(crate) on_gone: OnGone,
    /// A `pos` that resumes from here, or None if this is not a safe point to store one.
    pub(crate) pos: Option<String>,
    pub(crate) schemas: Arc<SchemaCache>,
    /// The most recently used schema topic, with its server name.
    pub(crate) tables: Option<(String, Arc<SchemaTopic>)>,
}

impl ReadState {
    /// Returns true if two read states in the same fan-out group will produce the same chunks.
    pub(crate) fn stands_with(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || (self.cursor.stands_with(&other.cursor)
                && self.pos == other.pos
                && self.processor.stands_with(&other.processor))
    }

    /// Waits for records and formats them as a chunk. `end` receives the fetch's end offset and
    /// returns the offset at which the chunk should stop.
    pub(crate) async fn read(mut self, end: impl FnOnce(i64) -> i64) -> Chunk {
        let mut batch = self.processor.begin_batch();
        let mut suppressed = 0;
        let read = match self.cursor.read().await {
            Ok(records) => {
                let end = end(self.cursor.next());
                self.take_all(&records, end, &mut batch, &mut suppressed).await
            }
            Err(interruption) => self.interrupted(interruption, &mut batch).await,
        };
        let (bytes, next) = (batch.bytes(), read.map(|()| Arc::new(self)));
        Chunk { pieces: batch.into_pieces(), bytes, suppressed, next }
    }

    async fn take_all(
        &mut self,
        records: &[ReadRecord],
        end: i64,
        batch: &mut Batch,
        suppressed: &mut u64,
    ) -> Result<(), CloseReason> {
        let (mut rest, mut last) = (records, None);
        while let [record, behind @ ..] = rest {
            if last.is_some() && (record.offset >= end || batch.bytes() >= LONGEST) {
                break;
            }
            match self.processor.take(record, batch)? {
                Outcome::NeedsTable(needed) => self.describe(&needed, batch).await?,
                Outcome::NeedsAliases(missing) => {
                    self.processor.context().load_aliases(&missing).await?
                }
                Outcome::NeedsOverlap(from) => self.read_back(record.offset, from).await?,
                Outcome::NeedsEnd(mut extent) => {
                    self.extend(&mut extent, behind).await?;
                    // Send the records before this transaction now, instead of waiting for its end.
                    if extent.is_open() && last.is_some() {
                        break;
                    }
                    self.read_ahead(extent).await?;
                }
                outcome => {
                    *suppressed += u64::from(outcome == Outcome::Suppressed);
                    (rest, last) = (behind, Some(record));
                }
            }
        }
        let Some(last) = last else { return Ok(()) };
        self.pos = self.processor.pos_behind(last);
        if let Some(next) = rest.first() {
            self.cursor.go_back(last, next.offset);
        }
        Ok(())
    }

    /// Searches `records` for the end of a transaction, and loads the aliases that they need.
    async fn extend(&self, extent: &mut Extent, records: &[ReadRecord]) -> Result<(), CloseReason> {
        while let Some(missing) = self.processor.extend(extent, records)? {
            self.processor.context().load_aliases(&missing).await?;
        }
        Ok(())
    }

    async fn read_back(&mut self, offset: i64, from: i64) -> Result<(), CloseReason> {
        let Cursor { log, source, limits, .. } = &self.cursor;
        let overlap = overlap::read_back(log.as_ref(), source, (offset, from), limits.look_back);
        self.processor.recall(overlap.await?);
        Ok(())
    }

    /// Reads ahead until the transaction's end is found, or until no further record of it arrives
    /// within the timeout.
    async fn read_ahead(&mut self, mut extent: Extent) -> Result<(), CloseReason> {
        let mut ahead = self.cursor.clone();
        let patience = ahead.limits.transaction_wait;
        let mut deadline = Instant::now() + patience;
        // Records that are already in the log are read regardless of the timeout.
        let known = ahead.edges().borrow().last_stable;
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
            if extent.reached() > reached || ahead.next() < known {
                deadline = Instant::now() + patience;
            }
        }
        self.processor.learn(extent);
        Ok(())
    }

    /// Resumes after purged records if `onGone` allows it. Otherwise returns the reason to close.
    async fn interrupted(
        &mut self,
        interruption: Interruption,
        batch: &mut Batch,
    ) -> Result<(), CloseReason> {
        let until = match interruption {
            Interruption::Purged { log_start } if self.on_gone != OnGone::Fail => log_start,
            other => return Err(CloseReason::interrupted(&self.cursor, other)),
        };
        while let Some(needed) = self.processor.let_go(batch)? {
            self.describe(&needed, batch).await?;
        }
        batch.add(
            &Gap::Purged { after: self.cursor.next() - 1, until }.record(self.processor.encoding()),
        );
        self.processor.lose_track(Transactions::default());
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
