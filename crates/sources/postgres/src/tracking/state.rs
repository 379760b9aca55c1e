//! The per-table and connector-wide state that is stored as JSON in the state topic. To stay
//! compatible with stored data, fields may only be added.

use highwater_cdc::TableRenames;
use serde::{Deserialize, Serialize};

use crate::inventory::{Attribute, Inventory, Table};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::offset::xid::Commit;
use crate::pgoutput::ReplicaIdentity;
use crate::schema::identity::IdPrefix;
use crate::schema::key_order::{Key, KeyOrder};
use crate::schema::lineage::Family;
use crate::schema::partition::PartitionLink;
use crate::settings::filter::Filter;

/// The connector-wide part of the stored state, as opposed to the per-table entries.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    /// A hash of the settings that selected the captured changes at the last catalog check. Used to
    /// detect a changed configuration.
    pub(crate) fingerprint: String,
    pub(crate) publication: PublicationState,
    /// The WAL position of the exported snapshot that is being read.
    pub(crate) point: Option<Lsn>,
    /// The event index of the next snapshot record.
    pub(crate) index: u64,
    /// The offset of the next record in the signals topic.
    pub(crate) next_signal: i64,
    /// The name of Debezium's signal topic, and the offset of its next record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_external_signal: Option<(String, i64)>,
    /// Whether a signal has paused the incremental snapshot jobs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_paused: bool,
    /// Whether the first snapshot of the trail (the topic with all tables' records) is running, and
    /// may send rows straight to sinks instead of through the trail; see [`highwater_cdc::direct`].
    /// A later snapshot must reach the readers that the trail has by then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_direct: bool,
    /// The prefix of table ids. It is stored, so that ids survive an upgrade of the server.
    #[serde(skip_serializing_if = "IdPrefix::is_empty")]
    pub(crate) id_prefix: IdPrefix,
    /// The names that renamed tables of the include list had at the last catalog check.
    #[serde(skip_serializing_if = "TableRenames::is_empty")]
    pub(crate) renames: TableRenames,
}

/// The publication's owner and options at the last catalog check, such as the operations that it
/// omits.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PublicationState {
    pub(crate) owner: u32,
    pub(crate) omitted: Vec<String>,
    pub(crate) via_root: bool,
    pub(crate) generated: bool,
}

impl PublicationState {
    pub(crate) fn of(inventory: &Inventory) -> Self {
        inventory.publication.as_ref().map_or_else(Self::default, |it| Self {
            owner: it.owner,
            omitted: it.omitted.clone(),
            via_root: it.via_root,
            generated: it.generated,
        })
    }
}

/// The stored definition of a published column, as of the last catalog check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ColumnState {
    pub(crate) number: i16,
    pub(crate) name: String,
    /// The column's name before its last rename. Used to match the column to schemas stored by
    /// Highwater 0.2.0, which have no column ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) former_name: Option<String>,
    pub(crate) type_oid: u32,
    /// The id of the transaction that last changed the column's definition.
    pub(crate) version: u32,
    /// The highest label OID of the column's enum type, and a hash of the labels. Used to detect
    /// renamed labels; see [`Inventory::label_digest`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) labels: Option<(u32, String)>,
    /// The column's number (`attnum`) in the topmost partitioned table above its table. Set only if
    /// it differs from `number`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) root_number: Option<i16>,
    /// The numbers of the columns that a stored generated column reads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) computed_from: Vec<i16>,
}

impl ColumnState {
    pub(crate) fn number_in_root(&self) -> i16 {
        self.root_number.unwrap_or(self.number)
    }
}

/// A pending reason to take a new snapshot of a table, found between two catalog checks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Doubt {
    /// The streamed transaction that made the snapshot necessary. Only a catalog check that can see
    /// this transaction requests the snapshot.
    pub(crate) commit: Option<Commit>,
    /// The reason for the snapshot, as a phrase that follows the table name in a message, such as
    /// `took the name of a removed table`.
    pub(crate) cause: String,
}

/// An enum label that has appeared in a table's streamed rows since the last catalog check. The
/// next check verifies that it was not renamed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct UsedLabel {
    pub(crate) type_oid: u32,
    pub(crate) label: String,
    /// The first commit that used the enum label.
    pub(crate) commit: Commit,
}

