//! A change that is still collecting the pieces of its large objects.

use super::content::LobContent;
use super::image::{ImageValue, RowImage};
use super::piece::{LobAssignment, LobEdit, LobHead, LobKind, LobLiteral, LobTarget, RowPiece};
use super::row_id::{is_placeholder, synthetic};
use crate::{Change, LobColumn, RedoPoint, TableName, Verb};

/// Maximum UTF-8 size of an extended string, which has up to 32,767 bytes in any character set.
const STRING_MAX_BYTES: u64 = 4 * 32_767;

/// The amount of large object content that is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ContentLimit {
    /// The large object's content is not kept in memory at all.
    Nothing,
    /// The content of a large object is kept if it has at most this many bytes.
    UpTo(u64),
}

/// A change that is still being assembled: either a row change that is collecting the pieces of its
/// large objects, or a change to a row's large objects only.
#[derive(Debug)]
pub(crate) struct OpenChange {
    change: Change,
    /// The columns of the WHERE clause, which identify the row before the change.
    before: RowImage,
    after: RowImage,
    /// Large objects that the statement sets.
    set: Vec<LobAssignment>,
    written: Vec<WrittenLob>,
    /// The XML or extended string column whose value has begun but not ended.
    begun: Option<LobTarget>,
    content_limit: ContentLimit,
}

/// A large object that is written by separate redo rows.
#[derive(Debug)]
struct WrittenLob {
    column: String,
    content: LobContent,
    /// Whether content was written, as opposed to only trimmed or erased.
    has_writes: bool,
    last: RedoPoint,
}

impl OpenChange {
    /// Starts assembling a change from an INSERT or UPDATE whose large object values and real ROWID
    /// follow in later redo rows.
    pub(crate) fn row(piece: RowPiece, content_limit: ContentLimit) -> Self {
        let RowPiece { change, before, after, lobs } = piece;
        Self { change, before, after, set: lobs, written: Vec::new(), begun: None, content_limit }
    }

    /// Opens a change that only writes large objects, starting at its first row.
    pub(crate) fn lobs(change: Change, row: RowImage, content_limit: ContentLimit) -> Self {
        let after = RowImage::default();
        let set = Vec::new();
        let written = Vec::new();
        Self { change, before: row, after, set, written, begun: None, content_limit }
    }

    /// Returns the position at which the change begins.
    pub(crate) const fn at(&self) -> RedoPoint {
        self.change.at
    }

    /// Returns the change's ROWID, which may be the placeholder.
    pub(crate) fn row_id(&self) -> &str {
        &self.change.row_id
    }

    /// Returns true if this change may concern the given table row: the table matches, and the
    /// ROWID matches or is not yet known.
    pub(crate) fn may_be_of(&self, table: &TableName, row_id: &str) -> bool {
        *self.change.table == *table && (is_placeholder(self.row_id()) || self.row_id() == row_id)
    }

    /// Returns the XML or extended string column whose value has begun but not ended.
    pub(crate) const fn begun(&self) -> Option<&LobTarget> {
        self.begun.as_ref()
    }

