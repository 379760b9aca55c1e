//! The frequent check of the replica identities of the tables in the connector's own publication.

use highwater_connector::ConnectorError;

use super::{Catalog, ownership};
use crate::settings::Settings;

/// SQL query for the fields of [`Identities`]. `$1` is the publication, `$2` the comment that marks
/// it as the connector's, `$3` the tables that lacked an identity before, and `$4` the slot.
/// It locks no user table.
const IDENTITIES: &str = "
    WITH RECURSIVE published(oid) AS (
        SELECT prrelid FROM pg_publication_rel WHERE prpubid = (
            SELECT oid FROM pg_publication
            WHERE pubname::text = $1 AND obj_description(oid, 'pg_publication') = $2)
        UNION SELECT inhrelid FROM pg_inherits JOIN published ON inhparent = published.oid
    ), tables AS MATERIALIZED (
        SELECT c.oid, relispartition, is_published, relreplident = 'f' OR EXISTS (
            SELECT FROM pg_index WHERE indrelid = c.oid AND indisvalid AND indimmediate
            AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END) AS has_identity
        FROM (SELECT oid, true AS is_published FROM published
              UNION ALL SELECT unnest($3::oid[]), false) wanted
        JOIN pg_class c ON c.oid = wanted.oid AND relkind = 'r')
    SELECT ARRAY(SELECT oid FROM tables WHERE is_published AND NOT has_identity),
           ARRAY(SELECT oid FROM tables WHERE NOT is_published AND has_identity),
           ARRAY(SELECT oid FROM tables WHERE relispartition AND has_identity),
           EXISTS (SELECT FROM pg_replication_slots WHERE slot_name::text = $4 AND active)";

const UPDATED_PARTITIONS: &str = "
    SELECT ARRAY(SELECT oid FROM pg_class WHERE relispartition AND relkind = 'r'
                 AND pg_stat_get_tuples_updated(oid) + pg_stat_get_tuples_deleted(oid) > 0)";

/// The result of one check. Tables are given by OID.
pub(crate) struct Identities {
    /// The published tables without a replica identity.
    pub(crate) lacking: Vec<u32>,
    /// The tables that lacked an identity before, and have one again.
    pub(crate) restored: Vec<u32>,
    /// The partitions that have an identity.
    pub(crate) partitions: Vec<u32>,
    pub(crate) is_slot_active: bool,
}

impl Catalog {
    /// Returns the OIDs of the partitions for which the statistics count an UPDATE or a DELETE.
    pub(crate) async fn updated_partitions(&self) -> Result<Vec<u32>, ConnectorError> {
        Ok(self.one("reading the statistics of partitions", UPDATED_PARTITIONS, &[]).await?.get(0))
    }

    /// Checks the published tables, and the tables that `lacked` an identity before.
    pub(crate) async fn identities(
        &self,
        settings: &Settings,
        lacked: &[u32],
    ) -> Result<Identities, ConnectorError> {
        let Settings { publication, slot, .. } = settings;
        let comment = ownership::comment(settings);
        let doing = "checking the replica identities";
        let row = self.one(doing, IDENTITIES, &[publication, &comment, &lacked, slot]).await?;
        Ok(Identities {
            lacking: row.get(0),
            restored: row.get(1),
            partitions: row.get(2),
            is_slot_active: row.get(3),
        })
    }
}
