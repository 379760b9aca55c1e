//! Updates the rows of a snapshot chunk with streamed changes that the chunk's query could not see.
//! No I/O.
//!
//! A chunk is delivered after the stream has delivered every commit that the query saw. By then the
//! stream may also have delivered commits that the query did not see, such as a commit that is
//! waiting for a synchronous standby. Without this update, the chunk's older rows would overwrite
//! those changes downstream.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::name::TableName;
use crate::offset::xid::{Commit, Visibility, precedes};
use crate::output::row::Image;
use crate::pgoutput::{Cell, Message, OldTuple, Tuple};
use crate::schema::key_order::Key;
use crate::schema::table_schema::Table;

/// The number of recently streamed transactions that are remembered.
const RECENT_COMMITS: usize = 65_536;

/// The memory limit, in bytes, for buffering the streamed changes of the table that a snapshot is
/// reading.
const LOG_BYTES: usize = 32 << 20;

/// A buffer of the streamed changes to the table that an incremental snapshot is reading. It also
/// remembers the ids of recently streamed transactions.
#[derive(Debug)]
pub(crate) struct ChangeLog {
    /// The ids of the most recently streamed transactions, for all tables.
    recent: VecDeque<u32>,
    /// The ids of the transactions that were running when the task started. The task may have
    /// streamed them before its restart.
    running_at_start: Vec<u32>,
    /// The id of the newest transaction that was evicted from `recent`.
    forgotten: Option<u32>,
    /// The table whose changes are buffered.
    table: Option<TableName>,
    changes: Vec<(Commit, Arc<Table>, Message)>,
    bytes: usize,
    /// The transaction during which the `changes` buffer last exceeded its memory limit and was
    /// cleared.
    overflow: Option<Commit>,
    /// The transaction snapshot in which the last chunk was read. Changes visible in it are not
    /// buffered, because later chunks contain them too.
    seen: Option<Visibility>,
}

impl ChangeLog {
    pub(crate) fn new(running_at_start: Vec<u32>) -> Self {
        let (recent, changes) = Default::default();
        Self {
            recent,
            running_at_start,
            forgotten: None,
            table: None,
            changes,
            bytes: 0,
            overflow: None,
            seen: None,
        }
    }

    /// Starts buffering the streamed changes of `table`, or stops buffering if it is `None`. Call
    /// this only between transactions.
    pub(super) fn follow(&mut self, table: Option<&TableName>) {
        self.table = table.cloned();
        (self.changes, self.bytes, self.overflow, self.seen) = (Vec::new(), 0, None, None);
    }

    /// Adds a transaction id to the list of recently streamed transactions.
    pub(crate) fn note_commit(&mut self, xid: u32) {
        if self.recent.len() >= RECENT_COMMITS {
            let oldest = self.recent.pop_front();
            // Commit order is not id order, so the greater id is kept.
            self.forgotten = oldest
                .filter(|xid| self.forgotten.is_none_or(|it| precedes(it, *xid)))
                .or(self.forgotten);
        }
        self.recent.push_back(xid);
    }

    /// Buffers a streamed change if it belongs to the table that a snapshot is reading.
    #[inline]
    pub(crate) fn note(&mut self, commit: Commit, table: &Arc<Table>, message: &Message) {
        if self.table.as_ref() != Some(&table.name)
            || self.seen.as_ref().is_some_and(|it| it.sees(commit))
        {
            return;
        }
        let message = owned(message, &mut self.bytes);
        self.changes.push((commit, Arc::clone(table), message));
        if self.bytes > LOG_BYTES {
            (self.changes, self.bytes, self.overflow) = (Vec::new(), 0, Some(commit));
        }
    }

    /// Discards the buffered changes that a chunk's query already saw. Call this before applying
    /// the buffer to the chunk.
    pub(super) fn forget_seen(&mut self, visibility: &Visibility) {
        self.changes.retain(|(commit, ..)| !visibility.sees(*commit));
        self.bytes = if self.changes.is_empty() { 0 } else { self.bytes };
        self.seen = Some(visibility.clone());
    }

    /// Returns true if the change buffer exceeded its memory limit and lost changes. Resets that
    /// condition.
    pub(super) fn take_overflow(&mut self) -> bool {
        let has_overflowed = self.overflow.is_some();
        if has_overflowed {
            let table = self.table.take();
            self.follow(table.as_ref());
        }
        has_overflowed
    }