/// The state of a captured table or partition at the last catalog check, plus the events streamed
/// for it since then.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableState {
    pub(crate) name: TableName,
    /// The table name that appears in this table's records: its own name, or the name of the
    /// partitioned table through which it is published.
    ///
    /// `None` if the table is not published.
    pub(crate) output: Option<TableName>,
    pub(crate) is_partitioned: bool,
    /// The partitioned tables above this table, nearest first. Each name is paired with the id of
    /// the transaction that attached the next lower table to it.
    pub(crate) ancestors: Vec<(TableName, u32)>,
    /// The versions of the catalog rows that put this table in the publication; see
    /// [`Published::paths`](crate::inventory::Published::paths).
    ///
    /// Empty while the table is not published.
    pub(crate) paths: Vec<String>,
    pub(crate) column_list: Option<Vec<i16>>,
    /// Whether the publication lists this table by name. If so, the stream cannot miss changes
    /// unnoticed: PostgreSQL rejects `SET UNLOGGED` on the table, and sends every `TRUNCATE`.
    pub(crate) is_guarded: bool,
    /// The file number of the table's data file, which a rewrite changes.
    pub(crate) file: u32,
    /// The OID of the table's TOAST table, or 0 if there is none. A rewrite by `ALTER TABLE` changes
    /// it, and `TRUNCATE` does not.
    pub(crate) toast: u32,
    /// Whether the table is known to have been empty ever since its data file was created.
    pub(crate) is_empty: bool,
    pub(crate) columns: Vec<ColumnState>,
    /// The highest column number that the table has used, including dropped columns.
    pub(crate) last_column: i16,
    /// The numbers of the key's columns, in ascending order.
    pub(crate) key: Vec<i16>,
    /// Whether this partition, which has no key, has or once had a replica identity.
    ///
    /// PostgreSQL rejects `UPDATE` and `DELETE` on a published partition that has lost its identity,
    /// so the connector removes it from its own publication. That can take several catalog checks.
    /// A partition that never had an identity stays published, because it may receive only inserts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) had_identity: bool,
    /// The transaction in which the table first appeared in the replication stream. Cleared once a
    /// catalog check has seen the table.
    pub(crate) first_seen: Option<Commit>,
    /// The streamed transactions that truncated this table since the last catalog check.
    pub(crate) truncations: Vec<Commit>,
    /// Other table names under which this table's rows were streamed since the last catalog check,
    /// each with its commit.
    pub(crate) other_names: Vec<(TableName, Commit)>,
    /// Those of `other_names` under which every row reached the trail.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) delivered_names: Vec<TableName>,
    /// The table's parent and partition bounds at each level of `ancestors`. Highwater 0.2.0 did
    /// not store them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) places: Vec<PartitionLink>,
    /// For a partition that is published under a parent's name, the OID of that parent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) published_as: Option<u32>,
    /// Whether the table appeared after streaming began, and so is announced with a `ddl` record.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_announced: bool,
    /// Whether the table was created after streaming began, and has not been published yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_new: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<Doubt>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) used_labels: Vec<UsedLabel>,
    /// The table's new name, if it was renamed to a name outside the include list since the last
    /// catalog check, and consumers applied the rename without a snapshot (`consumers.follow.ids`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) followed_to: Option<TableName>,
}

impl TableState {
    /// Builds the state to store for `table` from the catalog data in `inventory`.
    pub(crate) fn of(inventory: &Inventory, table: &Table) -> Self {
        let output = inventory.output_of(table);
        let published = table.published.as_ref().filter(|_| output.is_some());
        let column = |it: &Attribute| ColumnState {
            number: it.number,
            name: it.name.clone(),
            former_name: None,
            type_oid: it.type_oid,
            version: it.version,
            // The highest possible OID limit includes every label.
            labels: inventory.label_digest(it.type_oid, u32::MAX),
            root_number: Some(inventory.number_in_root(table, it)).filter(|n| *n != it.number),
            computed_from: it.computed_from.clone(),
        };
        let lineage = inventory.lineage(table).zip(inventory.lineage(table).skip(1));
        let key = table.columns.iter().filter(|it| table.key.contains(&it.name));
        Self {
            name: table.name.clone(),
            output: output.map(|it| it.name.clone()),
            is_partitioned: table.partitioned,
            ancestors: lineage
                .filter_map(|(child, up)| Some((up.name.clone(), child.parent?.1)))
                .collect(),
            paths: published.map(|it| it.paths.clone()).unwrap_or_default(),
            column_list: published
                .and_then(|it| Some(it.columns.as_ref()?.iter().map(|it| it.0).collect())),
            is_guarded: published.is_some_and(|it| it.is_listed && it.as_oid == table.oid),
            file: table.storage.file,
            toast: table.storage.toast,
            columns: table
                .columns
                .iter()
                .filter(|it| inventory.publishes(table, it))
                .map(column)
                .collect(),
            last_column: table.last_column,
            places: inventory.places(table),
            published_as: output.map(|it| it.oid).filter(|oid| *oid != table.oid),
            key: key.map(|it| it.number).collect(),
            had_identity: table.parent.is_some()
                && table.key.is_empty()
                && table.identity == ReplicaIdentity::Full,
            ..Self::default()
        }
    }

    /// Returns true if this table's records carry its own name, rather than the name of a
    /// partitioned table above it.
    pub(crate) fn is_output(&self) -> bool {
        self.output.as_ref() == Some(&self.name)
    }

    /// Returns true if this table is a partition whose rows are published under the name of a
    /// partitioned table above it.
    pub(crate) fn is_under_root(&self) -> bool {
        self.output.is_some() && !self.is_output()
    }

