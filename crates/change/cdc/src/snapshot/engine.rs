//! Plans snapshot chunks, buffers each until the log reader reaches its position, and decides how
//! to retry a failed read.
//!
//! `rule!("name", a => b)` evaluates `a`. The expression `b` is a deliberate fault for mutation tests.

use std::collections::VecDeque;

use super::{Chunk, Progress, SnapshotSettings};

/// The smallest size, in rows, to which a snapshot chunk is reduced after reads fail because it is
/// too large.
const MIN_CHUNK_ROWS: usize = 1_000;

/// The decision on how to continue after a snapshot chunk could not be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retry {
    /// Read a smaller chunk.
    Smaller,
    /// Read the chunk again, as of a later position in the database's log.
    Again,
    /// Give up, because all retries have failed. The number is the chunk size in rows at the last
    /// attempt.
    Exhausted(usize),
}

/// Plans the chunks of a snapshot, and buffers each until it can be delivered in order with the
/// streamed changes. See [`Chunk`] for the type parameters.
#[derive(Debug)]
pub struct SnapshotEngine<P, C, R> {
    /// The snapshot's progress, counting only rows that were delivered. The source stores it in its
    /// offset whenever it changes.
    pub progress: Progress,
    settings: SnapshotSettings,
    /// The chunks that were read but not yet delivered. Each waits until the log reader reaches the
    /// position as of which it was read.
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

    /// Returns the log position of the oldest buffered chunk. The log reader must not read past it
    /// until that chunk is delivered.
    pub fn barrier(&self) -> Option<P> {
        rule!("snapshot.limit", self.held.front().map(|chunk| chunk.until) => None)
    }

    /// Selects the next table to read among the `tables` that `progress` has not finished. Tables
    /// listed in the `first_tables` setting take priority.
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

    /// Returns the snapshot progress as it will be after the buffered chunks are delivered. Returns
    /// `None` if the buffer is full.
    pub fn read_ahead(&self) -> Option<Progress> {
        if self.held.len() >= self.settings.held_chunks {
            return None;
        }

        let mut ahead = self.progress.clone();
        for chunk in &self.held {
            chunk.advance(&mut ahead);
        }
        Some(ahead)
    }

    /// Creates an empty chunk for the source to fill with the next rows of `table`. `ahead` is the
    /// progress that `read_ahead` returned, which determines the first row.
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

        Chunk {
            table,
            until,
            context,
            order,
            after,
            condition,
            is_last: true,
            rows: Vec::new(),
            max_rows: self.rows,
            bytes: 0,
        }
    }

    /// Buffers a filled chunk until the log reader reaches the chunk's `until` position.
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

    /// Removes and returns the oldest buffered chunk, if the log reader has reached the position as
    /// of which the chunk was read.
    ///
    /// `reached` is the log reader's position. Pass `None` if the database's log is not being read.
    /// The chunk is then returned at once.
    pub fn take_due(&mut self, reached: Option<P>) -> Option<Chunk<P, C, R>> {
        let is_early =
            |until| rule!("snapshot.held", reached.is_some_and(|it| it < until) => false);
        self.held.pop_front_if(|chunk| !is_early(chunk.until))
    }

    /// Discards the buffered chunks, so that their rows are read again.
    pub fn discard(&mut self) {
        self.held.clear();
    }

    /// Marks a table's snapshot as finished, and discards its buffered chunks.
    pub fn skip(&mut self, table: &str) {
        self.held.retain(|chunk| chunk.table != table);
        self.progress.finish(table);
    }

    /// Ends the snapshot, whether or not it is complete.
    pub fn end(&mut self) {
        self.held.clear();
        self.progress.end();
    }

    /// Handles a table rename. An unfinished table is read again from its first row under the new
    /// name.
    pub fn rename(&mut self, from: &str, to: &str) {
        self.held.clear();
        rule!("snapshot.renamed", self.progress.rename(from, to) => ());
    }

    /// Restarts the snapshot of `table` if it is being read in row id order. Call it when the
    /// table's row ids may have changed.
    pub fn forget_row_ids(&mut self, table: &str) {
        if self.held.iter().any(|chunk| chunk.table == table && chunk.order.is_empty()) {
            self.held.clear();
        }
        self.progress.forget_row_ids(table);
    }
}
