//! Converts the names of tables and columns, as flags and files spell them, into a connector's
//! regular expressions. No I/O.

use highwater_cdc::filter::optional_column;
use highwater_connector::{UrlForm, wildcard_pattern};
use highwater_pipeline_traits::endpoint::Endpoint;

use super::plan::TABLES;

/// The end of the remedy for an unknown column.
pub(crate) const OPTIONAL_HINT: &str =
    "To exclude a column before it exists, end its name with a question mark";

/// The rules by which one source completes a name.
#[derive(Clone)]
pub(crate) struct Spelling {
    pub(crate) form: &'static dyn UrlForm,
    pub(crate) database: String,
    /// The source, if its URL can choose the default schemas.
    pub(crate) endpoint: Option<Endpoint>,
}

impl Spelling {
    pub(crate) fn new(
        form: &'static dyn UrlForm,
        database: &str,
        url: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Self {
        let endpoint = Endpoint::new("source", url, environment).ok();
        Self { form, database: database.to_owned(), endpoint }
    }

    /// Returns true if the source can list its tables and columns, which shows a mistyped name.
    pub(crate) fn can_confirm(&self) -> bool {
        self.form.kind().is_queryable() || self.form.kind().lists_columns()
    }

    /// Qualifies names with the schemas of the source's URL.
    pub(super) fn qualified(&self, tables: &[String]) -> Vec<String> {
        self.endpoint.as_ref().map_or_else(|| tables.to_vec(), |source| source.tables(tables))
    }

    /// Returns the regular expression for `[SCHEMA.]TABLE`.
    pub(crate) fn table(&self, table: &str) -> String {
        let tables = self.qualified(&[table.to_owned()]);
        let mut lists = self.form.table_settings(&self.database, &tables);
        lists.remove(self.form.key(TABLES)).unwrap_or_default()
    }

    /// Returns the regular expression for `[TABLE.]COLUMN`, or `None` if a part is empty.
    pub(crate) fn column(&self, column: &str) -> Option<String> {
        column_pattern(column, |table| self.table(table))
    }
}

/// Does what [`Spelling::column`] does. `table_pattern` converts the table's name.
pub(super) fn column_pattern(text: &str, table_pattern: impl Fn(&str) -> String) -> Option<String> {
    match split_column(text.trim()) {
        (Some(""), _) | (_, "") => None,
        (table, column) => {
            let table = table.map_or_else(|| ".*".to_owned(), table_pattern);
            let column = wildcard_pattern(column);
            Some(if is_optional(text) {
                optional_column(&table, &column)
            } else {
                format!(r"{table}\.{column}")
            })
        }
    }
}

/// Returns true for `[TABLE.]COLUMN?`, whose column need not exist.
pub(crate) fn is_optional(text: &str) -> bool {
    text.trim_end().ends_with('?')
}

/// Returns the remedy for an entry that matches no column.
pub(crate) fn with_optional_hint(suggestion: &str, entry: &str) -> String {
    let period = if suggestion.ends_with('?') { "" } else { "." };
    format!("{suggestion}{period} {OPTIONAL_HINT}: {entry}?")
}

/// Splits `[TABLE.]COLUMN[?]`, and drops the mark. A column's name that contains a dot, or ends with a
/// question mark, must be in quotes.
pub(crate) fn split_column(text: &str) -> (Option<&str>, &str) {
    let text = text.strip_suffix('?').map_or(text, str::trim_end);
    let unquoted = |[open, close]: [char; 2]| match text.strip_suffix(close)?.rsplit_once(open)? {
        ("", column) => Some((None, column)),
        (table, column) => Some((Some(table.strip_suffix('.')?), column)),
    };
    let plain = || text.rsplit_once('.').map_or((None, text), |(table, name)| (Some(table), name));
    [['"', '"'], ['`', '`'], ['[', ']']].into_iter().find_map(unquoted).unwrap_or_else(plain)
}
