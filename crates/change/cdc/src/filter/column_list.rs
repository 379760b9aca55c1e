//! The pattern of all columns of a table except the listed ones: `TABLE\.(?!(?:A|B)$).*`.
//!
//! As an exclusion, it keeps later columns out too. It is the only form of lookahead that a list of
//! patterns accepts, so an earlier release rejects it instead of delivering the columns.

const OPENING: &str = r"\.(?!(?:";
const CLOSING: &str = r")$).*";

/// The only columns of a table that may be delivered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnList {
    /// The regular expression of the table's qualified name.
    pub table: String,
    /// The columns' names.
    pub columns: Vec<String>,
}

impl ColumnList {
    /// Returns the item of an exclusion list that matches the table's other columns.
    pub fn pattern(&self) -> String {
        format!("{}{OPENING}{}{CLOSING}", self.table, self.alternatives())
    }

    /// Reads a result of [`Self::pattern`].
    pub fn parse(pattern: &str) -> Option<Self> {
        let (table, names) = pattern.strip_suffix(CLOSING)?.rsplit_once(OPENING)?;

        let mut columns = vec![String::new()];
        let mut letters = names.chars();
        while let Some(letter) = letters.next() {
            match letter {
                '|' => columns.push(String::new()),
                '\\' => columns.last_mut()?.push(letters.next()?),
                _ => columns.last_mut()?.push(letter),
            }
        }

        let list = Self { table: table.to_owned(), columns };
        // Reject a pattern in which the names are regular expressions, and not escaped literals.
        (list.alternatives() == names).then_some(list)
    }

    /// Returns the regular expressions of all the table's columns, and of the listed ones.
    pub(super) fn expressions(&self) -> (String, String) {
        let table = &self.table;
        (format!(r"(?:{table})\.(?s:.*)"), format!(r"(?:{table})\.(?:{})", self.alternatives()))
    }

    fn alternatives(&self) -> String {
        self.columns.iter().map(|name| regex::escape(name)).collect::<Vec<_>>().join("|")
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::patterns;

    use super::*;
    use crate::filter::Patterns;

    #[test]
    fn only_the_other_columns_of_the_table_match() {
        let list = ColumnList { table: r"s\.t".into(), columns: vec!["id".into(), "a|b,(".into()] };
        assert_eq!(ColumnList::parse(&list.pattern()).as_ref(), Some(&list));

        let excluded = Patterns::new(&patterns(&list.pattern()), false).unwrap();
        for name in ["s.t.id2", "s.t.a", "s.t.x.id", "s.t.x\ny"] {
            assert!(excluded.matches(name), "{name}");
        }
        for name in ["s.t.ID", "s.t.a|b,(", "s.other.x"] {
            assert!(!excluded.matches(name), "{name}");
        }
        assert!(excluded.unmatched(&["s.t.id".to_owned()]).is_empty());
    }
}
