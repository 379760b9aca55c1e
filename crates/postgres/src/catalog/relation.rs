//! Looks up the facts about a table that a Relation message leaves out.

use highwater_cdc::filter::{Engine, WorkTable};
use highwater_connector::ConnectorError;
use tokio_postgres::Row;

use super::{Catalog, IS_ORIGINAL, KEYS};
use crate::name::TableName;
use crate::pgoutput::Relation;
use crate::schema::column_type::{ColumnFacts, type_id};
use crate::schema::lineage::Lineage;
use crate::schema::relation::RelationFacts;
use crate::schema::table_schema::TableFacts;

impl Catalog {
    /// Returns the catalog facts needed to build a table's records. The columns and the `key` are
    /// needed for Debezium's value formats.
    pub(super) async fn table_facts(
        &self,
        oid: u32,
        key: &[String],
        has_modes: bool,
    ) -> Result<TableFacts, ConnectorError> {
        let doing = "looking up the columns and parents of a table";
        let mut lineage = Lineage { oids: vec![oid], ..Lineage::default() };
        for row in self.rows(doing, PARENTS, &[&oid]).await? {
            if row.get(2) {
                lineage.oids.push(row.get(3));
                lineage.ancestors.push(name(&row));
            } else {
                lineage.inherited.insert(row.get(3), name(&row));
            }
        }
        let generated = self.rows(doing, GENERATED, &[&oid]).await?;
        let generated = generated.iter().map(|row| row.get(0)).collect();
        let mut facts = TableFacts { lineage, generated, ..TableFacts::default() };
        if has_modes {
            facts.columns =
                self.rows(doing, FORMED_COLUMNS, &[&oid]).await?.iter().map(formed).collect();
            facts.key = key.to_vec();
        }
        Ok(facts)
    }

    /// Returns the partitions of a table, at all levels.
    pub(super) async fn partitions(&self, oid: u32) -> Result<Vec<TableName>, ConnectorError> {
        let rows = self.rows("looking up the partitions of a table", PARTITIONS, &[&oid]).await?;
        Ok(rows.iter().map(name).collect())
    }

    /// Returns the OID of the table that `relation` rebuilds, if `relation` is named like the work
    /// table of an online rebuild tool and the OID in its name belongs to an existing table.
    async fn rebuilt_table(&self, relation: &Relation) -> Result<Option<u32>, ConnectorError> {
        let work = WorkTable::recognize(Engine::Postgres, &relation.schema, &relation.table);
        let Some(oid) = work.and_then(|it| it.original?.parse::<u32>().ok()) else {
            return Ok(None);
        };
        let sql = "SELECT FROM pg_class WHERE oid = $1 AND relkind IN ('r', 'p') AND oid >= 16384";
        Ok(self.rows("looking up a rebuilt table", sql, &[&oid]).await?.first().map(|_| oid))
    }

    /// Returns the current catalog facts about a replicated table.
    pub(crate) async fn facts(
        &self,
        relation: &Relation,
        has_modes: bool,
    ) -> Result<RelationFacts, ConnectorError> {
        let doing = "looking up a replicated table";
        let (oids, modifiers): (Vec<u32>, Vec<i32>) =
            relation.columns.iter().map(|column| (column.type_oid, column.type_modifier)).unzip();
        let types = self.rows(doing, TYPE_NAMES, &[&oids, &modifiers]).await?;
        let type_names = types.iter().map(|row| ((row.get(0), row.get(1)), row.get(2))).collect();
        let rebuilt_table = self.rebuilt_table(relation).await?;
        let index = self.rows(doing, KEYS, &[&&[relation.oid][..], &has_modes]).await?.pop();
        let key: Vec<String> = index.as_ref().map(|row| row.get(2)).unwrap_or_default();
        let table = self.table_facts(relation.oid, &key, has_modes).await?;
        let sql = RELATION.replace("{is original}", IS_ORIGINAL);
        // This comes last, so that it shows a drop or a detach that emptied the lineage.
        let Some(row) = self.rows(doing, &sql, &[&relation.oid]).await?.pop() else {
            return Ok(RelationFacts { type_names, rebuilt_table, ..RelationFacts::default() });
        };
        Ok(RelationFacts {
            exists: true,
            is_partitioned: row.get(0),
            rebuilt_table,
            column_numbers: row
                .get::<_, Vec<String>>(1)
                .into_iter()
                .zip(row.get::<_, Vec<i16>>(2))
                .collect(),
            all_columns_changed_by: row.get(3),
            table,
            key,
            key_version: index.map(|row| row.get(1)),
            type_names,
        })
    }
}

