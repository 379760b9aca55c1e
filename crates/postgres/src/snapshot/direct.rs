//! Sends a table's rows to a sink as `COPY` data; see [`highwater_cdc::direct`].
//!
//! Several connections read ranges of pages in the exported snapshot, into one bounded queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_cdc::direct::{
    Answer, BINARY_HEADER, BINARY_TRAILER, Column, Offer, Request, Rows, Ticket,
};
use highwater_connector::{ConnectorError, RecordPath};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Background, pages, readers};
use crate::catalog::Catalog;
use crate::catalog::rows::{Layout, Target};
use crate::error::{connection, unreadable};
use crate::schema::table_schema::Table;
use crate::settings::{Settings, SnapshotMode};

/// The size from which a direct copy is faster than the trail, which handles many tables at once.
pub(super) const MIN_BYTES: u64 = 256 << 10;

/// The time for which the source waits for a sink that makes no progress.
const SINK_TIMEOUT: Duration = Duration::from_secs(30);

/// The size of the batch that the sink writes with one statement.
const BATCH_BYTES: usize = 2 << 20;

/// Returns the reason that no table of this source can be copied directly.
pub(super) fn obstacle(settings: &Settings, catalog: &Catalog) -> Option<&'static str> {
    if settings.is_per_table {
        Some("it needs topic.routing=trail")
    } else if settings.modes.is_some() || settings.options.path != RecordPath::Direct {
        Some("value modes, converters or transforms change the records")
    } else if settings.snapshot == SnapshotMode::InitialOnly {
        Some("later readers could not request the rows under snapshot.mode=initial_only")
    } else {
        // Only the check of a record can name the row that is not in UTF-8.
        catalog.is_raw().then_some("the database has the encoding SQL_ASCII")
    }
}

/// A table that may be copied directly.
pub(super) struct Candidate {
    pub(super) target: Arc<Target>,
    pub(super) layout: Layout,
    /// The types of all columns of the table.
    pub(super) columns: Vec<Column>,
    pub(super) pages: u64,
}

/// The end of one offer.
pub(super) enum Outcome {
    Copied,
    /// The sink leaves the table out.
    Unwanted,
    /// The rows must take the trail, for this reason.
    Declined(String),
    /// The sink stopped before its commit, and may take another offer.
    Interrupted,
    /// The sink does not run in this process, or makes no progress.
    Unanswered,
}

/// An offer that is waiting for the sink, or is being copied.
pub(super) struct Transfer {
    pub(super) id: Bytes,
    pub(super) rows: Arc<AtomicU64>,
    pub(super) work: Background<Result<Outcome, ConnectorError>>,
}

impl Candidate {
    /// Returns the columns that may leave the connector, or `None` if one needs a change of its values.
    pub(super) fn offered_columns(&self, table: &Table) -> Option<Vec<Column>> {
        let delivered = table.schema.columns().iter().filter(|column| !column.is_excluded);
        let mut offered = Vec::new();
        for column in delivered {
            if column.mask.is_some() || column.conversion.is_some() {
                return None;
            }
            offered.push(self.columns.iter().find(|own| own.name == column.name)?.clone());
        }
        // Amounts in a locale with another number of decimal places are rewritten.
        table.local_money.is_empty().then_some(offered)
    }

    /// Offers the table to `sink`. The caller must write the gap record with the offer's id.
    pub(super) fn offer(
        &self,
        settings: &Arc<Settings>,
        sink: &str,
        exported: &str,
        columns: Vec<Column>,
    ) -> Transfer {
        let (answer, answered) = oneshot::channel();
        let connections = settings.snapshot_threads.clamp(2, 8);
        let source = Source {
            settings: Arc::clone(settings),
            exported: exported.to_owned(),
            target: Arc::clone(&self.target),
            offered: columns.iter().map(|column| column.name.clone()).collect(),
            ranges: Mutex::new(Box::new(pages::ranges(self.pages))),
            rows: Arc::default(),
        };
        let connections = connections.min(pages::ranges(self.pages).len());
        let ticket = Ticket::publish(sink, Offer { columns, connections, answer });
        Transfer {
            id: ticket.id().to_owned().into(),
            rows: Arc::clone(&source.rows),
            work: Background::spawn(Arc::new(source).serve(ticket, answered, connections)),
        }
    }
}

/// The state that the readers of one table share.
struct Source {
    settings: Arc<Settings>,
    exported: String,
    target: Arc<Target>,
    offered: Vec<String>,
    /// The conditions of the ranges that no reader has taken.
    ranges: Mutex<Box<dyn Iterator<Item = String> + Send>>,
    rows: Arc<AtomicU64>,
}

