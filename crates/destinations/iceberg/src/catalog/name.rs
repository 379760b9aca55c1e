//! Table names, and their form in paths and URLs.

use std::fmt;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct TableName {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl TableName {
    pub(crate) fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }

    /// Returns the table's folder in a warehouse.
    pub(super) fn folder(&self, warehouse: &str) -> String {
        format!("{warehouse}/{}/{}", escape(&self.namespace), escape(&self.name))
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.namespace, self.name)
    }
}

/// Turns any name into one path segment. REST catalogs need this too, because they derive a
/// table's folder from its name. The escape character is not `%`, which some readers decode.
pub(super) fn escape(name: &str) -> String {
    let mut escaped = String::new();
    for character in name.chars() {
        if character.is_alphanumeric() || matches!(character, '_' | '-') {
            escaped.push(character);
        } else {
            escaped.extend(character.to_string().bytes().map(|byte| format!("~{byte:02x}")));
        }
    }
    if escaped.is_empty() { "~".to_owned() } else { escaped }
}

/// Returns a name of only `a-z`, `0-9` and `_` that does not begin with `_`, as Glue and S3 Tables require.
pub(crate) fn plain_name(name: &str) -> String {
    let plain = name.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_");
    if plain.starts_with(|first| first != '_') { plain } else { format!("x{plain}") }
}
