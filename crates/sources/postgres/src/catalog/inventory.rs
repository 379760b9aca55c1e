//! Reads the database's tables and the publication from the catalog into an [`Inventory`]. Also
//! queries tables to find out whether they are empty or were rewritten.

use std::collections::{HashMap, HashSet};

use highwater_connector::{ConnectorError, Retry};
use highwater_database::Service;
use tokio_postgres::Row;

use super::server::QueryPoint;
use super::{BASE_TYPE, COMPUTED_FROM, Catalog, HIDES_ROWS, IS_ORIGINAL, KEYS, PARTITION_KEY};
use crate::inventory::{
    AttachedRows, Attribute, Creation, Inventory, Member, Publication, Storage, Table, TypeParts,
};
use crate::name::TableName;
use crate::pgoutput::ReplicaIdentity;
use crate::schema::column_type::type_id;
use crate::schema::relation::MissingValue;
use crate::settings::{Autocreate, Settings, SnapshotMode};

/// The maximum number of rows that are examined to find out whether a table with a new data file
/// still has its old rows.
const PROBED_ROWS: u32 = 100_000;

impl Catalog {
    /// Reads all tables and the publication from the catalog, as of an exported snapshot or as of
    /// now. Locks no user table.
    pub(crate) async fn inventory(
        &self,
        settings: &Settings,
        exported: Option<&str>,
    ) -> Result<(Inventory, QueryPoint), ConnectorError> {
        let replayed = self.replayed().await?;
        self.begin(exported, "").await?;
        let point = self.point(replayed).await?;
        let mut publication = self.publication(settings).await?;
        let is_read_once = settings.snapshot == SnapshotMode::InitialOnly;
        if is_read_once && settings.autocreate != Autocreate::Disabled {
            // Nothing is streamed, so every captured table is read without being published.
            let via_root = settings.via_root;
            publication = Some(Publication { all_tables: true, via_root, ..Default::default() });
        }

        // A publication for all tables may be created, so all tables need their details.
        let needs_all = publication.is_none()
            && matches!(settings.autocreate, Autocreate::AllTables | Autocreate::AllIfSafe);
        let sql = TABLES.replace("{hides rows}", HIDES_ROWS).replace("{is original}", IS_ORIGINAL);
        let sql = sql.replace("{partition key}", PARTITION_KEY);
        let sql = sql.replace("{is state table}", Service::IS_STATE_TABLE);
        let sql = sql.replace("{is grantable}", Service::IS_GRANTABLE_ROLE);
        let rows = self.rows("reading the tables", &sql, &[&settings.publication]).await?;
        let tables: Vec<_> = rows.iter().map(table).collect::<Result<_, _>>()?;
        let extension_tables =
            tables.iter().zip(&rows).filter(|(_, row)| row.get("is_of_extension"));
        settings
            .filter
            .note_extension_tables(extension_tables.map(|(table, _)| table.name.clone()));

        // Unless all are needed, columns and keys are read only for the tables that are captured, published,
        // partitioned, below a captured table or inherited from.
        let mut inventory = Inventory::new(tables, publication, &settings.filter);
        let parents = inventory.tables.values().flat_map(|it| it.inherits.iter().copied());
        let related: HashSet<u32> =
            inventory.below_captured().map(|it| it.oid).chain(parents).collect();
        let is_needed = |it: &&Table| {
            needs_all || it.published.is_some() || it.partitioned || related.contains(&it.oid)
        };
        let oids: Vec<u32> = inventory.tables.values().filter(is_needed).map(|it| it.oid).collect();
        self.add_details(&mut inventory, &oids, settings.modes.is_some()).await?;
        inventory.conceal_partition_keys(&settings.options.columns);
        inventory.types = self.types().await?;
        self.end().await?;
        inventory.visibility = point.visibility.clone();
        (inventory.version, inventory.is_standby) = (self.version, replayed.is_some());
        Ok((inventory, point))
    }