impl Source {
    async fn serve(
        self: Arc<Self>,
        ticket: Ticket,
        mut answered: oneshot::Receiver<Answer>,
        connections: usize,
    ) -> Result<Outcome, ConnectorError> {
        let Request { columns, is_binary, rows, outcome } = loop {
            match timeout(Duration::from_secs(1), &mut answered).await {
                Ok(Ok(Answer::Accepted(request))) => break request,
                Ok(Ok(Answer::Unwanted)) => return Ok(Outcome::Unwanted),
                Ok(Ok(Answer::Declined(reason))) => return Ok(Outcome::Declined(reason)),
                Ok(Err(_)) => return Ok(Outcome::Interrupted),
                Err(_) if ticket.idle_time() > SINK_TIMEOUT => return Ok(Outcome::Unanswered),
                Err(_) => {}
            }
        };
        if !columns.iter().all(|name| self.offered.contains(name)) {
            return Ok(Outcome::Declined("the sink needs a column that is excluded".to_owned()));
        }

        let mut readers = JoinSet::new();
        for _ in 0..connections {
            // A connection limit that the trail's one reader would meet must not stop the snapshot.
            let catalog = match Catalog::connect(&self.settings.login).await {
                Ok(catalog) => catalog,
                Err(error) if readers.is_empty() => return Ok(Outcome::Declined(error.what)),
                Err(_) => break,
            };
            let batch = Batch { data: BytesMut::new(), sender: rows.clone() };
            readers.spawn(Arc::clone(&self).read(catalog, columns.clone(), is_binary, batch));
        }

        let read = async {
            while let Some(ended) = readers.join_next().await {
                ended.map_err(|_| connection("a snapshot reader ended early"))??;
            }
            let _ = rows.send(Rows::End(self.rows.load(Ordering::Relaxed))).await;
            Ok::<_, ConnectorError>(())
        };
        tokio::select! {
            read = read => read?,
            () = rows.closed() => {}
        }
        // A session of the sink that waits for rows ends when the queue closes.
        drop((readers, rows));
        Ok(match outcome.await {
            Ok(Ok(())) => Outcome::Copied,
            Ok(Err(reason)) => Outcome::Declined(reason),
            Err(_) => Outcome::Interrupted,
        })
    }

    /// Reads ranges until none is left.
    async fn read(
        self: Arc<Self>,
        catalog: Catalog,
        columns: Vec<String>,
        is_binary: bool,
        mut batch: Batch,
    ) -> Result<(), ConnectorError> {
        let Self { settings, exported, target, .. } = &*self;
        let next = || self.ranges.lock().next();
        while let Some(range) = next() {
            let condition = readers::open(settings, &catalog, target, exported).await?;
            let copy = async {
                let condition = format!("{condition} AND {range}");
                let mut rows =
                    catalog.copy_columns(target, &columns, &condition, is_binary).await?;
                let mut has_header = is_binary;
                let mut count = 0;
                while let Some(data) = catalog.next_message(&mut rows).await? {
                    let row = match std::mem::take(&mut has_header) {
                        true => data.strip_prefix(BINARY_HEADER),
                        false => Some(&data[..]),
                    };
                    let row = row.ok_or_else(|| unreadable("COPY sent an unknown header"))?;
                    if is_binary && (row.is_empty() || row == BINARY_TRAILER) {
                        continue;
                    }
                    if batch.data.len() + row.len() > batch.data.capacity() {
                        self.rows.fetch_add(std::mem::take(&mut count), Ordering::Relaxed);
                        batch.send().await;
                        batch.data = BytesMut::with_capacity(BATCH_BYTES.max(row.len()));
                    }
                    batch.data.extend_from_slice(row);
                    count += 1;
                }
                self.rows.fetch_add(count, Ordering::Relaxed);
                catalog.end().await
            };
            pages::yielding(settings, target, copy).await?;
        }
        batch.send().await;
        Ok(())
    }
}

/// The rows that one reader has not sent yet.
struct Batch {
    data: BytesMut,
    sender: mpsc::Sender<Rows>,
}

impl Batch {
    /// Ignores a closed queue, because [`Source::serve`] then ends the readers.
    async fn send(&mut self) {
        if !self.data.is_empty() {
            let _ = self.sender.send(Rows::Batch(std::mem::take(&mut self.data).freeze())).await;
        }
    }
}
