//! Derives the other names of tables and columns, such as names before a rename, from the table
//! descriptions in a schema topic.
//!
//! These names keep a rename from exposing a masked or excluded value (rule R10 in
//! `internals/invariants.md`).
//!
//! A table version inherits names from the descriptions that precede it in the topic, so every
//! server derives the same names. Column masks also match the names from later descriptions. Filter
//! rules use them only for a column that a version lacks, because their result affects resume tokens.

pub(super) mod ancestry;
mod followed;
pub(super) mod labels;
mod newest;
mod order;
mod relatives;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_connector::{Column, TableDescription, TableKey};

use self::followed::FollowedNames;
use self::labels::VersionLabels;
pub(super) use self::newest::{existing, newest, present};
pub use self::order::sort_by_history;
use self::relatives::Originals;
use crate::decode::{ChangeEvent, Operation};
use crate::generated::Inputs;
use crate::schema::described_types::DescribedTypes;
use crate::schema::is_excluded;

/// The cache key that is used instead of a table name for tombstone records, because a tombstone
/// may not name its table.
pub const TOMBSTONES: &str = "";

/// Returns the table name and version under which the former names of a record's table and columns
/// are cached.
pub fn version_of<'a>(change: &'a ChangeEvent<'_>) -> Option<(&'a str, u32)> {
    match change.operation {
        // A tombstone may be the first record of a version that renamed a key column.
        Operation::Tombstone => Some((TOMBSTONES, change.hw.table_version.unwrap_or_default())),
        _ => change.qualified_table().zip(change.hw.table_version),
    }
}

pub(super) type Names = BTreeSet<String>;

/// The other names of one table version and its columns, such as names before a rename. A data
/// stream's masks and filter rules match these names too.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Aliases {
    /// The other names by which every rule selects this table: those of the partitioned tables that
    /// contain it, and those that it or they had before a rename.
    pub parents: Vec<String>,
    /// The names that the table and its partitioned parent tables have had, up to this table
    /// version.
    pub former_tables: Names,
    /// Maps each former column name to that column's current name. A former name is omitted if a
    /// column of the table currently uses it.
    ///
    /// It also has the newest names of columns that are renamed later. The name of a column that is
    /// added later maps to itself.
    pub renamed: BTreeMap<String, String>,
    /// Every earlier and later name of the table and of its partitioned parents, and those of the tables
    /// whose rows it may hold, as `orders_new` does for `orders`. Column masks are matched against these names.
    pub tables: Names,
    /// Maps each column's name to the names that the column had or may have had in other table
    /// versions. A generated column also has its own name, and those of the columns that it reads.
    ///
    /// Masks match these names too, so a renamed column stays masked.
    pub columns: BTreeMap<String, Names>,
    /// The description of the table version. `None` for the merged aliases of all tables.
    pub description: Option<Arc<TableDescription>>,
}

impl Aliases {
    /// Returns this version's name for the column that a rule calls `column`.
    pub(super) fn current_name<'a>(&'a self, column: &'a str) -> &'a str {
        self.renamed.get(column).map_or(column, String::as_str)
    }

    /// Returns true if the table gets this column in a later version, in which its old rows are NULL.
    pub(super) fn is_added_later(&self, column: &str) -> bool {
        self.renamed.get(column).is_some_and(|own| own == column)
    }

    pub(super) fn is_generated(&self, column: &str) -> bool {
        self.columns.get(column).is_some_and(|names| names.contains(column))
    }

    /// Returns the column that has this name in this version.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.description.as_ref()?.columns.iter().find(|column| column.name == name)
    }
}

/// The names that one column had before.
#[derive(Clone, Default)]
struct FormerNames {
    proved: Names,
    /// Names that this column may have had. If another column disappeared without a recorded `DROP
    /// COLUMN`, it may have been renamed to this column, so its names are listed here.
    possible: Names,
}

impl FormerNames {
    fn all(&self) -> impl Iterator<Item = String> {
        self.proved.iter().chain(&self.possible).cloned()
    }
}

