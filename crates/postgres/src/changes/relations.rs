//! The relations that the stream has described, and how their changes relate to first snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::pgoutput::Relation;
use crate::schema::key_order::{Key, KeyOrder};
use crate::schema::lineage::Lineage;
use crate::schema::relation::RelationFacts;
use crate::schema::table_schema::Table;
use crate::tracking::state::FirstSnapshot;

/// One relation of the stream.
#[derive(Debug)]
pub(super) struct KnownRelation {
    pub(super) relation: Relation,
    pub(super) name: TableName,
    pub(super) facts: RelationFacts,
    /// Whether its changes are delivered. It is decided at its next change.
    pub(super) is_captured: Option<bool>,
    /// The table's initial snapshot. Kept while the stream may still send changes that the snapshot
    /// already contains.
    pub(super) first: Option<FirstSnapshot>,
    /// Its current version, once a change has needed it.
    pub(super) table: Option<Arc<Table>>,
    /// The transaction from which the catalog's current key applies, while an older key is still
    /// used.
    pub(super) key_pending: Option<u32>,
    pub(super) has_narrow_partition: bool,
    /// The tables whose column rules apply to this relation, as of the last decision on whether it
    /// is captured.
    pub(super) lineage: Lineage,
    /// The partitions that are published under this relation's name and have column rules of their
    /// own.
    pub(super) restricted_partitions: Option<BTreeSet<TableName>>,
}

/// The rows for which a transaction's changes must be delivered, because the table's first snapshot
/// does not contain them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Uncovered<'a> {
    None,
    /// The rows up to a key. They were read before the commit, and the other rows after it.
    Through(&'a KeyOrder, &'a Key),
    All,
}

impl KnownRelation {
    pub(super) fn new(relation: Relation, facts: RelationFacts) -> Self {
        let name = TableName::new(relation.schema.as_str(), relation.table.as_str());
        let (is_captured, first, table, key_pending) = (None, None, None, None);
        Self {
            relation,
            name,
            facts,
            is_captured,
            first,
            table,
            key_pending,
            has_narrow_partition: false,
            lineage: Lineage::default(),
            restricted_partitions: None,
        }
    }

    #[inline]
    pub(super) fn uncovered(&self, commit: Lsn) -> Uncovered<'_> {
        let Some(first) = &self.first else { return Uncovered::All };
        match first.ranges.iter().rfind(|range| range.point <= commit) {
            None => Uncovered::None,
            Some(range) => range
                .through
                .as_ref()
                .map_or(Uncovered::All, |key| Uncovered::Through(&first.order, key)),
        }
    }
}
