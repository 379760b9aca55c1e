//! A publication, as the catalog describes it.

use crate::table_name::TableName;

/// A publication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Publication {
    /// `oid:xmin` of its row in the catalog.
    pub(crate) row: String,
    /// Whether it is for all tables.
    pub(crate) all_tables: bool,
    /// Whether it publishes INSERT.
    pub(crate) insert: bool,
    /// Whether it publishes UPDATE.
    pub(crate) update: bool,
    /// Whether it publishes DELETE.
    pub(crate) delete: bool,
    /// Whether it publishes TRUNCATE.
    pub(crate) truncate: bool,
    /// Whether partitions appear under the name of the partitioned table.
    pub(crate) via_root: bool,
    /// Whether it publishes stored generated columns (PostgreSQL 18 and later).
    pub(crate) generated: bool,
    /// OIDs of the tables that it names, partitioned ones among them.
    pub(crate) members: Vec<u32>,
    /// Its tables, as they appear in the stream.
    pub(crate) tables: Vec<Published>,
}

/// A table of a publication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Published {
    /// Its OID.
    pub(crate) oid: u32,
    /// Its name.
    pub(crate) name: TableName,
    /// Columns that are published, where the server says so.
    pub(crate) columns: Option<Vec<String>>,
    /// Row filter, as an SQL expression.
    pub(crate) filter: Option<String>,
    /// Whether it is a partitioned table.
    pub(crate) partitioned: bool,
    /// `oid:xmin` of the rows of the catalog that make it published.
    pub(crate) rows: Vec<String>,
}
