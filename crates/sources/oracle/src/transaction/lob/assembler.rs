//! Joins large object rows with the row changes that they belong to.
//!
//! A statement that writes a large object yields several rows: the row change with a placeholder
//! ROWID, the pieces of each large object, and a last row with the real ROWID. The last row is an
//! UPDATE if it has values that are stored in the row, and an INTERNAL row otherwise. XML documents
//! and extended strings are written in the same way. Each transaction has at most one open change
//! that collects pieces.

use std::collections::HashMap;

use super::change::{ContentLimit, OpenChange};
use super::piece::{LobEdit, LobHead, LobPiece, RowPiece};
use super::row_id::{is_placeholder, synthetic};
use crate::{Change, LobColumn, LobValue, RedoPoint, TableName, TransactionKey};

/// The delivery mode for large objects (`cdc.lob.mode`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LobMode {
    /// Large objects are omitted. Their rows are still joined, so that undo rows find their
    /// changes.
    Skip,
    /// Values that are complete in the redo are delivered.
    Inline,
    /// Values that are complete in the redo are delivered, and missing values are read from the
    /// table after the commit.
    Reselect,
}

/// Settings for large objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LobSettings {
    /// The delivery mode.
    pub mode: LobMode,
    /// `cdc.lob.max.bytes`: larger values are not kept. Text is measured as UTF-8.
    pub max_bytes: u64,
}

/// Assembles row changes from the redo rows that write their large objects.
///
/// Each transaction has at most one unfinished change, whose pieces are still arriving. That change
/// follows all changes already returned for the transaction. A restart must read the redo from the
/// first row of the unfinished change.
#[derive(Debug)]
pub(crate) struct LobAssembler {
    content_limit: ContentLimit,
    transactions: HashMap<TransactionKey, Assembly>,
}

/// The assembly state of one transaction.
#[derive(Debug, Default)]
struct Assembly {
    open: Option<OpenChange>,
    /// The most recent redo row that selected a large object's locator (its handle). The following
    /// `DBMS_LOB` calls refer to that object. Any other kind of row clears this field.
    locator: Option<Locator>,
}

/// A row that selects a large object's locator. It changes nothing by itself.
#[derive(Debug)]
struct Locator {
    change: Change,
    head: Option<LobHead>,
    /// Whether no large object row has used this locator yet.
    is_fresh: bool,
}

/// A redo row that writes a large object, with missing information filled in from the preceding
/// locator row.
struct Located {
    /// The change to start assembling if the row does not belong to the one in progress.
    change: Change,
    head: Option<LobHead>,
    /// Whether this redo row can only extend the change being assembled and cannot start a new one.
    /// This is true if an earlier redo row already used the same large object locator.
    must_join: bool,
}

impl LobAssembler {
    /// Creates an assembler with no open changes.
    pub(crate) fn new(settings: LobSettings) -> Self {
        let content_limit = match settings.mode {
            LobMode::Skip => ContentLimit::Nothing,
            LobMode::Inline | LobMode::Reselect => ContentLimit::UpTo(settings.max_bytes),
        };
        Self { content_limit, transactions: HashMap::new() }
    }

    /// Processes a row of a table with large objects, or a row with a placeholder ROWID. Returns
    /// the changes that are now complete, in redo order.
    pub(crate) fn row(&mut self, key: TransactionKey, piece: RowPiece) -> Vec<Change> {
        let open = self.transactions.remove(&key).and_then(|assembly| assembly.open);
        match open {
            Some(mut open) if open.is_completed_by(&piece) => {
                open.complete(piece);
                vec![open.close()]
            }
            open => self.close_and_start(key, open, piece),
        }
    }

