//! Defines the rows of `highwater_tables`, the bookkeeping table in the target.
//!
//! The table began as a list of each target table's source table. All later state is in further rows,
//! called notes, so that an upgrade needs no privilege to create or alter a table. A note has its
//! [`RowKey`] in `target_table`, its contents in `source_name`, and an empty `source_table`.
//!
//! This file has the keys, and `row` parses and prints whole rows. Both are a stored format. A release
//! ignores the notes that it does not know.
//!
//! To add a note, give it a key in `SingleRow::name`, `Document::name` or the `Display` of
//! `RowKey`. Then add it to that type's `ALL` or to `RowKey::parse_note`, or it reads as unknown.

mod row;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use sha2::{Digest as _, Sha256};

pub(crate) use self::row::{IS_REGISTRATION, Registration, RowContents, StoredRow};
use super::literal;
use crate::shared::record::TableName;

pub(crate) const TABLES: &str = "highwater_tables";

/// The table of the checkpoints.
pub(crate) const OFFSETS: &str = "highwater_offsets";

/// The start of the names of the triggers, and of their function, with which a rehearsal records others'
/// writes. They never act on the sink's writes, and are no part of the schema.
pub(crate) const WATCH_PREFIX: &str = "highwater_watch_";

/// The most bytes in one part of a long note. MySQL's `text` type holds 65,535.
const PART_BYTES: usize = 60_000;

/// The key of a row. A table's name has the form in which [`TableName`] prints it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RowKey {
    /// A target table. The row has its source table, and is the only one that is not a note.
    Registration(String),
    /// Whether a target table matches its source, and whether its snapshot is running.
    State(String),
    /// A table of a removed sink, which stays protected.
    Retained(String),
    /// The objects that Highwater has created for a target table.
    Created(String),
    /// An existing table that the sink may claim.
    Offer(String),
    /// A table that receives rows from several source tables.
    Merge(String),
    /// One part of the mapping from a source table's ids to the target's names.
    Mapping {
        table: IdDigest,
        part: usize,
    },
    /// The parts of a source table that the sink's selection has left out.
    Omission {
        table: IdDigest,
    },
    /// One part of the rows that wait for a unique value.
    WaitingRows {
        partition: IdDigest,
        part: usize,
    },
    /// The time of a topic partition's last snapshot record.
    SnapshotTime {
        partition: IdDigest,
    },
    /// One part of the list of definitions that Highwater has copied.
    Ledger {
        part: usize,
    },
    /// One part of what a cut-over has saved.
    Document {
        document: Document,
        part: usize,
    },
    /// A PostgreSQL copy that the sink has emptied, and no longer writes.
    Emptied {
        oid: String,
    },
    Single(SingleRow),
}

/// A note of which each sink has at most one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum SingleRow {
    /// The state of schema copying for the whole pipeline.
    SchemaCopy,
    /// A random value that changes before a column is narrowed, so that a running sink knows that
    /// its cached types are outdated.
    Narrowing,
    /// The primary key that a direct copy has dropped.
    DroppedKey,
    /// The holder of the right to change the schema behind a pooler.
    Lease,
    /// The commit counts that the other sinks had at this sink's first start.
    EarlierSinks,
    /// The pipeline's exclusions and masks.
    Rules,
    /// The result of the last rehearsal of a cut-over.
    Rehearsal,
    /// The copies of unlogged tables that a cut-over has filled.
    Unlogged,
    /// The progress of the sink's cut-over.
    Cutover,
    /// A former `Cutover` note, after another sink has taken the name or the cut-over was
    /// abandoned.
    Moved,
    /// The sink has used the `overwrite: true` of a pipeline file.
    Overwrite,
    /// The sinks whose cut-overs do not bind this one.
    Exempt,
    /// The last grant of `highwater allow-overwrite`. It belongs to no sink.
    Grant,
    /// An apply has checked the sink's target, and has stored its offers.
    Planned,
    /// A random value that changes with each new [`RowKey::Merge`]. It belongs to no sink.
    Merges,
    /// The time of the last record that the sink had applied before its offsets were moved.
    Rewound,
}

/// A JSON value of any size that a cut-over saves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Document {
    /// The hashes of the copied rows of extensions' tables.
    Extensions,
    /// The source's privileges.
    Grants,
    /// The hashed names of unlogged tables and their columns, which reveal a rename.
    Names,
    /// The new database's sequences and triggers, for a return to the old one.
    Standby,
    /// The foreign keys, triggers and rules that were dropped in the old database.
    Triggers,
    /// The copies in which a rehearsal records others' writes.
    Watch,
}

