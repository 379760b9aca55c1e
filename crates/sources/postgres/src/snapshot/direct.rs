//! Sends a table's rows to sinks, as cells or as `COPY` data; see [`highwater_cdc::direct`].
//!
//! Several connections read ranges of pages in the exported snapshot, into one bounded queue. One
//! table is read at a time, but the next is announced while the sinks finish the current one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use highwater_cdc::direct::{BINARY_HEADER, BINARY_TRAILER, Column, Rows};
use highwater_cdc::{
    CellEncoder, Demand, DirectReport, DirectSinks, Invitation, RowFormat, SpareConnections,
    UnsuitableRow,
};
use highwater_connector::{ConnectorError, RecordPath};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::{Background, copy_text, pages, readers};
use crate::catalog::Catalog;
use crate::catalog::rows::{Layout, Target};
use crate::error::{connection, unreadable};
use crate::output::row::Image;
use crate::schema::table_schema::Table;
use crate::settings::{Settings, SnapshotMode};

/// The size from which a direct copy is faster than the trail, which handles many tables at once.
pub(super) const MIN_BYTES: u64 = 256 << 10;

/// The size of the batch of `COPY` data that the sink writes with one statement.
const COPY_BATCH_BYTES: usize = 2 << 20;

/// The longest read after which the next table is announced early. After a longer one, the gain is
/// negligible, and a fast sink could wait for a slow one in an open transaction for minutes.
const BRIEF_READ: Duration = Duration::from_secs(10);

/// Returns the reason, if any, that no table of this source can be copied directly.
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
    /// The table's columns, without an order of the rows.
    pub(super) layout: Layout,
    /// The types of all columns of the table.
    pub(super) columns: Vec<Column>,
    pub(super) pages: u64,
    pub(super) spare: SpareConnections<Catalog>,
}

/// A table that has been offered to the sinks. It has no connection, lock or timeout until it starts.
pub(super) struct Announcement {
    invitation: Invitation,
    read: DirectRead,
    connections: usize,
    /// Notified if the next table may be announced before this one has an outcome.
    pub(super) is_read: Option<oneshot::Sender<()>>,
}

impl Announcement {
    /// Returns the id that the gap record must have.
    pub(super) fn id(&self) -> Bytes {
        self.invitation.id()
    }

    /// Begins to wait for the sinks, and then to read. All earlier tables must have their outcomes.
    pub(super) fn start(self, sinks: &DirectSinks) -> Transfer {
        let Self { invitation, read, connections, is_read } = self;
        let rows = Arc::clone(&read.rows);
        let work = Arc::new(read).serve(sinks.renew(invitation), connections, is_read);
        Transfer { rows, work: Background::spawn(work) }
    }
}

/// An offer that is waiting for the sinks, or is being copied.
pub(super) struct Transfer {
    pub(super) rows: Arc<AtomicU64>,
    pub(super) work: Background<Result<DirectReport, ConnectorError>>,
}

impl Candidate {
    /// Returns the columns that may leave the connector as `COPY` data, or `None` if one needs a
    /// change of its values.
    fn unparsed_columns(&self, table: &Table) -> Option<Vec<Column>> {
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

    /// Offers the table to `sinks`. The caller must write the gap record with the offer's id.
    pub(super) fn offer(
        &self,
        settings: &Arc<Settings>,
        sinks: &DirectSinks,
        exported: &str,
        table: &Arc<Table>,
    ) -> Announcement {
        let connections =
            settings.snapshot_threads.clamp(2, 8).min(pages::ranges(self.pages).len());
        let columns =
            self.unparsed_columns(table).unwrap_or_else(|| CellEncoder::columns(&table.schema));
        let invitation = sinks.invite(columns, connections);

        let read = DirectRead {
            settings: Arc::clone(settings),
            exported: exported.to_owned(),
            target: Arc::clone(&self.target),
            layout: self.layout.clone(),
            table: Arc::clone(table),
            ranges: Mutex::new(Box::new(pages::ranges(self.pages))),
            rows: Arc::default(),
            spare: self.spare.clone(),
        };
        Announcement { invitation, read, connections, is_read: None }
    }
}

/// The reason that a read ended before the table's last row.
enum ReadFailure {
    /// The rows must be delivered through the trail instead, for this reason.
    NeedsTrail(String),
    Source(ConnectorError),
}

/// The state that the readers of one table share.
struct DirectRead {
    settings: Arc<Settings>,
    exported: String,
    target: Arc<Target>,
    layout: Layout,
    table: Arc<Table>,
    /// The conditions of the ranges that no reader has taken.
    ranges: Mutex<Box<dyn Iterator<Item = String> + Send>>,
    rows: Arc<AtomicU64>,
    spare: SpareConnections<Catalog>,
}

impl DirectRead {
    async fn serve(
        self: Arc<Self>,
        invitation: Invitation,
        connections: usize,
        is_read: Option<oneshot::Sender<()>>,
    ) -> Result<DirectReport, ConnectorError> {
        // `demand` is `None` if no sink wants the rows.
        let (demand, fanout) = invitation.gather().await;
        let read = async {
            match demand {
                Some(demand) => self.read_all(demand, connections, is_read).await,
                None => Ok(()),
            }
        };

        let (read, report) = tokio::join!(read, fanout.run());
        match read {
            Ok(()) => Ok(report),
            Err(ReadFailure::NeedsTrail(reason)) => Ok(report.declined(reason)),
            Err(ReadFailure::Source(error)) => Err(error),
        }
    }

