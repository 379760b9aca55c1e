//! Detects DDL statements that change or remove existing table rows without producing change
//! records (rule R7). An example is adding a column with a default value.

use std::mem::discriminant;

use super::column_type::ColumnType;
use super::ddl_class::{DdlClass, PARTITIONS};
use super::ddl_words::{Word, has, has_pair, words};
use super::declared_type::declared_types;
use super::{Ddl, KeySource, LayoutVersion};
use crate::ColumnLayout;

/// Returns a description of how a DDL statement changed a table's existing rows without change
/// records, or `None` if it did not.
///
/// `before` and `after` are the table's definitions before and after the statement. `is_delivered`
/// returns false for columns whose values consumers do not receive.
pub(crate) fn silent_change(
    ddl: &Ddl<'_>,
    before: &LayoutVersion,
    after: &LayoutVersion,
    is_delivered: impl Fn(&str) -> bool,
) -> Option<String> {
    let tokens: Vec<Word> = words(ddl.sql).collect();
    if *ddl.class == DdlClass::Create || !tokens.first()?.is("ALTER") {
        return None;
    }

    if removes_partition(ddl.sql) && tokens.get(1)?.is("TABLE") {
        return Some("a partition was dropped, truncated or exchanged".to_owned());
    }
    if has_pair(&tokens, &["INCLUDING"], &["ROWS"]) {
        return Some("INCLUDING ROWS has removed rows".to_owned());
    }

    if moves_rows(&tokens) && after.key.source == KeySource::RowId && tokens.get(1)?.is("TABLE") {
        return Some("its rows have new ROWIDs, which are their keys".to_owned());
    }

    let delivered = || after.columns.iter().filter(|column| is_delivered(&column.name));
    // The dictionary may have shown the column at an earlier statement, so the text decides.
    let added = tokens.iter().position(|word| word.is("ADD")).map_or(&[][..], |at| &tokens[at..]);
    let is_added = |column: &&ColumnLayout| {
        added
            .iter()
            .any(|word| word.clone().into_name().is_some_and(|name| name == [&*column.name]))
    };
    // A list that begins with a constraint may continue with columns.
    if matches!(ddl.class, DdlClass::Columns | DdlClass::Constraints | DdlClass::Logging)
        && fills_rows(added, ddl.sql)
        && (*ddl.class == DdlClass::Columns || added.get(1) == Some(&Word::Open))
        && let Some(column) = delivered().find(is_added)
    {
        return Some(format!(
            "the statement that added column {} gave existing rows a value",
            column.name
        ));
    }

    if *ddl.class == DdlClass::Columns
        && fills_rows(added, ddl.sql)
        && !after.columns.iter().any(|column| is_added(&column))
    {
        return Some("a column was added with a value, and has since changed its name".to_owned());
    }

    // A later statement may have restored the column's type, but not removed the blanks.
    let padded = declared_types(ddl.sql).into_iter().find(|declared| {
        declared.padded_length.is_some()
            && is_delivered(&declared.column)
            && before.column(&declared.column).is_some_and(|old| !declared.fits(old))
    });
    if let Some(padded) = padded {
        return Some(format!("column {} was padded to another length", padded.column));
    }

    let converted = delivered()
        .find(|new| before.column(&new.name).is_some_and(|old| !keeps_values(old, new)))?;
    Some(format!("column {} was converted to {}", converted.name, converted.declared_type()))
}

/// Returns true if a statement removes a partition's rows from its table.
pub(crate) fn removes_partition(sql: &str) -> bool {
    has_pair(&Vec::from_iter(words(sql)), &["DROP", "TRUNCATE", "EXCHANGE"], &PARTITIONS)
}

/// Returns true if a statement gives existing rows new ROWIDs.
fn moves_rows(tokens: &[Word]) -> bool {
    // A new hash partition, which has no bounds, takes rows from another one.
    let adds_hash_partition = has_pair(tokens, &["ADD"], &PARTITIONS) && !has(tokens, &["VALUES"]);

    has(tokens, &["MOVE", "SHRINK", "SPLIT", "MERGE", "NONPARTITIONED"])
        || has_pair(tokens, &["COALESCE"], &PARTITIONS)
        || has_pair(tokens, &["PARTITION"], &["BY"])
        || adds_hash_partition
}

