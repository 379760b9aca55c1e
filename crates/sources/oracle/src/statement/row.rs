//! Parses INSERT, UPDATE and DELETE statements.

use std::borrow::Cow;

use super::Quoting;
use super::error::StatementError;
use super::literal::{self, Literal, literal};
use super::relaxed::List;
use super::scanner::Scanner;
use crate::Verb;

/// Columns with their values, in the order of the text.
pub type Columns<'a> = Vec<(Cow<'a, str>, Literal<'a>)>;

/// A parsed INSERT, UPDATE or DELETE of one row. A column that the SQL names twice appears twice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowStatement<'a> {
    /// The kind of statement.
    pub verb: Verb,
    /// Owner of the table.
    pub owner: Cow<'a, str>,
    /// The table's name.
    pub table: Cow<'a, str>,
    /// The columns of the WHERE clause, with the row's old values.
    pub before: Columns<'a>,
    /// The columns of SET or INSERT, with the row's new values.
    pub after: Columns<'a>,
    /// The ROWID, if the WHERE clause has one.
    pub row_id: Option<Cow<'a, str>>,
}

/// Initial capacity of a column list, small enough for the allocator's fast path.
const COLUMNS: usize = 12;

/// Parses an INSERT, UPDATE or DELETE. The caller must check that the verb matches the operation
/// code.
///
/// # Errors
/// Fails if the text is not in LogMiner's format. Under [`Quoting::Relaxed`], the error is that of
/// strict parsing.
pub fn read_row(sql: &str, quoting: Quoting) -> Result<RowStatement<'_>, StatementError> {
    match (statement(Scanner::new(sql)), quoting) {
        (Err(fault), Quoting::Relaxed) => statement(Scanner::relaxed(sql)).map_err(|_| fault),
        (read, _) => read,
    }
}

fn statement(mut scanner: Scanner<'_>) -> Result<RowStatement<'_>, StatementError> {
    let scanner = &mut scanner;
    let read = if scanner.keyword("insert") {
        insert(scanner)?
    } else if scanner.keyword("update") {
        update(scanner)?
    } else if scanner.keyword("delete") {
        delete(scanner)?
    } else {
        return Err(StatementError::unexpected(scanner.at(), "insert, update or delete"));
    };
    scanner.end()?;
    Ok(read)
}

fn insert<'a>(scanner: &mut Scanner<'a>) -> Result<RowStatement<'a>, StatementError> {
    scanner.expect_keyword("into")?;
    let (owner, table) = table(scanner)?;
    let mut after = names(scanner)?;
    scanner.expect_keyword("values")?;
    values(scanner, &mut after)?;
    Ok(RowStatement { verb: Verb::Insert, owner, table, before: Vec::new(), after, row_id: None })
}

fn names<'a>(scanner: &mut Scanner<'a>) -> Result<Columns<'a>, StatementError> {
    let mut names = Vec::with_capacity(COLUMNS);
    scanner.expect(b'(', "the columns in parentheses")?;
    loop {
        names.push((scanner.name()?, Literal::Null));
        if !scanner.eat(b',') {
            break;
        }
    }
    scanner.expect(b')', "a comma or a closing parenthesis")?;
    Ok(names)
}

fn values<'a>(scanner: &mut Scanner<'a>, columns: &mut Columns<'a>) -> Result<(), StatementError> {
    scanner.expect(b'(', "the values in parentheses")?;
    let mut read = 0;
    loop {
        let at = scanner.at();
        let column = columns.get_mut(read).ok_or(StatementError::count(at));
        match (scanner.plain(), column) {
            (Some(text), Ok((_, value))) => *value = Literal::Text(Cow::Borrowed(text)),
            (None, Ok((_, value))) => literal::read(scanner, value)?,
            (Some(_), Err(fault)) => return Err(fault),
            // The value is surplus. If it is also malformed, that error takes precedence.
            (None, Err(fault)) => return Err(literal(scanner).err().unwrap_or(fault)),
        }
        read += 1;
        if !scanner.eat(b',') {
            break;
        }
    }

    let at = scanner.at();
    scanner.expect(b')', "a comma or a closing parenthesis")?;
    if read < columns.len() { Err(StatementError::count(at)) } else { Ok(()) }
}

fn update<'a>(scanner: &mut Scanner<'a>) -> Result<RowStatement<'a>, StatementError> {
    let (owner, table) = table(scanner)?;
    let alias = alias(scanner, "set");
    scanner.expect_keyword("set")?;
    set_clause(scanner, List::Assignments);
    let after = assignments(scanner, alias)?;
    let (before, row_id) = condition(scanner, alias)?;
    Ok(RowStatement { verb: Verb::Update, owner, table, before, after, row_id })
}