/// A set of notes whose keys have the same beginning.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RowGroup<'a> {
    States,
    Retained,
    Offers,
    Merges,
    /// The notes of created objects, the ledger and [`SingleRow::SchemaCopy`].
    SchemaCopy,
    Ledger,
    Mappings,
    MappingOf(&'a IdDigest),
    Omissions,
    WaitingRowsOf(&'a IdDigest),
    Document(Document),
    Emptied,
    /// The keys of the rows that others have written since a rehearsal. Only triggers write them.
    Written,
}

/// The id of a source table or a topic partition, as 32 hexadecimal digits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct IdDigest(String);

impl IdDigest {
    pub(crate) fn of(id: &str) -> Self {
        Self(base16ct::lower::encode_string(&Sha256::digest(id)[..16]))
    }

    fn parse(text: &str) -> Option<Self> {
        let is_digest = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_digest.then(|| Self(text.to_owned()))
    }
}

impl SingleRow {
    const ALL: [Self; 16] = [
        Self::SchemaCopy,
        Self::Narrowing,
        Self::DroppedKey,
        Self::Lease,
        Self::EarlierSinks,
        Self::Rules,
        Self::Rehearsal,
        Self::Unlogged,
        Self::Cutover,
        Self::Moved,
        Self::Overwrite,
        Self::Exempt,
        Self::Grant,
        Self::Planned,
        Self::Merges,
        Self::Rewound,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::SchemaCopy => "+",
            Self::Narrowing => "=narrowing",
            Self::DroppedKey => "^key",
            Self::Lease => "^lease",
            Self::EarlierSinks => "=earlier",
            Self::Rules => "=rules",
            Self::Rehearsal => "=rehearsal",
            Self::Unlogged => "=unlogged",
            Self::Cutover => "=cutover",
            Self::Moved => "=moved",
            Self::Overwrite => "=overwrite",
            Self::Exempt => "=exempt",
            Self::Grant => "=allowed",
            Self::Planned => "=planned",
            Self::Merges => "=merges",
            Self::Rewound => "=rewound",
        }
    }

    pub(crate) const fn key(self) -> RowKey {
        RowKey::Single(self)
    }

    /// Returns the key as an SQL literal, which is valid in any session.
    pub(crate) fn literal(self) -> String {
        literal(self.name())
    }
}

impl Document {
    const ALL: [Self; 6] =
        [Self::Extensions, Self::Grants, Self::Names, Self::Standby, Self::Triggers, Self::Watch];

    const fn name(self) -> &'static str {
        match self {
            Self::Extensions => "extensions",
            Self::Grants => "grants",
            Self::Names => "names",
            Self::Standby => "standby",
            Self::Triggers => "triggers",
            Self::Watch => "watch",
        }
    }
}

impl RowGroup<'_> {
    /// Returns the common beginning of the keys, for SQL that builds a key itself.
    pub(crate) fn prefix(self) -> String {
        match self {
            Self::States => "#".to_owned(),
            Self::Retained => "*".to_owned(),
            Self::Offers => ">".to_owned(),
            Self::Merges => "&".to_owned(),
            Self::SchemaCopy => "+".to_owned(),
            Self::Ledger => "+.".to_owned(),
            Self::Mappings => ".".to_owned(),
            Self::MappingOf(IdDigest(table)) => format!(".{table}."),
            Self::Omissions => "-.".to_owned(),
            Self::WaitingRowsOf(IdDigest(partition)) => format!("!{partition}."),
            Self::Document(document) => format!("={}.", document.name()),
            Self::Emptied => "=emptied.".to_owned(),
            Self::Written => "=written.".to_owned(),
        }
    }

    /// Returns the `LIKE` pattern of the keys as an SQL literal, which is valid in any session.
    pub(crate) fn pattern(self) -> String {
        format!("'{}%'", self.prefix())
    }

    /// Returns the SQL condition for these notes. A registered table's name can match the pattern too.
    pub(crate) fn condition(self) -> String {
        format!("source_table = '' AND target_table LIKE {}", self.pattern())
    }
}

impl RowKey {
    pub(crate) fn registration(table: &TableName) -> Self {
        Self::Registration(table.to_string())
    }

    pub(crate) fn state(table: &TableName) -> Self {
        Self::State(table.to_string())
    }