struct LineageVersion {
    description: Arc<TableDescription>,
    /// The name in the first description of the same table.
    first_name: String,
    /// Whether the table has taken the name of another one.
    is_replacement: bool,
    /// The current and former names of the table and of its partitioned parent tables.
    tables: Names,
    /// Those of `tables` that a rule without column tests matches.
    followed: Names,
    originals: Originals,
    /// The table's columns, including those that the source connector is configured not to deliver.
    columns: Vec<Column>,
    /// The former names of each column, in the same order as `columns`.
    former: Vec<FormerNames>,
    /// The names of columns that disappeared from the table without a recorded `DROP COLUMN`, by
    /// column ID. Such a column may reappear in a later table version.
    departed: BTreeMap<String, Names>,
    labels: VersionLabels,
}

/// The relation between two table versions, when the newer version inherits table and column names
/// from the older one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum VersionRelation {
    SameTable,
    /// The two table versions are different tables with the same name. For example, the table was
    /// dropped and created again.
    Replaced,
    /// The two table versions belong to the same partitioned table. For example, they are two of
    /// its partitions, or a partition and the partitioned table itself.
    SameTree,
    /// The newer table holds the rows of the older one, as its copy or by inheritance.
    Relative,
    /// The newer table is named after the older one, but lacks most of its columns.
    Namesake,
}

/// The table descriptions in one schema topic, each with the former names of its table and columns.
#[derive(Default)]
pub struct Lineage {
    versions: HashMap<TableKey, Arc<LineageVersion>>,
    newest_by_id: HashMap<String, Arc<LineageVersion>>,
    newest_by_name: HashMap<String, Arc<LineageVersion>>,
    /// The first version with columns under each name. A partition stands for its parents.
    first_by_name: HashMap<String, Arc<LineageVersion>>,
    /// The most recently described partition of each top-level partitioned table, keyed by the ID
    /// of that top-level table.
    newest_by_tree: HashMap<String, Arc<LineageVersion>>,
    /// For each table name, the first description that has table and column IDs. An entry exists
    /// only if an earlier description lacked IDs, as those from release 0.2.0 do.
    first_with_ids: HashMap<String, Arc<LineageVersion>>,
    /// All names that each partitioned table has had in the descriptions of its partitions, keyed
    /// by the partitioned table's ID.
    parent_names: HashMap<String, Names>,
    followed: FollowedNames,
    /// The column names by table name, of the descriptions that precede reviews.
    before_reviews: BTreeMap<String, Names>,
    renames: BTreeSet<ancestry::ColumnRename>,
    /// The labels of all tables.
    table_labels: Names,
}

