//! Builds the ids that identify tables and columns across renames.
//!
//! A table id consists of a prefix for the database and the table's OID. A column id contains the
//! column's number (`attnum`). For a partition, that is the number in the topmost partitioned
//! table, so a column has the same id in all partitions.
//!
//! A Relation message has no column numbers. If a column's number cannot be determined, the column
//! gets a temporary id until the next catalog check.
//!
//! See rule R9 in `internals/invariants.md`.

use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::{At, new_id};
use highwater_connector::{Parent, TableDescription};

use super::partition::PartitionLink;
use crate::name::TableName;

/// The suffix added to the id of a column that was reported as dropped, but then appears in a
/// streamed change. The id of a dropped column must not be reused.
pub(crate) const RETURNED: char = '~';

/// A prefix for table ids, derived from the server and the database. It keeps the ids distinct when
/// tables in different databases have the same OID.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct IdPrefix(String);

impl IdPrefix {
    pub(crate) fn new(system_id: &str, database: &str) -> Self {
        Self(new_id(&[system_id, database]).chars().take(8).collect())
    }

    /// Returns the prefix for a database whose table ids have been replaced `breaks` times; see
    /// `tracking::renewal`.
    pub(crate) fn after(breaks: u32, system_id: &str, database: &str) -> Self {
        match breaks {
            0 => Self::new(system_id, database),
            _ => Self::new(&format!("{system_id}+{breaks}"), database),
        }
    }

    /// Returns the prefix of a table id.
    pub(crate) fn of(id: &str) -> Option<Self> {
        id.split_once('.').map(|(prefix, _)| Self(prefix.to_owned()))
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

    /// Converts a partition's ancestors and bounds to the list of parents in its stored schema.
    pub(crate) fn parents(&self, ancestors: &[TableName], places: &[PartitionLink]) -> Vec<Parent> {
        let parent = |(name, place): (&TableName, &PartitionLink)| Parent {
            table: name.to_string(),
            id: Some(self.table_id(place.parent)),
            bounds: place.bounds.clone(),
        };
        ancestors.iter().zip(places).map(parent).collect()
    }
}

/// Returns the id of the column with this `attnum` in the table with the OID `root`. For a
/// partition, `root` is the topmost partitioned table.
pub(crate) fn column_id(root: u32, number: i16) -> String {
    format!("{root}.{number}")
}

/// Returns a temporary id for a column whose number (`attnum`) is unknown.
pub(crate) fn unproven_id(root: u32, name: &str, at: At<'_>) -> String {
    format!("{root}.?{}", new_id(&[at.0, &at.1.to_string(), name]))
}

/// Extracts the column number (`attnum`) from a column id. Returns `None` for a temporary id, or
/// for an id of a table other than `root`.
pub(crate) fn number_in(root: u32, id: &str) -> Option<i16> {
    let (table, number) = id.trim_end_matches(RETURNED).split_once('.')?;
    number.parse().ok().filter(|_| table.parse() == Ok(root))
}

/// Returns the table OID that is embedded in the column ids of a stored schema. For a partition,
/// this is the OID of the topmost partitioned table.
pub(crate) fn root_of(description: &TableDescription) -> Option<u32> {
    description.columns.first()?.id.as_ref()?.split_once('.')?.0.parse().ok()
}

/// Returns the ids of all columns in a stored schema, including excluded and masked columns.
pub(crate) fn ids(description: &TableDescription) -> impl Iterator<Item = &String> {
    let hidden = description.identity.hidden.iter().map(|column| &column.id);
    description.columns.iter().map(|column| &column.id).chain(hidden).flatten()
}

fn is_hidden(description: &TableDescription, id: &str) -> bool {
    description.identity.hidden.iter().any(|column| column.id.as_deref() == Some(id))
}

/// Returns the column ids that a new schema version must list as dropped.
///
/// The result has an id for each column number in `dropped`, and the temporary column ids of the
/// `previous` version. Any id that `columns` still uses is left out.
pub(crate) fn dropped_ids(
    root: u32,
    dropped: &[i16],
    previous: Option<&TableDescription>,
    columns: &[ColumnName],
) -> Vec<String> {
    let mut result: Vec<String> = dropped.iter().map(|number| column_id(root, *number)).collect();
    if let Some(previous) = previous {
        let has_ended = |id: &&String| match number_in(root, id) {
            Some(number) => id.ends_with(RETURNED) && dropped.contains(&number),
            // A hidden column may live on under its proved id, and must then stay hidden.
            None => id.contains('?') && !is_hidden(previous, id),
        };
        result.extend(ids(previous).filter(has_ended).cloned());
        let may_remain = |id: &String| columns.iter().any(|column| column.may_be.contains(id));
        result.retain(|id| !is_hidden(previous, id) || !may_remain(id));
    }
    result.retain(|id| columns.iter().all(|column| column.id.as_ref() != Some(id)));
    result
}