    /// Returns the OID of the topmost partitioned table above this table, or its own `oid`.
    ///
    /// A partition stored by Highwater 0.2.0 counts as its own root until the next catalog check.
    /// Its stored columns have no `root_number`, so they must not be taken for the real root's.
    pub(crate) fn root(&self, oid: u32) -> u32 {
        self.places.last().map_or(oid, |place| place.parent)
    }

    pub(crate) fn column(&self, number: i16) -> Option<&ColumnState> {
        self.columns.iter().find(|column| column.number == number)
    }

    /// Returns true if the table was neither attached nor detached between the two states.
    pub(crate) fn has_same_attachments(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|state| state.ancestors.iter().map(|(_, xid)| xid));
        own.eq(others)
    }

    pub(crate) fn ancestor_names(&self) -> Vec<TableName> {
        self.ancestors.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Returns true if the include and exclude lists capture this table.
    ///
    /// A partition that is published under the name of a partitioned table also counts as captured
    /// if that partitioned table is.
    pub(crate) fn is_captured_by(&self, filter: &Filter) -> bool {
        let ancestors = self.ancestor_names();
        let root = ancestors.iter().position(|name| Some(name) == self.output.as_ref());
        filter.captures(&self.name, &ancestors)
            || root.is_some_and(|at| filter.captures(&ancestors[at], &ancestors[at + 1..]))
    }

    /// Returns true if a column of the key is not published.
    pub(crate) fn lacks_key(&self) -> bool {
        self.key_names().count() < self.key.len()
    }

    pub(crate) fn key_names(&self) -> impl Iterator<Item = &String> + Clone {
        self.columns.iter().filter(|it| self.key.contains(&it.number)).map(|it| &it.name)
    }

    /// Returns true if an interrupted snapshot of this table can continue from its last key. `self`
    /// is the table's state when the snapshot began.
    ///
    /// The table's delivered name, data file, key, columns and publication entries must be the same
    /// in `now`.
    pub(crate) fn can_resume_on(&self, now: &Self) -> bool {
        let columns = |state: &Self| -> Vec<_> {
            state.columns.iter().map(|it| (it.number, it.name.clone(), it.type_oid)).collect()
        };
        (&self.output, self.file, &self.key, &self.paths)
            == (&now.output, now.file, &now.key, &now.paths)
            && columns(self) == columns(now)
    }
}

/// The state that is stored per table name rather than per table OID, such as the progress of the
/// initial snapshot. Incremental snapshot jobs are kept separately.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Snapshots {
    /// The progress of the table's initial snapshot, which is read before the table's changes are
    /// streamed.
    pub(crate) first: Option<FirstSnapshot>,
    /// Whether consumers still have rows under this name from a table that was dropped or renamed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_leftovers: bool,
    /// The current and former children of this table, if it has exclusions or masks.
    ///
    /// This field is unrelated to snapshots. It is stored in this entry because Highwater 0.2.0
    /// would reject a new kind of state entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) family: Option<Family>,
}

/// A range of keys whose rows were read as of one WAL position.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Range {
    /// The last key in the range, inclusive. `None` if the range extends to the end of the table.
    pub(crate) through: Option<Key>,
    /// The WAL position at which this key range was read. The rows include all changes committed
    /// before it.
    pub(crate) point: Lsn,
}

/// The progress of a table's initial snapshot, as a list of key ranges.
///
/// An uninterrupted snapshot has one range. Each resumption adds a range, because the remaining
/// keys are read at a later WAL position.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FirstSnapshot {
    pub(crate) ranges: Vec<Range>,
    /// The key columns by which `ranges` are sorted. Set only after the snapshot has been
    /// interrupted.
    pub(crate) order: KeyOrder,
    /// The event index that follows the last delivered snapshot row.
    pub(crate) index: u64,
    /// Whether rows with keys are delivered, but the trail does not show how far they reach. They
    /// are in page order, or their records have other keys.
    #[serde(rename = "is_paged", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) cannot_resume: bool,
}

impl FirstSnapshot {
    /// Returns the progress of a completed snapshot that read the whole table at the LSN `point`.
    pub(crate) fn whole(point: Lsn) -> Self {
        Self { ranges: vec![Range { through: None, point }], ..Self::default() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.ranges.last().is_some_and(|range| range.through.is_none())
    }

    /// Returns the last key that was delivered, if the snapshot can resume after it.
    pub(crate) fn frontier(&self) -> Option<&Key> {
        self.ranges.last()?.through.as_ref().filter(|_| !self.cannot_resume)
    }

    /// Records that the snapshot has delivered the rows up to the key `through`, read at the LSN
    /// `point`. If `through` is `None`, the table is complete.
    pub(crate) fn reach(&mut self, through: Option<Key>, point: Lsn, index: u64) {
        self.ranges.pop_if(|range| range.point == point);
        self.ranges.push(Range { through, point });
        self.index = index;
    }
}