fn delete<'a>(scanner: &mut Scanner<'a>) -> Result<RowStatement<'a>, StatementError> {
    scanner.expect_keyword("from")?;
    let (owner, table) = table(scanner)?;
    let alias = alias(scanner, "where");
    if alias.is_some() && !scanner.peek_word().eq_ignore_ascii_case("where") {
        return Err(StatementError::unexpected(scanner.at(), "where"));
    }
    let (before, row_id) = condition(scanner, alias)?;
    let after = Vec::new();
    Ok(RowStatement { verb: Verb::Delete, owner, table, before, after, row_id })
}

/// Reads owner and table.
pub(super) fn table<'a>(
    scanner: &mut Scanner<'a>,
) -> Result<(Cow<'a, str>, Cow<'a, str>), StatementError> {
    let owner = scanner.name()?;
    scanner.expect(b'.', "a dot and the table name")?;
    Ok((owner, scanner.name()?))
}

/// Parses a table alias, if the next word is not `keyword`.
pub(super) fn alias<'a>(scanner: &mut Scanner<'a>, keyword: &str) -> Option<&'a str> {
    let word = scanner.peek_word();
    if word.is_empty() || word.eq_ignore_ascii_case(keyword) {
        return None;
    }
    let alias = scanner.word();
    if let Some(closing) = &mut scanner.closing {
        closing.alias = Some(alias);
    }
    Some(alias)
}

/// Tells a relaxed scanner which clause it is in. Has no effect on a strict scanner.
fn set_clause(scanner: &mut Scanner<'_>, list: List) {
    if let Some(closing) = &mut scanner.closing {
        closing.list = list;
    }
}

fn assignments<'a>(
    scanner: &mut Scanner<'a>,
    alias: Option<&str>,
) -> Result<Columns<'a>, StatementError> {
    let mut assignments = Vec::with_capacity(COLUMNS);
    loop {
        unalias(scanner, alias)?;
        let column = scanner.name()?;
        scanner.expect(b'=', "an equals sign")?;
        push(scanner, &mut assignments, column)?;
        if !scanner.eat(b',') {
            return Ok(assignments);
        }
    }
}

/// Skips the alias before a column name, if present.
#[inline(always)]
pub(super) fn unalias(
    scanner: &mut Scanner<'_>,
    alias: Option<&str>,
) -> Result<(), StatementError> {
    if let Some(alias) = alias
        && scanner.keyword(alias)
    {
        scanner.expect(b'.', "a dot and the column name")?;
    }
    Ok(())
}

/// The columns and the ROWID of a WHERE clause.
pub(super) type Condition<'a> = (Columns<'a>, Option<Cow<'a, str>>);

/// Reads a WHERE clause, if there is one.
pub(super) fn condition<'a>(
    scanner: &mut Scanner<'a>,
    alias: Option<&str>,
) -> Result<Condition<'a>, StatementError> {
    if !scanner.keyword("where") {
        return Ok((Vec::new(), None));
    }

    set_clause(scanner, List::Terms);
    let mut columns = Vec::with_capacity(COLUMNS);
    let mut row_id = None;
    loop {
        unalias(scanner, alias)?;
        let at = scanner.at();
        if scanner.peek() == Some(b'"') {
            let column = scanner.name()?;
            if scanner.eat(b'=') {
                push(scanner, &mut columns, column)?;
            } else {
                null(scanner)?;
                columns.push((column, Literal::Null));
            }
        } else if !scanner.keyword("ROWID") {
            return Err(StatementError::unexpected(at, "a column or ROWID"));
        } else if row_id.replace(row_id_compared(scanner)?).is_some() {
            return Err(StatementError::unexpected(at, "ROWID once"));
        }

        if !scanner.keyword("and") {
            return Ok((columns, row_id));
        }
    }
}

fn null(scanner: &mut Scanner<'_>) -> Result<(), StatementError> {
    let at = scanner.at();
    if scanner.keyword("IS") && scanner.keyword("NULL") {
        return Ok(());
    }
    Err(StatementError::unexpected(at, "an equals sign or IS NULL"))
}

/// Parses the next value and appends it with its column. Most values are plain strings, which are
/// written directly into place.
#[inline(always)]
fn push<'a>(
    scanner: &mut Scanner<'a>,
    columns: &mut Columns<'a>,
    column: Cow<'a, str>,
) -> Result<(), StatementError> {
    match scanner.plain() {
        Some(text) => columns.push((column, Literal::Text(Cow::Borrowed(text)))),
        None => {
            columns.push((column, Literal::Null));
            if let Some((_, value)) = columns.last_mut() {
                literal::read(scanner, value)?;
            }
        }
    }
    Ok(())
}

fn row_id_compared<'a>(scanner: &mut Scanner<'a>) -> Result<Cow<'a, str>, StatementError> {
    scanner.expect(b'=', "an equals sign")?;
    Ok(scanner.quoted()?.text())
}
