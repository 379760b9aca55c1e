//! Encodes a table's rows for the sinks of a direct copy in the background, so that the task can
//! read the next chunk and the binary log meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_cdc::direct::Rows;
use highwater_cdc::task::Background;
use highwater_cdc::{Cell, CellEncoder, DirectReport, Invitation, UnsuitableRow};
use highwater_database::mysql::{Connection, fields};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::encoded::{DirectChunk, SelectedRow};
use crate::error::{Result, connection};
use crate::output::Table;
use crate::schema::Layout;

/// The time for which the task waits for the sinks before it turns to the binary log again.
const BRIEF_WAIT: Duration = Duration::from_millis(10);

/// The time for which stalled sinks may keep a query open, and with it the table's metadata lock.
/// It exceeds the time after which one of several sinks is left behind.
const QUERY_STALL_LIMIT: Duration = Duration::from_secs(40);

/// The next rows of a table.
pub(super) enum Portion {
    Chunk(DirectChunk),
    /// The connection on which the query for all rows has started.
    Whole(Box<Connection>),
}

/// The state of a [`Transfer`] after a brief wait.
pub(super) enum TransferState {
    /// The sinks have not answered, or are busy.
    Waiting,
    /// The sinks need the next portion.
    Ready,
    Ended(DirectReport),
}

/// The task's handle on the direct copy of one table. Dropping it interrupts the sinks.
pub(super) struct Transfer {
    requests: mpsc::Receiver<oneshot::Sender<Portion>>,
    /// The request that the task has yet to satisfy.
    request: Option<oneshot::Sender<Portion>>,
    /// The reason for which the task has abandoned the copy, so that the rows go to the trail.
    refusal: Option<String>,
    rows: Arc<AtomicU64>,
    work: Background<DirectReport>,
}

impl Transfer {
    pub(super) fn start(invitation: Invitation, table: Table, layout: Arc<Layout>) -> Self {
        let (sender, requests) = mpsc::channel(1);
        let rows = Arc::new(AtomicU64::new(0));
        let total = Arc::clone(&rows);

        let work = Background::spawn(async move {
            let (demand, fanout) = invitation.gather().await;
            let send = async move {
                let Some(demand) = demand else { return Ok(()) };
                let cells = CellEncoder::default();
                let queue = demand.rows;
                RowSender { table, layout, cells, count: 0, total, queue }.send_all(sender).await
            };

            match tokio::join!(send, fanout.run()) {
                (Err(SendFailure::NeedsTrail(reason)), report) => report.declined(reason),
                (Ok(()) | Err(SendFailure::Closed), report) => report,
            }
        });
        Self { requests, request: None, refusal: None, rows, work }
    }

    /// Returns the number of rows that were sent.
    pub(super) fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    /// Waits briefly for the sinks. It must not be called again after the end.
    pub(super) async fn wait(&mut self) -> Result<TransferState> {
        if self.request.as_ref().is_none_or(oneshot::Sender::is_closed) {
            let Ok(request) = timeout(BRIEF_WAIT, self.requests.recv()).await else {
                return Ok(TransferState::Waiting);
            };
            self.request = request;
        }
        if self.request.is_some() {
            return Ok(TransferState::Ready);
        }

        let Ok(ended) = timeout(BRIEF_WAIT, &mut self.work.0).await else {
            return Ok(TransferState::Waiting);
        };
        let report = ended.map_err(|_| connection("a direct copy ended unexpectedly"))?;
        Ok(TransferState::Ended(match self.refusal.take() {
            Some(reason) => report.declined(reason),
            None => report,
        }))
    }

    /// Satisfies the request. Returns false if the rows are no longer wanted.
    pub(super) fn supply(&mut self, portion: Portion) -> bool {
        self.request.take().is_some_and(|request| request.send(portion).is_ok())
    }

    /// Makes the sinks discard the rows. The transfer ends once they have done so.
    pub(super) fn give_up(&mut self, reason: &str) {
        self.refusal.get_or_insert_with(|| reason.to_owned());
        self.request = None;
        self.requests.close();
        while self.requests.try_recv().is_ok() {}
    }
}

