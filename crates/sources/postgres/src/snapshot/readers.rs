//! Reads the chunks of the initial snapshot over parallel connections, and returns them in
//! order.
//!
//! One connection finds the key at which each chunk ends. Each other connection copies one chunk at
//! a time into a bounded queue. Because chunks are delivered in key order, a table's progress can
//! be stored as a single key. A table in page order has ranges of pages as its chunks.
//!
//! A large table may first be *offered* to the sinks in this process for a *direct copy*, which
//! bypasses the trail. If the offer does not end in a copy, the table is read through the trail.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::{SnapshotMark, SpareConnections};
use highwater_connector::ConnectorError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_postgres::Statement;

use super::direct::{self, Candidate};
use super::offered::OfferedTables;
use super::{Background, group, pages};
use crate::catalog::Catalog;
use crate::catalog::footprints::Footprint;
use crate::catalog::pages::Size;
use crate::catalog::rows::{Layout, Target};
use crate::schema::key_order::Key;
use crate::settings::{ReadOrder, Settings};

/// The size, in bytes, at which a reader sends its batch of rows to the task.
const BATCH_BYTES: usize = 256 * 1024;

/// The maximum number of row batches that are queued for one chunk.
const WAITING_BATCHES: usize = 16;

/// The number of tables whose layouts are read together.
const LAYOUTS_PER_QUERY: usize = 200;

/// The least space that a row takes in a page: its header and its line pointer.
const MIN_ROW_BYTES: u64 = 28;

/// A batch of rows from a snapshot chunk, in `COPY` text format. `Ok(None)` marks the end of the
/// chunk.
pub(super) type Batch = Result<Option<Vec<Bytes>>, ConnectorError>;

/// A message from the parallel snapshot readers: the start of a table, or a chunk of rows.
pub(super) enum Piece {
    /// The start of a table. `is_resumed` is true if an interrupted read of the table is being
    /// continued. The layout has no order if the rows come in page order.
    Table { target: Arc<Target>, layout: Arc<Layout>, is_resumed: bool },
    /// The tables that follow, and whose rows have all been read.
    Group(Vec<(Arc<Target>, Layout)>),
    /// A table to offer to the sinks. Unless `is_copied` receives true, the table's start follows
    /// once no offer is open. Before that, only another offer can follow, and only if `is_read` was
    /// notified.
    Direct {
        candidate: Box<Candidate>,
        is_read: oneshot::Sender<()>,
        is_copied: oneshot::Sender<bool>,
    },
    /// A chunk of rows. `end` is the `source.snapshot` value for the last row.
    Chunk { rows: mpsc::Receiver<Batch>, through: Through, end: SnapshotMark },
}

/// The place at which a chunk ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Through {
    Key(Key),
    /// A page, at which a later run cannot resume.
    Page,
    Table,
}

pub(super) type Pieces = mpsc::Receiver<Result<Piece, ConnectorError>>;

/// The background task that splits tables into chunks and starts a reader for each chunk.
struct Planner {
    settings: Arc<Settings>,
    exported: Arc<str>,
    catalog: Catalog,
    is_direct: bool,
    pieces: mpsc::Sender<Result<Piece, ConnectorError>>,
    /// The reader tasks. Each returns its connection when it is done.
    readers: JoinSet<Option<Catalog>>,
    spare: SpareConnections<Catalog>,
    offered: OfferedTables<PlannedTable>,
}

/// A table whose read has not been planned.
struct WaitingTable {
    target: Arc<Target>,
    layout: Layout,
    /// `None` unless the table may be read in a group.
    footprint: Option<Footprint>,
    after: Option<Key>,
    end: SnapshotMark,
}

/// A table with everything that its read through the trail needs.
struct PlannedTable {
    target: Arc<Target>,
    layout: Layout,
    size: Size,
    after: Option<Key>,
    end: SnapshotMark,
}

