//! Parses the PL/SQL blocks in which LogMiner writes changes to large objects.
//!
//! A block selects one object's locator and then writes, trims or erases part of it. Some releases
//! put the select and each call in separate rows.

use std::borrow::Cow;

use super::error::StatementError;
use super::literal::{Literal, literal};
use super::scanner::Scanner;
use super::written_column::{WrittenColumn, WrittenRow, selected};

/// A parsed PL/SQL block that operates on a large object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LobStatement<'a> {
    /// The column that contains the large object. `None` if the block uses the locator of an
    /// earlier redo row.
    pub column: Option<Cow<'a, str>>,
    /// The table row that contains the large object. `None` if the block uses the locator of an
    /// earlier redo row.
    pub row: Option<WrittenRow<'a>>,
    /// The operation on the object.
    pub piece: LobPiece<'a>,
}

/// An operation on a large object. Amounts and offsets count code points, or bytes for a BLOB.
/// Offsets start at 1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LobPiece<'a> {
    /// The locator was selected, and nothing was changed.
    Locator,
    /// Data was written at an offset.
    Write {
        /// The data that was written: a [`Literal::Text`], [`Literal::National`] or
        /// [`Literal::Raw`].
        data: Literal<'a>,
        /// The length that the block declares for the data.
        amount: u64,
        /// The offset of the write, starting at 1.
        offset: u64,
    },
    /// The object was truncated.
    Trim {
        /// The new length.
        length: u64,
    },
    /// A range was overwritten with spaces or zero bytes.
    Erase {
        /// The length of the range.
        amount: u64,
        /// The start of the range, counted from 1.
        offset: u64,
    },
}

impl LobPiece<'_> {
    /// Returns true if a write's declared amount differs from its data's length. That indicates a
    /// character set conversion, so the data must not be used.
    #[must_use]
    pub(crate) fn amount_differs(&self) -> bool {
        let Self::Write { data, amount, .. } = self else { return false };
        let length = match data {
            Literal::Text(text) | Literal::National(text) => text.chars().count(),
            Literal::Raw(hex) => hex.len() / 2,
            _ => return true,
        };
        u64::try_from(length) != Ok(*amount)
    }
}

/// Parses the SQL of a row that selects a locator, or writes, trims or erases a large object.
///
/// # Errors
/// Fails if the text is not in LogMiner's format.
pub(crate) fn read_lob(sql: &str) -> Result<LobStatement<'_>, StatementError> {
    let mut scanner = Scanner::new(sql);
    let written = if scanner.keyword("declare") {
        declarations(&mut scanner)?;
        let written = selected(&mut scanner, into_locator)?;
        for_update(&mut scanner)?;
        Some(written)
    } else {
        None
    };
    let at = scanner.at();
    let piece = Body::default().read(&mut scanner)?;
    if written.is_none() && piece == LobPiece::Locator {
        return Err(StatementError::unexpected(at, "a block that changes a large object"));
    }
    let (column, row) = written.map(|WrittenColumn { column, row }| (column, row)).unzip();
    Ok(LobStatement { column, row, piece })
}

/// Reads declarations of variables, up to BEGIN.
pub(super) fn declarations(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    const EXPECTED: &str = "a declaration, or begin";
    while !scanner.keyword("begin") {
        let at = scanner.at();
        if scanner.word().is_empty() || scanner.word().is_empty() {
            return Err(StatementError::unexpected(at, EXPECTED));
        }
        if scanner.eat(b'(') {
            scanner.number()?;
            scanner.expect(b')', "a closing parenthesis")?;
        }
        semicolon(scanner)?;
    }
    Ok(())
}

pub(super) fn semicolon(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    scanner.expect(b';', "a semicolon")
}

fn into_locator(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    scanner.expect_keyword("into")?;
    variable(scanner).map(drop)
}

fn for_update(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    scanner.expect_keyword("for")?;
    scanner.expect_keyword("update")?;
    semicolon(scanner)
}

pub(super) fn variable<'a>(scanner: &mut Scanner<'a>) -> Result<&'a str, StatementError> {
    match scanner.word() {
        "" => Err(StatementError::unexpected(scanner.at(), "a variable")),
        word => Ok(word),
    }
}

pub(super) fn comma(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    scanner.expect(b',', "a comma")
}