    /// Closes the transaction's `open` change, and handles the unrelated row that follows it. A row
    /// with a placeholder ROWID opens the next change, and any other row is complete by itself.
    fn close_and_start(
        &mut self,
        key: TransactionKey,
        open: Option<OpenChange>,
        piece: RowPiece,
    ) -> Vec<Change> {
        let mut completed: Vec<Change> = open.map(OpenChange::close).into_iter().collect();
        if is_placeholder(&piece.change.row_id) {
            let open = Some(OpenChange::row(piece, self.content_limit));
            self.transactions.insert(key, Assembly { open, locator: None });
        } else {
            completed.push(piece.change);
        }
        completed
    }

    /// Processes a large object row. Returns the changes that are now complete, in redo order.
    pub(crate) fn lob(&mut self, key: TransactionKey, piece: LobPiece) -> Vec<Change> {
        let content_limit = self.content_limit;
        self.transactions.entry(key).or_default().lob(piece, content_limit)
    }

    /// Handles a redo row that marks the end of a statement that wrote large objects. Returns the
    /// assembled change if the row may belong to it.
    ///
    /// The returned change covers exactly one SQL statement, so a single undo row reverses it.
    pub(crate) fn end(
        &mut self,
        key: TransactionKey,
        table: &TableName,
        row_id: &str,
    ) -> Option<Change> {
        self.began(key, table, row_id)?;
        Some(self.transactions.remove(&key)?.open?.end(row_id))
    }

    /// Returns the redo position at which a transaction's unfinished change starts, if that change
    /// may concern the given table row.
    pub(crate) fn began(
        &self,
        key: TransactionKey,
        table: &TableName,
        row_id: &str,
    ) -> Option<RedoPoint> {
        let open = self.transactions.get(&key)?.open.as_ref()?;
        open.may_be_of(table, row_id).then(|| open.at())
    }

    /// Returns true if a transaction has a change that is still being assembled, or a pending large
    /// object locator.
    pub(crate) fn is_open(&self, key: TransactionKey) -> bool {
        self.transactions.contains_key(&key)
    }

    /// Finishes and returns the change that is being assembled for a transaction. Call it before
    /// any unrelated row of the transaction, such as one of a table without large objects, an undo
    /// row or the COMMIT.
    pub(crate) fn close(&mut self, key: TransactionKey) -> Option<Change> {
        self.transactions.remove(&key)?.open.map(OpenChange::close)
    }

    /// Drops the unfinished change of a transaction that was rolled back or discarded.
    pub(crate) fn forget(&mut self, key: TransactionKey) {
        self.transactions.remove(&key);
    }

    /// Returns each transaction with a change that is still being assembled, and the redo position
    /// at which that change starts. No restart may begin after such a position.
    pub(crate) fn open(&self) -> impl Iterator<Item = (TransactionKey, RedoPoint)> + '_ {
        let begin = |(key, assembly): (&TransactionKey, &Assembly)| Some((*key, assembly.begin()?));
        self.transactions.iter().filter_map(begin)
    }

    /// Returns the memory used by the texts and values of open changes, in bytes. A transaction
    /// uses at most `cdc.lob.max.bytes` for each large object of one row.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> u64 {
        let open = self.transactions.values().filter_map(|assembly| assembly.open.as_ref());
        open.map(OpenChange::bytes).sum()
    }
}

