//! Reads one chunk of a table, and finds the WAL position at which its rows are current.

use std::sync::Arc;

use highwater_connector::{ConnectorError, ErrorKind};

use super::copy_text;
use crate::catalog::Catalog;
use crate::catalog::rows::{Layout, Target};
use crate::catalog::server::QueryPoint;
use crate::error::code;
use crate::output::delivery::Delivery;
use crate::pgoutput::Tuple;
use crate::schema::key_order::Key;
use crate::settings::Settings;
use crate::tracking::Tracker;

/// The size limit of a snapshot chunk, in bytes.
const CHUNK_BYTES: usize = 16 << 20;

/// The rows of a table that a snapshot chunk query selects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Rows {
    /// No rows. The query only checks that the table is readable, before consumers are told to
    /// delete its old rows.
    Probe,
    /// At most the given number of rows, starting after the given key. If the key is `None`,
    /// reading starts at the first row.
    After(Option<Key>, usize),
    /// The rows with these keys.
    Keys(Vec<Key>),
    /// All rows of the table. The transaction is left open so that the caller can read them with
    /// `COPY`.
    All,
}

/// The parameters of the query for one snapshot chunk.
#[derive(Clone, Debug)]
pub(super) struct ChunkQuery {
    /// The table under whose name the rows are delivered. It determines their columns and key.
    pub(super) output: Target,
    /// The table to query: `output` or one of its partitions.
    pub(super) source: Target,
    /// An SQL condition, from the operator's request or the configuration, that filters the rows.
    pub(super) condition: Option<String>,
    pub(super) rows: Rows,
    /// Whether to fill in [`Chunk::writers`].
    pub(super) lists_writers: bool,
    /// The transaction snapshot and WAL position at which the previous chunk was read.
    pub(super) previous: Option<QueryPoint>,
}

impl ChunkQuery {
    /// Returns the operator's condition as an SQL expression.
    pub(super) fn condition(&self) -> String {
        format!("({})", self.condition.as_deref().unwrap_or("true"))
    }
}

/// The rows that one snapshot query returned. They are not delivered until the replication stream
/// reaches the WAL position at which they were read.
pub(super) struct Chunk {
    pub(super) query: ChunkQuery,
    pub(super) point: QueryPoint,
    pub(super) layout: Layout,
    /// The transactions that had written to the table before the query began.
    pub(super) writers: Vec<u32>,
    /// The rows. One becomes `None` if a streamed change deletes it or changes its key.
    pub(super) rows: Vec<Option<Tuple>>,
    pub(super) end: ChunkEnd,
    /// The connection, for the next query.
    pub(super) catalog: Option<Catalog>,
}

/// The reason that reading a snapshot chunk stopped.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ChunkEnd {
    /// The chunk reaches the end of the table.
    Table,
    /// The chunk ends at this key, and more rows may follow.
    Key(Key),
    /// The chunk reached its size limit.
    Full,
}

/// Reads one snapshot chunk. Uses the connection `catalog` if one is given, and otherwise opens a
/// new one.
pub(super) async fn read(
    settings: Arc<Settings>,
    catalog: Option<Catalog>,
    query: ChunkQuery,
) -> Result<Chunk, ConnectorError> {
    let catalog = match catalog.filter(Catalog::is_open) {
        Some(catalog) => catalog,
        None => Catalog::connect(&settings.login).await?,
    };
    let ChunkQuery { output, source, .. } = &query;
    let writers = if query.lists_writers { catalog.writers(source.oid).await? } else { Vec::new() };
    let mut point = catalog.open_current(source).await?;
    let layout = catalog.layout(output, settings.modes.is_some()).await?;
    if query.condition.is_some() {
        catalog.use_search_path(source).await?;
    }

    let mut condition = query.condition();
    let mut end = ChunkEnd::Table;
    match (&query.rows, &layout.order) {
        (Rows::After(after, count), Some(order))
            if after.as_ref().is_none_or(|key| order.fits(key)) =>
        {
            let rest = format!("{condition} AND {}", order.range(after.as_ref(), None));
            let through = catalog.chunk_end(source, order, &rest, *count).await?;
            condition =
                format!("{condition} AND {}", order.range(after.as_ref(), through.as_ref()));
            end = through.map_or(ChunkEnd::Table, ChunkEnd::Key);
        }
        (Rows::Keys(keys), Some(order)) => condition = order.any_of(keys),
        (Rows::After(..) | Rows::Keys(_), _) => {
            let what = format!("the key of {} changed during its snapshot", output.name);
            return Err(ConnectorError::again(code::KEY, ErrorKind::Source, what));
        }
        (Rows::Probe | Rows::All, _) => condition = format!("false AND {condition}"),
    }

    let mut rows = Vec::new();
    let mut bytes = 0;
    let statement = catalog.prepare_copy(source, &layout, &condition).await?;
    let mut copy = catalog.copy(source, statement).await?;
    while let Some(line) = catalog.next_row(&mut copy).await? {
        if bytes >= CHUNK_BYTES && matches!(query.rows, Rows::After(..)) {
            end = ChunkEnd::Full;
            break;
        }
        bytes += line.len() + layout.columns.len() * size_of::<crate::pgoutput::Cell>();
        rows.push(Some(copy_text::row(&line, layout.columns.len()).unwrap_or_default()));
    }

    // Closing the connection is the only way to abandon a COPY.
    let catalog =
        if end == ChunkEnd::Full { Catalog::connect(&settings.login).await? } else { catalog };
    if query.rows != Rows::All && end != ChunkEnd::Full {
        catalog.end().await?;
    }

    match query.previous.as_ref().and_then(|previous| previous.barrier_for(&point.visibility)) {
        Some(barrier) => point.barrier = barrier,
        None => catalog.settle(&mut point).await?,
    }
    Ok(Chunk { query, point, layout, writers, rows, end, catalog: Some(catalog) })
}

/// Returns true if the chunk's table has become a partition since the last catalog check. Only a
/// check knows under which name its rows are now published.
pub(super) fn is_newly_attached(chunk: &Chunk, tracker: &Tracker) -> bool {
    let oid = chunk.query.output.oid;
    chunk.layout.facts.root(oid) != oid
        && tracker.checked(oid).is_some_and(|state| state.ancestors.is_empty())
}

/// Returns the reason to read a snapshot chunk again if its table was altered during the read. In
/// that case the stream has already delivered the newer schema.
pub(super) fn altered_reason(chunk: &Chunk, delivery: &Delivery) -> Option<String> {
    let oid = chunk.query.output.oid;
    let visibility = &chunk.point.visibility;
    let newest = delivery.output.shared.history.by_id(&delivery.tracker.table_id(oid))?;
    // A table's first description does not differ from an earlier one.
    let is_altered = newest.identity.revision > 1
        || newest.columns.iter().map(|it| &it.name).ne(chunk
            .layout
            .columns
            .iter()
            .map(|it| &it.name));
    let mut tree = [oid, chunk.layout.facts.root(oid)].into_iter();
    (is_altered && tree.any(|oid| delivery.described.is_after(oid, visibility)))
        .then(|| "reading again because the table was altered during the read".to_owned())
}
