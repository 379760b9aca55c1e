//! An in-memory view of the database's tables and the connector's publication, as of one
//! transaction snapshot. No I/O: the `catalog` module runs the queries.

mod publication;

use std::collections::{BTreeMap, HashMap, HashSet};

use highwater_cdc::TableRenames;
use highwater_cdc::columns::ColumnRules;
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use sha2::{Digest as _, Sha256};

use crate::name::{TableName, rule_names};
use crate::offset::xid::Visibility;
use crate::pgoutput::ReplicaIdentity;
use crate::schema::lineage::{Families, Lineage, listed_names};
use crate::schema::partition::PartitionLink;
use crate::schema::relation::MissingValue;
use crate::settings::filter::{Filter, LeftOut};
pub(crate) use publication::{Member, Publication, Published};

/// One column of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Attribute {
    /// `attnum`, which survives a rename and is never reused.
    pub(crate) number: i16,
    pub(crate) name: String,
    pub(crate) type_oid: u32,
    /// The transaction that last changed the column's definition.
    pub(crate) version: u32,
    /// Whether the column was added with a default that PostgreSQL supplies for the existing rows
    /// without rewriting them (`atthasmissing`).
    pub(crate) has_missing_value: bool,
    pub(crate) is_stored_generated: bool,
    pub(crate) is_virtual: bool,
    /// The numbers (`attnum`) of the columns from which this stored generated column is computed.
    /// Known on PostgreSQL 15 and later.
    pub(crate) computed_from: Vec<i16>,
    pub(crate) type_modifier: i32,
    /// The type as SQL, such as `numeric(10,2)`.
    pub(crate) type_name: String,
    pub(crate) is_nullable: bool,
    /// The OID of the column's type, with any domain resolved to its base type.
    pub(crate) base_type: u32,
}

impl Attribute {
    pub(crate) const fn is_generated(&self) -> bool {
        self.is_stored_generated || self.is_virtual
    }
}

/// The identifiers of a table's files on disk. PostgreSQL assigns a new `file` number whenever the
/// table is rewritten or truncated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Storage {
    pub(crate) file: u32,
    /// The OID of the table's TOAST table, or 0 if there is none.
    pub(crate) toast: u32,
    /// The id of the transaction that last changed the table's row in `pg_class`.
    pub(crate) version: u32,
}

/// The transaction that created a table, and whether the table has been altered since.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Creation {
    pub(crate) xid: u32,
    /// Whether the table still has the name, schema and parent with which it was created.
    pub(crate) is_in_place: bool,
    /// Whether at least one column is unaltered since the table was created. Detaching a partition
    /// alters every column.
    pub(crate) has_original_column: bool,
}

/// An ordinary or partitioned table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Table {
    pub(crate) oid: u32,
    pub(crate) name: TableName,
    /// Whether it is a partitioned table, which holds no rows itself.
    pub(crate) partitioned: bool,
    pub(crate) is_logged: bool,
    pub(crate) identity: ReplicaIdentity,
    /// The columns of the replica identity's index.
    pub(crate) identity_columns: Vec<String>,
    /// The names of the columns that form the key of the table's records.
    pub(crate) key: Vec<String>,
    pub(crate) has_deferrable_key: bool,
    /// The table's columns. They are loaded only for published tables, parent tables, captured
    /// tables and the children of captured tables. Otherwise the list is empty.
    pub(crate) columns: Vec<Attribute>,
    /// The highest column number that was ever assigned.
    pub(crate) last_column: i16,
    /// Whether the connector's user has the SELECT privilege on the table.
    pub(crate) readable: bool,
    /// Whether the connector's user owns the table, and so may add it to a publication.
    pub(crate) is_owned: bool,
    /// The statement that gives the user the owner's rights, if it lacks them and may run that itself.
    pub(crate) owner_grant: Option<String>,
    /// Whether row-level security may hide some of the table's rows from the connector's user.
    pub(crate) hides_rows: bool,
    /// For a partition, the OID of its parent and the id of the transaction that attached it.
    pub(crate) parent: Option<(u32, u32)>,
    /// The `FOR VALUES` clause of a partition.
    pub(crate) bounds_clause: String,
    /// The columns of a partitioned table's partition key.
    ///
    /// Empty if consumers could not work out from the partition bounds which rows belong to a
    /// partition, for example because the key is an expression.
    pub(crate) partition_key: Vec<String>,
    /// The OIDs of the tables from which this table directly inherits. Empty for a partition.
    pub(crate) inherits: Vec<u32>,
    /// The id of the transaction that created the table in its current schema or moved it there.
    pub(crate) schema_version: u32,
    pub(crate) storage: Storage,
    pub(crate) creation: Creation,
    /// Whether the include and exclude lists select this table or one of its partitioned parents.
    /// Set by [`Inventory::new`].
    pub(crate) is_captured: bool,
    /// The reason that the table is skipped although the include and exclude lists select it. Set
    /// by [`Inventory::new`].
    pub(crate) left_out: Option<LeftOut>,
    /// The details of how the publication includes the table, or `None` if the table is not
    /// published. Set by [`Inventory::new`].
    pub(crate) published: Option<Published>,
}

