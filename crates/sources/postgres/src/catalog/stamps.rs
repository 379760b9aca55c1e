//! Computes each table's stamp: a hash that changes with DDL. By comparing stamps, a sink notices a
//! migration before the connector's next check.

use highwater_connector::ConnectorError;
use serde_json::Value;

use super::Catalog;
use crate::name::TableName;
use crate::settings::Settings;

/// Hashes the versions of the catalog rows behind each table's values: those of its columns, their
/// types, its partitions and its place in the publication. It locks no table.
///
/// A table's TRUNCATE is in the stream, unlike a partition's, and should not change its stamp. So a
/// rename shows in the row type, and SET UNLOGGED in the TOAST table if there is one. A table that
/// a publication lists cannot become unlogged.
const STAMPS: &str = "
    WITH RECURSIVE tables AS (
        SELECT c.oid, n.nspname::text, c.relname::text
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND c.oid >= 16384
    ), below(top, part) AS (
        SELECT oid, oid FROM tables
        UNION SELECT top, inhrelid FROM below JOIN pg_inherits ON inhparent = part
            JOIN pg_class c ON c.oid = inhrelid AND c.relispartition
    ), types(top, type) AS (
        SELECT t.oid, atttypid FROM tables t JOIN pg_attribute ON attrelid = t.oid AND atttypid >= 16384
        UNION SELECT top, used FROM types JOIN pg_type t ON t.oid = type, LATERAL (
            VALUES (t.typbasetype), (t.typelem)
            UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid
            UNION ALL SELECT rngsubtype FROM pg_range WHERE rngtypid = t.oid
        ) parts(used) WHERE used >= 16384
    ), facts(top, fact) AS (
        SELECT t.oid, a.xmin::text FROM tables t JOIN pg_attribute a ON attrelid = t.oid AND attnum > 0
        UNION ALL SELECT top, e.xmin::text FROM types JOIN pg_enum e ON enumtypid = type
        UNION ALL SELECT top, a.xmin::text FROM types JOIN pg_type t ON t.oid = type
            JOIN pg_attribute a ON attrelid = t.typrelid
        UNION ALL SELECT top, concat(i.xmin, '/', c.relfilenode) FROM below
            JOIN pg_class c ON c.oid = part JOIN pg_inherits i ON inhrelid = part WHERE part <> top
        UNION ALL SELECT prrelid, r.oid::text FROM pg_publication_rel r
            JOIN pg_publication p ON p.oid = prpubid WHERE pubname::text = $1
        UNION ALL SELECT t.oid, r.xmin::text FROM tables t JOIN pg_type r ON typrelid = t.oid
        UNION ALL SELECT oid, coalesce(nullif(reltoastrelid, 0), relfilenode)::text
            FROM tables JOIN pg_class USING (oid)
            WHERE oid NOT IN (SELECT prrelid FROM pg_publication_rel)
        UNION ALL SELECT oid, (
            -- The dependencies name the published schemas, whose catalog older releases lack.
            SELECT concat(p.xmin, '/', (SELECT sum(objid::bigint) FROM pg_depend
                WHERE refclassid = p.tableoid AND refobjid = p.oid
                  AND classid <> 'pg_publication_rel'::regclass))
            FROM pg_publication p WHERE pubname::text = $1
        ) FROM tables
    )
    SELECT nspname, relname, concat(t.oid, '/', hash), schemas, names
    FROM tables t
    JOIN (SELECT top, sum(hashtextextended(fact, 0)) AS hash FROM facts GROUP BY top) f ON top = t.oid
    JOIN (SELECT part, array_agg(nspname) AS schemas, array_agg(relname) AS names
          FROM below JOIN tables ON oid = top GROUP BY part) lineage ON part = t.oid";

impl Catalog {
    /// Returns an object with the stamp of each selected table.
    pub(crate) async fn stamps(&self, settings: &Settings) -> Result<Value, ConnectorError> {
        let doing = "reading the tables' stamps";
        // Wrong estimates of the recursive parts would cause a compilation, or quadratic joins.
        let session = "SET jit = off; SET enable_nestloop = off; SET statement_timeout = '10s'";
        self.statement(doing, session).await?;
        let rows = self.rows(doing, STAMPS, &[&settings.publication]).await?;
        // Fields 3 and 4 list the table and its partitioned ancestors. The filter may select any of them.
        let selected = rows.iter().filter(|row| {
            std::iter::zip(row.get::<_, Vec<&str>>(3), row.get::<_, Vec<&str>>(4))
                .any(|(schema, table)| settings.filter.selects(&TableName::new(schema, table)))
        });
        let stamps = selected.map(|row| {
            let [schema, table, stamp] = [0, 1, 2].map(|column| row.get::<usize, &str>(column));
            (TableName::new(schema, table).to_string(), stamp)
        });
        Ok(stamps.collect())
    }
}