impl Lineage {
    /// Adds the next table description from the schema topic, and derives the former names of its
    /// table and columns.
    pub fn add(&mut self, description: Arc<TableDescription>) {
        let name = description.table.clone();
        let identity = description.identity.clone();
        for parent in &identity.parents {
            if let Some(id) = &parent.id {
                self.parent_names.entry(id.clone()).or_default().insert(parent.table.clone());
            }
        }

        if !description.columns.is_empty() && DescribedTypes::precedes_reviews(&description) {
            let root = identity.parents.last().map_or(&name, |root| &root.table);
            let delivered = description.columns.iter().filter(|it| !is_excluded(&identity, it));
            let columns = delivered.map(|column| column.name.clone());
            self.before_reviews.entry(root.clone()).or_default().extend(columns);
        }

        let tables = self.parent_aliases(&description).chain([name.clone()]).collect();
        let mut version = LineageVersion::new(description, tables);
        version.followed = self.follow(&version.description);

        let same_id = identity.id.as_ref().and_then(|id| self.newest_by_id.get(id));
        let same_name = self.newest_by_name.get(&name);
        let lacks_id = |earlier: &&Arc<LineageVersion>| earlier.description.identity.id.is_none();

        // The last holder of the name was described without an id, so it is this table.
        let gets_first_id = same_id.is_none() && same_name.filter(lacks_id).is_some();

        let root = identity.parents.last().and_then(|root| root.id.clone());
        if let Some(same_id) = same_id {
            version.inherit(same_id, VersionRelation::SameTable);
        }

        // A table that has just got its name also inherits from the name's last holder.
        if same_id.is_none_or(|same_id| same_id.description.table != name) {
            let is_same = gets_first_id || identity.id.is_none();
            let relation =
                if is_same { VersionRelation::SameTable } else { VersionRelation::Replaced };
            if let Some(same_name) = same_name {
                version.inherit(same_name, relation);
            }
        }

        // A partition that is new in its tree inherits from the tree's newest partition and from its root.
        if let Some(root) = &root
            && same_id
                .is_none_or(|same_id| same_id.description.identity.parents != identity.parents)
        {
            let members = [&self.newest_by_tree, &self.newest_by_id].map(|newest| newest.get(root));
            for other in members.into_iter().flatten() {
                version.inherit(other, VersionRelation::SameTree);
            }
        }

        self.relate(&mut version);
        version.inherit_inputs();

        self.note_renames(&version);
        let is_early = DescribedTypes::precedes_labels(&version.description);
        version.labels = self.labels(&version, is_early);
        self.table_labels.extend(version.labels.table.all.iter().cloned());

        let version = Arc::new(version);
        if let Some(id) = identity.id {
            if gets_first_id {
                self.first_with_ids.insert(name.clone(), version.clone());
            }
            self.newest_by_id.insert(id, version.clone());
        }

        if !version.columns.is_empty() {
            for table in &version.tables {
                self.first_by_name.entry(table.clone()).or_insert_with(|| Arc::clone(&version));
            }
        }

        self.newest_by_tree.extend(root.map(|root| (root, version.clone())));
        // The name of a dropped table may already belong to another one.
        if !identity.is_dropped || self.is_last_holder_of_name(&version) {
            self.newest_by_name.insert(name, version.clone());
        }
        self.versions.insert(version.description.key(), version);
    }

    /// Notes the names in a description, and returns the other names that rules match.
    fn follow(&mut self, table: &TableDescription) -> Names {
        let identity = &table.identity;
        let parents = identity.parents.iter().map(|parent| (parent.id.as_deref(), &parent.table));
        let mut names = Names::new();
        for (id, name) in parents.chain([(identity.id.as_deref(), &table.table)]) {
            match self.followed.of(id) {
                // The names in a dropped table's description may already belong to other tables.
                Some(known) if identity.is_dropped => names.extend(known.iter().cloned()),
                _ => names.extend(self.followed.note(id, name)),
            }
        }

        names.remove(&table.table);
        names
    }

    /// Returns true unless another table was the last to have this version's name.
    fn is_last_holder_of_name(&self, version: &LineageVersion) -> bool {
        let named = self.newest_by_name.get(&version.description.table);
        named.is_none_or(|named| named.description.identity.id == version.description.identity.id)
    }

    /// Forgets a table description that was deleted from the schema topic. Later versions of the
    /// table keep the former names that they copied from that description.
    pub fn remove(&mut self, key: &TableKey) {
        self.versions.remove(key);
    }

    /// Returns the description of a table version.
    pub fn description(&self, key: &TableKey) -> Option<Arc<TableDescription>> {
        self.versions.get(key).map(|version| version.description.clone())
    }

    /// Returns every table description, each with the other names of its table and columns.
    pub fn all(&self) -> Vec<DescribedTable> {
        let described = |version: &Arc<LineageVersion>| DescribedTable {
            description: version.description.clone(),
            aliases: self.aliases_of(version),
        };
        self.versions.values().map(described).collect()
    }

    /// Returns the other names of a table version and its columns, such as names before a rename.
    /// Returns `None` if the version has no description.
    pub fn aliases(&self, key: &TableKey) -> Option<Aliases> {
        self.versions.get(key).map(|version| self.aliases_of(version))
    }

