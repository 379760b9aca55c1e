//! Reads the column types that a DDL statement declares. The dictionary shows only a column's
//! present type, so a difference reveals that a later statement has converted the values.
//!
//! This is no full parser: any word that a known type follows counts as a column's name.

use std::mem::discriminant;

use super::column_type::ColumnType;
use super::ddl_class::{DdlClass, classify};
use super::ddl_words::{Word, words};
use super::silent_change::keeps_values;
use super::versions::LayoutVersion;
use crate::ColumnLayout;

/// A column's type in `CREATE TABLE` or `ALTER TABLE`.
#[derive(Debug)]
pub(crate) struct DeclaredType {
    pub(super) column: String,
    kind: ColumnType,
    /// The length to which a CHAR or NCHAR pads its values.
    pub(super) padded_length: Option<u32>,
}

impl DeclaredType {
    /// Returns true if `column` stores its values as this type does.
    pub(super) fn fits(&self, column: &ColumnLayout) -> bool {
        discriminant(&self.kind) == discriminant(&column.column_type())
            && self.padded_length.is_none_or(|length| column.length == Some(length))
    }

    /// Reads a name and the words after it, if those begin with a known type.
    fn read(name: &Word, definition: &[Word]) -> Option<Self> {
        let column = name.clone().into_name()?.pop()?;
        let [Word::Plain(type_name), rest @ ..] = definition else { return None };
        // A number or a keyword before a type is no column, as in `VARCHAR2(9 CHAR)` and
        // `DEFAULT DATE '2024-02-29'`.
        if name.is_any(&["DEFAULT", "NULL", "AS"]) || column.parse::<u32>().is_ok() {
            return None;
        }

        // The size is `(9)` or `(9 CHAR)`. Only CHAR and NCHAR need it.
        let (size, rest) = match rest {
            [Word::Open, Word::Plain(size), Word::Close, rest @ ..]
            | [Word::Open, Word::Plain(size), _, Word::Close, rest @ ..] => {
                (size.parse().ok(), rest)
            }
            _ => (None, rest),
        };
        // Synonyms get the name that the dictionary shows.
        let type_name = match (type_name.as_str(), rest.first()) {
            ("CHARACTER", _) => "CHAR",
            ("INT" | "SMALLINT" | "NUMERIC" | "DEC", _) => "NUMBER",
            ("REAL" | "DOUBLE", _) => "FLOAT",
            ("INTERVAL", Some(unit)) if unit.is("YEAR") => "INTERVAL YEAR",
            ("INTERVAL", Some(unit)) if unit.is("DAY") => "INTERVAL DAY",
            (other, _) => other,
        };
        // A type that the words do not determine is left out, so that it contradicts nothing.
        let kind = match (ColumnType::of(type_name), rest) {
            (ColumnType::Unknown(_) | ColumnType::Long, _) => return None,
            (_, [next, ..]) if next.is("VARYING") => return None,
            (ColumnType::Timestamp { .. }, _) if type_name != "TIMESTAMP" => return None,
            (ColumnType::Timestamp { .. }, [with, zone, ..]) if with.is("WITH") => {
                match zone.is("LOCAL") {
                    true => ColumnType::TimestampWithLocalTimeZone,
                    false => ColumnType::TimestampWithTimeZone,
                }
            }
            (kind, _) => kind,
        };

        let pads = matches!(kind, ColumnType::Char | ColumnType::Nchar);
        Some(Self { column, kind, padded_length: pads.then_some(size.unwrap_or(1)) })
    }
}

/// Returns the types of the columns that a statement creates, adds or modifies.
pub(crate) fn declared_types(sql: &str) -> Vec<DeclaredType> {
    if !matches!(classify(sql), DdlClass::Create | DdlClass::Columns) {
        return Vec::new();
    }

    let all: Vec<Word> = words(sql).collect();
    let mut declared = Vec::new();
    let mut depth = 0_usize;
    for (at, word) in all.iter().enumerate() {
        match word {
            Word::Open => depth += 1,
            Word::Close => depth = depth.saturating_sub(1),
            // Deeper parentheses hold expressions and the columns of constraints.
            _ if depth <= 1 => declared.extend(DeclaredType::read(word, &all[at + 1..])),
            _ => {}
        }
    }
    declared
}

/// Returns true if one of the dictionary's `columns` does not have the type that a statement
/// declares.
pub(super) fn contradicts(declared: &[DeclaredType], columns: &[ColumnLayout]) -> bool {
    declared.iter().any(|own| columns.iter().any(|it| it.name == own.column && !own.fits(it)))
}

impl LayoutVersion {
    /// Returns true if a column's values have been converted since the version `before`, although
    /// the statement that began this version does not name that column in `declared`. A later
    /// statement must then have done it. Columns are matched by id, so a rename does not matter.
    pub(super) fn has_undeclared_conversion(
        &self,
        before: &Self,
        declared: &[DeclaredType],
    ) -> bool {
        let mut others =
            self.columns.iter().filter(|it| declared.iter().all(|own| own.column != it.name));
        others.any(|new| {
            let id = self.column_id(&new.name);
            let old = before.columns.iter().find(|old| before.column_id(&old.name) == id);
            old.is_some_and(|old| !keeps_values(old, new))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::sample;

    #[test]
    fn a_declaration_is_compared_with_the_dictionary() {
        for (clause, type_name, expected) in [
            ("MODIFY (C VARCHAR2(200 CHAR))", "VARCHAR2", false),
            ("MODIFY C VARCHAR2(200)", "NUMBER", true),
            ("ADD (B DATE DEFAULT DATE '2024-02-29', \"C\" INTEGER)", "NUMBER", false),
            ("ADD (C CHAR(22 BYTE))", "CHAR", false),
            ("ADD (C CHAR(5))", "CHAR", true),
            ("ADD C INT", "VARCHAR2", true),
            ("ADD C INTERVAL DAY(2) TO SECOND", "INTERVAL DAY(5) TO SECOND(6)", false),
            ("ADD C CHARACTER", "CHAR", true),
            ("ADD C CHAR VARYING(22)", "VARCHAR2", false),
            ("MODIFY C TIMESTAMP(9) WITH TIME ZONE", "TIMESTAMP(9) WITH TIME ZONE", false),
            ("MODIFY C TIMESTAMP WITH LOCAL TIME ZONE", "TIMESTAMP(6)", true),
            ("MODIFY (C DEFAULT 5 NOT NULL)", "DATE", false),
            ("ADD (B NUMBER, UNIQUE (C, TIMESTAMP))", "NUMBER", false),
        ] {
            let column = ColumnLayout { type_name: type_name.to_owned(), ..sample::column("C") };
            let declared = declared_types(&format!("ALTER TABLE HR.T {clause}"));
            assert_eq!(contradicts(&declared, &[column]), expected, "{clause}");
        }
    }
}
