//! Parsers for LogMiner's `SQL_REDO`: the names and values of a row, pieces of large values, and
//! the head of a DDL.
//!
//! The SQL is generated, so the grammar is narrow: names in double quotes, values in single quotes,
//! and equality conditions joined by AND. Anything else is rejected with its position. Nothing is
//! guessed, except under [`Quoting::Relaxed`]. The parsers work on bytes and borrow from the text.

mod ddl;
mod decode;
mod error;
mod last_literal;
mod literal;
mod lob;
mod national;
mod relaxed;
mod row;
mod scanner;
mod search;
mod string_32k;
mod writing;
mod written_column;
mod xml;

pub(crate) use ddl::read_ddl;
pub use decode::decode_line;
pub use error::{StatementError, StatementErrorKind};
pub use literal::Literal;
pub(crate) use lob::{LobPiece, read_lob};
pub use row::{Columns, RowStatement, read_row};
pub(crate) use string_32k::{read_string_begin, read_string_write};
pub(crate) use written_column::{WrittenColumn, WrittenRow};
pub(crate) use xml::{read_xml_begin, read_xml_write};

/// The escaping of quotes inside a literal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Quoting {
    /// Quotes are doubled, as in standard SQL.
    #[default]
    Strict,
    /// Quotes may be undoubled, as some releases write them in strings above 4000 bytes
    /// (`MAX_STRING_SIZE=EXTENDED`). Strict parsing is tried first.
    Relaxed,
}
