//! The terms in which a target describes documents that contain the rows of several tables.

use std::collections::BTreeMap;

/// A table whose rows are a member of the rows of another table.
#[derive(Clone, Debug)]
pub struct NestedTable {
    /// The member's name.
    pub field: String,
    /// The table's qualified name in the source.
    pub table: String,
    /// The columns that must be equal.
    pub links: Vec<Link>,
    /// The members of its own rows.
    pub nested: Vec<Self>,
}

/// Two columns that must be equal, by their names in the target.
#[derive(Clone, Debug)]
pub struct Link {
    /// The column of the containing row.
    pub outer: String,
    /// The column of the nested row.
    pub inner: String,
    /// The spellings that count as equal.
    pub matching: LinkMatching,
}

/// The way in which the texts of a [`Link`] are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkMatching {
    /// By code points.
    Exact,
    /// Without the trailing zeros of a fraction.
    Number,
    /// In lower case.
    Uuid,
}

/// A stored document, or a row in one.
#[derive(Debug, Default)]
pub struct StoredRow {
    /// The text of each column that is not NULL, as in [`crate::StreamedTarget::scan`].
    pub values: BTreeMap<String, String>,
    /// The rows of each member. One that is absent or malformed has no entry.
    pub members: BTreeMap<String, Vec<Self>>,
}

impl LinkMatching {
    pub(crate) fn normalize(self, text: &str) -> String {
        match self {
            Self::Number if text.contains('.') => {
                text.trim_end_matches('0').trim_end_matches('.').to_owned()
            }
            Self::Uuid => text.to_ascii_lowercase(),
            Self::Exact | Self::Number => text.to_owned(),
        }
    }
}