/// The enum labels, composite fields and nested types of a user-defined type.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TypeParts {
    /// The OID and text of each enum label. For a composite type, the field names, each with the
    /// OID 0.
    pub(crate) labels: Vec<(u32, String)>,
    /// The OIDs of the types nested in this type: array elements, domain base types and composite
    /// fields.
    pub(crate) inner: Vec<u32>,
    pub(crate) is_composite: bool,
    /// The transaction that added or last renamed each label of an enum.
    pub(crate) label_versions: HashMap<String, u32>,
    /// The ids of the transactions that changed the type's enum labels or fields after its
    /// creation.
    pub(crate) altered_by: Vec<u32>,
}

/// Evidence that a partition has no rows that were written before it was attached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AttachedRows {
    None,
    /// Every row was written by a transaction that is newer than the one that attached the
    /// partition. `first_writer` is the id of the transaction that wrote the first row in the data
    /// file.
    Newer {
        first_writer: u32,
    },
}

/// The tables of a database and the connector's publication, as read from the catalog in one
/// transaction snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) tables: BTreeMap<u32, Table>,
    pub(crate) publication: Option<Publication>,
    pub(crate) types: HashMap<u32, TypeParts>,
    /// The current and former child tables of each parent table that is excluded, or that has
    /// excluded or masked columns.
    ///
    /// Empty until [`Self::set_families`] is called.
    pub(crate) families: Families,
    /// The present names of the listed tables that were renamed.
    pub(crate) renames: TableRenames,
    /// The missing values of recently added columns, by table OID. Only a catalog check under
    /// `consumers.apply.defaults` reads them.
    pub(crate) missing_values: HashMap<u32, Vec<MissingValue>>,
    pub(crate) visibility: Visibility,
    /// `server_version_num`, such as 150018.
    pub(crate) version: i32,
    pub(crate) is_standby: bool,
}

impl Inventory {
    /// Builds the inventory from catalog rows. Determines which tables the filter captures, and how
    /// the publication includes each table.
    pub(crate) fn new(
        tables: Vec<Table>,
        publication: Option<Publication>,
        filter: &Filter,
    ) -> Self {
        let tables = tables.into_iter().map(|table| (table.oid, table)).collect();
        let mut inventory = Self { tables, publication, ..Self::default() };
        let cover = |table: &Table| {
            inventory.publication.as_ref()?.covers(&inventory.lineage(table).collect::<Vec<_>>())
        };
        let covered: Vec<_> = inventory.tables.values().map(cover).collect();
        for (table, published) in inventory.tables.values_mut().zip(covered) {
            table.published = published;
        }
        inventory.select(filter);
        inventory
    }

    /// Stores the known current and former parents of tables, and recomputes which tables are
    /// captured.
    ///
    /// A child of an excluded parent may stop being captured. No table becomes captured as a
    /// result.
    pub(crate) fn set_families(&mut self, families: Families, filter: &Filter) {
        if std::mem::replace(&mut self.families, families) != self.families {
            self.select(filter);
        }
    }

    /// Determines which tables are captured.
    pub(crate) fn select(&mut self, filter: &Filter) {
        let filter = &filter.for_catalog(self.tables.values().map(|it| (it.oid, &it.name)));
        self.renames = filter.listed.renames();

        let is_selected = |table: &&Table| {
            filter.captures(&table.name, &self.ancestors(table))
                && self.left_out(table, filter).is_none()
        };
        let selected: HashSet<u32> =
            self.tables.values().filter(is_selected).map(|it| it.oid).collect();
        let reason = |table: &Table| {
            if selected.contains(&table.oid) { None } else { self.left_out(table, filter) }
        };
        let reasons: Vec<_> = self.tables.values().map(reason).collect();
        for (table, reason) in self.tables.values_mut().zip(reasons) {
            // A partition that is published under a selected root's name is captured, because its rows
            // cannot be left out.
            table.is_captured = selected.contains(&table.oid)
                || table.published.as_ref().is_some_and(|it| selected.contains(&it.as_oid));
            table.left_out = reason.filter(|_| !table.is_captured);
        }
    }

