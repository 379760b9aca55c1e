//! Rows that hold the values of another table's field: ServiceNow's work notes and comments.
//!
//! Each such record names that field in a header, so that every reader can apply the field's
//! exclusions and masks (rule R10), whichever columns the row itself has.

use std::fmt;

use super::{ChangeEvent, Image};
use crate::filter::{NameFilter, Patterns};

/// The field to which a journal entry belongs. Its text, `FIELD,TABLE,...`, is a stored format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JournalField {
    /// The field's name.
    pub name: String,
    /// The qualified names of the tables that have the entry's record, such as `task` and `incident`.
    pub tables: Vec<String>,
}

impl JournalField {
    /// The header that has the field's text.
    pub const HEADER: &str = "hw.journal";
    /// The table of the entries.
    pub const TABLE: &str = "public.sys_journal_field";
    /// The column that has an entry's text.
    pub const VALUE: &str = "value";
    /// The prefix under which a source's row reader gets the lists of the copy that is compared.
    pub const COPY_PREFIX: &str = "compared.copy.";
    /// The prefix under which it gets the source's own lists, if only some tables are compared.
    pub const SOURCE_PREFIX: &str = "compared.source.";

    /// Parses the text of a field.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, tables) = text.split_once(',')?;
        Some(Self { name: name.to_owned(), tables: tables.split(',').map(str::to_owned).collect() })
    }

    /// Returns the field of a record that is a journal entry.
    #[inline]
    pub fn of(change: &ChangeEvent<'_>) -> Option<Self> {
        match change.envelope.source.journal {
            Some(header) => Self::parse(&String::from_utf8_lossy(header)),
            None if change.qualified_table() == Some(Self::TABLE) => Self::of_release_0_4(change),
            None => None,
        }
    }

    /// Reads the field from the row, because release 0.4.0 wrote no header.
    fn of_release_0_4(change: &ChangeEvent<'_>) -> Option<Self> {
        // A database can have a table of this name, but its positions have another form.
        if !change.hw.position.split('/').map(str::len).eq([10, 12]) {
            return None;
        }

        let row = Image::parse(change.envelope.after?)?;
        let text = |column| serde_json::from_str::<String>(row.value(column)?).ok();
        let tables = vec![format!("public.{}", text("name")?), Self::TABLE.to_owned()];
        Some(Self { name: text("element")?, tables })
    }

    /// Returns true if a copy with these lists receives the field's entries.
    pub fn passes(&self, tables: &NameFilter, excluded_columns: &Patterns) -> bool {
        let is_excluded = |table: &String| {
            tables.exclude.matches(table)
                || excluded_columns.matches(&format!("{table}.{}", self.name))
        };
        self.tables.iter().any(|table| tables.accepts(table))
            && !self.tables.iter().any(is_excluded)
    }
}

impl fmt::Display for JournalField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{},{}", self.name, self.tables.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_table_includes_an_entry_and_any_table_excludes_it() {
        let field = JournalField::parse("notes,s.task,s.incident").unwrap();
        let list = |text| Patterns::new(&highwater_connector::patterns(text), false).unwrap();

        for (include, exclude, columns, expected) in [
            ("", "s.problem", "s.task.comments", true),
            ("s.task", "", "s.problem.notes", true),
            ("s.problem", "", "", false),
            ("", "s.incident", "", false),
            ("s.incident", "", "s.task.notes", false),
        ] {
            let tables = NameFilter { include: list(include), exclude: list(exclude) };
            assert_eq!(
                field.passes(&tables, &list(columns)),
                expected,
                "{include} {exclude} {columns}"
            );
        }
    }
}