/// The reason that the sinks did not get the table's last row.
enum SendFailure {
    /// The sinks or the task have left.
    Closed,
    /// The rows must take the trail, for this reason.
    NeedsTrail(String),
}

impl From<UnsuitableRow> for SendFailure {
    fn from(unsuitable: UnsuitableRow) -> Self {
        Self::NeedsTrail(unsuitable.to_string())
    }
}

/// The background's side of a [`Transfer`].
struct RowSender {
    table: Table,
    layout: Arc<Layout>,
    cells: CellEncoder,
    /// The number of rows in `cells`.
    count: u64,
    /// The number of rows that were sent.
    total: Arc<AtomicU64>,
    queue: mpsc::Sender<Rows>,
}

impl RowSender {
    async fn send_all(
        mut self,
        requests: mpsc::Sender<oneshot::Sender<Portion>>,
    ) -> Result<(), SendFailure> {
        let mut pending = Some(request_portion(&requests).await?);
        while let Some(portion) = pending.take() {
            match portion.await.map_err(|_| SendFailure::Closed)? {
                Portion::Chunk(chunk) => {
                    // The task reads the next chunk while this one is encoded.
                    if chunk.next.is_some() {
                        pending = Some(request_portion(&requests).await?);
                    }
                    self.encode_chunk(chunk).await?;
                }
                Portion::Whole(reader) => self.encode_query(*reader).await?,
            }
            self.send_batch().await?;
        }

        let end = Rows::End(self.total.load(Ordering::Relaxed));
        self.queue.send(end).await.map_err(|_| SendFailure::Closed)
    }

    async fn encode_chunk(&mut self, chunk: DirectChunk) -> Result<(), SendFailure> {
        for row in chunk.unchanged {
            self.encode(&row)?;
            if self.cells.is_full() {
                self.send_batch().await?;
            }
        }

        for row in chunk.changed {
            let image = self.table.image(&self.layout, &row, Cell::Unavailable);
            self.cells.push(&self.table.schema, image)?;
            self.count += 1;
            if self.cells.is_full() {
                self.send_batch().await?;
            }
        }
        Ok(())
    }

    /// Encodes the rows of a running query. Its transaction ends with this call.
    async fn encode_query(&mut self, mut reader: Connection) -> Result<(), SendFailure> {
        let failure = |reason: &str| SendFailure::NeedsTrail(reason.to_owned());

        while let Some(row) = reader.next_row().await.map_err(|_| failure("its query failed"))? {
            self.encode(&row)?;
            if self.cells.is_full() {
                let sent = timeout(QUERY_STALL_LIMIT, self.send_batch()).await;
                sent.map_err(|_| failure("a stalled sink would keep its query open"))??;
            }
        }
        Ok(())
    }

    #[inline]
    fn encode(&mut self, row: &Bytes) -> Result<(), UnsuitableRow> {
        let mut split = Vec::with_capacity(self.layout.definition.columns.len());
        for field in fields(row) {
            split.push(field.map_err(|_| UnsuitableRow)?);
        }

        self.count += 1;
        self.cells.push(&self.table.schema, SelectedRow { layout: &self.layout, fields: &split })
    }

    async fn send_batch(&mut self) -> Result<(), SendFailure> {
        if self.count == 0 {
            return Ok(());
        }

        let batch = Rows::Batch(self.cells.finish());
        self.queue.send(batch).await.map_err(|_| SendFailure::Closed)?;
        self.total.fetch_add(std::mem::take(&mut self.count), Ordering::Relaxed);
        Ok(())
    }
}

async fn request_portion(
    requests: &mpsc::Sender<oneshot::Sender<Portion>>,
) -> Result<oneshot::Receiver<Portion>, SendFailure> {
    let (request, portion) = oneshot::channel();
    requests.send(request).await.map_err(|_| SendFailure::Closed)?;
    Ok(portion)
}
