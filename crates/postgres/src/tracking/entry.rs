//! The entries of the state topic.

use highwater_cdc::task::journal;
use serde::{Deserialize, Serialize};

use super::state::{Header, Snapshots, TableState};
use crate::name::TableName;

/// The identity of an entry.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum EntryId {
    Header,
    Table(u32),
    Snapshots(TableName),
}

/// An entry's new value. `None` removes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Entry {
    Header(Header),
    Table(u32, Option<TableState>),
    Snapshots(TableName, Option<Snapshots>),
}

impl journal::Entry for Entry {
    type Id = EntryId;

    fn id(&self) -> (EntryId, bool) {
        match self {
            Self::Header(_) => (EntryId::Header, true),
            Self::Table(oid, state) => (EntryId::Table(*oid), state.is_some()),
            Self::Snapshots(name, state) => (EntryId::Snapshots(name.clone()), state.is_some()),
        }
    }
}