    /// Returns the present names of a version's table and of its parents, except those that another
    /// table had first. A copy that later replaces a table is not that table yet.
    pub(super) fn later_names(&self, table: &TableDescription) -> Vec<String> {
        let newest = table.identity.id.as_ref().and_then(|id| self.newest_by_id.get(id));
        let Some(newest) = newest.map(|version| &version.description) else { return Vec::new() };

        let mut parents: Vec<_> = newest.identity.parents.iter().collect();
        parents.retain(|parent| table.identity.parents.iter().any(|own| own.id == parent.id));
        let names = parents.into_iter().map(|parent| (&parent.table, &parent.id));
        let is_first_holder = |(name, id): &(&String, &Option<String>)| {
            let first = self.description(&TableKey { table: (*name).clone(), version: 1 });
            let mut parents = self.parent_names.iter();
            first.is_none_or(|first| first.identity.id == **id)
                && parents.all(|(other, parent_names)| {
                    Some(other) == id.as_ref() || !parent_names.contains(*name)
                })
        };

        let names = names.chain([(&newest.table, &newest.identity.id)]).filter(is_first_holder);
        names.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the aliases of the version before `key`. They serve a DDL record or a snapshot mark,
    /// which can precede its own description.
    pub fn aliases_before(&self, key: &TableKey) -> Option<Aliases> {
        self.aliases(&TableKey { table: key.table.clone(), version: key.version.checked_sub(1)? })
    }

    /// Returns the other names of all tables and their key columns, merged into one value. Used to
    /// mask the key of a tombstone, which may not name its table.
    pub fn merged_aliases(&self) -> Aliases {
        let mut merged = Aliases::default();
        for DescribedTable { description, aliases } in self.all() {
            if aliases.tables.len() > 1 {
                merged.tables.extend(aliases.tables);
            }
            let keys: Names = description.key_columns().map(str::to_owned).collect();
            for (column, names) in
                aliases.columns.into_iter().filter(|(name, _)| keys.contains(name))
            {
                merged.columns.entry(column).or_default().extend(names);
            }
        }
        merged
    }

    fn aliases_of(&self, version: &LineageVersion) -> Aliases {
        let description = &version.description;
        let mut aliases = Aliases {
            parents: version.followed.iter().cloned().collect(),
            description: Some(description.clone()),
            former_tables: version.tables.clone(),
            tables: self.parent_aliases(description).chain(version.tables.clone()).collect(),
            ..Aliases::default()
        };

        // A description from release 0.2.0 has no ids. The first one with ids links it to the later versions.
        let identified = match description.identity.id {
            Some(_) => Some(description),
            None => self.first_with_ids.get(&description.table).map(|first| &first.description),
        };
        let newest =
            identified.and_then(|table| self.newest_by_id.get(table.identity.id.as_ref()?));
        aliases.tables.extend(newest.iter().flat_map(|newest| newest.tables.clone()));
        aliases.tables.extend(self.originals_of(version).all().cloned());

        // Earlier releases stored no inputs, so only a later version may show that a column has any.
        let inputs = newest.map(|newest| Inputs::of(&newest.description)).unwrap_or_default();

        let is_listed = |name: &str| description.columns.iter().any(|other| other.name == name);
        for (column, former) in version.each_column().filter(|(column, _)| is_listed(&column.name))
        {
            let unused_names = former.proved.iter().filter(|old| !is_listed(old));
            aliases.renamed.extend(unused_names.map(|old| (old.clone(), column.name.clone())));

            let mut names: Names = former.all().collect();
            let id = identified.and_then(|table| {
                table.columns.iter().find(|other| other.name == column.name)?.id.as_ref()
            });
            let mut later = newest.into_iter().flat_map(|newest| newest.each_column());
            if let Some((later, former)) =
                later.find(|(later, _)| id.is_some() && later.id.as_ref() == id)
            {
                names.extend(former.all().chain([later.name.clone()]));
            }

            // Only a generated column lists its own name, which is how `Aliases::is_generated` recognizes it.
            if id.is_some_and(|id| !inputs.read_by(id).is_empty()) {
                names.insert(column.name.clone());
            } else {
                names.remove(&column.name);
            }

            if !names.is_empty() {
                aliases.columns.insert(column.name.clone(), names);
            }
        }

        // A rule that uses today's column names must also apply to the retained rows of this version.
        for (later, former) in newest.into_iter().flat_map(|newest| newest.each_column()) {
            if let Some(own) = version.name_of(later, former) {
                aliases.renamed.entry(later.name.clone()).or_insert_with(|| own.clone());
            }
        }
        aliases
    }

    /// Returns the current and former names of the partitioned tables of which `table` is a
    /// partition.
    fn parent_aliases<'a>(&'a self, table: &'a TableDescription) -> impl Iterator<Item = String> {
        table.identity.parents.iter().flat_map(|parent| {
            let listed = parent.id.as_ref().and_then(|id| self.parent_names.get(id));
            let own = parent.id.as_ref().and_then(|id| self.newest_by_id.get(id));
            let names = listed.into_iter().chain(own.map(|own| &own.tables)).flatten();
            names.chain([&parent.table]).cloned()
        })
    }
}