/// The variables that a block has assigned so far.
#[derive(Default)]
struct Body<'a> {
    data: Option<(&'a str, Literal<'a>)>,
    number: Option<(&'a str, u64)>,
}

impl<'a> Body<'a> {
    /// Reads assignments and one call, up to the end of the text.
    fn read(mut self, scanner: &mut Scanner<'a>) -> Result<LobPiece<'a>, StatementError> {
        while scanner.peek().is_some() {
            if scanner.keyword("end") {
                semicolon(scanner)?;
                break;
            }
            let variable = variable(scanner)?;
            if variable.eq_ignore_ascii_case("dbms_lob") {
                let piece = self.call(scanner)?;
                if scanner.keyword("end") {
                    semicolon(scanner)?;
                }
                scanner.expect_end()?;
                return Ok(piece);
            }
            self.assign(scanner, variable)?;
        }

        let at = scanner.at();
        scanner.expect_end()?;
        if self.data.is_some() || self.number.is_some() {
            return Err(StatementError::unexpected(at, "a call to dbms_lob"));
        }
        Ok(LobPiece::Locator)
    }

    fn assign(
        &mut self,
        scanner: &mut Scanner<'a>,
        variable: &'a str,
    ) -> Result<(), StatementError> {
        assignment(scanner)?;
        let at = scanner.at();
        let is_second = match scanner.peek() {
            Some(b'0'..=b'9') => self.number.replace((variable, scanner.number()?)).is_some(),
            _ => self.data.replace((variable, data(scanner)?)).is_some(),
        };
        if is_second {
            return Err(StatementError::unexpected(at, "at most one assignment of each kind"));
        }
        semicolon(scanner)
    }

    /// Parses a procedure call after `dbms_lob`.
    fn call(self, scanner: &mut Scanner<'a>) -> Result<LobPiece<'a>, StatementError> {
        scanner.expect(b'.', "a dot and the procedure name")?;
        let at = scanner.at();
        let procedure = scanner.word();
        scanner.expect(b'(', "an opening parenthesis")?;
        variable(scanner)?;
        comma(scanner)?;
        let piece = if procedure.eq_ignore_ascii_case("write") {
            self.write(scanner)?
        } else if procedure.eq_ignore_ascii_case("trim") {
            LobPiece::Trim { length: scanner.number()? }
        } else if procedure.eq_ignore_ascii_case("erase") {
            self.erase(scanner)?
        } else {
            return Err(StatementError::unexpected(at, "write, trim or erase"));
        };
        scanner.expect(b')', "a closing parenthesis")?;
        semicolon(scanner)?;
        Ok(piece)
    }

    fn write(self, scanner: &mut Scanner<'a>) -> Result<LobPiece<'a>, StatementError> {
        let amount = scanner.number()?;
        comma(scanner)?;
        let offset = scanner.number()?;
        comma(scanner)?;
        let at = scanner.at();
        let buffer = variable(scanner)?;
        match self.data {
            Some((assigned, data)) if assigned == buffer => {
                Ok(LobPiece::Write { data, amount, offset })
            }
            _ => Err(StatementError::unexpected(at, "the variable that was assigned")),
        }
    }

    fn erase(self, scanner: &mut Scanner<'a>) -> Result<LobPiece<'a>, StatementError> {
        let at = scanner.at();
        let amount = match (scanner.peek(), self.number) {
            (Some(b'0'..=b'9'), _) => scanner.number()?,
            (_, Some((assigned, amount))) if variable(scanner)? == assigned => amount,
            _ => return Err(StatementError::unexpected(at, "the variable that was assigned")),
        };
        comma(scanner)?;
        Ok(LobPiece::Erase { amount, offset: scanner.number()? })
    }
}

pub(super) fn assignment(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    if scanner.eat_all(":=") {
        Ok(())
    } else {
        Err(StatementError::unexpected(scanner.at(), "an assignment"))
    }
}

fn data<'a>(scanner: &mut Scanner<'a>) -> Result<Literal<'a>, StatementError> {
    let at = scanner.at();
    match literal(scanner)? {
        data @ (Literal::Text(_) | Literal::National(_) | Literal::Raw(_)) => Ok(data),
        _ => Err(StatementError::unexpected(at, "text or bytes")),
    }
}
