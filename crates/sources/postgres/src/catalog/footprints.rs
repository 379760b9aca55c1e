//! Measures many tables in one query, to find those that a first snapshot can read together.

use std::collections::HashMap;

use highwater_connector::ConnectorError;

use super::Catalog;
use super::rows::{BRIEF_LOCK_WAIT, Target};

/// The cost of reading a whole table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Footprint {
    /// The bytes of the table's own pages, without TOAST and indexes.
    pub(crate) heap_bytes: u64,
    /// The bytes including TOAST.
    pub(crate) bytes: u64,
    /// The number of relations that a query of the table locks.
    pub(crate) locks: u64,
}

/// The fields are the OID, the heap bytes, the TOAST bytes and the number of indexes.
const FOOTPRINTS: &str = "
    SELECT c.oid, heap, coalesce(pg_relation_size(nullif(c.reltoastrelid, 0)), 0),
           (SELECT count(*) FROM pg_index WHERE indrelid = c.oid)
    FROM pg_class c, pg_relation_size(c.oid) heap
    WHERE c.oid = ANY ($1::oid[]) AND c.relkind = 'r' AND heap IS NOT NULL AND NOT row_security_active(c.oid)";

impl Catalog {
    /// Returns the present footprints by OID. Partitioned tables and those with row security have
    /// none. No table has one if DDL has locked any of them.
    pub(crate) async fn footprints(
        &self,
        tables: &[&Target],
    ) -> Result<HashMap<u32, Footprint>, ConnectorError> {
        let oids: Vec<_> = tables.iter().map(|table| table.oid).collect();
        self.begin(None, BRIEF_LOCK_WAIT).await?;
        let rows = self.rows("measuring tables", FOOTPRINTS, &[&oids]).await;
        self.end().await?;

        let mut footprints = HashMap::new();
        // A failed query, as after a lock timeout, only means that each table is read alone.
        for row in rows.unwrap_or_default() {
            let [heap_bytes, toast_bytes, indexes] =
                [1_usize, 2, 3].map(|at| row.get::<_, i64>(at).unsigned_abs());
            // A TOAST table and its index are locked only when a value is fetched from them.
            let locks = 1 + indexes + if toast_bytes > 0 { 2 } else { 0 };
            let footprint = Footprint { heap_bytes, bytes: heap_bytes + toast_bytes, locks };
            footprints.insert(row.get::<_, u32>(0), footprint);
        }
        Ok(footprints)
    }
}
