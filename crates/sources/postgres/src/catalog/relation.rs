//! Queries the catalog for the details of a table that pgoutput's Relation message omits, such as
//! its parents and its column numbers.

use std::time::Duration;

use futures_util::future::{try_join_all, try_join3, try_join5};
use highwater_cdc::filter::{Engine, WorkTable};
use highwater_connector::ConnectorError;
use tokio::time::Instant;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

use super::rows::{Layout, Target};
use super::{COMPUTED_FROM, Catalog, IS_ORIGINAL, KEYS, PARTITION_KEY};
use crate::name::TableName;
use crate::pgoutput::Relation;
use crate::schema::column_type::{ColumnFacts, type_id};
use crate::schema::labels::EnumType;
use crate::schema::lineage::Lineage;
use crate::schema::partition::PartitionLink;
use crate::schema::relation::RelationFacts;
use crate::schema::table_schema::{CatalogColumn, TableFacts};

/// The maximum time to wait for a DDL transaction that the replication stream has already sent to
/// become visible to catalog queries.
const VISIBILITY_WAIT: Duration = Duration::from_secs(2);
const VISIBILITY_PAUSE: Duration = Duration::from_millis(10);

// Joined queries are sent in order without waiting for answers, so each join costs one round trip.
impl Catalog {
    /// Returns the layouts of many tables in an exported snapshot, in a few round trips. Locks no
    /// table, so the caller must still open each one before it reads rows.
    pub(crate) async fn layouts(
        &self,
        exported: &str,
        tables: &[&Target],
        has_modes: bool,
    ) -> Result<Vec<Layout>, ConnectorError> {
        let Some((first, rest)) = tables.split_first() else { return Ok(Vec::new()) };
        self.begin(Some(exported), "").await?;
        // The first table prepares the statements for all others.
        let mut layouts = vec![self.layout(first, has_modes).await?];
        let queries: Vec<_> = rest.iter().map(|table| self.layout(table, has_modes)).collect();
        layouts.extend(try_join_all(queries).await?);
        self.end().await.map(|()| layouts)
    }

    /// Queries the catalog for the details needed to build a table's records.
    pub(super) async fn table_facts(
        &self,
        oid: u32,
        key: &[String],
        has_modes: bool,
    ) -> Result<TableFacts, ConnectorError> {
        let doing = "looking up the columns and parents of a table";
        let mut lineage = Lineage { oids: vec![oid], ..Lineage::default() };
        let mut places = Vec::new();
        let sql = PARENTS.replace("{partition key}", PARTITION_KEY);
        let jdbc_columns = self.rows_if(true, doing, JDBC_COLUMNS, oid);
        let (parents, attributes, jdbc_columns) =
            try_join3(self.rows_if(true, doing, &sql, oid), self.attributes(oid), jdbc_columns)
                .await?;
        for row in parents {
            // The parent is a partitioned table. Otherwise it is an inheritance parent.
            if row.get(2) {
                let clause: Option<&str> = row.get(4);
                let key: Option<_> = row.get(5);
                places.push(PartitionLink::new(
                    row.get(3),
                    clause.unwrap_or(""),
                    key.unwrap_or_default(),
                ));
                lineage.oids.push(row.get(3));
                lineage.ancestors.push(name(&row));
            } else {
                lineage.inherited.insert(row.get(3), name(&row));
            }
        }

        let mut facts = TableFacts { lineage, places, attributes, ..TableFacts::default() };
        let root = facts.root(oid);
        match root == oid {
            true => facts.number_in_root(&facts.attributes.clone()),
            false => facts.number_in_root(&self.attributes(root).await?),
        }

        facts.description_columns = jdbc_columns.iter().map(jdbc_column).collect();
        facts.description_key = key.to_vec();
        if has_modes {
            facts.columns = facts.description_columns.clone();
            facts.key = key.to_vec();
        }
        Ok(facts)
    }

    /// Runs a query with one parameter, or returns no rows unless it `is_needed`.
    async fn rows_if(
        &self,
        is_needed: bool,
        doing: &str,
        sql: &str,
        parameter: impl ToSql + Sync,
    ) -> Result<Vec<Row>, ConnectorError> {
        if is_needed { self.rows(doing, sql, &[&parameter]).await } else { Ok(Vec::new()) }
    }

    /// Returns all columns that a table ever had, in the order of their numbers.
    async fn attributes(&self, oid: u32) -> Result<Vec<CatalogColumn>, ConnectorError> {
        let sql = ATTRIBUTES.replace("{is original}", IS_ORIGINAL);
        let sql = sql.replace("{computed from}", COMPUTED_FROM);
        let column = |row: &Row| CatalogColumn {
            number: row.get(0),
            name: row.get(1),
            is_dropped: row.get(2),
            version: row.get(3),
            is_original: row.get(4),
            is_generated: row.get(5),
            computed_from: row.get(6),
            has_missing_value: row.get(7),
            root_number: None,
        };
        let rows = self.rows("looking up the columns of a table", &sql, &[&oid]).await?;
        Ok(rows.iter().map(column).collect())
    }