/// Starts reading `tables` in the background. A table that comes with a key is resumed after that
/// key.
pub(super) fn spawn(
    settings: &Arc<Settings>,
    catalog: Catalog,
    exported: &str,
    tables: Vec<(Target, Option<Key>)>,
    is_direct: bool,
) -> (Pieces, Background<()>) {
    let (pieces, receiver) = mpsc::channel(2 * settings.snapshot_threads);
    let mut planner = Planner {
        settings: Arc::clone(settings),
        exported: exported.into(),
        catalog,
        is_direct,
        pieces,
        readers: JoinSet::new(),
        spare: SpareConnections::default(),
        offered: OfferedTables::new(),
    };
    let work = Background::spawn(async move {
        if let Err(error) = planner.read_tables(tables).await {
            // Wait for the open offers first: the error restarts the task, which would discard a
            // table that is nearly copied. The next run reads the declined tables.
            planner.offered.settle(0).await;
            let _ = planner.pieces.send(Err(error)).await;
        }
        while planner.readers.join_next().await.is_some() {}
    });
    (receiver, work)
}

/// Returns a connection that a direct copy has left, or else a new one.
pub(super) async fn connect(
    settings: &Settings,
    spare: &SpareConnections<Catalog>,
) -> Result<Catalog, ConnectorError> {
    match spare.take().filter(Catalog::is_open) {
        Some(catalog) => Ok(catalog),
        None => Catalog::connect(&settings.login).await,
    }
}

/// Begins a transaction that reads a table in the exported snapshot. Returns the SQL condition that
/// selects the rows to read.
pub(super) async fn open(
    settings: &Settings,
    catalog: &Catalog,
    target: &Target,
    exported: &str,
) -> Result<String, ConnectorError> {
    catalog.open_exported(target, exported).await?;
    if settings.snapshot_condition(&target.name, &target.ancestors).is_some() {
        catalog.use_search_path(target).await?;
    }
    Ok(row_condition(settings, target))
}

fn row_condition(settings: &Settings, target: &Target) -> String {
    let condition = settings.snapshot_condition(&target.name, &target.ancestors);
    condition.map_or_else(|| "true".to_owned(), |condition| format!("({condition})"))
}

impl Planner {
    async fn read_tables(
        &mut self,
        tables: Vec<(Target, Option<Key>)>,
    ) -> Result<(), ConnectorError> {
        // Debezium's consumers recognise the end of a snapshot by the mark of its last row.
        let mut last_with_rows = None;
        for (target, _) in tables.iter().rev().filter(|_| self.settings.marks_snapshot_rows()) {
            if self.has_rows(target, "true").await? {
                last_with_rows = Some(target.oid);
                break;
            }
        }

        for tables in tables.chunks(LAYOUTS_PER_QUERY) {
            let targets: Vec<_> = tables.iter().map(|(target, _)| target).collect();
            let has_modes = self.settings.modes.is_some();
            let layouts = self.catalog.layouts(&self.exported, &targets, has_modes).await?;
            let footprints = self.catalog.footprints(&targets).await?;

            let mut waiting = VecDeque::new();
            for ((target, after), layout) in tables.iter().cloned().zip(layouts) {
                let end = match last_with_rows {
                    None => SnapshotMark::True,
                    Some(oid) if oid == target.oid => SnapshotMark::Last,
                    Some(_) => SnapshotMark::LastOfTable,
                };
                let mut footprint = footprints.get(&target.oid).copied();
                footprint.take_if(|it| after.is_some() || !self.may_share_read(&target, *it));
                let target = Arc::new(target);
                waiting.push_back(WaitingTable { target, layout, footprint, after, end });
            }

            while !waiting.is_empty() {
                let length = group::length(waiting.iter().map(|table| table.footprint));
                let tables: Vec<_> = waiting.drain(..length).collect();
                Box::pin(self.read_group(tables)).await?;
            }
        }
        self.settle_offers(0).await
    }

    /// Returns true if a table takes the trail as one chunk, and needs no `search_path` of its own.
    fn may_share_read(&self, target: &Target, footprint: Footprint) -> bool {
        footprint.bytes < direct::MIN_BYTES
            && self.fits_in_chunk(footprint.heap_bytes)
            && self.settings.snapshot_condition(&target.name, &target.ancestors).is_none()
    }