    async fn add_details(
        &self,
        inventory: &mut Inventory,
        oids: &[u32],
        has_modes: bool,
    ) -> Result<(), ConnectorError> {
        let doing = "reading the columns and keys";
        let sql = ATTRIBUTES.replace("{computed from}", COMPUTED_FROM).replace("{base}", BASE_TYPE);
        for row in self.rows(doing, &sql, &[&oids]).await? {
            if let Some(table) = inventory.tables.get_mut(&row.get(0)) {
                table.columns.push(attribute(&row));
            }
        }

        for row in self.rows(doing, IDENTITIES, &[&oids]).await? {
            let Some(table) = inventory.tables.get_mut(&row.get(0)) else { continue };
            // The index is the table's replica identity.
            if row.get(1) {
                let numbers: Vec<i16> = row.get(2);
                let columns = table.columns.iter().filter(|it| numbers.contains(&it.number));
                table.identity_columns = columns.map(|it| it.name.clone()).collect();
            }
            table.has_deferrable_key |= row.get::<_, bool>(3);
        }

        for row in self.rows(doing, KEYS, &[&oids, &has_modes]).await? {
            if let Some(table) = inventory.tables.get_mut(&row.get(0)) {
                table.key = row.get(2);
            }
        }
        Ok(())
    }

    async fn publication(
        &self,
        settings: &Settings,
    ) -> Result<Option<Publication>, ConnectorError> {
        let doing = "reading the publication";
        let Some(row) = self.rows(doing, PUBLICATION, &[&settings.publication]).await?.pop() else {
            return Ok(None);
        };

        let oid: u32 = row.get(0);
        // Column lists, row filters and whole schemas came with release 15.
        let (sql, schemas) = match self.version {
            150_000.. => (MEMBERS, self.rows(doing, SCHEMAS, &[&oid]).await?),
            _ => (PLAIN_MEMBERS, Vec::new()),
        };
        Ok(Some(Publication {
            row: row.get(1),
            owner: row.get(2),
            is_owned: row.get(3),
            is_created: row
                .try_get::<_, String>(8)
                .is_ok_and(|it| it == super::ownership::comment(settings)),
            all_tables: row.get(4),
            omitted: row.get(5),
            via_root: row.get(6),
            generated: row.get(7),
            members: self.rows(doing, sql, &[&oid]).await?.iter().map(member).collect(),
            schemas: schemas.iter().map(|row| (row.get(0), row.get(1))).collect(),
        }))
    }

    async fn types(&self) -> Result<HashMap<u32, TypeParts>, ConnectorError> {
        let mut types: HashMap<u32, TypeParts> = HashMap::new();
        for row in self.rows("reading the types", TYPES, &[]).await? {
            let parts = types.entry(row.get(0)).or_default();
            parts.labels.extend(row.get::<_, Option<String>>(2).map(|label| (row.get(1), label)));
            parts.inner.extend(row.get::<_, Option<u32>>(3));
        }
        for row in self.rows("reading the types", TYPE_VERSIONS, &[]).await? {
            let parts = types.entry(row.get(0)).or_default();
            parts.altered_by.extend(row.get::<_, bool>(3).then(|| row.get::<_, u32>(2)));
            match row.get::<_, Option<String>>(1) {
                Some(label) => drop(parts.label_versions.insert(label, row.get(2))),
                None => parts.is_composite = true,
            }
        }
        Ok(types)
    }

