//! Caches the tables announced by Relation messages, and decides which of their changes the initial
//! snapshot already contains.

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

/// The cached state of a table that a Relation message announced.
#[derive(Debug)]
pub(super) struct KnownRelation {
    pub(super) relation: Relation,
    pub(super) name: TableName,
    pub(super) facts: RelationFacts,
    /// Whether the table's changes are delivered. `None` until its next change arrives.
    pub(super) is_captured: Option<bool>,
    /// The key ranges and WAL positions at which the table's initial snapshot was read. Set while
    /// the stream may still send changes that the snapshot already contains.
    pub(super) first: Option<FirstSnapshot>,
    /// The table's current schema version. `None` until a row change needs it.
    pub(super) table: Option<Arc<Table>>,
    /// The id of the transaction that changed the table's key. Set while the stream is still
    /// delivering older changes, which use the previous key.
    pub(super) key_pending: Option<u32>,
    /// Whether a partition that is published under this table's name lacks `REPLICA IDENTITY FULL`.
    pub(super) has_narrow_partition: bool,
    /// The parent tables whose column exclusions and masks also apply to this table.
    pub(super) lineage: Lineage,
    /// The partitions that have their own column exclusions or masks, among those whose rows are
    /// published under this table's name.
    pub(super) restricted_partitions: Option<BTreeSet<TableName>>,
}

/// The rows of a table for which a transaction's changes must be delivered. Changes to the other
/// rows are skipped, because the initial snapshot already contains them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Uncovered<'a> {
    None,
    /// Only the rows up to and including this key, which the snapshot read before the transaction
    /// committed.
    Through(&'a KeyOrder, &'a Key),
    All,
}

impl KnownRelation {
    pub(super) fn new(relation: Relation, facts: RelationFacts) -> Self {
        let name = TableName::new(relation.schema.as_str(), relation.table.as_str());
        let is_captured = None;
        let first = None;
        let table = None;
        let key_pending = None;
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