    fn fits_in_chunk(&self, heap_bytes: u64) -> bool {
        heap_bytes / MIN_ROW_BYTES < self.settings.chunk_rows as u64
    }

    /// Reads tables together if that is possible, and otherwise one by one.
    async fn read_group(&mut self, mut tables: Vec<WaitingTable>) -> Result<(), ConnectorError> {
        if tables.len() > 1 {
            self.settle_offers(0).await?;
            if self.settings.read_order == ReadOrder::Page {
                tables.iter_mut().for_each(|table| table.layout.order = None);
            }

            match self.fetch_group(&tables).await {
                Ok(rows) => {
                    let members = tables
                        .iter()
                        .map(|it| (Arc::clone(&it.target), it.layout.clone()))
                        .collect();
                    self.send(Piece::Group(members)).await;
                    for (table, rows) in tables.into_iter().zip(rows) {
                        self.send_whole(table, rows).await;
                    }
                    return Ok(());
                }
                Err(error) => tracing::debug!("small tables are read one by one: {}", error.what),
            }
        }

        for table in tables {
            self.read_table(table).await?;
        }
        Ok(())
    }

    /// Returns the rows of each table. The read takes the place and the connection of one reader.
    async fn fetch_group(
        &mut self,
        tables: &[WaitingTable],
    ) -> Result<Vec<Vec<Bytes>>, ConnectorError> {
        let catalog = match self.idle_connection().await {
            Some(catalog) => catalog,
            None => connect(&self.settings, &self.spare).await?,
        };
        let tables: Vec<_> = tables.iter().map(|table| (&*table.target, &table.layout)).collect();
        let rows = group::read(&catalog, &self.exported, &tables).await?;

        self.readers.spawn(std::future::ready(Some(catalog)));
        Ok(rows)
    }

    /// Sends a table whose rows have all been read.
    async fn send_whole(&self, table: WaitingTable, rows: Vec<Bytes>) {
        let (sender, receiver) = mpsc::channel(2);
        for batch in [Some(rows), None] {
            let _ = sender.send(Ok(batch)).await;
        }

        self.begin(&table.target, &Arc::new(table.layout), false).await;
        self.send(Piece::Chunk { rows: receiver, through: Through::Table, end: table.end }).await;
    }

    async fn open(&self, target: &Target) -> Result<String, ConnectorError> {
        open(&self.settings, &self.catalog, target, &self.exported).await
    }

    async fn has_rows(&self, target: &Target, range: &str) -> Result<bool, ConnectorError> {
        let condition = self.open(target).await?;
        let found = self.catalog.has_rows(target, &format!("{condition} AND {range}")).await?;
        self.catalog.end().await.map(|()| found)
    }

    async fn read_table(&mut self, table: WaitingTable) -> Result<(), ConnectorError> {
        let WaitingTable { target, layout, after, end, .. } = table;
        let size = self.catalog.size(&target, &self.exported).await?;
        let after = after.filter(|key| layout.order.as_ref().is_some_and(|order| order.fits(key)));
        let table = PlannedTable { target, layout, size, after, end };

        let Some(candidate) = self.candidate(&table).await? else {
            self.settle_offers(0).await?;
            return self.read_through_trail(table).await;
        };

        let (is_read, read) = oneshot::channel();
        let is_copied = self.offered.push(table);
        self.send(Piece::Direct { candidate: Box::new(candidate), is_read, is_copied }).await;

        // After a short read, the next table is offered while the sinks still finish this one.
        let may_overlap = read.await.is_ok();
        self.settle_offers(usize::from(may_overlap)).await
    }

    /// Waits until at most `open` offers lack an outcome, and reads the tables that were declined.
    async fn settle_offers(&mut self, open: usize) -> Result<(), ConnectorError> {
        for table in self.offered.settle(open).await {
            self.read_through_trail(table).await?;
        }
        Ok(())
    }