const TYPE_NAMES: &str = "
    SELECT DISTINCT o, m, format_type(o, m) FROM unnest($1::oid[], $2::int4[]) AS t(o, m)
    WHERE EXISTS (SELECT FROM pg_type WHERE oid = o)";

const RELATION: &str = "
    SELECT c.relkind = 'p', coalesce(own.names, '{}'), coalesce(own.numbers, '{}'), own.changed_by
    FROM pg_class c JOIN pg_attribute born ON born.attrelid = c.oid AND born.attnum = -1
    CROSS JOIN LATERAL (
        SELECT array_agg(a.attname::text) AS names, array_agg(a.attnum) AS numbers,
               CASE WHEN NOT bool_or({is original})
                    THEN min(a.xmin::text::int8)::oid END AS changed_by
        FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped) own
    WHERE c.oid = $1";

/// The tables above a table, nearest first. They are either all partitioned or all inherited from.
const PARENTS: &str = "
    WITH RECURSIVE up(oid, depth) AS (
        SELECT inhparent, 1 FROM pg_inherits WHERE inhrelid = $1
        UNION SELECT h.inhparent, depth + 1 FROM pg_inherits h JOIN up ON h.inhrelid = up.oid)
    SELECT n.nspname::text, p.relname::text, p.relkind = 'p', p.oid
    FROM up JOIN pg_class p ON p.oid = up.oid JOIN pg_namespace n ON n.oid = p.relnamespace
    ORDER BY depth, p.oid";

const PARTITIONS: &str = "
    WITH RECURSIVE down(oid) AS (
        SELECT inhrelid FROM pg_inherits WHERE inhparent = $1
        UNION SELECT h.inhrelid FROM pg_inherits h JOIN down ON h.inhparent = down.oid)
    SELECT n.nspname::text, p.relname::text
    FROM down JOIN pg_class p ON p.oid = down.oid JOIN pg_namespace n ON n.oid = p.relnamespace";

const GENERATED: &str = "
    SELECT attname::text FROM pg_attribute
    WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped AND attgenerated <> ''";

fn name(row: &Row) -> TableName {
    TableName::new(row.get::<_, String>(0), row.get::<_, String>(1))
}

/// Columns with the type under their domain, as JDBC describes them to Debezium.
const FORMED_COLUMNS: &str = "
    SELECT a.attname::text, base.oid, base.typname::text, base.modifier,
           NOT (a.attnotnull OR t.typtype = 'd' AND t.typnotnull),
           pg_get_expr(d.adbin, d.adrelid),
           ARRAY(SELECT e.enumlabel::text FROM pg_enum e WHERE e.enumtypid = base.oid
                 ORDER BY e.enumsortorder),
           a.atttypid, a.atttypmod, scale(1::money::numeric), item.oid, item.typname::text,
           ARRAY(SELECT e.enumlabel::text FROM pg_enum e WHERE e.enumtypid = item.oid
                 ORDER BY e.enumsortorder)
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum AND a.attgenerated = ''
    CROSS JOIN LATERAL (
        WITH RECURSIVE down(oid, typname, typtype, typbasetype, typtypmod, modifier) AS (
            SELECT t.oid, t.typname, t.typtype, t.typbasetype, t.typtypmod, a.atttypmod
            UNION ALL SELECT n.oid, n.typname, n.typtype, n.typbasetype, n.typtypmod, down.typtypmod
            FROM pg_type n JOIN down ON down.typtype = 'd' AND n.oid = down.typbasetype)
        SELECT oid, typname, modifier FROM down WHERE typtype <> 'd' LIMIT 1) base
    LEFT JOIN pg_type listed ON listed.oid = (SELECT typelem FROM pg_type WHERE oid = base.oid)
                            AND listed.typarray = base.oid
    LEFT JOIN pg_type item ON item.oid = coalesce(nullif(listed.typbasetype, 0), listed.oid)
    WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped";

fn formed(row: &Row) -> (String, ColumnFacts) {
    let facts = ColumnFacts {
        oid: row.get(1),
        type_name: row.get(2),
        modifier: row.get(3),
        optional: row.get(4),
        default: row.get(5),
        money_scale: row.get(9),
        labels: row.get(6),
        type_id: type_id(row.get(7), row.get(8)),
        element: None,
    };
    let element = row.get::<_, Option<u32>>(10).map(|oid| {
        Box::new(ColumnFacts { oid, type_name: row.get(11), labels: row.get(12), ..facts.clone() })
    });
    (row.get(0), ColumnFacts { element, ..facts })
}