/// The description of one table version, with the other names of the table and its columns, such as
/// names before a rename.
pub struct DescribedTable {
    /// The table version.
    pub description: Arc<TableDescription>,
    /// Its other names.
    pub aliases: Aliases,
}

impl LineageVersion {
    fn new(description: Arc<TableDescription>, tables: Names) -> Self {
        let mut columns = description.columns.clone();
        let mut former = vec![FormerNames::default(); columns.len()];
        let excluded = description.identity.hidden.iter().filter(|hidden| hidden.is_excluded);
        let excluded: BTreeMap<_, _> =
            excluded.filter_map(|hidden| Some((hidden.position?, hidden))).collect();

        // Put the excluded columns back at their positions, in ascending order.
        for (position, hidden) in excluded {
            let index = position.min(columns.len());
            let column =
                Column { id: hidden.id.clone(), name: hidden.name.clone(), ..Column::default() };
            let names = hidden.matched.iter().chain(&hidden.unlisted);
            let possible = names.map(|name| name.column.clone()).collect();
            columns.insert(index, column);
            former.insert(index, FormerNames { possible, ..FormerNames::default() });
        }

        Self {
            first_name: description.table.clone(),
            is_replacement: false,
            description,
            tables,
            followed: Names::new(),
            originals: Originals::default(),
            columns,
            former,
            departed: BTreeMap::new(),
            labels: VersionLabels::default(),
        }
    }

    fn each_column(&self) -> impl Iterator<Item = (&Column, &FormerNames)> {
        self.columns.iter().zip(&self.former)
    }

    /// Returns this version's name for a column of a later one, or the later name if the column is
    /// new. Returns `None` if this version uses that name, or the column's origin is not proved.
    fn name_of<'a>(&'a self, later: &'a Column, former: &FormerNames) -> Option<&'a String> {
        if self.columns.iter().any(|own| own.id.is_none() || own.name == later.name) {
            return None;
        }

        match self.columns.iter().find(|own| own.id == later.id) {
            Some(own) => Some(&own.name),
            None => {
                let may_be_own =
                    former.all().any(|name| self.columns.iter().any(|it| it.name == name));
                if may_be_own { None } else { Some(&later.name) }
            }
        }
    }

    /// Gives each generated column the names of the columns that it reads.
    fn inherit_inputs(&mut self) {
        let inputs = Inputs::of(&self.description);
        for (index, column) in self.columns.iter().enumerate() {
            let ids = column.id.iter().flat_map(|id| inputs.read_by(id));
            let input_columns =
                ids.filter_map(|id| self.each_column().find(|(it, _)| it.id.as_ref() == Some(id)));
            let names: Names = input_columns
                .flat_map(|(input, former)| former.all().chain([input.name.clone()]))
                .collect();
            self.former[index].possible.extend(names);
        }
    }