    /// Returns true if a table has a row that was written before the transaction `horizon`.
    ///
    /// `VACUUM FULL` and `CLUSTER` keep each row's `xmin`. A rewrite by `ALTER TABLE` gives every row
    /// a new one, and `TRUNCATE` leaves none.
    pub(crate) async fn has_older_row(
        &self,
        table: &TableName,
        horizon: u32,
    ) -> Result<bool, ConnectorError> {
        let sql = format!(
            "SELECT FROM (SELECT xmin AS writer FROM ONLY {} LIMIT {PROBED_ROWS}) sample
             WHERE age(writer) NOT BETWEEN 0 AND age('{horizon}'::xid) LIMIT 1",
            table.sql()
        );
        match self.query_uncached(&format!("probing {table}"), &sql).await {
            Ok(rows) => Ok(!rows.is_empty()),
            // Without the right to read the table there is no proof.
            Err(error) if error.retry == Retry::Never => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Checks whether a partition already had rows when it was attached to its parent.
    ///
    /// The query reads the table `readable`. That is the partition itself, or a parent on which the
    /// database user has the SELECT privilege.
    pub(crate) async fn rows_since_attachment(
        &self,
        partition: &Table,
        readable: &Table,
    ) -> Result<Option<AttachedRows>, ConnectorError> {
        let oid = partition.oid;
        let doing = format!("probing {}", partition.name);
        let sql = "SELECT coalesce(pg_get_partition_constraintdef($1), 'true')";
        let constraint: String = self.one(&doing, sql, &[&oid]).await?.get(0);
        let sql = format!(
            "SELECT count(*), min(writer::text::int8) FILTER (WHERE place = '(0,1)')::oid,
                    bool_and(age(writer) < age(h.xmin)
                             OR writer = h.xmin AND command::text::int8 > h.cmin::text::int8)
             FROM (SELECT xmin AS writer, cmin AS command, ctid AS place FROM {}
                   WHERE tableoid = {oid} AND ({constraint}) LIMIT {PROBED_ROWS}) sample
             LEFT JOIN pg_inherits h ON h.inhrelid = {oid}",
            readable.name.sql()
        );
        let row = match self.query_uncached(&doing, &sql).await {
            Ok(mut rows) => rows.pop(),
            Err(error) if error.retry == Retry::Never => None,
            Err(error) => return Err(error),
        };
        // The fields are the number of sampled rows, the writer of the table's first row, and whether every
        // row is newer than the attachment. A sample that reached its limit proves nothing.
        Ok(row.and_then(|row| match (row.get::<_, i64>(0), row.get(2)) {
            (0, _) => Some(AttachedRows::None),
            (count, Some(true)) if count < PROBED_ROWS.into() => row
                .get::<_, Option<u32>>(1)
                .map(|first_writer| AttachedRows::Newer { first_writer }),
            _ => None,
        }))
    }

    /// Returns the missing values (`attmissingval`) of these tables' columns, by table OID. A missing value
    /// is the default that `ADD COLUMN` gave the existing rows. Values of 4 KiB or more are left out.
    ///
    /// Must be called outside a transaction.
    pub(crate) async fn missing_values(
        &self,
        oids: &[u32],
    ) -> Result<HashMap<u32, Vec<MissingValue>>, ConnectorError> {
        let sql = "SELECT attrelid, attnum, atttypid, atttypmod, array_to_string(attmissingval, '')
                   FROM pg_attribute WHERE attrelid = ANY ($1) AND atthasmissing AND NOT attisdropped
                   AND pg_column_size(attmissingval) < 4096";
        let mut values: HashMap<u32, Vec<MissingValue>> = HashMap::new();
        if oids.is_empty() {
            return Ok(values);
        }

        let rows = match self.rows("reading column defaults", sql, &[&oids]).await {
            // A text may have no UTF-8 form. The tables are then read again.
            Err(error) if error.retry == Retry::Never => Vec::new(),
            rows => rows?,
        };
        for row in rows {
            let Ok(text) = row.try_get(4) else { continue };
            let value =
                MissingValue { number: row.get(1), type_id: type_id(row.get(2), row.get(3)), text };
            values.entry(row.get(0)).or_default().push(value);
        }
        Ok(values)
    }

    /// Returns the tables in `oids` whose files are empty. Locked tables are skipped.
    pub(crate) async fn empty_tables(&self, oids: &[u32]) -> Result<Vec<u32>, ConnectorError> {
        let sql = "SELECT t FROM unnest($1::oid[]) t
                   WHERE CASE WHEN t NOT IN (SELECT relation FROM pg_locks
                                             WHERE mode = 'AccessExclusiveLock' AND relation IS NOT NULL)
                              THEN pg_relation_size(t) = 0 END";
        if oids.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.rows("measuring tables", sql, &[&oids]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }
}

/// SQL query that lists the database's tables.
///
/// The query learns a table's history from the `xmin` of catalog rows. The row of the system column
/// `ctid` is never updated, so its `xmin` is the transaction that created the table. Renaming the
/// table, or moving it to another schema, updates the row of its row type. Attaching or detaching a
/// partition updates the row of every column.
///
/// The OIDs 1259 and 2615 are those of `pg_class` and `pg_namespace`. User objects begin at 16384.
///
/// A managed service's state table counts as an extension's, unless the publication `$1` has it. A
/// pipeline of release 0.5.0 has published such tables, and must keep them.
const TABLES: &str = "
    SELECT c.oid, n.nspname::text, c.relname::text, c.relkind = 'p',
           c.relpersistence = 'p' OR c.relkind = 'p', c.relreplident::text, c.relnatts,
           has_table_privilege(c.oid, 'SELECT') IS NOT FALSE, pg_has_role(c.relowner, 'USAGE') IS TRUE,
           {hides rows}, h.inhparent, h.xmin::text::oid,
           coalesce((SELECT max(d.xmin::text::int8) FROM pg_depend d WHERE d.classid = 1259
                     AND d.objid = c.oid AND d.refclassid = 2615), 0)::oid,
           c.relfilenode, c.reltoastrelid, c.xmin::text::oid, born.xmin::text::oid,
           t.xmin = born.xmin AND t.cmin = born.cmin AND age(n.xmin) > age(born.xmin),
           EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND {is original}),
           ARRAY(SELECT inhparent FROM pg_inherits WHERE inhrelid = c.oid AND NOT c.relispartition),
           pg_get_expr(c.relpartbound, 0), CASE c.relkind WHEN 'p' THEN {partition key} END,
           EXISTS (SELECT FROM pg_depend WHERE classid = 1259 AND objid = c.oid AND deptype = 'e')
               OR {is state table} AND NOT EXISTS (SELECT FROM pg_publication_rel
                   JOIN pg_publication p ON p.oid = prpubid
                   WHERE pubname::text = $1 AND prrelid IN (c.oid, pg_partition_root(c.oid))) AS is_of_extension,
           (SELECT jsonb_object_agg(r.oid::text, format('GRANT %I TO %I', rolname, current_user))
            FROM pg_roles r WHERE r.oid IN (SELECT relowner FROM pg_class) AND {is grantable})
               ->> c.relowner::text AS owner_grant
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_type t ON t.oid = c.reltype
    JOIN pg_attribute born ON born.attrelid = c.oid AND born.attnum = -1
    LEFT JOIN pg_inherits h ON h.inhrelid = c.oid AND c.relispartition
    WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND c.oid >= 16384
      AND n.nspname NOT IN ('pg_catalog', 'information_schema')";

/// SQL query for the columns of the tables in `$1`. The function `attribute` names the fields.
const ATTRIBUTES: &str = "
    SELECT attrelid, attnum, attname::text, atttypid, xmin::text::oid, atthasmissing,
           attgenerated = 's', attgenerated = 'v',
           {computed from}, atttypmod, format_type(atttypid, atttypmod), NOT attnotnull,
           CASE WHEN atttypid < 10000 THEN atttypid ELSE coalesce({base}, atttypid) END
    FROM pg_attribute a WHERE attrelid IN (SELECT unnest($1::oid[])) AND attnum > 0 AND NOT attisdropped
    ORDER BY attrelid, attnum";

/// SQL query for each primary key or replica identity index of the tables in `$1`. The fields are the
/// table, whether the index is its replica identity, the column numbers, and whether it is a deferrable
/// primary key.
const IDENTITIES: &str = "
    SELECT i.indrelid,
           i.indisvalid AND i.indimmediate AND CASE c.relreplident WHEN 'd' THEN i.indisprimary
                                                   WHEN 'i' THEN i.indisreplident ELSE false END,
           (i.indkey::int2[])[0:i.indnkeyatts - 1], i.indisprimary AND NOT i.indimmediate
    FROM pg_index i JOIN pg_class c ON c.oid = i.indrelid
    WHERE i.indrelid IN (SELECT unnest($1::oid[])) AND (i.indisprimary OR i.indisreplident)";

const PUBLICATION: &str = "
    SELECT oid, oid::text || ':' || xmin::text, pubowner, pg_has_role(pubowner, 'USAGE') IS TRUE,
           puballtables,
           array_remove(ARRAY[CASE WHEN NOT pubinsert THEN 'insert' END,
                              CASE WHEN NOT pubupdate THEN 'update' END,
                              CASE WHEN NOT pubdelete THEN 'delete' END,
                              CASE WHEN NOT pubtruncate THEN 'truncate' END], NULL),
           pubviaroot, (to_jsonb(p) ->> 'pubgencols' = 's') IS TRUE,
           obj_description(oid, 'pg_publication')
    FROM pg_publication p WHERE pubname::text = $1";

const MEMBERS: &str = "
    SELECT r.prrelid, r.oid::text || ':' || r.xmin::text, r.prqual IS NOT NULL, l.numbers, l.names
    FROM pg_publication_rel r CROSS JOIN LATERAL (
        SELECT array_agg(attnum) AS numbers, array_agg(attname::text) AS names FROM pg_attribute
        WHERE r.prattrs IS NOT NULL AND attrelid = r.prrelid AND attnum = ANY (r.prattrs::int2[])) l
    WHERE r.prpubid = $1";

/// `MEMBERS` for releases before 15, which have no column lists or row filters.
const PLAIN_MEMBERS: &str = "
    SELECT prrelid, oid::text || ':' || xmin::text, false, NULL::int2[], NULL::text[]
    FROM pg_publication_rel WHERE prpubid = $1";

const SCHEMAS: &str = "
    SELECT n.nspname::text, s.oid::text || ':' || s.xmin::text
    FROM pg_publication_namespace s JOIN pg_namespace n ON n.oid = s.pnnspid WHERE s.pnpubid = $1";

/// SQL query for the enum labels, field names and nested types of each user-defined type. The row
/// types of tables are left out.
///
/// Each result row has a type's OID, together with a label, a nested type, or both.
const TYPES: &str = "
    SELECT enumtypid, oid, enumlabel::text, NULL::oid FROM pg_enum
    UNION ALL SELECT c.reltype, 0, a.attnum::text, a.atttypid
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid AND NOT a.attisdropped WHERE c.relkind = 'c'
    UNION ALL SELECT t.oid, 0, NULL, i.oid
    FROM pg_type t JOIN pg_type i ON i.oid = greatest(t.typelem, t.typbasetype)
    WHERE i.oid >= 16384 AND (i.typrelid = 0 OR i.typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c'))
    ORDER BY 1, 2, 3";

/// SQL query for the transaction that last changed each enum label and each field of a composite
/// type.
///
/// The last result column is true if that change happened after the type was created.
const TYPE_VERSIONS: &str = "
    SELECT t.oid, p.label, p.writer::text::oid, NOT (p.writer = t.xmin AND p.command = t.cmin)
    FROM (SELECT enumtypid AS type, enumlabel::text AS label, xmin AS writer, cmin AS command FROM pg_enum
          UNION ALL SELECT c.reltype, NULL, a.xmin, a.cmin
          FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.relkind = 'c') p
    JOIN pg_type t ON t.oid = p.type";

fn table(row: &Row) -> Result<Table, ConnectorError> {
    let letter = row.get::<_, &str>(5).bytes().next().unwrap_or(0);
    let has_original_column: bool = row.get(18);
    Ok(Table {
        oid: row.get(0),
        name: TableName::new(row.get::<_, String>(1), row.get::<_, String>(2)),
        partitioned: row.get(3),
        is_logged: row.get(4),
        identity: ReplicaIdentity::from_letter(letter)?,
        last_column: row.get(6),
        readable: row.get(7),
        is_owned: row.get(8),
        owner_grant: row.get("owner_grant"),
        hides_rows: row.get(9),
        parent: row.get::<_, Option<u32>>(10).zip(row.get(11)),
        schema_version: row.get(12),
        storage: Storage { file: row.get(13), toast: row.get(14), version: row.get(15) },
        creation: Creation {
            xid: row.get(16),
            is_in_place: row.get(17) && has_original_column,
            has_original_column,
        },
        inherits: row.get(19),
        bounds_clause: row.get::<_, Option<String>>(20).unwrap_or_default(),
        partition_key: row.get::<_, Option<Vec<String>>>(21).unwrap_or_default(),
        identity_columns: Vec::new(),
        key: Vec::new(),
        has_deferrable_key: false,
        columns: Vec::new(),
        is_captured: false,
        left_out: None,
        published: None,
    })
}

fn attribute(row: &Row) -> Attribute {
    Attribute {
        number: row.get(1),
        name: row.get(2),
        type_oid: row.get(3),
        version: row.get(4),
        has_missing_value: row.get(5),
        is_stored_generated: row.get(6),
        is_virtual: row.get(7),
        computed_from: row.get(8),
        type_modifier: row.get(9),
        type_name: row.get(10),
        is_nullable: row.get(11),
        base_type: row.get(12),
    }
}

fn member(row: &Row) -> (u32, Member) {
    let list = row.get::<_, Option<Vec<i16>>>(3).zip(row.get::<_, Option<Vec<String>>>(4));
    let columns = list.map(|(numbers, names)| numbers.into_iter().zip(names).collect());
    (row.get(0), Member { row: row.get(1), columns, has_row_filter: row.get(2) })
}
