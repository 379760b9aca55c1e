//! The kind of a DDL statement and the table that it names, as the engine classifies it.

use std::borrow::Cow;

use super::error::StatementError;
use crate::schema::ddl_class::{DdlClass, classify, table_named};
use crate::schema::ddl_words::words;

/// The kind of a DDL statement.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum DdlKind {
    /// Creates a table.
    CreateTable,
    /// Alters a table.
    AlterTable,
    /// Renames a table.
    RenameTable,
    /// Drops a table.
    DropTable,
    /// Truncates a table.
    TruncateTable,
    /// Any statement that does not create, alter, rename, drop or truncate a table.
    Other,
}

impl DdlKind {
    /// Returns the kind's stable name in machine-readable output.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::CreateTable => "create_table",
            Self::AlterTable => "alter_table",
            Self::RenameTable => "rename_table",
            Self::DropTable => "drop_table",
            Self::TruncateTable => "truncate_table",
            Self::Other => "other",
        }
    }
}

/// The kind and table of a DDL. Names are in the dictionary's spelling: upper case unless quoted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DdlHead<'a> {
    /// The kind of statement.
    pub kind: DdlKind,
    /// The table's owner, if the statement names it.
    pub owner: Option<Cow<'a, str>>,
    /// The table; for a rename, its old name. `None` for [`DdlKind::Other`].
    pub table: Option<Cow<'a, str>>,
}

/// Parses the kind and table of a DDL. The text is as the user wrote it, so comments may appear
/// anywhere.
///
/// # Errors
/// Fails if the text has no words, or a required table name is missing.
pub(crate) fn read_ddl(sql: &str) -> Result<DdlHead<'_>, StatementError> {
    let missing = |expected| StatementError::unexpected(sql.len(), expected);
    let mut first = words(sql);
    let verb = first.next().ok_or_else(|| missing("a statement"))?;
    let kind = match classify(sql) {
        DdlClass::Create => DdlKind::CreateTable,
        DdlClass::Rename { .. } => DdlKind::RenameTable,
        DdlClass::Drop => DdlKind::DropTable,
        DdlClass::Truncate => DdlKind::TruncateTable,
        _ if verb.is("ALTER") && first.next().is_some_and(|word| word.is("TABLE")) => {
            DdlKind::AlterTable
        }
        _ => return Ok(DdlHead { kind: DdlKind::Other, owner: None, table: None }),
    };
    let table = table_named(sql).ok_or_else(|| missing("a table name"))?;
    Ok(DdlHead { kind, owner: table.owner.map(Cow::Owned), table: Some(Cow::Owned(table.name)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(sql: &str) -> (DdlKind, Option<String>, Option<String>) {
        let head = read_ddl(sql).unwrap();
        (head.kind, head.owner.map(Cow::into_owned), head.table.map(Cow::into_owned))
    }

    fn owned(kind: DdlKind, owner: &str, table: &str) -> (DdlKind, Option<String>, Option<String>) {
        (kind, Some(owner.to_owned()), Some(table.to_owned()))
    }

    #[test]
    fn all_create_table_variants_are_recognized() {
        for sql in [
            "CREATE GLOBAL TEMPORARY TABLE o.t (a number)",
            "create or replace /* x */ private temporary table O.T(a number)",
            "create immutable blockchain table if not exists \"O\" . \"T\" (a number)",
            "create json collection table o.t",
            "create materialized view o.t as select * from s",
            "flashback table o.t to before drop",
            "-- why\ncreate table o./* ? */t as select * from dual",
        ] {
            assert_eq!(head(sql), owned(DdlKind::CreateTable, "O", "T"), "{sql}");
        }
    }

    #[test]
    fn a_name_is_folded_unless_it_is_quoted() {
        assert_eq!(head("truncate table \"o\".täg"), owned(DdlKind::TruncateTable, "o", "TÄG"));
        assert_eq!(head("drop table if exists o.if"), owned(DdlKind::DropTable, "O", "IF"));
    }

    #[test]
    fn only_renaming_the_table_itself_is_a_rename() {
        let kind = |sql: &str| head(sql).0;
        assert_eq!(kind("alter table o.t rename /* x */ to u"), DdlKind::RenameTable);
        assert_eq!(kind("alter table o.t rename column a to b"), DdlKind::AlterTable);
        assert_eq!(kind("alter table o.rename add (a number)"), DdlKind::AlterTable);
    }

    #[test]
    fn statement_about_no_table_has_no_name() {
        for sql in ["create index i on t(a)", "grant select on t to u", "alter session set x = 1"] {
            assert_eq!(head(sql), (DdlKind::Other, None, None), "{sql}");
        }
    }

    #[test]
    fn missing_table_name_is_an_error() {
        for (sql, at) in [("", 0), ("drop table", 10), ("alter table", 11), ("/* open", 7)] {
            assert_eq!(read_ddl(sql).unwrap_err().at, at, "{sql}");
        }
    }
}