    /// Copies former table and column names from the `earlier` table version into this one.
    ///
    /// If a column was renamed, or may have been, it receives all the names that it had in
    /// `earlier`.
    fn inherit(&mut self, earlier: &Self, relation: VersionRelation) {
        if matches!(relation, VersionRelation::SameTable | VersionRelation::Replaced) {
            self.tables.extend(earlier.tables.iter().cloned());
        }
        if relation == VersionRelation::SameTable {
            self.originals.add(&earlier.originals);
            self.first_name.clone_from(&earlier.first_name);
            self.is_replacement |= earlier.is_replacement;
        }
        if relation == VersionRelation::Replaced {
            let id = &self.description.identity.id;
            self.is_replacement |= id.is_some() && *id != earlier.description.identity.id;
        }

        let old = &earlier.description;
        let new = &self.description;
        // For each of this version's columns, the index of the same column in `earlier`.
        let origins: Vec<Option<usize>> =
            (0..self.columns.len()).map(|index| origin(earlier, self, index, relation)).collect();
        let is_accounted_for = |index: usize, column: &Column| {
            let is_gone = |id: &String| new.identity.dropped_columns.contains(id);
            origins.contains(&Some(index))
                || relation == VersionRelation::SameTable && column.id.as_ref().is_some_and(is_gone)
        };

        if matches!(relation, VersionRelation::SameTable | VersionRelation::SameTree) {
            self.departed.extend(earlier.departed.clone());
        }

        let mut vanished = Names::new();
        // A table that follows a dropped one is often unrelated, and ids from 0.2.0 prove nothing.
        if !matches!(relation, VersionRelation::SameTree | VersionRelation::Namesake)
            && !old.identity.is_dropped
            && new.identity.id.is_some()
        {
            for (index, (column, former)) in earlier.each_column().enumerate() {
                if !is_accounted_for(index, column) {
                    let names: Names = former.all().chain([column.name.clone()]).collect();
                    vanished.extend(names.iter().cloned());
                    self.departed.extend(column.id.clone().map(|id| (id, names)));
                }
            }
        }

        for ((column, names), origin) in self.columns.iter().zip(&mut self.former).zip(&origins) {
            let returned = column.id.as_ref().and_then(|id| self.departed.remove(id));
            names.possible.extend(returned.into_iter().flatten());
            match origin.and_then(|index| earlier.each_column().nth(index)) {
                Some((old, former)) => {
                    names.proved.extend(former.proved.iter().cloned());
                    if old.name != column.name {
                        names.proved.insert(old.name.clone());
                    }
                    names.possible.extend(former.possible.iter().cloned());
                }
                // A column without an origin may be any vanished column under a new name.
                None => names.possible.extend(vanished.iter().cloned()),
            }
        }
    }
}

/// Returns the index in table version `old` of the column that is at `index` in the later version
/// `new`. Returns `None` if `old` has no such column.
fn origin(
    old: &LineageVersion,
    new: &LineageVersion,
    index: usize,
    relation: VersionRelation,
) -> Option<usize> {
    let column = new.columns.get(index)?;
    let by_id = old.columns.iter().position(|other| other.id.is_some() && other.id == column.id);
    let by_name = old.columns.iter().position(|other| other.name == column.name);
    match relation {
        VersionRelation::Replaced | VersionRelation::Relative | VersionRelation::Namesake => {
            by_name
        }
        VersionRelation::SameTree => by_id.or(by_name),
        VersionRelation::SameTable => by_id.or_else(|| {
            // A new id under the same name and index means that the source lost its proof.
            let namesake = old.columns.get(by_name?)?;
            let Some(id) = &namesake.id else { return by_name };
            let is_elsewhere = new.description.identity.dropped_columns.contains(id)
                || new.columns.iter().any(|other| other.id == namesake.id);
            by_name.filter(|position| *position == index && !is_elsewhere)
        }),
    }
}
