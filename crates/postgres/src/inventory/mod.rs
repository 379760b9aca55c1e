//! The database's tables and the connector's publication, as of one transaction snapshot. No I/O:
//! `catalog` reads the facts.

mod publication;

use std::collections::{BTreeMap, HashMap, HashSet};

use highwater_cdc::columns::ColumnRules;
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use sha2::{Digest as _, Sha256};

use crate::name::{TableName, rule_names};
use crate::offset::xid::Visibility;
use crate::pgoutput::ReplicaIdentity;
use crate::schema::lineage::{Families, Lineage};
use crate::schema::partition::Place;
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
    /// Whether rows from before the column was added have a default in it.
    pub(crate) has_missing_value: bool,
    pub(crate) is_stored_generated: bool,
    pub(crate) is_virtual: bool,
    /// The numbers of the columns that a stored generated column reads, from release 15 on.
    pub(crate) computed_from: Vec<i16>,
    pub(crate) type_modifier: i32,
    /// The type as SQL, such as `numeric(10,2)`.
    pub(crate) type_name: String,
    pub(crate) is_nullable: bool,
    /// The OID of the type under its domains.
    pub(crate) base_type: u32,
}

impl Attribute {
    pub(crate) const fn is_generated(&self) -> bool {
        self.is_stored_generated || self.is_virtual
    }
}

/// The files of a table. Every rewrite and every `TRUNCATE` assigns a new `file`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Storage {
    pub(crate) file: u32,
    /// The OID of its TOAST table, or 0.
    pub(crate) toast: u32,
    /// The transaction that last changed its row in `pg_class`.
    pub(crate) version: u32,
}

/// The creation of a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Creation {
    pub(crate) xid: u32,
    /// Whether it still has the name, the schema and the parent that it was created with.
    pub(crate) is_in_place: bool,
    /// Whether a column is still defined as it was created. Detaching a table changes all columns.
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
    /// The columns of its record key.
    pub(crate) key: Vec<String>,
    pub(crate) has_deferrable_key: bool,
    /// The table's columns. Empty unless the table is published, a parent, captured, or below a
    /// captured table.
    pub(crate) columns: Vec<Attribute>,
    /// The highest column number that was ever assigned.
    pub(crate) last_column: i16,
    /// Whether the connector's user may select from it.
    pub(crate) readable: bool,
    /// Whether the connector's user may add it to a publication.
    pub(crate) is_owned: bool,
    /// Whether row-level security may hide some of its rows from the connector's user.
    pub(crate) hides_rows: bool,
    /// The partitioned table that it belongs to, and the transaction that attached it.
    pub(crate) parent: Option<(u32, u32)>,
    /// The `FOR VALUES` clause of a partition.
    pub(crate) bounds_clause: String,
    /// The columns of a partitioned table's partition key. Empty if consumers cannot use its bounds.
    pub(crate) partition_key: Vec<String>,
    /// The tables that it inherits from directly, unless it is a partition.
    pub(crate) inherits: Vec<u32>,
    /// The transaction that put it into its schema.
    pub(crate) schema_version: u32,
    pub(crate) storage: Storage,
    pub(crate) creation: Creation,
    /// Whether the filter captures it, by its own name or an ancestor's. [`Inventory::new`] sets it.
    pub(crate) is_captured: bool,
    /// The reason that the table is not captured although the lists select it. Set by
    /// [`Inventory::new`].
    pub(crate) left_out: Option<LeftOut>,
    /// The way in which the publication covers the table, if it does. Set by [`Inventory::new`].
    pub(crate) published: Option<Published>,
}

/// The parts of a user-defined type that appear in the text of its values.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TypeParts {
    /// The labels of an enum by their OIDs. The fields of a composite type have the OID 0.
    pub(crate) labels: Vec<(u32, String)>,
    /// Its element, base and field types.
    pub(crate) inner: Vec<u32>,
    pub(crate) is_composite: bool,
    /// The transaction that added or last renamed each label of an enum.
    pub(crate) label_versions: HashMap<String, u32>,
    /// The transactions that changed its labels or fields after it was created.
    pub(crate) altered_by: Vec<u32>,
}

/// The finding that a partition holds no rows from before it was attached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AttachedRows {
    None,
    /// Every row has a newer transaction id than the attachment. `first_writer` wrote the first row
    /// of the table's file.
    Newer {
        first_writer: u32,
    },
}

/// All tables of a database, and the publication.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) tables: BTreeMap<u32, Table>,
    pub(crate) publication: Option<Publication>,
    pub(crate) types: HashMap<u32, TypeParts>,
    /// The parent tables that have exclusions or masks, with their current and former children.
    /// Empty until [`Self::set_families`].
    pub(crate) families: Families,
    pub(crate) visibility: Visibility,
    /// `server_version_num`, such as 150018.
    pub(crate) version: i32,
    pub(crate) is_standby: bool,
}

impl Inventory {
    /// Works out which tables are captured, and how each is published.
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

    /// Sets the remembered parents of tables, and decides again which tables are captured. This can
    /// only leave out more tables, never capture more.
    pub(crate) fn set_families(&mut self, families: Families, filter: &Filter) {
        if std::mem::replace(&mut self.families, families) != self.families {
            self.select(filter);
        }
    }