    pub(crate) fn created(table: &TableName) -> Self {
        Self::Created(table.to_string())
    }

    /// Parses the key of a note. Returns `None` for an unknown one.
    fn parse_note(target_table: &str) -> Option<Self> {
        if let Some(row) = SingleRow::ALL.into_iter().find(|row| row.name() == target_table) {
            return Some(Self::Single(row));
        }

        // The first character is the kind of note. The arms undo the `Display` below.
        let (sign, rest) = target_table.split_at_checked(1)?;
        // A printed table name never begins with a dot, because such a name is quoted.
        Some(match (sign, rest.split_once('.')) {
            ("#", _) => Self::State(rest.to_owned()),
            ("*", _) => Self::Retained(rest.to_owned()),
            (">", _) => Self::Offer(rest.to_owned()),
            ("&", _) => Self::Merge(rest.to_owned()),
            ("+", Some(("", part))) => Self::Ledger { part: part.parse().ok()? },
            ("+", _) => Self::Created(rest.to_owned()),
            (".", Some((table, part))) => {
                Self::Mapping { table: IdDigest::parse(table)?, part: part.parse().ok()? }
            }
            ("-", Some(("", table))) => {
                Self::Omission { table: IdDigest::parse(table.strip_suffix('.')?)? }
            }
            ("!", Some((partition, part))) => Self::WaitingRows {
                partition: IdDigest::parse(partition)?,
                part: part.parse().ok()?,
            },
            ("@", None) => Self::SnapshotTime { partition: IdDigest::parse(rest)? },
            ("=", Some(("emptied", oid))) => Self::Emptied { oid: oid.to_owned() },
            ("=", Some((name, part))) => Self::Document {
                document: Document::ALL.into_iter().find(|document| document.name() == name)?,
                part: part.parse().ok()?,
            },
            _ => return None,
        })
    }

    /// Returns the key as an SQL literal for the sink's own sessions.
    pub(crate) fn literal(&self) -> String {
        literal(&self.to_string())
    }
}

impl fmt::Display for RowKey {
    /// Prints the value of `target_table`. Part numbers are padded, so that the parts sort in order.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (group, rest) = match self {
            Self::Registration(table) => return f.write_str(table),
            Self::Single(row) => return f.write_str(row.name()),
            Self::SnapshotTime { partition } => return write!(f, "@{}", partition.0),
            Self::State(table) => (RowGroup::States, table.clone()),
            Self::Retained(table) => (RowGroup::Retained, table.clone()),
            Self::Offer(table) => (RowGroup::Offers, table.clone()),
            Self::Merge(table) => (RowGroup::Merges, table.clone()),
            Self::Created(table) => (RowGroup::SchemaCopy, table.clone()),
            Self::Mapping { table, part } => (RowGroup::MappingOf(table), format!("{part:03}")),
            Self::Omission { table } => (RowGroup::Omissions, format!("{}.", table.0)),
            Self::WaitingRows { partition, part } => {
                (RowGroup::WaitingRowsOf(partition), format!("{part:06}"))
            }
            Self::Ledger { part } => (RowGroup::Ledger, format!("{part:03}")),
            Self::Document { document, part } => {
                (RowGroup::Document(*document), format!("{part:05}"))
            }
            Self::Emptied { oid } => (RowGroup::Emptied, oid.clone()),
        };
        write!(f, "{}{rest}", group.prefix())
    }
}

/// Splits a long note into the contents of its numbered rows.
pub(crate) fn split_into_parts(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (part, rest) = text.split_at(text.floor_char_boundary(PART_BYTES));
        parts.push(part);
        text = rest;
    }
    parts
}

/// Joins the parts of each mapping among one sink's `rows`, and returns its JSON.
pub(crate) fn joined_mappings(rows: &[StoredRow]) -> BTreeMap<&IdDigest, String> {
    let mut parts = BTreeMap::new();
    for row in rows {
        if let RowContents::Note(RowKey::Mapping { table, part }, text) = &row.contents {
            parts.insert((table, part), text);
        }
    }

    let mut mappings = BTreeMap::<_, String>::new();
    for ((table, _), text) in parts {
        mappings.entry(table).or_default().push_str(text);
    }
    mappings
}

/// Returns the SQL condition for the rows that tie a sink to its tables: registrations and states.
pub(crate) fn table_rows_condition() -> String {
    format!("({IS_REGISTRATION} OR target_table LIKE {})", RowGroup::States.pattern())
}