    /// Returns the reason to skip a table that the lists select, or `None` if there is none.
    fn left_out(&self, table: &Table, filter: &Filter) -> Option<LeftOut> {
        self.lineage(table).find(|it| filter.selects(&it.name))?;
        if filter.is_work_table(&table.name, |oid| self.tables.contains_key(&oid)) {
            return Some(LeftOut::WorkTable);
        }
        // Former parents are looked up for the topmost table only, so a table that joins another
        // partitioned table loses its former parent's exclusion.
        let top = self.lineage(table).last().filter(|top| !filter.excludes(&top.name))?;
        let inherited = self.inherited(table).into_iter().map(|it| &it.name);
        let parents = inherited.chain(self.families.parents_of(top.oid));
        filter.excluded_parent(&table.name, parents).cloned().map(LeftOut::ChildOf)
    }

    /// Returns the names of the partitioned tables above a table, nearest first.
    pub(crate) fn ancestors(&self, table: &Table) -> Vec<TableName> {
        self.lineage(table).skip(1).map(|it| it.name.clone()).collect()
    }

    /// Returns a partition's parent and bounds at each level of its partition tree, nearest first.
    pub(crate) fn places(&self, table: &Table) -> Vec<PartitionLink> {
        let place = |(child, parent): (&Table, &Table)| {
            PartitionLink::new(parent.oid, &child.bounds_clause, parent.partition_key.clone())
        };
        self.lineage(table).zip(self.lineage(table).skip(1)).map(place).collect()
    }

    /// Returns the topmost partitioned table above a table, or the table itself.
    pub(crate) fn root<'a>(&'a self, table: &'a Table) -> &'a Table {
        self.lineage(table).last().unwrap_or(table)
    }

    /// Returns the number (`attnum`) that a partition's column has in the topmost partitioned table
    /// above it.
    pub(crate) fn number_in_root(&self, table: &Table, column: &Attribute) -> i16 {
        let namesake = |root: &Table| {
            root.columns.iter().find(|other| other.name == column.name).map(|other| other.number)
        };
        table.parent.and_then(|_| namesake(self.root(table))).unwrap_or(column.number)
    }

    /// Returns the current parent tables whose column exclusions and masks also apply to `table`.
    pub(crate) fn rule_lineage(&self, table: &Table) -> Lineage {
        let is_below = |other: &&Table| self.lineage(other).skip(1).any(|up| up.oid == table.oid);
        let partitions = table.partitioned.then(|| self.tables.values().filter(is_below));
        let partitions = partitions.into_iter().flatten().map(|below| below.name.clone());
        let listed = self.lineage(table).flat_map(|it| listed_names(&self.renames, &it.name));

        Lineage {
            oids: self.lineage(table).map(|level| level.oid).collect(),
            ancestors: self.ancestors(table),
            inherited: self.inherited(table).iter().map(|up| (up.oid, up.name.clone())).collect(),
            related: partitions.chain(listed).collect(),
        }
    }

    /// Clears the partition key of each table that is partitioned by an excluded or masked column.
    ///
    /// Partition bounds are then not delivered. They would reveal values of that column.
    ///
    /// See rule R10 in `internals/invariants.md`.
    pub(crate) fn conceal_partition_keys(&mut self, rules: &ColumnRules) {
        let is_concealed = |table: &&Table| {
            let names = rule_names(&table.name, &self.ancestors(table));
            table.partition_key.iter().any(|name| {
                let mut column = ColumnSchema::new(name, LogicalType::Text, true);
                rules.apply_any(&names, &[], &mut column, None);
                column.is_excluded || column.mask.is_some()
            })
        };
        let keyed = self.tables.values().filter(|table| !table.partition_key.is_empty());
        let concealed: HashSet<u32> = keyed.filter(is_concealed).map(|table| table.oid).collect();
        for table in self.tables.values_mut().filter(|table| concealed.contains(&table.oid)) {
            table.partition_key.clear();
        }
    }

    /// Returns the ids of the transactions that altered the composite type `type_oid`, or a
    /// composite type nested in `type_oid`.
    pub(crate) fn composite_changes(&self, type_oid: u32) -> Vec<u32> {
        let mut changes = Vec::new();
        // The flag says whether the type is inside a composite type.
        let mut pending = vec![(type_oid, false)];
        while let Some((oid, is_field)) = pending.pop() {
            let Some(parts) = self.types.get(&oid) else { continue };
            let is_field = is_field || parts.is_composite;
            changes.extend(parts.altered_by.iter().filter(|_| is_field));
            pending.extend(parts.inner.iter().map(|inner| (*inner, is_field)));
        }
        changes
    }

