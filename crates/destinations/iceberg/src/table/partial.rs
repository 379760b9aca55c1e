//! Finds a row of a table without a key when the source did not send all of its old values.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::contents::Contents;
use super::files::Location;
use crate::data::{Row, Value};
use crate::error::Result;
use crate::index::{Identity, Runs};

/// An index of the columns that every change so far has had. It is rebuilt when they become fewer.
pub(super) struct PartialIndex {
    /// The indexed columns, whose values are hashed.
    pub(super) identity: Identity,
    /// Maps each hash to the packed locations of its rows, which may have been deleted since.
    pub(super) runs: Runs,
}

impl Contents {
    /// Finds the rows that have the known values of `partial`. Returns one only if all are equal.
    pub(super) fn complete_row(&mut self, partial: &[Value]) -> Result<Option<Row>> {
        let mut known = self.identity.known_in(partial);
        let wanted = known.hash_row(partial);
        let mut found: Option<Row> = None;
        for (file, positions) in self.candidates(partial)? {
            // The output is the data file that is being written. It is readable only once closed.
            if self.is_output(file) {
                self.close_output()?;
            }
            let mut reader = self.files.data[&file].open(&self.storage, &self.schema.fields)?;
            for position in positions {
                let row = reader.read(position)?;
                if known.hash_row(row) == wanted {
                    let first = found.get_or_insert_with(|| row.to_vec());
                    if self.identity.hash_row(first) != self.identity.hash_row(row) {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(found)
    }

    /// Returns, by file, the live rows that equal `partial` in the indexed columns.
    fn candidates(&mut self, partial: &[Value]) -> Result<BTreeMap<u32, RoaringBitmap>> {
        // Each written row is added to the partial index too, but is found only after a flush.
        self.flush_indexes()?;
        let previous = self.partial_index.take();
        let mut identity =
            previous.as_ref().map_or(&self.identity, |index| &index.identity).known_in(partial);
        let runs = match previous.filter(|index| index.identity.matches(&identity)) {
            Some(index) => index.runs,
            None => {
                self.close_output()?;
                let mut runs = Runs::new(&self.options.scratch);
                self.index_files(&mut runs, identity.clone(), &self.files.ids())?;
                runs
            }
        };
        let mut candidates = BTreeMap::<u32, RoaringBitmap>::new();
        runs.find(&[identity.hash_row(partial)], |_, packed| {
            if self.files.is_live(packed) {
                let Location { file, row } = Location::unpack(packed);
                candidates.entry(file).or_default().insert(row);
            }
        })?;
        self.partial_index = Some(PartialIndex { identity, runs });
        Ok(candidates)
    }
}