/// Returns true if an ADD clause has an identity column, or a default other than NULL.
fn fills_rows(clause: &[Word], sql: &str) -> bool {
    // Literals are not words, so `DEFAULT 'x' NULL` has the same words as `DEFAULT NULL`.
    let is_null =
        |at: usize| !sql.contains('\'') && clause.get(at).is_some_and(|word| word.is("NULL"));
    let mut numbered = clause.iter().enumerate();
    numbered.any(|(at, word)| word.is("IDENTITY") || word.is("DEFAULT") && !is_null(at + 1))
}

/// Returns true if changing a column's definition from `old` to `new` leaves its existing values
/// unchanged.
///
/// Oracle rejects most lossy conversions unless the column is empty. However, it pads CHAR and
/// NCHAR values when their length changes.
pub(crate) fn keeps_values(old: &ColumnLayout, new: &ColumnLayout) -> bool {
    match (old.column_type(), new.column_type()) {
        (_, ColumnType::Char | ColumnType::Nchar) => {
            old.type_name == new.type_name && old.length == new.length
        }
        (from, to) => {
            discriminant(&from) == discriminant(&to)
                && new.scale.is_none_or(|scale| old.scale.is_some_and(|old| old <= scale))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::{classify, sample};

    fn changes(clause: &str, old: ColumnLayout, new: ColumnLayout) -> bool {
        let version = |column| LayoutVersion { columns: vec![column], ..sample::version(1, 1) };
        let sql = &format!("alter table hr.t {clause}");
        let table = &sample::table();
        let ddl = Ddl { at: sample::point(1, 1, 1), time_us: 0, table, class: &classify(sql), sql };
        silent_change(&ddl, &version(old), &version(new), |name| name != "HIDDEN").is_some()
    }

    #[test]
    fn defaults_and_partition_operations_change_rows() {
        for (clause, column, expected) in [
            ("add (c number default 5 not null)", "C", true),
            ("add c varchar2(9) default 'x' null", "C", true),
            ("add c number generated always as identity", "C", true),
            ("add (check (id > 0), c number default 5)", "C", true),
            ("add (c number default null)", "C", false),
            ("add (c number)", "C", false),
            ("add (c number default 5)", "RENAMED", true),
            ("add (hidden number default 5)", "HIDDEN", false),
            ("modify (c default 5)", "C", false),
            ("add partition rest values (default)", "C", false),
            ("drop partition p1", "C", true),
            ("truncate subpartition p1", "C", true),
            ("exchange partition p1 with table hr.u", "C", true),
            ("move including rows where c > 1", "C", true),
            ("split partition p1 at (5)", "C", false),
        ] {
            let column = sample::column(column);
            assert_eq!(changes(clause, column.clone(), column), expected, "{clause}");
        }
    }

    #[test]
    fn repartitioning_moves_rows() {
        for (clause, expected) in [
            ("modify partition by hash (id) partitions 4 online", true),
            ("modify nonpartitioned", true),
            ("coalesce subpartition", true),
            ("add partition p5", true),
            ("add partition p5 values less than (9)", false),
            ("add (c as (coalesce(a, b)))", false),
        ] {
            assert_eq!(moves_rows(&Vec::from_iter(words(clause))), expected, "{clause}");
        }
    }

    #[test]
    fn only_a_widening_keeps_values() {
        let column = |name: &str, length| ColumnLayout {
            type_name: name.to_owned(),
            length: Some(length),
            scale: None,
            ..sample::column("C")
        };
        assert!(!changes("modify c varchar2(9)", column("VARCHAR2", 5), column("VARCHAR2", 9)));
        assert!(changes("modify c char(9)", column("CHAR", 5), column("CHAR", 9)));
        assert!(changes("modify c char(9)", column("VARCHAR2", 9), column("VARCHAR2", 9)));
        assert!(!changes("modify c char(9) default 'x'", column("CHAR", 9), column("CHAR", 9)));
        assert!(changes("modify c date", column("TIMESTAMP(6)", 11), column("DATE", 7)));
    }
}
