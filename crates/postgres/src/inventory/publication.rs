//! A publication, and the rules by which it covers a table.
//!
//! The view `pg_publication_tables` is not used. It ignores the transaction's snapshot, and it waits
//! for locks on the tables.

use std::collections::HashMap;

use super::Table;

/// A table that a publication lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Member {
    /// `oid:xmin` of its row in `pg_publication_rel`.
    pub(crate) row: String,
    /// The numbers and names in its column list.
    pub(crate) columns: Option<Vec<(i16, String)>>,
    pub(crate) has_row_filter: bool,
}

/// A publication.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Publication {
    /// `oid:xmin` of its row in `pg_publication`.
    pub(crate) row: String,
    pub(crate) owner: u32,
    /// Whether the connector's user may alter it.
    pub(crate) is_owned: bool,
    pub(crate) all_tables: bool,
    /// The operations that it does not publish, such as `truncate`.
    pub(crate) omitted: Vec<String>,
    /// Whether partitions appear under the name of the partitioned table.
    pub(crate) via_root: bool,
    /// Whether it publishes stored generated columns (PostgreSQL 18 and later).
    pub(crate) generated: bool,
    pub(crate) members: HashMap<u32, Member>,
    /// `oid:xmin` of the catalog row of each schema that it lists.
    pub(crate) schemas: HashMap<String, String>,
}

/// The way in which a publication covers one table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Published {
    /// The table under whose name its changes are sent.
    pub(crate) as_oid: u32,
    /// One string for each way in which the publication covers the table, made of catalog row
    /// versions. Any statement that interrupts that coverage changes the string, so an unchanged
    /// string proves continuous coverage.
    pub(crate) paths: Vec<String>,
    /// Whether the publication lists the table itself, which makes `SET UNLOGGED` fail.
    pub(crate) is_listed: bool,
    /// The column list that applies.
    pub(crate) columns: Option<Vec<(i16, String)>>,
    pub(crate) has_row_filter: bool,
}

impl Publication {
    /// Returns how the first table of `lineage` is covered. The others are its ancestors.
    pub(super) fn covers(&self, lineage: &[&Table]) -> Option<Published> {
        let table = lineage.first().filter(|table| table.is_logged)?;
        let (mut paths, mut links, mut top) = (Vec::new(), String::new(), table);
        for level in lineage {
            let found = paths.len();
            paths.extend(self.members.get(&level.oid).map(|it| format!("{}{links}", it.row)));
            let schema = self.schemas.get(&level.name.schema);
            paths.extend(schema.map(|row| format!("{row}/{}{links}", level.schema_version)));
            if self.all_tables || paths.len() > found {
                top = level;
            }
            links.extend(level.parent.map(|(_, version)| format!("/{version}")));
        }
        paths.extend(self.all_tables.then(|| "*".to_owned()));
        let sent_as = if self.via_root { top } else { table };
        let member = self.members.get(&sent_as.oid);
        let member = member.filter(|_| !self.schemas.contains_key(&sent_as.name.schema));
        (!paths.is_empty()).then(|| Published {
            as_oid: sent_as.oid,
            paths,
            is_listed: self.members.contains_key(&table.oid),
            columns: member.and_then(|it| it.columns.clone()),
            has_row_filter: member.is_some_and(|it| it.has_row_filter),
        })
    }
}

#[cfg(test)]
impl Publication {
    /// Returns a publication that lists these tables.
    pub(crate) fn sample(members: &[u32]) -> Self {
        let member = |oid: &u32| (*oid, Member { row: format!("{oid}:1"), ..Member::default() });
        let members = members.iter().map(member).collect();
        Self { row: "1:1".to_owned(), is_owned: true, members, ..Self::default() }
    }
}
