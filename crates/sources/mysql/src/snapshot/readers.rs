//! Reads consecutive chunks of a table in parallel, on several connections.
//!
//! A query on the key columns finds where each chunk ends, so that the next chunk can start at
//! once. The results are concatenated and delivered as one chunk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_cdc::task::Background;
use highwater_database::mysql::{ClientError, Connection, fields};

use super::boundary::Boundary;
use super::chunk::{Fetched, FetchedRow, MAX_CHUNK_BYTES};
use super::query::select_chunk;
use crate::catalog::{Catalog, with_brief_wait};
use crate::client::Endpoint;
use crate::error::connection;
use crate::schema::Layout;

/// The idle time after which the extra snapshot connections are closed.
const IDLE: Duration = Duration::from_secs(10);

/// The queries that read the chunks of one table.
pub(super) struct ChunkQuery {
    pub(super) layout: Arc<Layout>,
    /// The query for all rows of the snapshot.
    pub(super) rows: String,
    /// The query that finds chunk boundaries. It selects the key columns, and `NULL` for all
    /// others.
    pub(super) keys: String,
    /// The greatest number of rows in a chunk.
    pub(super) limit: usize,
    /// The number of chunks that are read at the same time.
    pub(super) connections: usize,
}

/// The last row of a chunk that is yet to be read.
struct ChunkEnd {
    key: Boundary,
    /// The row as the query for keys has returned it.
    row: Bytes,
}

/// The result of one chunk's query.
struct ChunkResult<R> {
    fetched: Fetched<R>,
    /// Whether this chunk's last row has the key after which the next chunk starts, so that no rows
    /// are missing between them.
    meets_next_chunk: bool,
}

/// The connections that read chunks in addition to the task's query connection.
pub(crate) struct Readers {
    /// Whether the server has refused a further connection.
    is_refused: bool,
    idle: Vec<Connection>,
    last_use: Instant,
}

impl Readers {
    pub(crate) fn new() -> Self {
        Self { is_refused: false, idle: Vec::new(), last_use: Instant::now() }
    }

    pub(crate) fn close_if_idle(&mut self) {
        if self.last_use.elapsed() > IDLE {
            self.idle.clear();
        }
    }

    /// Reads the rows that follow the key `after`, as consecutive chunks in parallel, one for each
    /// connection.
    pub(super) async fn fetch<R: FetchedRow>(
        &mut self,
        catalog: &mut Catalog,
        query: ChunkQuery,
        mut after: Option<Boundary>,
    ) -> Result<Fetched<R>, ClientError> {
        self.close_if_idle();
        let query = Arc::new(query);
        let mut running = Vec::new();
        while running.len() + 1 < query.connections
            && !self.is_refused
            && let Some(end) = query.end_of_chunk(catalog.session().await?, after.as_ref()).await?
            && let Some(mut reader) = self.acquire(&catalog.endpoint).await
        {
            let query = Arc::clone(&query);
            let start = after.replace(end.key.clone());
            running.push(Background::spawn(async move {
                let part = query.read::<R>(&mut reader, start.as_ref(), Some(&end.row)).await?;
                Ok::<_, ClientError>((part, reader))
            }));
        }

        // The task's own connection reads the last chunk.
        let last = query.read(catalog.session().await?, after.as_ref(), None).await?;
        let mut parts = Vec::new();
        for mut work in running {
            let (part, reader) = (&mut work.0)
                .await
                .map_err(|_| connection("a snapshot reader ended unexpectedly"))??;
            if !self.is_refused {
                self.idle.push(reader);
            }
            parts.push(part);
        }

        self.last_use = Instant::now();
        let mut fetched = Fetched::default();
        for part in parts.into_iter().chain([last]) {
            fetched.append(part.fetched);
            // This chunk ended before the next began, because rows were written meanwhile or were too large.
            // Using the later chunks would leave a gap.
            if !part.meets_next_chunk {
                break;
            }
        }
        Ok(fetched)
    }

    /// Returns an idle snapshot connection, or opens a new one. If the server refuses, returns
    /// `None` and disables parallel reads.
    async fn acquire(&mut self, endpoint: &Endpoint) -> Option<Connection> {
        if let Some(reader) = self.idle.pop() {
            return Some(reader);
        }
        let opened = endpoint.reader().await.inspect_err(|error| {
            tracing::warn!(
                code = error.code,
                "snapshots continue on one connection: {}",
                error.what
            );
            self.is_refused = true;
        });
        opened.ok()
    }
}

impl ChunkQuery {
    /// Finds the last key of the chunk that starts after the key `after`. Returns `None` if less
    /// than a full chunk of rows remains.
    async fn end_of_chunk(
        &self,
        session: &mut Connection,
        after: Option<&Boundary>,
    ) -> Result<Option<ChunkEnd>, ClientError> {
        let first = select_chunk(self.keys.clone(), &self.layout.definition, after, 1);
        let sql = format!("{first} OFFSET {}", self.limit.saturating_sub(1));
        session.start(&with_brief_wait(session.flavor, &sql)).await?;
        let mut end = None;
        while let Some(row) = session.next_row().await? {
            end = Boundary::of(&self.layout, &row).map(|key| ChunkEnd { key, row });
        }
        Ok(end)
    }

    /// Reads the chunk after the key `after`. Rows after the row `end` are left to the next chunk.
    async fn read<R: FetchedRow>(
        &self,
        session: &mut Connection,
        after: Option<&Boundary>,
        end: Option<&Bytes>,
    ) -> Result<ChunkResult<R>, ClientError> {
        let layout = &*self.layout;
        let sql = select_chunk(self.rows.clone(), &layout.definition, after, self.limit);
        let key = layout.definition.key_indexes();
        let has_same_key = |one: &[u8], other: &[u8]| {
            key.iter().all(|index| fields(one).nth(*index) == fields(other).nth(*index))
        };

        let mut fetched = Fetched::<R>::default();
        let mut count = 0;
        let mut last = None;
        let mut meets_next_chunk = false;
        session.start(&with_brief_wait(session.flavor, &sql)).await?;
        while let Some(encoded) = session.next_row().await? {
            count += 1;
            // Surplus rows are discarded, but the result must still be read to its end.
            if fetched.bytes < MAX_CHUNK_BYTES && !meets_next_chunk {
                let row = R::of(layout, &encoded)?;
                meets_next_chunk = end.is_some_and(|end| has_same_key(end, &encoded));
                fetched.bytes += row.size();
                fetched.rows.push(row);
                last = Some(encoded);
            }
        }

        fetched.last = last.and_then(|row| Boundary::of(layout, &row));
        fetched.is_last = count < self.limit && count == fetched.rows.len();
        Ok(ChunkResult { fetched, meets_next_chunk })
    }
}
