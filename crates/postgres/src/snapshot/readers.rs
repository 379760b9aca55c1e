//! Reads the chunks of an exported snapshot in parallel, and passes them on in order.
//!
//! One connection finds where each chunk ends. The others each copy one chunk into a bounded queue.
//! Because chunks are delivered in key order, a single key describes a table's progress.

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

/// The size at which a reader passes its rows on.
const BATCH_BYTES: usize = 256 * 1024;

/// The batches of one chunk that may wait.
const WAITING_BATCHES: usize = 16;

/// The next rows of a chunk, or `None` at its end.
pub(super) type Batch = Result<Option<Vec<Bytes>>, ConnectorError>;

/// The next part of the snapshot.
pub(super) enum Piece {
    /// A table starts, or continues after a key.
    Table { target: Arc<Target>, layout: Arc<Layout>, is_resumed: bool },
    /// The table's rows up to the key `through`, or to its end. `end` is the `source.snapshot`
    /// value of the last row.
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

/// Starts to read `tables`, each after its key if it has one.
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

/// Begins a transaction that reads a table. Returns the condition on its rows.
async fn open(
    (settings, catalog): (&Settings, &Catalog),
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
        open((&self.settings, &self.catalog), target, &self.exported).await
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

    /// Finds the end of the next chunk.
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
                    open((&settings, &catalog), &target, &exported).await? + " AND " + &condition;
                copy(&catalog, &target, &layout, &condition, &sender).await.map(|()| catalog)
            };
            let (end, catalog) =
                read.await.map_or_else(|error| (Err(error), None), |it| (Ok(None), Some(it)));
            let _ = sender.send(end).await;
            catalog
        });
        receiver
    }

    /// Sends a piece. Errors are ignored, because the receiver is dropped only together with this
    /// task.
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