    /// Returns the memory used by the change's texts and values, in bytes.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> u64 {
        let texts = self.change.sql.len() + self.change.row_id.len();
        texts as u64 + self.written.iter().map(|lob| lob.content.bytes()).sum::<u64>()
    }

    /// Returns true if a redo row that writes a large object belongs to this unfinished change. The
    /// arguments are the parsed parts of that row.
    ///
    /// A write at offset 1 to an object that was already written belongs to another statement.
    pub(crate) fn takes(&self, change: &Change, head: &LobHead, edit: &LobEdit) -> bool {
        let is_rewrite = matches!(edit, LobEdit::Write { offset: 1, .. } | LobEdit::Begin)
            && self.has_writes(&head.target.column);
        change.table == self.change.table
            && (change.row_id == self.change.row_id || *edit == LobEdit::Undo)
            && self.is_same_row(&head.row)
            && !is_rewrite
    }

    fn has_writes(&self, column: &str) -> bool {
        self.written.iter().any(|lob| lob.column == column && lob.has_writes)
    }

    /// Returns true if the given column values match this change's table row, either after or
    /// before the change.
    fn is_same_row(&self, row: &RowImage) -> bool {
        row.all(|column, value| self.value(column).is_some_and(|own| own.is_same(value)))
            || row
                .all(|column, value| self.before.get(column).is_some_and(|own| own.is_same(value)))
    }

    /// Returns a column's value after the change. A column that an INSERT omits is NULL.
    fn value(&self, column: &str) -> Option<&ImageValue> {
        let named = self.after.get(column).or_else(|| self.before.get(column));
        named.or_else(|| self.is_insert().then_some(&ImageValue::Null))
    }

    fn is_insert(&self) -> bool {
        self.change.verb == Verb::Insert
    }

    /// Applies a large object row to the change.
    pub(crate) fn edit(&mut self, target: LobTarget, edit: LobEdit, at: RedoPoint) {
        let kind = target.kind;
        let limit = self.limit(target.kind);
        let has_writes = matches!(edit, LobEdit::Write { .. } | LobEdit::Begin);
        match edit {
            LobEdit::Begin => self.begun = Some(target.clone()),
            LobEdit::End => self.begun = None,
            _ => {}
        }
        let lob = self.written(target, at);
        lob.has_writes |= has_writes;
        lob.last = at;
        let content = std::mem::replace(&mut lob.content, LobContent::NotKept);
        lob.content = content.edited(edit, kind, limit);
    }

    fn limit(&self, kind: LobKind) -> u64 {
        match self.content_limit {
            _ if kind == LobKind::String => STRING_MAX_BYTES,
            ContentLimit::Nothing => 0,
            ContentLimit::UpTo(limit) => limit,
        }
    }

    /// Returns the entry for a large object column, adding it at the column's first write.
    fn written(&mut self, target: LobTarget, at: RedoPoint) -> &mut WrittenLob {
        let known = self.written.iter().position(|lob| lob.column == target.column);
        let place = known.unwrap_or_else(|| {
            let content = self.initial_content(&target);
            let column = target.column;
            self.written.push(WrittenLob { column, content, has_writes: false, last: at });
            self.written.len() - 1
        });
        &mut self.written[place]
    }

    /// Returns the initial content of a large object column, to which the writes in the following
    /// redo rows are applied.
    fn initial_content(&self, target: &LobTarget) -> LobContent {
        let set = self.set.iter().find(|set| set.target.column == target.column);
        match set {
            _ if !self.is_kept(target) => LobContent::NotKept,
            Some(set) => LobContent::of(set.value.clone(), target.kind, self.limit(target.kind)),
            None if self.is_insert() => LobContent::empty(target.kind),
            None => LobContent::unseen(target.kind),
        }
    }

    fn is_kept(&self, target: &LobTarget) -> bool {
        target.is_captured
            && (target.kind == LobKind::String || self.content_limit != ContentLimit::Nothing)
    }

    /// Returns true if an UPDATE is the last redo row of this change's statement. Such an UPDATE
    /// carries the real ROWID, and sets only large objects that are stored inline in the table row
    /// (Debezium dbz#1960).
    pub(crate) fn is_completed_by(&self, update: &RowPiece) -> bool {
        let is_unwritten = |set: &LobAssignment| !self.has_writes(&set.target.column);
        let is_locator = |set: &LobAssignment| {
            is_unwritten(set) || matches!(set.value, LobLiteral::Empty | LobLiteral::Unknown)
        };
        rule!("lob.last_row", is_placeholder(self.row_id()) => self.is_insert())
            && update.change.verb == Verb::Update
            && update.change.table == self.change.table
            && !is_placeholder(&update.change.row_id)
            && update.after.is_empty()
            && update.lobs.iter().any(is_unwritten)
            && update.lobs.iter().all(is_locator)
            && self.is_same_row(&update.before)
    }

    /// Copies the values and the ROWID from the UPDATE that completes this change. Large objects
    /// that earlier redo rows wrote keep their content, because the UPDATE has only their locators.
    pub(crate) fn complete(&mut self, update: RowPiece) {
        self.change.row_id = update.change.row_id;
        for LobAssignment { target, value } in update.lobs {
            if self.has_writes(&target.column) {
                continue;
            }
            let kind = target.kind;
            let limit = self.limit(target.kind);
            let is_kept = self.is_kept(&target);
            let lob = self.written(target, update.change.at);
            lob.last = update.change.at;
            if is_kept {
                lob.content = LobContent::of(value, kind, limit);
            }
        }
    }

    /// Closes the change with the ROWID of the row that ended its statement.
    pub(crate) fn end(mut self, row_id: &str) -> Change {
        self.change.row_id = row_id.into();
        self.close()
    }

    /// Returns the finished change. A placeholder ROWID is replaced with a synthetic one.
    pub(crate) fn close(self) -> Change {
        let mut change = self.change;
        if is_placeholder(&change.row_id) {
            change.row_id = synthetic(&change.at);
        }
        change.lobs = self.written.into_iter().map(WrittenLob::into_column).collect();
        change
    }
}

impl WrittenLob {
    fn into_column(self) -> LobColumn {
        LobColumn { value: self.content.value(), column: self.column, last: self.last }
    }
}
