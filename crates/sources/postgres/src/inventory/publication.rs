//! The catalog data of a publication, and the logic that decides whether it includes a table.
//!
//! The view `pg_publication_tables` is not used, because it ignores the transaction's snapshot and
//! waits for locks on the tables.

use std::collections::HashMap;

use super::Table;

/// A table that a publication lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Member {
    /// The version of the table's row in `pg_publication_rel`, formatted as `oid:xmin`.
    pub(crate) row: String,
    /// The number (`attnum`) and name of each column in the table's column list, if it has one.
    pub(crate) columns: Option<Vec<(i16, String)>>,
    pub(crate) has_row_filter: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Publication {
    /// The version of the publication's row in `pg_publication`, formatted as `oid:xmin`.
    pub(crate) row: String,
    pub(crate) owner: u32,
    /// Whether the connector's user may alter the publication.
    pub(crate) is_owned: bool,
    /// Whether this connector has created the publication.
    pub(crate) is_created: bool,
    pub(crate) all_tables: bool,
    /// The operations that the publication omits, such as `truncate`.
    pub(crate) omitted: Vec<String>,
    /// Whether changes to partitions are published under the name of the partitioned table
    /// (`publish_via_partition_root`).
    pub(crate) via_root: bool,
    /// Whether the publication includes stored generated columns (PostgreSQL 18 and later).
    pub(crate) generated: bool,
    pub(crate) members: HashMap<u32, Member>,
    /// The schemas that the publication lists, by name. Each value is the version of the listing's
    /// catalog row, formatted as `oid:xmin`.
    pub(crate) schemas: HashMap<String, String>,
}

/// The settings with which a publication includes one table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Published {
    /// The OID under which the table's changes are sent: the table's own, or that of a partitioned
    /// parent.
    pub(crate) as_oid: u32,
    /// One version string for each way in which the publication includes the table, such as by name
    /// or through its schema.
    ///
    /// Each string is built from the versions of catalog rows. If the same string is found in two
    /// catalog reads, the table was published the whole time between them.
    pub(crate) paths: Vec<String>,
    /// Whether the publication lists this table by name. PostgreSQL rejects `ALTER TABLE ... SET
    /// UNLOGGED` on such a table.
    pub(crate) is_listed: bool,
    /// The numbers and names of the published columns, if the publication has a column list for the
    /// table.
    pub(crate) columns: Option<Vec<(i16, String)>>,
    pub(crate) has_row_filter: bool,
}

impl Publication {
    /// Returns how the publication includes the table `lineage[0]`, or `None` if it does not. The
    /// rest of `lineage` are that table's partitioned parents.
    pub(super) fn covers(&self, lineage: &[&Table]) -> Option<Published> {
        let table = lineage.first().filter(|table| table.is_logged)?;
        let mut paths = Vec::new();
        // The versions of the attachments between the table and the current level.
        let mut links = String::new();
        // The highest level that the publication includes.
        let mut top = table;
        for level in lineage {
            let paths_before = paths.len();
            paths.extend(self.members.get(&level.oid).map(|it| format!("{}{links}", it.row)));
            let schema = self.schemas.get(&level.name.schema);
            paths.extend(schema.map(|row| format!("{row}/{}{links}", level.schema_version)));
            if self.all_tables || paths.len() > paths_before {
                top = level;
            }
            links.extend(level.parent.map(|(_, version)| format!("/{version}")));
        }

        paths.extend(self.all_tables.then(|| "*".to_owned()));
        let sent_as = if self.via_root { top } else { table };
        let member = self.members.get(&sent_as.oid);
        // If the whole schema is published, the table's own column list and row filter do not apply.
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
