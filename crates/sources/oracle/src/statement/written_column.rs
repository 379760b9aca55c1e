//! Parses the first redo row of a large value. That row identifies the column and the table row;
//! the value itself follows in later redo rows.

use std::borrow::Cow;

use super::error::StatementError;
use super::literal::Literal;
use super::row::{Columns, alias, condition, table, unalias};
use super::scanner::Scanner;

/// The table row whose column is being written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WrittenRow<'a> {
    /// Owner of the table.
    pub owner: Cow<'a, str>,
    /// The table's name.
    pub table: Cow<'a, str>,
    /// The columns of the WHERE clause, which identify the row.
    pub before: Columns<'a>,
    /// The ROWID, if the WHERE clause has one.
    pub row_id: Option<Cow<'a, str>>,
}

/// A column whose value is written by the following redo rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WrittenColumn<'a> {
    /// The column's name.
    pub column: Cow<'a, str>,
    /// The table row that contains the column.
    pub row: WrittenRow<'a>,
}

impl WrittenColumn<'_> {
    /// Converts this into a value that does not borrow from the statement.
    #[must_use]
    pub(crate) fn into_owned(self) -> WrittenColumn<'static> {
        fn own(text: Cow<'_, str>) -> Cow<'static, str> {
            Cow::Owned(text.into_owned())
        }
        let own_column =
            |(name, value): (Cow<'_, str>, Literal<'_>)| (own(name), value.into_owned());
        let WrittenRow { owner, table, before, row_id } = self.row;
        let row = WrittenRow {
            owner: own(owner),
            table: own(table),
            before: before.into_iter().map(own_column).collect(),
            row_id: row_id.map(own),
        };
        WrittenColumn { column: own(self.column), row }
    }
}

/// Parses `select "COLUMN" from …` up to the end of its WHERE clause. `into` parses the part before
/// FROM.
pub(super) fn selected<'a>(
    scanner: &mut Scanner<'a>,
    into: fn(&mut Scanner<'a>) -> Result<(), StatementError>,
) -> Result<WrittenColumn<'a>, StatementError> {
    scanner.expect_keyword("select")?;
    let column = scanner.name()?;
    into(scanner)?;
    scanner.expect_keyword("from")?;
    let (owner, table) = table(scanner)?;
    // FOR (of FOR UPDATE) may follow the table name, and is not an alias.
    let alias = match scanner.peek_word() {
        word if word.eq_ignore_ascii_case("for") => None,
        _ => alias(scanner, "where"),
    };
    let (before, row_id) = condition(scanner, alias)?;
    Ok(WrittenColumn { column, row: WrittenRow { owner, table, before, row_id } })
}

/// Parses `update … set "COLUMN" = …` up to the end of the text. `bound` parses the bind variable
/// for the value.
pub(super) fn updated<'a>(
    scanner: &mut Scanner<'a>,
    bound: fn(&mut Scanner<'a>, &str) -> Result<(), StatementError>,
) -> Result<WrittenColumn<'a>, StatementError> {
    scanner.expect_keyword("update")?;
    let (owner, table) = table(scanner)?;
    let alias = alias(scanner, "set");
    scanner.expect_keyword("set")?;
    unalias(scanner, alias)?;
    let column = scanner.name()?;
    scanner.expect(b'=', "an equals sign")?;
    bound(scanner, &column)?;
    let (before, row_id) = condition(scanner, alias)?;
    scanner.end()?;
    Ok(WrittenColumn { column, row: WrittenRow { owner, table, before, row_id } })
}
