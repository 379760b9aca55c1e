//! The entries of the state topic. Their JSON is a stored format: fields may only be added.

use serde::{Deserialize, Serialize};

use crate::inventory::{Attribute, Inventory, Table};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::offset::xid::Commit;
use crate::schema::identity::IdPrefix;
use crate::schema::key_order::{Key, KeyOrder};
use crate::schema::lineage::Family;
use crate::schema::partition::Place;
use crate::settings::filter::Filter;

/// The state that belongs to no single table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    /// The fingerprint of the configuration under which the tables were last compared.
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
    /// Whether a signal has paused the jobs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_paused: bool,
    /// The prefix of table ids. It is stored, so that ids survive an upgrade of the server.
    #[serde(skip_serializing_if = "IdPrefix::is_empty")]
    pub(crate) id_prefix: IdPrefix,
}

/// The publication's own options.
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

/// A published column, as of the last comparison.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ColumnState {
    pub(crate) number: i16,
    pub(crate) name: String,
    /// The column's name before its last rename. It identifies the column in descriptions from
    /// release 0.2.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) former_name: Option<String>,
    pub(crate) type_oid: u32,
    pub(crate) version: u32,
    /// A digest of the labels in the column's type; see [`Inventory::label_digest`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) labels: Option<(u32, String)>,
    /// The column's number in the root of the table's partition tree, if that differs from `number`.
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

/// A reason to read a table again that was found outside a comparison.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Doubt {
    /// The commit that revealed it. Only a comparison that contains this commit resolves the doubt.
    pub(crate) commit: Option<Commit>,
    /// The cause, as a clause that follows the table's name.
    pub(crate) cause: String,
}

/// An enum label that a table's changes have carried since the last comparison.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct UsedLabel {
    pub(crate) type_oid: u32,
    pub(crate) label: String,
    /// The first commit that used it.
    pub(crate) commit: Commit,
}

/// A captured table or partition, as of the last comparison, with what the stream showed since.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableState {
    pub(crate) name: TableName,
    /// The table name in its records: its own, or that of the partitioned table under which it is
    /// published. `None` if it is not published.
    pub(crate) output: Option<TableName>,
    pub(crate) is_partitioned: bool,
    /// The partitioned tables above it, nearest first. Each comes with the id of the transaction
    /// that attached its child.
    pub(crate) ancestors: Vec<(TableName, u32)>,
    /// The ways in which the publication covers the table; see
    /// [`Published::paths`](crate::inventory::Published::paths). Empty while the table is not
    /// published.
    pub(crate) paths: Vec<String>,
    pub(crate) column_list: Option<Vec<i16>>,
    /// Whether the publication lists the table itself. PostgreSQL then rejects `SET UNLOGGED`, and
    /// sends every `TRUNCATE`.
    pub(crate) is_guarded: bool,
    pub(crate) file: u32,
    pub(crate) toast: u32,
    /// Whether the table is known to have been empty ever since its data file was created.
    pub(crate) is_empty: bool,
    pub(crate) columns: Vec<ColumnState>,
    pub(crate) last_column: i16,
    /// The numbers of the key's columns, in ascending order.
    pub(crate) key: Vec<i16>,
    /// The commit in which the stream first showed the table. Set only while no catalog comparison
    /// has seen the table.
    pub(crate) first_seen: Option<Commit>,
    /// The `TRUNCATE` events since the last comparison.
    pub(crate) truncations: Vec<Commit>,
    /// Names other than `output` under which the stream sent its rows since the last comparison.
    pub(crate) other_names: Vec<(TableName, Commit)>,
    /// The table's parent and partition bounds at each level of `ancestors`. Highwater 0.2.0 did
    /// not store them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) places: Vec<Place>,
    /// The OID of the partitioned table whose name its records carry, if that is another table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) published_as: Option<u32>,
    /// Whether it appeared while changes were streamed, so that a `ddl` record announces it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_announced: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doubt: Option<Doubt>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) used_labels: Vec<UsedLabel>,
}

impl TableState {
    /// Returns the state of a table in an inventory.
    pub(crate) fn of(inventory: &Inventory, table: &Table) -> Self {
        let output = inventory.output_of(table);
        let published = table.published.as_ref().filter(|_| output.is_some());
        let column = |it: &Attribute| ColumnState {
            number: it.number,
            name: it.name.clone(),
            former_name: None,
            type_oid: it.type_oid,
            version: it.version,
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
            ..Self::default()
        }
    }

    /// Returns true if records carry this table's own name.
    pub(crate) fn is_output(&self) -> bool {
        self.output.as_ref() == Some(&self.name)
    }

    /// Returns true if its rows are published under the name of a partitioned table above it.
    pub(crate) fn is_under_root(&self) -> bool {
        self.output.is_some() && !self.is_output()
    }

    /// Returns the OID of the topmost partitioned table above this table, or its own `oid`.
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

    /// Returns true if the filter captures the table, or the root whose name its records carry.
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

    /// Returns true if a snapshot of `self` can continue on `now` where it was interrupted.
    pub(crate) fn can_resume_on(&self, now: &Self) -> bool {
        let columns = |state: &Self| -> Vec<_> {
            state.columns.iter().map(|it| (it.number, it.name.clone(), it.type_oid)).collect()
        };
        (&self.output, self.file, &self.key, &self.paths)
            == (&now.output, now.file, &now.key, &now.paths)
            && columns(self) == columns(now)
    }
}

/// The state that is stored per table name in records rather than per table OID, apart from the
/// snapshot jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Snapshots {
    /// The snapshot that precedes the table's changes.
    pub(crate) first: Option<FirstSnapshot>,
    /// Whether consumers still have rows under this name from a table that was dropped or renamed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_leftovers: bool,
    /// The current and former children of the parent table with this name. They are stored in this
    /// entry because release 0.2.0 rejects unknown kinds of entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) family: Option<Family>,
}

/// A range of keys whose rows were read as of one WAL position.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Range {
    /// The last key. `None` is the end of the table.
    pub(crate) through: Option<Key>,
    /// Changes that committed below this position are in the rows.
    pub(crate) point: Lsn,
}

/// The progress of a table's first snapshot. After an interruption, the remaining keys are read as
/// of a later WAL position, and form another range.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FirstSnapshot {
    pub(crate) ranges: Vec<Range>,
    /// The key columns that order the ranges. Set once the table's snapshot has been interrupted.
    pub(crate) order: KeyOrder,
    /// The event index after the last row that `ranges` covers.
    pub(crate) index: u64,
}

impl FirstSnapshot {
    /// Returns a snapshot that read the whole table as of one point.
    pub(crate) fn whole(point: Lsn) -> Self {
        Self { ranges: vec![Range { through: None, point }], ..Self::default() }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.ranges.last().is_some_and(|range| range.through.is_none())
    }

    /// Returns the last key that was delivered.
    pub(crate) fn frontier(&self) -> Option<&Key> {
        self.ranges.last()?.through.as_ref()
    }

    /// Records that the rows up to a key, or to the end, were delivered as of `point`.
    pub(crate) fn reach(&mut self, through: Option<Key>, point: Lsn, index: u64) {
        self.ranges.pop_if(|range| range.point == point);
        self.ranges.push(Range { through, point });
        self.index = index;
    }
}