    fn select(&mut self, filter: &Filter) {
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
            // Under a root's name, the rows of one partition cannot be left out.
            table.is_captured = selected.contains(&table.oid)
                || table.published.as_ref().is_some_and(|it| selected.contains(&it.as_oid));
            table.left_out = reason.filter(|_| !table.is_captured);
        }
    }

    fn left_out(&self, table: &Table, filter: &Filter) -> Option<LeftOut> {
        self.lineage(table).find(|it| filter.selects(&it.name))?;
        if filter.is_work_table(&table.name, |oid| self.tables.contains_key(&oid)) {
            return Some(LeftOut::WorkTable);
        }
        // A table that joins another partitioned table leaves its former parent's exclusion behind.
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
    pub(crate) fn places(&self, table: &Table) -> Vec<Place> {
        let place = |(child, parent): (&Table, &Table)| {
            Place::new(parent.oid, &child.bounds_clause, parent.partition_key.clone())
        };
        self.lineage(table).zip(self.lineage(table).skip(1)).map(place).collect()
    }

    /// Returns the topmost partitioned table above a table, or the table itself.
    pub(crate) fn root<'a>(&'a self, table: &'a Table) -> &'a Table {
        self.lineage(table).last().unwrap_or(table)
    }

    /// Returns the number that a table's column has in the root of its partition tree.
    pub(crate) fn number_in_root(&self, table: &Table, column: &Attribute) -> i16 {
        let namesake = |root: &Table| {
            root.columns.iter().find(|other| other.name == column.name).map(|other| other.number)
        };
        table.parent.and_then(|_| namesake(self.root(table))).unwrap_or(column.number)
    }

    /// Returns the tables whose column rules apply to a table, without its former parents.
    pub(crate) fn rule_lineage(&self, table: &Table) -> Lineage {
        let is_below = |other: &&Table| self.lineage(other).skip(1).any(|up| up.oid == table.oid);
        let partitions = table.partitioned.then(|| self.tables.values().filter(is_below));
        Lineage {
            oids: self.lineage(table).map(|level| level.oid).collect(),
            ancestors: self.ancestors(table),
            inherited: self.inherited(table).iter().map(|up| (up.oid, up.name.clone())).collect(),
            related: partitions.into_iter().flatten().map(|below| below.name.clone()).collect(),
        }
    }

    /// Forgets each partition key that has a hidden column, because bounds show its values (rule R10).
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

    /// Returns the transactions that altered a composite type within a type, or a type within it.
    pub(crate) fn composite_changes(&self, type_oid: u32) -> Vec<u32> {
        let (mut changes, mut open) = (Vec::new(), vec![(type_oid, false)]);
        while let Some((oid, is_field)) = open.pop() {
            let Some(parts) = self.types.get(&oid) else { continue };
            let is_field = is_field || parts.is_composite;
            changes.extend(parts.altered_by.iter().filter(|_| is_field));
            open.extend(parts.inner.iter().map(|inner| (*inner, is_field)));
        }
        changes
    }

    /// Returns the tables that a table inherits from, directly or not.
    fn inherited(&self, table: &Table) -> Vec<&Table> {
        let (mut found, mut seen, mut open) = (Vec::new(), HashSet::new(), table.inherits.clone());
        while let Some(oid) = open.pop() {
            if let Some(parent) = self.tables.get(&oid).filter(|_| seen.insert(oid)) {
                open.extend(&parent.inherits);
                found.push(parent);
            }
        }
        found
    }

    /// Returns all tables above a table, by partitioning or by inheritance.
    pub(crate) fn parents<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Table> {
        self.lineage(table).skip(1).chain(self.inherited(table))
    }

    /// Returns the captured tables and their excluded partitions, which are published with them.
    pub(crate) fn below_captured(&self) -> impl Iterator<Item = &Table> {
        self.tables.values().filter(|table| self.lineage(table).any(|it| it.is_captured))
    }

    /// Returns a table and the partitioned tables above it, nearest first.
    pub(crate) fn lineage<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Table> {
        std::iter::successors(Some(table), |table| self.tables.get(&table.parent?.0))
    }

    /// Returns the captured tables.
    pub(crate) fn captured(&self) -> impl Iterator<Item = &Table> {
        self.tables.values().filter(|table| table.is_captured)
    }

    /// Returns the table under whose name the rows of `table` are delivered, or `None` if they are
    /// not delivered.
    pub(crate) fn output_of(&self, table: &Table) -> Option<&Table> {
        let output = self.tables.get(&table.published.as_ref()?.as_oid)?;
        let via_root = self.publication.as_ref()?.via_root;
        (output.is_captured && (via_root || !output.partitioned)).then_some(output)
    }

    /// Returns the tables under whose names records are delivered.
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

    /// Returns the highest label OID up to `limit` in a type, and a digest of the labels up to it.
    /// Adding an enum label therefore leaves the earlier digest valid, and renaming one does not.
    pub(crate) fn label_digest(&self, type_oid: u32, limit: u32) -> Option<(u32, String)> {
        let (mut hash, mut highest, mut open) = (Sha256::new(), None, vec![type_oid]);
        while let Some(oid) = open.pop() {
            let Some(parts) = self.types.get(&oid) else { continue };
            for (oid, label) in parts.labels.iter().filter(|(oid, _)| *oid <= limit) {
                hash.update(format!("{oid}:{label}\0"));
                highest = highest.max(Some(*oid));
            }
            open.extend(&parts.inner);
        }
        let highest = highest?;
        Some((highest, hash.finalize().iter().take(8).map(|byte| format!("{byte:02x}")).collect()))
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