    /// Waits until catalog queries can see any DDL that the streamed transaction `xid` ran on the
    /// table `oid`.
    ///
    /// Returns false on timeout. That can happen while the commit waits for a synchronous standby.
    async fn await_ddl(&self, oid: u32, xid: u32) -> Result<bool, ConnectorError> {
        if self.point(None).await?.visibility.has_ended(xid) {
            return Ok(true);
        }
        let began = Instant::now();
        while !self.rows("waiting for a commit", HOLDS_TABLE, &[&oid, &xid]).await?.is_empty() {
            if began.elapsed() > VISIBILITY_WAIT {
                return Ok(false);
            }
            tokio::time::sleep(VISIBILITY_PAUSE).await;
        }
        Ok(true)
    }

    /// Returns the partitions of a table, at all levels.
    pub(super) async fn partitions(&self, oid: u32) -> Result<Vec<TableName>, ConnectorError> {
        let rows = self.rows("looking up the partitions of a table", PARTITIONS, &[&oid]).await?;
        Ok(rows.iter().map(name).collect())
    }

    /// Returns the OID of the original table, if `relation` is a temporary copy that an online
    /// table rebuild tool created.
    ///
    /// The copy is recognized by its name, which must contain the OID of an existing table.
    async fn rebuilt_table(&self, relation: &Relation) -> Result<Option<u32>, ConnectorError> {
        let work = WorkTable::recognize(Engine::Postgres, &relation.schema, &relation.table);
        let Some(oid) = work.and_then(|it| it.original?.parse::<u32>().ok()) else {
            return Ok(None);
        };
        let sql = "SELECT FROM pg_class WHERE oid = $1 AND relkind IN ('r', 'p') AND oid >= 16384";
        Ok(self.rows("looking up a rebuilt table", sql, &[&oid]).await?.first().map(|_| oid))
    }

    /// Queries the catalog for the current details of the table in a Relation message. `xid` is the
    /// streamed transaction that contains the message.
    pub(crate) async fn facts(
        &self,
        relation: &Relation,
        xid: u32,
        has_modes: bool,
    ) -> Result<RelationFacts, ConnectorError> {
        let doing = "looking up a replicated table";
        let is_being_altered = !self.await_ddl(relation.oid, xid).await?;
        let (oids, modifiers): (Vec<u32>, Vec<i32>) =
            relation.columns.iter().map(|column| (column.type_oid, column.type_modifier)).unzip();
        let has_own_types = oids.iter().any(|oid| *oid >= FIRST_USER_OID);
        let (types, rebuilt_table, mut index, mut table, enums) = try_join5(
            self.rows(doing, TYPE_NAMES, &[&oids, &modifiers]),
            self.rebuilt_table(relation),
            self.rows(doing, KEYS, &[&&[relation.oid][..], &has_modes]),
            self.table_facts(relation.oid, &[], has_modes),
            self.rows_if(has_own_types, doing, ENUMS, &oids),
        )
        .await?;
        let type_names = types.iter().map(|row| ((row.get(0), row.get(1)), row.get(2))).collect();
        let index = index.pop();
        let key: Vec<String> = index.as_ref().map(|row| row.get(2)).unwrap_or_default();
        table.description_key.clone_from(&key);
        if has_modes {
            table.key.clone_from(&key);
        }
        if is_being_altered {
            table.attributes.clear();
        }

        let enum_type =
            |row: &Row| (row.get(0), EnumType { oid: row.get(1), is_array: row.get(2) });
        let enums = enums.iter().map(enum_type).collect();
        let facts = RelationFacts {
            type_names,
            rebuilt_table,
            is_being_altered,
            enums,
            ..RelationFacts::default()
        };
        let sql = RELATION.replace("{is original}", IS_ORIGINAL);
        // This comes last, so that it shows a drop or a detach that emptied the lineage.
        let Some(row) = self.rows(doing, &sql, &[&relation.oid]).await?.pop() else {
            return Ok(facts);
        };

        // A rule may name the table as it is now, while the change has an earlier name.
        let current_name = TableName::new(row.get::<_, String>(4), row.get::<_, String>(5));
        if current_name.schema != relation.schema || current_name.table != relation.table {
            table.lineage.related.insert(current_name);
        }

        Ok(RelationFacts {
            exists: true,
            is_partitioned: row.get(0),
            all_columns_changed_by: row.get(1),
            created_by: row.get(2),
            attached_by: row.get(3),
            table,
            key,
            key_version: index.map(|row| row.get(1)),
            ..facts
        })
    }
}