    /// Sends all rows and their end, unless the sinks stop listening.
    async fn read_all(
        self: Arc<Self>,
        Demand { format, rows: queue }: Demand,
        connections: usize,
        is_read: Option<oneshot::Sender<()>>,
    ) -> Result<(), ReadFailure> {
        let began = Instant::now();
        let mut readers = JoinSet::new();
        for _ in 0..connections {
            // A refused connection must not stop the snapshot, because a read through the trail needs fewer.
            let catalog = match readers::connect(&self.settings, &self.spare).await {
                Ok(catalog) => catalog,
                Err(error) if readers.is_empty() => {
                    return Err(ReadFailure::NeedsTrail(error.what));
                }
                Err(_) => break,
            };
            readers.spawn(Arc::clone(&self).read_ranges(catalog, format.clone(), queue.clone()));
        }

        let read = async {
            while let Some(ended) = readers.join_next().await {
                let early = |_| ReadFailure::Source(connection("a snapshot reader ended early"));
                ended.map_err(early)??;
            }

            let end = queue.send(Rows::End(self.rows.load(Ordering::Relaxed))).await;
            if end.is_ok()
                && began.elapsed() <= BRIEF_READ
                && let Some(is_read) = is_read
            {
                let _ = is_read.send(());
            }
            Ok(())
        };
        tokio::select! {
            read = read => read,
            () = queue.closed() => Ok(()),
        }
    }

    /// Reads ranges until none is left.
    async fn read_ranges(
        self: Arc<Self>,
        catalog: Catalog,
        format: RowFormat,
        queue: mpsc::Sender<Rows>,
    ) -> Result<(), ReadFailure> {
        let Self { settings, exported, target, .. } = &*self;
        let mut batch = RowBatch::new(format, queue, &self.rows);
        let next = || self.ranges.lock().next();

        while let Some(range) = next() {
            let opened = readers::open(settings, &catalog, target, exported).await;
            let condition = format!("{} AND {range}", opened.map_err(ReadFailure::Source)?);
            let read = self.read_range(&catalog, &condition, &mut batch);
            pages::yield_to_ddl(settings, target, read)
                .await
                .map_err(ReadFailure::Source)?
                .map_err(|unsuitable| ReadFailure::NeedsTrail(unsuitable.to_string()))?;
        }

        batch.send().await;
        self.spare.keep(catalog);
        Ok(())
    }

    async fn read_range(
        &self,
        catalog: &Catalog,
        condition: &str,
        batch: &mut RowBatch<'_>,
    ) -> Result<Result<(), UnsuitableRow>, ConnectorError> {
        match batch.format.clone() {
            RowFormat::Cells => {
                let statement = catalog.prepare_copy(&self.target, &self.layout, condition).await?;
                let mut lines = catalog.copy(&self.target, statement).await?;
                while let Some(line) = catalog.next_row(&mut lines).await? {
                    if let Err(unsuitable) = self.encode(&line, &mut batch.cells) {
                        return Ok(Err(unsuitable));
                    }
                    batch.count += 1;
                    if batch.cells.is_full() {
                        batch.send().await;
                    }
                }
            }
            RowFormat::Copy { columns, is_binary } => {
                let mut messages =
                    catalog.copy_columns(&self.target, &columns, condition, is_binary).await?;
                let mut has_header = is_binary;
                while let Some(data) = catalog.next_message(&mut messages).await? {
                    let mut row = &data[..];
                    if std::mem::take(&mut has_header) {
                        let rest = row.strip_prefix(BINARY_HEADER);
                        row = rest.ok_or_else(|| unreadable("COPY sent an unknown header"))?;
                    }
                    if is_binary && (row.is_empty() || row == BINARY_TRAILER) {
                        continue;
                    }

                    if batch.data.len() + row.len() > batch.data.capacity() {
                        batch.send().await;
                        batch.data = BytesMut::with_capacity(COPY_BATCH_BYTES.max(row.len()));
                    }
                    batch.data.extend_from_slice(row);
                    batch.count += 1;
                }
            }
        }
        catalog.end().await.map(Ok)
    }

    fn encode(&self, line: &Bytes, cells: &mut CellEncoder) -> Result<(), UnsuitableRow> {
        let tuple = copy_text::row(line, self.layout.columns.len()).map_err(|_| UnsuitableRow)?;
        let image = Image::after(&self.table, &tuple).map_err(|_| UnsuitableRow)?;
        cells.push(&self.table.schema, image)
    }
}

/// The rows that one reader has not sent yet. They are in `cells` or in `data`, by the format.
struct RowBatch<'a> {
    format: RowFormat,
    cells: CellEncoder,
    data: BytesMut,
    count: u64,
    queue: mpsc::Sender<Rows>,
    /// The number of rows that all readers have sent.
    total: &'a AtomicU64,
}

impl<'a> RowBatch<'a> {
    fn new(format: RowFormat, queue: mpsc::Sender<Rows>, total: &'a AtomicU64) -> Self {
        Self {
            format,
            cells: CellEncoder::default(),
            data: BytesMut::new(),
            count: 0,
            queue,
            total,
        }
    }

    /// Ignores a closed queue, because [`DirectRead::read_all`] then ends the readers.
    async fn send(&mut self) {
        if self.count == 0 {
            return;
        }

        self.total.fetch_add(std::mem::take(&mut self.count), Ordering::Relaxed);
        let rows = match self.format {
            RowFormat::Cells => self.cells.finish(),
            RowFormat::Copy { .. } => std::mem::take(&mut self.data).freeze(),
        };
        let _ = self.queue.send(Rows::Batch(rows)).await;
    }
}
