//! A row change that is buffered until its transaction commits.

use std::sync::Arc;

use crate::{RedoPoint, TableName};

/// The kind of a row change.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Verb {
    /// The row was inserted.
    Insert,
    /// The row was deleted.
    Delete,
    /// The row was updated.
    Update,
}

impl Verb {
    /// Returns the operation that undoes this one: a delete for an insert, an insert for a delete,
    /// and an update for an update.
    #[must_use]
    pub const fn inverse(self) -> Self {
        match self {
            Self::Insert => Self::Delete,
            Self::Delete => Self::Insert,
            Self::Update => Self::Update,
        }
    }
}

/// The kind of SQL text that a change holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Image {
    /// `SQL_REDO` of an INSERT, UPDATE or DELETE.
    Statement,
    /// The SQL is a PL/SQL block that selects a large object's locator. Its WHERE clause identifies
    /// the table row. The new values are not in the SQL, but in [`Change::lobs`].
    Locator,
}

/// The value of a large object after a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LobValue {
    /// NULL.
    Null,
    /// The complete value of a CLOB or NCLOB.
    Text(String),
    /// The complete value of a BLOB.
    Bytes(Vec<u8>),
    /// The value changed but is not completely known. Consumers keep their old value.
    Unavailable,
    /// The value exceeds `cdc.lob.max.bytes`.
    TooLarge,
    /// The large object's redo cannot be decoded. This becomes an error only if the change commits.
    /// The string gives the reason and never contains the value.
    Undecodable(String),
}

/// A large object that a change wrote.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LobColumn {
    /// The column's name.
    pub column: String,
    /// The value after the change.
    pub value: LobValue,
    /// Position of the last redo piece of this value.
    pub last: RedoPoint,
}

/// A row change. Its values are buffered as LogMiner's text and decoded only at delivery. Changes
/// that are rolled back thus cost little, and an undecodable change stops the task only if it
/// commits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// Position of the change in the redo.
    pub at: RedoPoint,
    /// The kind of change.
    pub verb: Verb,
    /// Table of the row.
    pub table: Arc<TableName>,
    /// The version of the table's definition under which the SQL was written.
    pub table_version: u32,
    /// The row's ROWID, by which an undo row finds the change that it reverses.
    pub row_id: Box<str>,
    /// The kind of text in `sql`.
    pub image: Image,
    /// The redo SQL.
    pub sql: Box<str>,
    /// Large objects that the change wrote.
    pub lobs: Vec<LobColumn>,
}

impl Change {
    /// Returns the position of the last redo row of this change. It is later than the change's own
    /// position if large object pieces follow.
    pub fn last(&self) -> RedoPoint {
        let pieces = self.lobs.iter().map(|lob| lob.last);
        pieces.fold(self.at, |last, piece| if piece.address > last.address { piece } else { last })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RedoAddress, RedoThread, Scn};

    fn at(block: u64) -> RedoPoint {
        let address = RedoAddress { sequence: 1, block, byte: 16, ssn: 0 };
        RedoPoint { thread: RedoThread(1), scn: Scn(block), address: Some(address) }
    }

    fn change(at: RedoPoint, lobs: Vec<LobColumn>) -> Change {
        let table = TableName { pdb: None, owner: "SHOP".into(), table: "BOOK".into() };
        Change {
            at,
            verb: Verb::Insert,
            table: Arc::new(table),
            table_version: 1,
            row_id: "AAAR9zAAHAAAACrAAB".into(),
            image: Image::Statement,
            sql: "".into(),
            lobs,
        }
    }

    #[test]
    fn a_change_ends_with_the_last_piece_of_its_large_objects() {
        let lob = |column: &str, block| LobColumn {
            column: column.to_owned(),
            value: LobValue::Unavailable,
            last: at(block),
        };
        assert_eq!(change(at(3), vec![]).last(), at(3));
        assert_eq!(change(at(3), vec![lob("A", 9), lob("B", 7)]).last(), at(9));
    }
}