    async fn read_through_trail(&mut self, table: PlannedTable) -> Result<(), ConnectorError> {
        let PlannedTable { target, mut layout, size, after, end } = table;
        if after.is_none() && self.prefers_pages(&target, &layout, size).await? {
            layout.order = None;
        }

        let layout = Arc::new(layout);
        match layout.order {
            Some(_) => self.read_by_key(&target, &layout, size, after, end).await,
            None => {
                self.read_by_page(&target, &layout, size, end).await;
                Ok(())
            }
        }
    }

    /// Returns `None` if the table is not offered to the sinks.
    async fn candidate(&self, table: &PlannedTable) -> Result<Option<Candidate>, ConnectorError> {
        let PlannedTable { target, layout, size, after, .. } = table;
        if !self.is_direct || after.is_some() || size.bytes < direct::MIN_BYTES {
            return Ok(None);
        }

        let condition = self.open(target).await?;
        let columns = self.catalog.column_types(target).await?;
        // Only a table with rows is offered. A sink whose table is empty then knows that it is not
        // about to write to the source table itself.
        let has_rows = self.catalog.has_rows(target, &condition).await?;
        self.catalog.end().await?;

        Ok(has_rows.then(|| Candidate {
            target: Arc::clone(target),
            layout: Layout { order: None, ..layout.clone() },
            columns,
            pages: size.pages,
            spare: self.spare.clone(),
        }))
    }

    /// Decides whether to read a table in page order although it has a sortable key.
    async fn prefers_pages(
        &self,
        target: &Target,
        layout: &Layout,
        size: Size,
    ) -> Result<bool, ConnectorError> {
        match (self.settings.read_order, &layout.order) {
            (ReadOrder::Auto, Some(order)) if !pages::is_cached(size) => {
                self.catalog.open_exported(target, &self.exported).await?;
                let is_scattered = self.catalog.is_scattered(target, order).await?;
                self.catalog.end().await.map(|()| is_scattered)
            }
            (order, _) => Ok(order == ReadOrder::Page),
        }
    }

    async fn read_by_page(
        &mut self,
        target: &Arc<Target>,
        layout: &Arc<Layout>,
        size: Size,
        end: SnapshotMark,
    ) {
        self.begin(target, layout, false).await;
        // The last chunk must have the row that gets the mark, and any range of pages can be empty.
        // So a table with an end mark is read as one chunk: `ranges(0)` selects the whole table.
        let mut ranges = pages::ranges(if end == SnapshotMark::True { size.pages } else { 0 });
        while let Some(range) = ranges.next() {
            let rows = self.start_reader(target, layout, range).await;
            let through = if ranges.len() == 0 { Through::Table } else { Through::Page };
            self.send(Piece::Chunk { rows, through, end }).await;
        }
    }

    async fn read_by_key(
        &mut self,
        target: &Arc<Target>,
        layout: &Arc<Layout>,
        size: Size,
        mut after: Option<Key>,
        end: SnapshotMark,
    ) -> Result<(), ConnectorError> {
        // A table that is too small to fill a chunk needs no query for the chunk's end.
        let mut last = match self.fits_in_chunk(size.heap_bytes) {
            true => None,
            false => self.chunk_end(target, layout, after.as_ref()).await?,
        };
        self.begin(target, layout, after.is_some()).await;
        loop {
            let range =
                layout.order.as_ref().map(|order| order.range(after.as_ref(), last.as_ref()));
            let rows =
                self.start_reader(target, layout, range.unwrap_or_else(|| "true".to_owned())).await;
            let end = if last.is_none() { end } else { SnapshotMark::True };
            let through = last.clone().map_or(Through::Table, Through::Key);
            self.send(Piece::Chunk { rows, through, end }).await;
            after = last;
            if after.is_none() {
                return Ok(());
            }
            last = self.chunk_end(target, layout, after.as_ref()).await?;
        }
    }

