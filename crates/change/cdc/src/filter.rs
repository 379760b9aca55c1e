//! Include and exclude lists for schemas, tables and columns.

mod column_list;
mod optional_columns;
pub(crate) mod renames;
mod work_tables;

use regex::{Regex, RegexBuilder};

pub use column_list::ColumnList;
pub use highwater_connector::Dialect as Engine;
pub use optional_columns::{as_required, is_optional_column, optional_column};
pub use work_tables::{WorkTable, work_table_notice};

/// Regular expressions, each of which must match a whole name.
#[derive(Clone, Debug, Default)]
pub struct Patterns(Vec<(String, NameExpression)>);

#[derive(Clone, Debug)]
struct NameExpression {
    /// The pattern itself, or all columns of the table if it is a [`ColumnList`](ColumnList).
    all: Regex,
    /// The listed columns, if the pattern is a [`ColumnList`](ColumnList).
    except: Option<Regex>,
}

impl NameExpression {
    fn is_match(&self, name: &str) -> bool {
        self.all.is_match(name) && !self.spares(name)
    }

    /// Returns true if the pattern is a column list that has `name` as an exception.
    fn spares(&self, name: &str) -> bool {
        self.except.as_ref().is_some_and(|listed| listed.is_match(name))
    }
}

impl Patterns {
    /// Compiles the patterns.
    ///
    /// # Errors
    /// When a pattern is not a regular expression.
    pub fn new(patterns: &[String], is_case_sensitive: bool) -> Result<Self, regex::Error> {
        let build = |pattern: &str| {
            let mut builder = RegexBuilder::new(&format!(r"\A(?:{pattern})\z"));
            builder.case_insensitive(!is_case_sensitive).build()
        };
        let compile = |pattern: &String| {
            let expression = match ColumnList::parse(pattern).map(|it| it.expressions()) {
                Some((all, listed)) => {
                    NameExpression { all: build(&all)?, except: Some(build(&listed)?) }
                }
                None => NameExpression { all: build(pattern)?, except: None },
            };
            Ok((pattern.clone(), expression))
        };
        patterns.iter().map(compile).collect::<Result<_, _>>().map(Self)
    }

    /// Returns true if the list has no pattern.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if any pattern matches `name`.
    pub fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|(_, regex)| regex.is_match(name))
    }

    /// Returns true if a list of the columns that may be delivered has this qualified name.
    pub(crate) fn spares(&self, name: &str) -> bool {
        self.0.iter().any(|(_, regex)| regex.spares(name))
    }

    /// Returns the patterns of the columns that need not exist yet.
    pub(crate) fn optional_columns(&self) -> Self {
        let optional = self
            .0
            .iter()
            .filter(|(text, regex)| is_optional_column(text) || regex.except.is_some());
        Self(optional.cloned().collect())
    }

    /// Returns true if a pattern matches the qualified `name` and contains the table name `table`
    /// literally, rather than matching it by a wildcard.
    pub fn spells_out(&self, name: &str, table: &str) -> bool {
        let table = table.replace('\\', "").to_lowercase();
        self.0.iter().filter(|(_, regex)| regex.is_match(name)).any(|(pattern, _)| {
            // Remove the escapes, then find the table's name between delimiters of the pattern.
            let text = pattern.replace("[$]", "$").replace("[.]", ".").replace('\\', "");
            let text = text.to_lowercase();
            text.match_indices(&table).any(|(at, _)| {
                let before = &text[..at];
                let after = &text[at + table.len()..];
                (before.is_empty() || before.ends_with(['.', '(', '|', ':', '^']))
                    && (after.is_empty() || after.starts_with([')', '|', '$']))
            })
        })
    }

    /// Returns the patterns that match none of `names`. For an optional column, any column of its
    /// table counts as a match.
    pub fn unmatched(&self, names: &[String]) -> Vec<&str> {
        let unused = self.0.iter().filter(|(text, regex)| {
            // The pattern of an optional column also matches `TABLE.`, with the dot.
            let mut tables = names.iter().filter_map(|name| Some(&name[..=name.rfind('.')?]));
            let has_table = is_optional_column(text) && tables.any(|table| regex.is_match(table));
            !has_table && !names.iter().any(|name| regex.all.is_match(name))
        });
        unused.map(|(text, _)| text.as_str()).collect()
    }
}

/// A filter for schema, table or column names, made of an include list and an exclude list.
#[derive(Clone, Debug, Default)]
pub struct NameFilter {
    /// The names to capture. An empty list includes every name.
    pub include: Patterns,
    /// The names to leave out, even if they are included.
    pub exclude: Patterns,
}

impl NameFilter {
    /// Compiles both lists.
    ///
    /// # Errors
    /// When a pattern is not a regular expression.
    pub fn new(
        include: &[String],
        exclude: &[String],
        is_case_sensitive: bool,
    ) -> Result<Self, regex::Error> {
        let compile = |list| Patterns::new(list, is_case_sensitive);
        Ok(Self { include: compile(include)?, exclude: compile(exclude)? })
    }

    /// Returns true if `name` is included and not excluded.
    pub fn accepts(&self, name: &str) -> bool {
        (self.include.is_empty() || self.include.matches(name)) && !self.exclude.matches(name)
    }
}
