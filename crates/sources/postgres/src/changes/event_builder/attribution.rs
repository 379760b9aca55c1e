//! Decides for each streamed table whether its changes are delivered, and under which column rules.

use highwater_connector::ConnectorError;

use super::EventBuilder;
use super::errors::undescribed;
use crate::offset::xid::Commit;
use crate::pgoutput::ReplicaIdentity;
use crate::preflight::lineage::check_new_partition;
use crate::tracking::attribution::SentRows;

impl EventBuilder {
    /// Decides whether the changes of the table `oid` are delivered, and which column exclusions
    /// and masks apply to them.
    ///
    /// A partition's rows may be published under the name of its partitioned table. `described` is
    /// then the partition's OID, taken from the Relation message just before the row.
    pub(super) fn attribute(
        &mut self,
        oid: u32,
        described: Option<u32>,
        commit: Commit,
    ) -> Result<(), ConnectorError> {
        let tracker = &mut self.delivery.tracker;
        let known = self.relations.get(&oid).ok_or_else(|| undescribed(oid))?;
        let is_captured = known
            .is_captured
            .unwrap_or_else(|| tracker.captures(&known.name, &known.relation, &known.facts));
        let is_root =
            known.facts.is_partitioned || tracker.table(oid).is_some_and(|it| it.is_partitioned);
        let partition =
            described.filter(|it| *it != oid && is_root).and_then(|it| self.relations.get(&it));

        // A partition's exclusions and masks also apply to rows that have its root's name.
        let mut lineage = tracker.lineage(&known.relation, &known.facts);
        let mut restricted = known.restricted_partitions.clone().unwrap_or_default();
        if is_root && known.restricted_partitions.is_none() {
            let stored = tracker.under_root(&known.name).map(|it| &it.name);
            restricted = tracker.restricting(stored, &known.relation);
        }

        if let Some(partition) = partition
            && is_captured
        {
            let own = tracker.lineage(&partition.relation, &partition.facts);
            let siblings = tracker.under_root(&known.name).filter(|it| !it.is_partitioned);
            let siblings = siblings.map(|it| (&it.name, it.ancestor_names()));
            let filter = &self.delivery.output.settings.filter;
            check_new_partition(filter, &known.name, &partition.name, &own.ancestors, siblings)?;
            let names = [&partition.name].into_iter().chain(&own.ancestors).chain(&own.related);
            restricted.extend(tracker.restricting(names, &known.relation));
        }

        lineage.related.extend(restricted.iter().cloned());
        for table in partition.into_iter().chain([known]) {
            self.wants_survey |= tracker.note_rows(&SentRows {
                oid: table.relation.oid,
                name: &table.name,
                places: &table.facts.table.places,
                output_oid: oid,
                output: &known.name,
                is_captured,
                commit,
            });
        }

        // A partition is narrow if its old rows lack columns, because its replica identity is not FULL.
        let is_narrow = partition.is_some_and(|it| it.relation.identity != ReplicaIdentity::Full);
        // The first snapshot matters only while the stream has not passed its last range.
        let first = tracker.snapshots(&known.name).and_then(|it| it.first.as_ref());
        let first = first
            .filter(|first| first.ranges.last().is_some_and(|it| commit.lsn < it.point))
            .cloned();

        // The cached schema version depends on the replica identity and on the lineage.
        let known = self.relations.get_mut(&oid).ok_or_else(|| undescribed(oid))?;
        if is_narrow && !known.has_narrow_partition {
            known.has_narrow_partition = true;
            known.table = None;
        }
        if known.lineage != lineage {
            known.lineage = lineage;
            known.table = None;
        }

        known.restricted_partitions = Some(restricted);
        known.is_captured = Some(is_captured);
        known.first = first;
        Ok(())
    }
}
