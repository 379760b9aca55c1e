//! Queries how the database compares each column's values, and which tables can log their old rows,
//! for the check of rules.

use std::collections::BTreeSet;

use highwater_cdc::rules::SourceColumn;
use highwater_connector::{ConnectorError, Dialect};
use tokio_postgres::Row;

use super::Catalog;
use crate::schema::column_type::{json_type, type_id};

/// SQL query for the columns of the tables in `$1`. The function `column` shows what each field means.
///
/// The provider of a database's locale is read through JSON, because releases before 15 lack the
/// column. The built-in provider and the C locales compare bytes, which is the order of code points
/// only in some encodings.
///
/// Only a value of variable length moves to a TOAST table, which a table of short rows lacks. A
/// partitioned table has none either, but its partitions may.
const COLUMNS: &str = "
    WITH RECURSIVE base(domain, oid, modifier) AS (
        SELECT oid, typbasetype, typtypmod FROM pg_type WHERE typtype = 'd'
        UNION ALL SELECT domain, typbasetype, typtypmod FROM base JOIN pg_type USING (oid)
                  WHERE typtype = 'd'),
    own AS MATERIALIZED (
        SELECT coalesce(to_jsonb(d) ->> 'datlocprovider', 'c') AS provider, datcollate::text AS locale,
            coalesce(to_jsonb(d) ->> 'datlocale', to_jsonb(d) ->> 'daticulocale', datctype::text) AS ctype
        FROM pg_database d WHERE datname = current_database())
    SELECT a.attrelid, a.attname::text, format_type(a.atttypid, a.atttypmod),
        EXISTS (SELECT FROM pg_index WHERE indrelid = a.attrelid AND (indisprimary OR indisreplident)
                AND a.attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])),
        a.atttypid, a.atttypmod, coalesce(b.oid, a.atttypid),
        format_type(b.oid, nullif(b.modifier, -1)),
        ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = coalesce(b.oid, a.atttypid)),
        ((CASE c.collprovider WHEN 'd' THEN own.provider || ':' || own.locale
          ELSE concat(c.collprovider::text, ':', c.collcollate) END) ~* '^(b:|c:(C|POSIX|C[.]UTF-?8)$)'
         AND getdatabaseencoding() IN ('UTF8', 'SQL_ASCII', 'LATIN1')) IS NOT TRUE,
        c.collisdeterministic IS FALSE,
        a.attlen = -1 AND EXISTS (SELECT FROM pg_class t WHERE t.oid = a.attrelid
                                  AND (t.reltoastrelid <> 0 OR t.relkind = 'p')),
        EXISTS (SELECT FROM pg_type WHERE oid = coalesce(b.oid, a.atttypid) AND typtype = 'c'),
        ((CASE c.collprovider WHEN 'd' THEN own.ctype ELSE coalesce(to_jsonb(c) ->> 'colllocale',
          to_jsonb(c) ->> 'colliculocale', c.collctype::text) END) ~* '^(tr|az|turkish)([^a-z]|$)') IS TRUE
    FROM pg_attribute a CROSS JOIN own LEFT JOIN pg_collation c ON c.oid = a.attcollation
    LEFT JOIN (SELECT base.* FROM base JOIN pg_type USING (oid) WHERE typtype <> 'd') b
           ON b.domain = a.atttypid
    WHERE a.attrelid = ANY ($1) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

/// SQL query for the tables whose updates or deletes any publication sends without some columns.
/// Generated columns count from release 18 on.
const PARTLY_PUBLISHED: &str = "
    WITH changing AS (SELECT * FROM pg_publication WHERE pubupdate OR pubdelete)
    SELECT prrelid FROM pg_publication_rel JOIN changing p ON p.oid = prpubid WHERE prattrs IS NOT NULL
    UNION SELECT c.oid FROM changing p, pg_class c JOIN pg_attribute ON attrelid = c.oid
    WHERE current_setting('server_version_num')::int >= 180000
        AND to_jsonb(p) ->> 'pubgencols' = 'n' AND attgenerated <> ''
        AND (puballtables OR (p.oid, c.oid) IN (SELECT prpubid, prrelid FROM pg_publication_rel)
             OR (p.oid, relnamespace) IN (SELECT pnpubid, pnnspid FROM pg_publication_namespace))";

impl Catalog {
    /// Returns the OIDs of the tables whose updates would fail under `REPLICA IDENTITY FULL`, because of
    /// any publication. `version` is the server's `server_version_num`.
    pub(crate) async fn partly_published(
        &self,
        version: i32,
    ) -> Result<BTreeSet<u32>, ConnectorError> {
        if version < 150_000 {
            return Ok(BTreeSet::new());
        }

        let rows = self.rows("looking up publications' columns", PARTLY_PUBLISHED, &[]).await?;
        Ok(rows.iter().map(|row| row.get::<_, u32>(0)).collect())
    }

    /// Returns the columns of these tables, each with its table's OID.
    pub(crate) async fn compared_columns(
        &self,
        tables: &[u32],
    ) -> Result<Vec<(u32, SourceColumn)>, ConnectorError> {
        let rows = self.rows("looking up the types that rules test", COLUMNS, &[&tables]).await?;
        Ok(rows.iter().map(|row| (row.get(0), column(row))).collect())
    }
}

fn column(row: &Row) -> SourceColumn {
    let mut column = SourceColumn::new(row.get(1), row.get(2), row.get(3));
    column.set_database(Dialect::Postgres);
    column.described.type_id = type_id(row.get(4), row.get(5));
    column.described.json_type = json_type(row.get(6)).into();
    column.base_type = row.get(7);
    column.labels = row.get(8);
    column.has_own_order = row.get(9);
    column.has_own_equality = row.get(10);
    column.may_be_omitted = row.get(11);
    column.has_null_like_values = row.get(12);
    column.has_own_case = row.get(13);
    column
}
