//! Sends formatted records to one client. It combines the shared records into WebSocket messages
//! and adds this client's own records, such as heartbeats.
//!
//! A message is sent when no more records are available, when it is full, or when its first record
//! has waited for `Limits::linger` (rule S4 in `internals/invariants.md`). A single record is
//! therefore sent immediately, messages grow with the load, and no record waits long.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::TableDescription;
use metrics::{Counter, counter};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::frame_writer::FrameWriter;
use super::heartbeat::{self, Heartbeats};
use super::message::Message;
use super::metadata;
use crate::fanout::chunk::{Chunk, ReadState};
use crate::fanout::group::PendingChunk;
use crate::format::batch::{Piece, Run};
use crate::format::close_reason::CloseReason;
use crate::format::gap::Gap;
use crate::session::Session;

/// The loop that sends records to one client. It prepares the next chunk of formatted records while
/// the current chunk is being sent.
pub(crate) struct SendLoop<'a> {
    session: &'a Session,
    writer: &'a FrameWriter,
    message: Message,
    heartbeats: Option<Heartbeats>,
    /// The version of each table that was last described to the client, and its revision. Versions
    /// start again after a rename in the source, which a shape can hide.
    described: HashMap<String, (u32, u32)>,
    records: Counter,
    bytes: Counter,
}

impl<'a> SendLoop<'a> {
    pub(crate) fn new(session: &'a Session, writer: &'a FrameWriter) -> Self {
        let stream = &session.context.stream;
        Self {
            session,
            writer,
            message: Message::default(),
            heartbeats: session
                .request
                .heartbeat
                .map(|every| Heartbeats::new(every, session.start.end)),
            described: HashMap::new(),
            records: counter!("highwater_stream_records_total", "stream" => stream.clone()),
            bytes: counter!("highwater_stream_bytes_total", "stream" => stream.clone()),
        }
    }

    pub(crate) async fn run(mut self) -> CloseReason {
        let Err(reason) = self.send_all().await;
        self.flush().await.err().unwrap_or(reason)
    }

    async fn send_all(&mut self) -> Result<!, CloseReason> {
        let Session { group, context, start, admission, .. } = self.session;
        let mut pending = group.next(&self.session.reading().await?);
        admission.stream.note_start(&admission.status, start.begin.offset);
        *admission.status.watermarks.lock() = Some(pending.from.cursor.watermarks());
        self.add_metadata(metadata::preamble(context, &start.begin)).await?;
        for gap in [start.gap, start.lacks_grant.then_some(Gap::Withdrawn)] {
            self.add_metadata(gap.map(|gap| gap.record(&context.encoding))).await?;
        }
        loop {
            let chunk = self.wait_for(pending).await?;
            // Start building the next chunk before this one is sent.
            let next = chunk.next.as_ref().map(|next| group.next(next));
            self.send(&chunk).await?;
            pending = next.map_err(CloseReason::clone)?;
        }
    }

    /// Returns the deadline for sending the current message, or `None` if it is empty.
    fn deadline(&self) -> Option<Instant> {
        Some(self.message.since? + self.session.service.config.limits.linger)
    }

    /// Waits for the next chunk of formatted records. While waiting, sends the partly filled
    /// message when its deadline passes, and sends heartbeats at their interval.
    async fn wait_for(&mut self, pending: Arc<PendingChunk>) -> Result<Arc<Chunk>, CloseReason> {
        let cursor = &pending.from.cursor;
        self.session.admission.status.progress.lock().reach(cursor.next(), cursor.is_drained());
        let chunk = loop {
            self.add_heartbeat_if_due(&pending.from).await?;
            if cursor.is_drained() || self.deadline().is_some_and(|over| over <= Instant::now()) {
                self.flush().await?;
            }
            let Some(due) = self.deadline().or(self.heartbeats.as_ref().map(Heartbeats::due))
            else {
                break pending.chunk.clone().await;
            };
            if let Ok(chunk) = timeout_at(due, pending.chunk.clone()).await {
                break chunk;
            }
        };
        chunk.ok_or_else(CloseReason::shutdown)
    }

    /// Adds a `HEARTBEAT` or `CAUGHT_UP` record to the current message, if it is time to send one.
    async fn add_heartbeat_if_due(&mut self, reading: &ReadState) -> Result<(), CloseReason> {
        let Some(heartbeats) = &mut self.heartbeats else { return Ok(()) };
        let watermarks = heartbeats.watermarks(*reading.cursor.watermarks().borrow());
        let Some(op_type) = heartbeats.take(watermarks.last_stable <= reading.cursor.next()) else {
            return Ok(());
        };

        // Flush first, so that no record waits for the status query.
        self.flush().await?;
        let Session { group, service, context, .. } = self.session;
        let status = group
            .log_status
            .get(&*service.log, &service.config.writer_of, context, watermarks)
            .await;
        let mut record = heartbeat::record(op_type, reading, watermarks, &status);
        if let Some(baselines) = service.config.baselines.as_ref()
            && status.capture.is_object()
        {
            let stale =
                Box::pin(service.stale_tables.get(&context.source, baselines, &service.schemas))
                    .await;
            Box::pin(heartbeat::add_stale_tables(&mut record, self.session, &stale)).await;
        }
        self.add_metadata([record]).await
    }

    async fn send(&mut self, chunk: &Chunk) -> Result<(), CloseReason> {
        if chunk.suppressed > 0 {
            self.session.admission.status.progress.lock().suppressed += chunk.suppressed;
            counter!("highwater_stream_suppressed_total", "stream" => self.session.context.stream.clone())
                .increment(chunk.suppressed);
        }
        for piece in &chunk.pieces {
            match piece {
                Piece::Run(run) => self.add(run).await?,
                Piece::Table(table) => self.describe(table).await?,
            }
        }
        Ok(())
    }

    async fn describe(&mut self, table: &TableDescription) -> Result<(), CloseReason> {
        let version = (table.version, table.identity.revision);
        if self.described.get(&table.table) == Some(&version) {
            return Ok(());
        }
        self.described.insert(table.table.clone(), version);
        self.add_metadata(metadata::table(&self.session.context, table)).await
    }

    /// Adds metadata records to the current message.
    async fn add_metadata(
        &mut self,
        records: impl IntoIterator<Item = Value>,
    ) -> Result<(), CloseReason> {
        for record in records {
            if let Some(run) = self.session.context.run_of(&record) {
                self.add(&run).await?;
            }
        }
        Ok(())
    }

    /// Adds a group of records to the current WebSocket message, and sends the message when it is
    /// full.
    ///
    /// A message exceeds `bufferSize` only if a single record does. This matters because some
    /// clients reject messages larger than the default `bufferSize`.
    async fn add(&mut self, run: &Run) -> Result<(), CloseReason> {
        let buffer_size = self.session.admission.stream.resource.buffer_size;
        if self.message.bytes + run.text.len() as u64 > buffer_size {
            self.flush().await?;
        }
        self.message.add(run);
        if self.message.bytes >= buffer_size { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<(), CloseReason> {
        let Message { parts, bytes, records, last, .. } = std::mem::take(&mut self.message);
        if records == 0 {
            return Ok(());
        }

        self.writer.send(parts).await?;
        // Only data counts as a sign of life: network buffers can absorb heartbeats for hours
        // without a reader.
        if last.is_some() {
            self.writer.mark_alive();
        }

        self.records.increment(records);
        self.bytes.increment(bytes);
        let mut progress = self.session.admission.status.progress.lock();
        progress.records += records;
        progress.bytes += bytes;
        progress.last_sent = last.or(progress.last_sent);
        Ok(())
    }
}