impl Assembly {
    fn lob(&mut self, piece: LobPiece, content_limit: ContentLimit) -> Vec<Change> {
        let LobPiece { change, head, mut edit } = piece;
        if edit == LobEdit::Locator {
            self.locator = Some(Locator { change, head, is_fresh: true });
            return Vec::new();
        }

        let at = change.at;
        // The pieces of a value that was begun name no column.
        if let Some(open) = self.open.as_mut().filter(|_| head.is_none())
            && let Some(target) = open.begun().cloned()
        {
            open.edit(target, edit, at);
            return Vec::new();
        }

        match edit {
            LobEdit::End => return Vec::new(),
            LobEdit::Append(_) => return self.unlocated(change),
            _ => {}
        }

        let row = self.located(change, head, &edit);
        let Some(head) = row.head else { return self.unlocated(row.change) };
        // Extend the open change if the row belongs to it. Otherwise the row starts a new one.
        let closed = match &self.open {
            Some(_) if row.must_join => None,
            Some(open) if open.takes(&row.change, &head, &edit) => None,
            _ => {
                if edit == LobEdit::Undo {
                    let why = "a rollback row writes to a large object of an earlier change";
                    edit = LobEdit::NotUnderstood(why.to_owned());
                }
                self.open.replace(OpenChange::lobs(row.change, head.row, content_limit))
            }
        };
        if let Some(open) = &mut self.open {
            open.edit(head.target, edit, at);
        }
        closed.map(OpenChange::close).into_iter().collect()
    }

    /// Fills in a large object row's missing information from the preceding locator row. If the row
    /// starts a new change, that change begins at the locator row.
    fn located(&mut self, change: Change, head: Option<LobHead>, edit: &LobEdit) -> Located {
        let locator = self.locator.as_mut();
        let is_fresh = locator.as_ref().is_some_and(|locator| locator.is_fresh);
        match (locator, head) {
            (Some(locator), None) => {
                locator.is_fresh = false;
                Located {
                    change: Change {
                        at: locator.begin(is_fresh, change.at),
                        ..locator.change.clone()
                    },
                    head: locator.head.clone(),
                    must_join: !is_fresh,
                }
            }
            (Some(locator), head) if is_fresh => {
                locator.is_fresh = false;
                let at = locator.begin(true, change.at);
                let row_id = row_id(change.row_id, &locator.change.row_id);
                Located { change: Change { at, row_id, ..change }, head, must_join: false }
            }
            (_, head) => {
                Located { change: self.inherit_row_id(change, edit), head, must_join: false }
            }
        }
    }

    /// Gives a trim or erase row the ROWID of the change being assembled, because LogMiner always
    /// reports a placeholder ROWID for such rows.
    fn inherit_row_id(&self, mut change: Change, edit: &LobEdit) -> Change {
        if let (LobEdit::Trim { .. } | LobEdit::Erase { .. }, Some(open)) = (edit, &self.open) {
            change.row_id = row_id(change.row_id, open.row_id());
        }
        change
    }

    /// Handles a `DBMS_LOB` call without a preceding locator. Its table row is unknown, so the
    /// change causes an error if it commits.
    fn unlocated(&mut self, mut change: Change) -> Vec<Change> {
        let closed = self.open.take().map(OpenChange::close);
        let why = "a large object call has no preceding locator, so its row is unknown";
        let value = LobValue::Undecodable(why.to_owned());
        change.lobs = vec![LobColumn { column: String::new(), value, last: change.at }];
        if is_placeholder(&change.row_id) {
            change.row_id = synthetic(&change.at);
        }
        closed.into_iter().chain([change]).collect()
    }

    /// Returns the redo position at which the unfinished change starts, or else that of the pending
    /// locator row.
    fn begin(&self) -> Option<RedoPoint> {
        let locator = self.locator.as_ref().map(|locator| locator.change.at);
        self.open.as_ref().map(OpenChange::at).or(locator.filter(|at| at.address.is_some()))
    }
}

impl Locator {
    /// Returns the redo position at which a large object change starts.
    ///
    /// This is the position of the locator row if that row is still unused and has a redo address.
    /// Otherwise it is `at`, the position of the change's first row.
    fn begin(&self, is_fresh: bool, at: RedoPoint) -> RedoPoint {
        if is_fresh && self.change.at.address.is_some() { self.change.at } else { at }
    }
}

/// Returns the ROWID `own`, unless it is LogMiner's placeholder for an unknown ROWID. In that case,
/// returns `other`.
fn row_id(own: Box<str>, other: &str) -> Box<str> {
    if is_placeholder(&own) { other.into() } else { own }
}
