//! Errors from parsing redo SQL.

use std::fmt;

use thiserror::Error;

/// The kind of a parse error.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum StatementErrorKind {
    /// A token appears where LogMiner never writes it.
    UnexpectedToken,
    /// The text ends inside a quoted literal.
    UnterminatedLiteral,
    /// An INSERT has more or fewer values than columns.
    ColumnValueCount,
    /// The argument of HEXTORAW is not a whole number of hexadecimal bytes.
    BadHex,
    /// A backslash in UNISTR does not begin a UTF-16 code unit, or a surrogate is unpaired.
    BadUnistrEscape,
}

impl StatementErrorKind {
    /// Returns the kind's stable name in machine-readable output.
    pub const fn text(self) -> &'static str {
        match self {
            Self::UnexpectedToken => "unexpected_token",
            Self::UnterminatedLiteral => "unterminated_literal",
            Self::ColumnValueCount => "column_value_count",
            Self::BadHex => "bad_hex",
            Self::BadUnistrEscape => "bad_unistr_escape",
        }
    }
}

impl fmt::Display for StatementErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

/// A parse error, with its position and the expected input. It never quotes the text, which
/// contains row values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("{kind} at byte {at}: expected {expected}")]
pub struct StatementError {
    /// The kind of error.
    pub kind: StatementErrorKind,
    /// Offset of the fault in the text, in bytes.
    pub at: usize,
    /// Description of the expected input.
    pub expected: &'static str,
}

impl StatementError {
    /// Creates the error for an unexpected token.
    pub(crate) const fn unexpected(at: usize, expected: &'static str) -> Self {
        Self { kind: StatementErrorKind::UnexpectedToken, at, expected }
    }

    /// Creates the error for an unterminated literal that begins at `at`.
    pub(crate) const fn unterminated(at: usize) -> Self {
        let expected = "the end of the literal that begins here";
        Self { kind: StatementErrorKind::UnterminatedLiteral, at, expected }
    }

    /// Creates the error for a list with too few or too many values.
    pub(crate) const fn count(at: usize) -> Self {
        let expected = "one value for each column";
        Self { kind: StatementErrorKind::ColumnValueCount, at, expected }
    }

    /// Creates the error for an invalid or unpaired hexadecimal digit.
    pub(crate) const fn hex(at: usize) -> Self {
        Self { kind: StatementErrorKind::BadHex, at, expected: "two hexadecimal digits per byte" }
    }

    /// Creates the error for an invalid UNISTR escape.
    pub(crate) const fn unistr(at: usize) -> Self {
        let expected = "a code unit of four hexadecimal digits, both halves of a surrogate pair, or a second backslash";
        Self { kind: StatementErrorKind::BadUnistrEscape, at, expected }
    }
}
