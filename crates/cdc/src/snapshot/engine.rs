//! Plans chunks, holds them until they are due, and decides what follows a failed read.

use std::collections::VecDeque;

use super::{Chunk, Progress, SnapshotSettings};

/// Minimum number of rows to which a chunk is reduced by halving.
const MIN_CHUNK_ROWS: usize = 1_000;

/// The next step after a failed read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retry {
    /// Read a smaller chunk.
    Smaller,
    /// Read the chunk again, as of a later point.
    Again,
    /// No retries are left for a chunk of this many rows.
    Exhausted(usize),
}

/// The snapshot state of one source task. See [`Chunk`] for the type parameters.
#[derive(Debug)]
pub struct SnapshotEngine<P, C, R> {
    /// The progress of the delivered rows. The source stores it after every change.
    pub progress: Progress,
    settings: SnapshotSettings,
    /// Chunks that wait for the log reader to reach their point.
    held: VecDeque<Chunk<P, C, R>>,
    /// The chunk size for the current table.
    rows: usize,
    /// Consecutive failures of the current chunk.
    failures: u32,
}

impl<P: Copy + Ord, C, R> SnapshotEngine<P, C, R> {
    /// Returns an engine that continues from stored progress.
    pub fn new(settings: SnapshotSettings, progress: Progress) -> Self {
        Self { progress, rows: settings.chunk_rows, settings, held: VecDeque::new(), failures: 0 }
    }

    /// Returns true if a snapshot is running and not paused.
    pub const fn is_active(&self) -> bool {
        self.progress.is_running() && !self.progress.is_paused()
    }

    /// Returns true if the last read failed.
    pub const fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Returns the point at which the log reader must stop until the next chunk is delivered.
    pub fn barrier(&self) -> Option<P> {
        rule!("snapshot.limit", self.held.front().map(|chunk| chunk.until) => None)
    }

    /// Returns the first of the named `tables` that `progress` still needs, preferred ones first.
    pub fn next_table<T>(
        &self,
        progress: &Progress,
        tables: impl Iterator<Item = (String, T)>,
    ) -> Option<T> {
        let first = &self.settings.first_tables;
        let rank = |(name, _): &(String, T)| {
            first.iter().position(|it| it.eq_ignore_ascii_case(name)).unwrap_or(first.len())
        };
        tables.filter(|(name, _)| progress.wants(name)).min_by_key(rank).map(|(_, table)| table)
    }

    /// Returns the progress as it will be once the waiting chunks are delivered, or `None` if no
    /// more chunks may wait.
    pub fn read_ahead(&self) -> Option<Progress> {
        let mut ahead = self.progress.clone();
        self.held.iter().for_each(|chunk| chunk.advance(&mut ahead));
        (self.held.len() < self.settings.held_chunks).then_some(ahead)
    }

    /// Returns an empty chunk for the source to fill with the table's next rows after the progress
    /// `ahead`.
    pub fn plan(
        &self,
        ahead: &Progress,
        (table, order): (String, Vec<String>),
        until: P,
        context: C,
    ) -> Chunk<P, C, R> {
        let mut configured = self.settings.conditions.iter();
        let configured = configured.find(|(name, _)| name.eq_ignore_ascii_case(&table));
        let condition = match (configured.map(|(_, it)| it.as_str()), ahead.condition()) {
            (Some(configured), Some(asked)) => Some(format!("({configured}) AND ({asked})")),
            (configured, asked) => configured.or(asked).map(str::to_owned),
        };
        let after = ahead.frontier(&table, &order).map(<[String]>::to_vec);
        let (rows, max_rows, bytes) = (Vec::new(), self.rows, 0);
        Chunk {
            table,
            until,
            context,
            order,
            after,
            condition,
            is_last: true,
            rows,
            max_rows,
            bytes,
        }
    }

    /// Holds a filled chunk until it is due.
    pub fn hold(&mut self, chunk: Chunk<P, C, R>) {
        self.failures = 0;
        if chunk.is_last {
            self.rows = self.settings.chunk_rows;
        }
        self.held.push_back(chunk);
    }

    /// Records a failed read. `was_too_large` is true if a smaller chunk might have succeeded.
    pub fn fail(&mut self, was_too_large: bool) -> Retry {
        if was_too_large && self.rows > MIN_CHUNK_ROWS {
            self.rows = rule!("snapshot.halved", (self.rows / 2).max(MIN_CHUNK_ROWS) => self.rows);
            return Retry::Smaller;
        }
        self.failures += 1;
        if self.failures <= self.settings.retries {
            return Retry::Again;
        }
        self.failures = 0;
        Retry::Exhausted(self.rows)
    }

    /// Takes the next chunk if the log reader has `reached` its point. `None` means that no log is
    /// read, so every chunk is due.
    pub fn take_due(&mut self, reached: Option<P>) -> Option<Chunk<P, C, R>> {
        let is_early =
            |until| rule!("snapshot.held", reached.is_some_and(|it| it < until) => false);
        self.held.pop_front_if(|chunk| !is_early(chunk.until))
    }

    /// Drops the held chunks, so that they are read again.
    pub fn discard(&mut self) {
        self.held.clear();
    }

    /// Reads no more rows of a table.
    pub fn skip(&mut self, table: &str) {
        self.held.retain(|chunk| chunk.table != table);
        self.progress.finish(table);
    }

    /// Ends the snapshot, whether or not it is complete.
    pub fn end(&mut self) {
        self.held.clear();
        self.progress.end();
    }

    /// Follows a rename. What was still to be read is read from the start under the new name.
    pub fn rename(&mut self, from: &str, to: &str) {
        self.held.clear();
        rule!("snapshot.renamed", self.progress.rename(from, to) => ());
    }

    /// Restarts a table that is being read in row id order, because its rows may have moved.
    pub fn forget_row_ids(&mut self, table: &str) {
        if self.held.iter().any(|chunk| chunk.table == table && chunk.order.is_empty()) {
            self.held.clear();
        }
        self.progress.forget_row_ids(table);
    }
}
