//! The names that a pipeline's listed tables have after renames.

use std::collections::BTreeMap;

use highwater_connector::name_parts;

use crate::TableName;

/// The name for which each listed name stands. This is the offset's field `renamed_tables`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct FollowedNames(pub(crate) BTreeMap<TableName, TableName>);

impl FollowedNames {
    pub(crate) fn read(stored: Option<&str>) -> Self {
        let names: BTreeMap<String, String> =
            stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let pair =
            |(listed, name): (&String, &String)| (TableName::parse(listed), TableName::parse(name));

        Self(names.iter().map(pair).collect())
    }

    pub(crate) fn write(&self) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }

        let names = self.0.iter().map(|(listed, name)| (listed.described(), name.described()));
        serde_json::to_string(&BTreeMap::from_iter(names)).ok()
    }

    /// Returns the listed name that stands for `table`.
    pub(crate) fn listed_as(&self, table: &TableName) -> Option<&TableName> {
        self.0.iter().find(|(_, name)| *name == table).map(|(listed, _)| listed)
    }
}

impl TableName {
    /// Reads a name as table descriptions write it.
    pub(crate) fn parse(described: &str) -> Self {
        let mut parts = name_parts(described);
        let table = parts.pop().unwrap_or_default();
        let owner = parts.pop().unwrap_or_default();
        Self { pdb: parts.pop(), owner, table }
    }
}