    /// Returns the tables that a table inherits from, directly or not.
    pub(crate) fn inherited(&self, table: &Table) -> Vec<&Table> {
        let mut found = Vec::new();
        let mut seen = HashSet::new();
        let mut pending = table.inherits.clone();
        while let Some(oid) = pending.pop() {
            if let Some(parent) = self.tables.get(&oid).filter(|_| seen.insert(oid)) {
                pending.extend(&parent.inherits);
                found.push(parent);
            }
        }
        found
    }

    /// Returns all tables above a table, by partitioning or by inheritance.
    pub(crate) fn parents<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Table> {
        self.lineage(table).skip(1).chain(self.inherited(table))
    }

    /// Returns the captured tables and all their partitions. Excluded partitions are included,
    /// because publishing a parent also publishes them.
    pub(crate) fn below_captured(&self) -> impl Iterator<Item = &Table> {
        self.tables.values().filter(|table| self.lineage(table).any(|it| it.is_captured))
    }

    /// Returns a table and the partitioned tables above it, nearest first.
    pub(crate) fn lineage<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Table> {
        std::iter::successors(Some(table), |table| self.tables.get(&table.parent?.0))
    }

    pub(crate) fn missing_values_of(&self, oid: u32) -> &[MissingValue] {
        self.missing_values.get(&oid).map_or(&[], Vec::as_slice)
    }

    /// Returns the captured tables.
    pub(crate) fn captured(&self) -> impl Iterator<Item = &Table> {
        self.tables.values().filter(|table| table.is_captured)
    }

    /// Returns the table whose name appears in the records for the rows of `table`: either `table`
    /// itself or a partitioned table above it.
    ///
    /// Returns `None` if the rows are not delivered.
    pub(crate) fn output_of(&self, table: &Table) -> Option<&Table> {
        let output = self.tables.get(&table.published.as_ref()?.as_oid)?;
        let via_root = self.publication.as_ref()?.via_root;
        (output.is_captured && (via_root || !output.partitioned)).then_some(output)
    }

    /// Returns the tables whose names appear in change records. This excludes partitions that are
    /// published under the name of their partitioned table.
    pub(crate) fn outputs(&self) -> impl Iterator<Item = &Table> {
        self.captured().filter(|table| self.output_of(table).is_some_and(|it| it.oid == table.oid))
    }

    /// Returns true if the replication stream carries values for this column.
    pub(crate) fn publishes(&self, table: &Table, column: &Attribute) -> bool {
        match table.published.as_ref().and_then(|it| it.columns.as_ref()) {
            Some(listed) => listed.iter().any(|(_, name)| *name == column.name),
            None if column.is_stored_generated => {
                self.publication.as_ref().is_some_and(|it| it.generated)
            }
            None => !column.is_virtual,
        }
    }

    /// Hashes the enum labels and field names of a type and its nested types, in order to detect
    /// renamed labels. Returns the highest label OID that was hashed, and the hash.
    ///
    /// Only labels whose OID is at most `limit` are hashed. Passing the OID from an earlier call as
    /// `limit` therefore ignores labels that were added since.
    pub(crate) fn label_digest(&self, type_oid: u32, limit: u32) -> Option<(u32, String)> {
        let mut hash = Sha256::new();
        let mut highest = None;
        let mut pending = vec![type_oid];
        while let Some(oid) = pending.pop() {
            let Some(parts) = self.types.get(&oid) else { continue };
            for (oid, label) in parts.labels.iter().filter(|(oid, _)| *oid <= limit) {
                hash.update(format!("{oid}:{label}\0"));
                highest = highest.max(Some(*oid));
            }
            pending.extend(&parts.inner);
        }
        let highest = highest?;
        Some((highest, base16ct::lower::encode_string(&hash.finalize()[..8])))
    }
}

#[cfg(test)]
impl Table {
    /// Returns a table in `public` with the key column `id` and the column `v`.
    pub(crate) fn sample(oid: u32, name: &str) -> Self {
        let column =
            |number, name: &str| Attribute { number, name: name.into(), ..Attribute::default() };
        Self {
            oid,
            name: TableName::new("public", name),
            partitioned: false,
            is_logged: true,
            identity: ReplicaIdentity::Default,
            identity_columns: vec!["id".to_owned()],
            key: vec!["id".to_owned()],
            has_deferrable_key: false,
            columns: vec![column(1, "id"), column(2, "v")],
            last_column: 2,
            readable: true,
            is_owned: true,
            owner_grant: None,
            hides_rows: false,
            parent: None,
            bounds_clause: String::new(),
            partition_key: Vec::new(),
            inherits: Vec::new(),
            schema_version: 1,
            storage: Storage { file: oid, ..Storage::default() },
            creation: Creation::default(),
            is_captured: false,
            left_out: None,
            published: None,
        }
    }
}