    /// Returns the id of a transaction in `writers` whose changes the snapshot chunk could
    /// overwrite.
    ///
    /// Such a transaction may already have been streamed, but the chunk's query could not see it
    /// and its changes are not in this buffer.
    pub(super) fn missed_writer(&self, writers: &[u32], visibility: &Visibility) -> Option<u32> {
        let is_logged = |xid: u32| self.changes.iter().any(|(commit, ..)| commit.xid == xid);
        let may_be_streamed = |xid: &u32| {
            self.running_at_start.contains(xid)
                || self.forgotten.is_some_and(|it| !precedes(it, *xid))
                || self.recent.contains(xid)
        };
        writers
            .iter()
            .copied()
            .find(|xid| !visibility.has_ended(*xid) && !is_logged(*xid) && may_be_streamed(xid))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns true if the buffered changes can be applied to snapshot rows that have these
    /// columns.
    pub(super) fn fits<'a>(&self, columns: impl Iterator<Item = &'a str> + Clone) -> bool {
        self.changes.iter().all(|(_, table, message)| {
            let is_row = matches!(
                message,
                Message::Insert { .. } | Message::Update { .. } | Message::Delete { .. }
            );
            is_row && table.schema.columns().iter().map(|it| it.name.as_str()).eq(columns.clone())
        })
    }

    /// Returns true if a buffered UPDATE changed a row's key to `key`.
    pub(super) fn moved_to(&self, table: &Table, key: &Key) -> bool {
        let key_of = |tuple: &Tuple| Image::after(table, tuple).ok()?.key();
        self.changes.iter().any(|(.., message)| {
            matches!(message, Message::Update { old: Some(old), new, .. }
                if key_of(new).as_ref() == Some(key) && key_of(old.tuple()).as_ref() != Some(key))
        })
    }

    /// Applies the buffered changes to the rows of a snapshot chunk. A row whose key changed is
    /// removed, because the streamed UPDATE already delivered the new row.
    pub(super) fn apply(&self, table: &Table, rows: &mut [Option<Tuple>]) {
        if self.changes.is_empty() {
            return;
        }

        let key = |tuple: &Tuple| Image::after(table, tuple).ok()?.key();
        let keyed = rows.iter().enumerate().filter_map(|(at, row)| Some((key(row.as_ref()?)?, at)));
        let index: HashMap<Key, usize> = keyed.collect();
        for (.., message) in &self.changes {
            let (old, new) = match message {
                Message::Update { old, new, .. } => (old.as_ref().map(OldTuple::tuple), Some(new)),
                Message::Delete { old, .. } => (Some(old.tuple()), None),
                _ => continue,
            };
            // The server sends the old key if it changed, or if part of it is TOASTed.
            let Some(old_key) = old.or(new).and_then(key) else { continue };
            let Some(row) = index.get(&old_key).and_then(|at| rows.get_mut(*at)) else { continue };
            // A DELETE leaves `None`. An UPDATE keeps the chunk's values of unchanged TOASTed columns.
            let merged = row.take().zip(new).map(|(row, new)| {
                let cells = row.0.into_iter().zip(&new.0);
                Tuple(
                    cells
                        .map(|(old, new)| if *new == Cell::Unchanged { old } else { new.clone() })
                        .collect(),
                )
            });
            *row = merged.filter(|row| key(row).as_ref() == Some(&old_key));
        }
    }
}

/// Copies a message out of the shared read buffer, so that the buffer can be freed. Adds the
/// message's size to `bytes`.
fn owned(message: &Message, bytes: &mut usize) -> Message {
    let mut message = message.clone();
    let (old, new) = match &mut message {
        Message::Insert { new, .. } => (None, Some(new)),
        Message::Update { old, new, .. } => (old.as_mut(), Some(new)),
        Message::Delete { old, .. } => (Some(old), None),
        _ => (None, None),
    };
    let old = old.map(|(OldTuple::Key(tuple) | OldTuple::Full(tuple))| tuple);
    *bytes += size_of::<Message>();
    for cell in old.into_iter().chain(new).flat_map(|tuple| &mut tuple.0) {
        *bytes += size_of::<Cell>();
        if let Cell::Text(text) = cell {
            *bytes += text.len();
            *text = bytes::Bytes::copy_from_slice(text);
        }
    }
    message
}
