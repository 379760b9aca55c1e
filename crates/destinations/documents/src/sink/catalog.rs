//! The entry that describes the rest of the local file: its tables, and how current the target is. No I/O.
//!
//! The file has a *mark* for each document that the target may lack. The marks are valid only for the target
//! that the file has been updating, so both store an *epoch* and a *counter*. The counter rises with each
//! commit. If the target's pair does not fit the file's, one of them was lost or restored. A new epoch then
//! begins, and all documents are sent again.
//!
//! This is not a stored format: a file with another [`FORMAT`] is rebuilt.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::exposure::ClearColumns;
use crate::file::{FileError, FileResult};
use crate::join::{Join, KnownIds};

/// Increase it with every change of the file's keys or values.
const FORMAT: u32 = 3;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Catalog {
    format: u32,
    /// A hash of the trail, the outline and the rules under which the rows were stored.
    fingerprint: String,
    /// The state of `highwater_keyed_sink::keyed`, which writes the rows. It has their checkpoint.
    pub(super) state: Option<String>,
    /// The tables, by the names of their copies.
    pub(super) tables: BTreeMap<String, StoredTable>,
    /// The highest [`StoredTable::number`] so far. A number is never used again.
    last_number: u32,
    pub(super) known_ids: KnownIds,
    /// The tables that the source has dropped or renamed, and that the target may still have.
    pub(super) removed: BTreeSet<String>,
    /// Whether free pages may have values that are hidden now.
    pub(super) needs_scrub: bool,
    /// A random name for the history that the file and the target share.
    pub(super) epoch: String,
    /// The counter of the last state that the target has confirmed. All later marks are in the file.
    pub(super) confirmed: u64,
    /// The highest counter that the target may have received.
    pub(super) reserved: u64,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct StoredTable {
    /// Identifies the table in the keys of the file.
    pub(super) number: u32,
    /// Whether the file has had all the table's rows, and has not had to discard them since.
    pub(super) was_filled: bool,
    pub(super) clear_columns: ClearColumns,
    /// Whether the rows have values that the source masks now. No document may be built from them.
    pub(super) lacks_mask: bool,
    /// The fields that the source masks now. A task finds them before its first documents.
    #[serde(skip)]
    pub(super) masked_fields: BTreeSet<String>,
    /// The join whose links the file keeps, if the table has documents.
    pub(super) join: Option<Join>,
    /// Whether every document counts as marked, and the target may have extra ones.
    pub(super) needs_resend: bool,
}

impl Catalog {
    /// Returns the stored catalog, or that of an empty file.
    pub(super) fn restore(stored: Option<&str>, fingerprint: &str) -> FileResult<Self> {
        let Some(json) = stored else {
            return Ok(Self {
                format: FORMAT,
                fingerprint: fingerprint.to_owned(),
                ..Self::default()
            });
        };
        let cause = match serde_json::from_str::<Self>(json) {
            Ok(own) if own.format == FORMAT && own.fingerprint == fingerprint => return Ok(own),
            Ok(own) if own.format == FORMAT => "the documents, the rules or the trail have changed",
            _ => "it has another format",
        };
        Err(FileError::Damaged(cause.to_owned()))
    }

    /// Reserves the two counters that the target receives before and after a commit's documents.
    pub(super) const fn reserve_counters(&mut self) {
        self.reserved += 2;
    }

    pub(super) const fn counter_before_delivery(&self) -> u64 {
        self.reserved - 1
    }

    pub(super) fn to_json(&self) -> String {
        // Strings and numbers always serialise.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns a table, which is added if it is new.
    pub(super) fn table(&mut self, name: &str) -> &mut StoredTable {
        self.tables.entry(name.to_owned()).or_insert_with(|| {
            self.last_number += 1;
            StoredTable { number: self.last_number, ..StoredTable::default() }
        })
    }

    /// Returns the number of each table that has had all its rows, with the source's present masks.
    pub(super) fn filled_tables(&self) -> BTreeMap<String, u32> {
        let filled = self.tables.iter().filter(|(_, table)| table.was_filled && !table.lacks_mask);
        filled.map(|(name, table)| (name.clone(), table.number)).collect()
    }

    /// Returns true if the file has a mark for each document that a target with this epoch and counter may lack.
    pub(super) fn accounts_for(&self, epoch: &str, counter: u64) -> bool {
        self.epoch == epoch && (self.confirmed..=self.reserved).contains(&counter)
    }

    /// Stops trusting the target's documents.
    pub(super) fn begin_epoch(&mut self) {
        self.epoch = uuid::Uuid::new_v4().to_string();
        self.tables.values_mut().for_each(|table| table.needs_resend = true);
    }
}