/// The lowest OID of an object that `initdb` did not create.
const FIRST_USER_OID: u32 = 16_384;

/// SQL query that returns a row while the transaction `$2` holds the exclusive lock on the table `$1`.
const HOLDS_TABLE: &str = "
    WITH locks AS MATERIALIZED (SELECT * FROM pg_locks WHERE granted)
    SELECT FROM locks l JOIN locks x USING (virtualtransaction)
    WHERE l.relation = $1 AND l.mode = 'AccessExclusiveLock' AND x.mode = 'ExclusiveLock'
      AND x.transactionid::text::oid = $2";

/// SQL query that finds the underlying enum of each type in `$1`, and whether the type is an array
/// of that enum.
const ENUMS: &str = "
    WITH RECURSIVE down(type, oid, arrays) AS (
        SELECT o, o, 0 FROM unnest($1::oid[]) o
        UNION SELECT down.type, CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END,
                     arrays + (t.typtype <> 'd')::int4
        FROM down JOIN pg_type t ON t.oid = down.oid WHERE t.typtype = 'd' OR t.typelem <> 0)
    SELECT down.type, down.oid, arrays = 1 FROM down JOIN pg_type t ON t.oid = down.oid
    WHERE t.typtype = 'e' AND arrays < 2";

const TYPE_NAMES: &str = "
    SELECT DISTINCT o, m, format_type(o, m) FROM unnest($1::oid[], $2::int4[]) AS t(o, m)
    WHERE EXISTS (SELECT FROM pg_type WHERE oid = o)";

/// SQL query for the facts that `Catalog::facts` reads last. `born` is the catalog row of the table's
/// `ctid` column, whose `xmin` is the transaction that created the table.
const RELATION: &str = "
    SELECT c.relkind = 'p', own.changed_by, born.xmin::text::oid,
           (SELECT xmin::text::oid FROM pg_inherits WHERE inhrelid = c.oid AND c.relispartition LIMIT 1),
           (SELECT nspname::text FROM pg_namespace WHERE oid = c.relnamespace), c.relname::text
    FROM pg_class c JOIN pg_attribute born ON born.attrelid = c.oid AND born.attnum = -1
    CROSS JOIN LATERAL (
        SELECT CASE WHEN NOT bool_or({is original})
                    THEN min(a.xmin::text::int8)::oid END AS changed_by
        FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped) own
    WHERE c.oid = $1";

/// SQL query for a table's ancestors, nearest first. The ancestors are either all partitioned
/// tables or all inheritance parents.
const PARENTS: &str = "
    WITH RECURSIVE up(oid, child, depth) AS (
        SELECT inhparent, inhrelid, 1 FROM pg_inherits WHERE inhrelid = $1
        UNION SELECT h.inhparent, h.inhrelid, depth + 1 FROM pg_inherits h JOIN up ON h.inhrelid = up.oid)
    SELECT n.nspname::text, c.relname::text, c.relkind = 'p', c.oid,
           (SELECT pg_get_expr(relpartbound, 0) FROM pg_class WHERE oid = up.child), {partition key}
    FROM up JOIN pg_class c ON c.oid = up.oid JOIN pg_namespace n ON n.oid = c.relnamespace
    ORDER BY depth, c.oid";

const PARTITIONS: &str = "
    WITH RECURSIVE down(oid) AS (
        SELECT inhrelid FROM pg_inherits WHERE inhparent = $1
        UNION SELECT h.inhrelid FROM pg_inherits h JOIN down ON h.inhparent = down.oid)
    SELECT n.nspname::text, p.relname::text
    FROM down JOIN pg_class p ON p.oid = down.oid JOIN pg_namespace n ON n.oid = p.relnamespace";

const ATTRIBUTES: &str = "
    SELECT a.attnum, a.attname::text, a.attisdropped, a.xmin::text::oid, {is original},
           a.attgenerated <> '', {computed from}, a.atthasmissing
    FROM pg_attribute a JOIN pg_attribute born ON born.attrelid = a.attrelid AND born.attnum = -1
    WHERE a.attrelid = $1 AND a.attnum > 0 ORDER BY a.attnum";

fn name(row: &Row) -> TableName {
    TableName::new(row.get::<_, String>(0), row.get::<_, String>(1))
}

/// SQL query for a table's columns as the JDBC driver reports them to Debezium, with domains
/// resolved to their base types. A default names no column, so `pg_get_expr` does not get the table,
/// which it would lock.
const JDBC_COLUMNS: &str = "
    SELECT a.attname::text, base.oid, base.typname::text, base.modifier,
           NOT (a.attnotnull OR t.typtype = 'd' AND t.typnotnull),
           pg_get_expr(d.adbin, 0),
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

fn jdbc_column(row: &Row) -> (String, ColumnFacts) {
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
