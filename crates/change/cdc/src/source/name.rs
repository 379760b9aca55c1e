//! The names of captured tables.

use std::fmt;
use std::hash::Hash;

use highwater_connector::qualified_name;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A source's type for table names. Its `Display` output is the form used in table descriptions,
/// requests and reports.
pub trait Name: Clone + Ord + Hash + fmt::Display + fmt::Debug + Send + Sync + 'static {
    /// Parses a name from its displayed form.
    fn parse(text: &str) -> Option<Self>;

    /// Returns the qualified name without quotes. Table patterns are matched against this form, and
    /// topic names are built from it.
    fn plain(&self) -> String;
}

/// A table name of the form `schema.table`. It is serialized as that string.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct QualifiedName {
    /// The schema, without quotes.
    pub schema: String,
    /// The table, without quotes.
    pub table: String,
}

impl QualifiedName {
    /// Creates a name from its unquoted parts.
    pub fn new(schema: &str, table: &str) -> Self {
        Self { schema: schema.to_owned(), table: table.to_owned() }
    }
}

impl Name for QualifiedName {
    fn parse(text: &str) -> Option<Self> {
        let unquoted = |part: &str| {
            let inner = part.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
            inner.map_or_else(|| part.to_owned(), |inner| inner.replace("\"\"", "\""))
        };
        let split =
            |(dot, _)| Self { schema: unquoted(&text[..dot]), table: unquoted(&text[dot + 1..]) };
        // A quoted part can contain dots, so try each dot until the parsed name prints as the same text.
        text.match_indices('.').map(split).find(|name| name.to_string() == text)
    }

    fn plain(&self) -> String {
        format!("{}.{}", self.schema, self.table)
    }
}

impl fmt::Display for QualifiedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&qualified_name(&self.schema, &self.table))
    }
}

impl Serialize for QualifiedName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for QualifiedName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?)
            .ok_or_else(|| D::Error::custom("the table name is not of the form schema.table"))
    }
}