    async fn begin(&self, target: &Arc<Target>, layout: &Arc<Layout>, is_resumed: bool) {
        let target = Arc::clone(target);
        let layout = Arc::clone(layout);
        self.send(Piece::Table { target, layout, is_resumed }).await;
    }

    /// Queries the key of the last row in the table's next snapshot chunk.
    async fn chunk_end(
        &self,
        target: &Target,
        layout: &Layout,
        after: Option<&Key>,
    ) -> Result<Option<Key>, ConnectorError> {
        let Some(order) = &layout.order else { return Ok(None) };
        let rest = format!("{} AND {}", self.open(target).await?, order.range(after, None));
        let through =
            self.catalog.chunk_end(target, order, &rest, self.settings.chunk_rows).await?;
        self.catalog.end().await?;
        // The last chunk must have the row that gets the mark.
        let is_last = self.settings.marks_snapshot_rows()
            && through.is_some()
            && !self.has_rows(target, &order.range(through.as_ref(), None)).await?;
        Ok(through.filter(|_| !is_last))
    }

    /// Returns the connection of a finished reader. At the limit of readers, waits for one.
    async fn idle_connection(&mut self) -> Option<Catalog> {
        let finished = match self.readers.len() < self.settings.snapshot_threads {
            true => self.readers.try_join_next(),
            false => self.readers.join_next().await,
        };
        finished.and_then(Result::ok).flatten()
    }

    /// Starts a task that copies the rows that match `condition`, and returns their queue.
    async fn start_reader(
        &mut self,
        target: &Arc<Target>,
        layout: &Arc<Layout>,
        condition: String,
    ) -> mpsc::Receiver<Batch> {
        let idle = self.idle_connection().await;
        let (sender, receiver) = mpsc::channel(WAITING_BATCHES);
        let settings = Arc::clone(&self.settings);
        let exported = Arc::clone(&self.exported);
        let target = Arc::clone(target);
        let layout = Arc::clone(layout);
        let spare = self.spare.clone();
        self.readers.spawn(async move {
            let read = async {
                let catalog = match idle {
                    Some(catalog) => catalog,
                    None => connect(&settings, &spare).await?,
                };
                let condition = row_condition(&settings, &target) + " AND " + &condition;
                // Both share a round trip, because the server resolves names only when a `COPY` runs.
                // The statement goes first, so that a syntax error aborts no transaction.
                let (statement, opened) = futures_util::future::join(
                    catalog.prepare_copy(&target, &layout, &condition),
                    open(&settings, &catalog, &target, &exported),
                )
                .await;
                let rows = copy(&catalog, &target, opened.and(statement)?, &sender);
                pages::yield_to_ddl(&settings, &target, rows).await.map(|()| catalog)
            };
            let (end, catalog) =
                read.await.map_or_else(|error| (Err(error), None), |it| (Ok(None), Some(it)));
            let _ = sender.send(end).await;
            catalog
        });
        receiver
    }

    /// Sends the start of a table, or a chunk, to the snapshot reader. A closed channel is ignored,
    /// because this background task is cancelled when the receiver is dropped.
    async fn send(&self, piece: Piece) {
        let _ = self.pieces.send(Ok(piece)).await;
    }
}

/// Sends the rows of a prepared `COPY` in batches, and ends the transaction.
pub(super) async fn copy(
    catalog: &Catalog,
    target: &Target,
    statement: Statement,
    batches: &mpsc::Sender<Batch>,
) -> Result<(), ConnectorError> {
    let mut rows = catalog.copy(target, statement).await?;
    let mut batch = Vec::new();
    let mut bytes = 0;
    while let Some(row) = catalog.next_row(&mut rows).await? {
        bytes += row.len() + size_of::<Bytes>();
        batch.push(row);
        if bytes >= BATCH_BYTES {
            bytes = 0;
            let _ = batches.send(Ok(Some(std::mem::take(&mut batch)))).await;
        }
    }
    catalog.end().await?;
    let _ = batches.send(Ok(Some(batch))).await;
    Ok(())
}
