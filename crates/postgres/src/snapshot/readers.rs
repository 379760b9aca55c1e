//! Reads the chunks of the initial snapshot over parallel connections, and returns them in key
//! order.
//!
//! One connection finds the key at which each chunk ends. Each other connection copies one chunk at
//! a time into a bounded queue. Because chunks are delivered in key order, a table's progress can
//! be stored as a single key.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::SnapshotMark;
use highwater_connector::ConnectorError;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::Background;
use crate::catalog::Catalog;
use crate::catalog::rows::{Layout, Target};
use crate::schema::key_order::Key;
use crate::settings::Settings;

/// The size, in bytes, at which a reader sends its batch of rows to the task.
const BATCH_BYTES: usize = 256 * 1024;

/// The maximum number of row batches that are queued for one chunk.
const WAITING_BATCHES: usize = 16;

/// A batch of rows from a snapshot chunk, in `COPY` text format. `Ok(None)` marks the end of the
/// chunk.
pub(super) type Batch = Result<Option<Vec<Bytes>>, ConnectorError>;

/// A message from the parallel snapshot readers: the start of a table, or a chunk of rows.
pub(super) enum Piece {
    /// The start of a table. `is_resumed` is true if an interrupted read of the table is being
    /// continued.
    Table { target: Arc<Target>, layout: Arc<Layout>, is_resumed: bool },
    /// A chunk of rows that ends at the key `through`, or at the end of the table if that is
    /// `None`. `end` is the `source.snapshot` value for the last row.
    Chunk { rows: mpsc::Receiver<Batch>, through: Option<Key>, end: SnapshotMark },
}

pub(super) type Pieces = mpsc::Receiver<Result<Piece, ConnectorError>>;

struct Planner {
    settings: Arc<Settings>,
    exported: Arc<str>,
    catalog: Catalog,
    pieces: mpsc::Sender<Result<Piece, ConnectorError>>,
    /// The reader tasks. Each returns its connection when it is done.
    readers: JoinSet<Option<Catalog>>,
}

/// Starts reading `tables` in the background. A table that comes with a key is resumed after that
/// key.
pub(super) fn spawn(
    settings: &Arc<Settings>,
    catalog: Catalog,
    exported: &str,
    tables: Vec<(Target, Option<Key>)>,
) -> (Pieces, Background<()>) {
    let (pieces, receiver) = mpsc::channel(2 * settings.snapshot_threads);
    let (settings, readers) = (Arc::clone(settings), JoinSet::new());
    let mut planner = Planner { settings, exported: exported.into(), catalog, pieces, readers };
    let work = Background::spawn(async move {
        if let Err(error) = planner.tables(tables).await {
            let _ = planner.pieces.send(Err(error)).await;
        }
        while planner.readers.join_next().await.is_some() {}
    });
    (receiver, work)
}

/// Begins a transaction that reads a table in the exported snapshot. Returns the SQL condition that
/// selects the rows to read.
async fn open(
    settings: &Settings,
    catalog: &Catalog,
    target: &Target,
    exported: &str,
) -> Result<String, ConnectorError> {
    catalog.open_exported(target, exported).await?;
    let Some(condition) = settings.snapshot_condition(&target.name, &target.ancestors) else {
        return Ok("true".to_owned());
    };
    catalog.use_search_path(target).await?;
    Ok(format!("({condition})"))
}

impl Planner {
    async fn tables(&mut self, tables: Vec<(Target, Option<Key>)>) -> Result<(), ConnectorError> {
        // Debezium's consumers recognise the end of a snapshot by the mark of its last row.
        let mut last = None;
        for (target, _) in tables.iter().rev().filter(|_| self.settings.options.has_defaults) {
            if self.has_rows(target, "true").await? {
                last = Some(target.oid);
                break;
            }
        }
        for (target, after) in tables {
            let end = match last {
                None => SnapshotMark::True,
                Some(oid) if oid == target.oid => SnapshotMark::Last,
                Some(_) => SnapshotMark::LastOfTable,
            };
            self.table(Arc::new(target), after, end).await?;
        }
        Ok(())
    }

    async fn open(&self, target: &Target) -> Result<String, ConnectorError> {
        open(&self.settings, &self.catalog, target, &self.exported).await
    }

    async fn has_rows(&self, target: &Target, range: &str) -> Result<bool, ConnectorError> {
        let condition = self.open(target).await?;
        let found = self.catalog.has_rows(target, &format!("{condition} AND {range}")).await?;
        self.catalog.end().await.map(|()| found)
    }

    async fn table(
        &mut self,
        target: Arc<Target>,
        after: Option<Key>,
        end: SnapshotMark,
    ) -> Result<(), ConnectorError> {
        self.catalog.open_exported(&target, &self.exported).await?;
        let layout = Arc::new(self.catalog.layout(&target, self.settings.modes.is_some()).await?);
        let mut after =
            after.filter(|key| layout.order.as_ref().is_some_and(|order| order.fits(key)));
        self.catalog.end().await?;
        let mut through = self.chunk_end(&target, &layout, after.as_ref()).await?;
        let is_resumed = after.is_some();
        self.send(Piece::Table {
            target: Arc::clone(&target),
            layout: Arc::clone(&layout),
            is_resumed,
        })
        .await;
        loop {
            let range =
                layout.order.as_ref().map(|order| order.range(after.as_ref(), through.as_ref()));
            let rows = self
                .start_reader(&target, &layout, range.unwrap_or_else(|| "true".to_owned()))
                .await;
            let end = if through.is_none() { end } else { SnapshotMark::True };
            self.send(Piece::Chunk { rows, through: through.clone(), end }).await;
            after = through;
            if after.is_none() {
                return Ok(());
            }
            through = self.chunk_end(&target, &layout, after.as_ref()).await?;
        }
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
        let is_last = self.settings.options.has_defaults
            && through.is_some()
            && !self.has_rows(target, &order.range(through.as_ref(), None)).await?;
        Ok(through.filter(|_| !is_last))
    }

    async fn start_reader(
        &mut self,
        target: &Arc<Target>,
        layout: &Arc<Layout>,
        condition: String,
    ) -> mpsc::Receiver<Batch> {
        let finished = match self.readers.len() < self.settings.snapshot_threads {
            true => self.readers.try_join_next(),
            false => self.readers.join_next().await,
        };
        let idle = finished.and_then(Result::ok).flatten();
        let (sender, receiver) = mpsc::channel(WAITING_BATCHES);
        let (settings, exported) = (Arc::clone(&self.settings), Arc::clone(&self.exported));
        let (target, layout) = (Arc::clone(target), Arc::clone(layout));
        self.readers.spawn(async move {
            let read = async {
                let catalog = match idle {
                    Some(catalog) => catalog,
                    None => Catalog::connect(&settings.login).await?,
                };
                let condition =
                    open(&settings, &catalog, &target, &exported).await? + " AND " + &condition;
                copy(&catalog, &target, &layout, &condition, &sender).await.map(|()| catalog)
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

/// Sends the rows that meet `condition` in batches, and ends the transaction.
pub(super) async fn copy(
    catalog: &Catalog,
    target: &Target,
    layout: &Layout,
    condition: &str,
    batches: &mpsc::Sender<Batch>,
) -> Result<(), ConnectorError> {
    let mut rows = catalog.copy(target, layout, condition).await?;
    let (mut batch, mut bytes) = (Vec::new(), 0);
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
