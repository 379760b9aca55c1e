//! The ids of tables and columns (rule R9).
//!
//! A table's id is its OID within one database. A column's id is its number in the root of its
//! partition tree, so all partitions agree on it. A column of a Relation message whose number is not
//! proved gets a new id, until the next catalog check.

use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::{At, new_id};
use highwater_connector::{Parent, TableDescription};

use super::partition::Place;
use crate::name::TableName;

/// The suffix added to a column's id if a streamed change still contains the column after it was
/// reported as dropped.
pub(crate) const RETURNED: char = '~';

/// The prefix of table ids. It tells apart equal OIDs of different servers and databases.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct IdPrefix(String);

impl IdPrefix {
    pub(crate) fn new(system_id: &str, database: &str) -> Self {
        Self(new_id(&[system_id, database]).chars().take(8).collect())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn table_id(&self, oid: u32) -> String {
        format!("{}.{oid}", self.0)
    }

    /// Returns the OID in a table id, unless the id belongs to another database.
    pub(crate) fn oid(&self, id: Option<&str>) -> Option<u32> {
        id?.strip_prefix(&self.0)?.strip_prefix('.')?.parse().ok()
    }

    /// Returns a partition's parents as its description lists them.
    pub(crate) fn parents(&self, ancestors: &[TableName], places: &[Place]) -> Vec<Parent> {
        let parent = |(name, place): (&TableName, &Place)| Parent {
            table: name.to_string(),
            id: Some(self.table_id(place.parent)),
            bounds: place.bounds.clone(),
        };
        ancestors.iter().zip(places).map(parent).collect()
    }
}

/// Returns the id of the column that has this number in the table `root`.
pub(crate) fn column_id(root: u32, number: i16) -> String {
    format!("{root}.{number}")
}

/// Returns a temporary id for a column whose number (`attnum`) is unknown.
pub(crate) fn unproven_id(root: u32, name: &str, at: At<'_>) -> String {
    format!("{root}.?{}", new_id(&[at.0, &at.1.to_string(), name]))
}

/// Returns the number in a column id, if it has one and belongs to the table `root`.
pub(crate) fn number_in(root: u32, id: &str) -> Option<i16> {
    let (table, number) = id.trim_end_matches(RETURNED).split_once('.')?;
    number.parse().ok().filter(|_| table.parse() == Ok(root))
}

/// Returns the OID of the root table, as recorded in the column ids of a description.
pub(crate) fn root_of(description: &TableDescription) -> Option<u32> {
    description.columns.first()?.id.as_ref()?.split_once('.')?.0.parse().ok()
}

/// Returns the ids of all columns that a description knows, hidden or not.
pub(crate) fn ids(description: &TableDescription) -> impl Iterator<Item = &String> {
    let hidden = description.identity.hidden.iter().map(|column| &column.id);
    description.columns.iter().map(|column| &column.id).chain(hidden).flatten()
}

fn is_hidden(description: &TableDescription, id: &str) -> bool {
    description.identity.hidden.iter().any(|column| column.id.as_deref() == Some(id))
}

/// Returns the column ids that a new description reports as dropped: those of the `dropped` column
/// numbers, and the temporary ids in the `previous` description. Ids still used in `columns`, the
/// new description's columns, are left out.
pub(crate) fn dropped_ids(
    root: u32,
    dropped: &[i16],
    previous: Option<&TableDescription>,
    columns: &[ColumnName],
) -> Vec<String> {
    let mut found: Vec<String> = dropped.iter().map(|number| column_id(root, *number)).collect();
    if let Some(previous) = previous {
        let has_ended = |id: &&String| match number_in(root, id) {
            Some(number) => id.ends_with(RETURNED) && dropped.contains(&number),
            // A hidden column may live on under its proved id, and must then stay hidden.
            None => id.contains('?') && !is_hidden(previous, id),
        };
        found.extend(ids(previous).filter(has_ended).cloned());
        let may_remain = |id: &String| columns.iter().any(|column| column.may_be.contains(id));
        found.retain(|id| !is_hidden(previous, id) || !may_remain(id));
    }
    found.retain(|id| columns.iter().all(|column| column.id.as_ref() != Some(id)));
    found
}
