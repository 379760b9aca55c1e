//! Finds rows by the values of a foreign key.

use std::collections::{BTreeMap, HashMap};

use roaring::RoaringBitmap;

use super::TableWriter;
use super::contents::Contents;
use super::files::Location;
use super::partial::PartialIndex;
use crate::data::{Row, Value, row_bytes};
use crate::error::Result;
use crate::index::{Identity, Runs, UNFOLDABLE};

/// The memory for the rows of one search.
const MAX_FOUND_BYTES: usize = 16 << 20;

/// The result of a search.
#[derive(Default)]
pub(crate) struct Referring {
    /// The index of the matching probe, and the row. Columns that were not read are `Value::Unchanged`.
    pub(crate) rows: Vec<(usize, Row)>,
    /// Whether the search ended at its memory limit.
    pub(crate) has_more: bool,
    /// Whether there are other rows that the source's collation may also find equal.
    pub(crate) is_partial: bool,
}

impl TableWriter {
    /// Finds the rows that equal one of `probes` in the fields `by`. Reads these fields, those in
    /// `also`, and those that identify a row.
    pub(crate) fn find_referring(
        &mut self,
        by: &[i32],
        probes: &[Row],
        also: &[i32],
    ) -> Result<Referring> {
        self.apply_batch()?;
        self.contents.find_referring(by, probes, also).map_err(|error| self.classify_error(error))
    }
}

impl Contents {
    fn find_referring(&mut self, by: &[i32], probes: &[Row], also: &[i32]) -> Result<Referring> {
        let mut exact = Identity::new(&self.schema, by)?;
        let mut folded = exact.folded();
        let wanted: HashMap<_, _> = probes.iter().map(|row| exact.hash_row(row)).zip(0..).collect();
        let mut hashes: Vec<_> = probes.iter().map(|row| folded.hash_row(row)).collect();
        let mut found =
            Referring { is_partial: hashes.contains(&UNFOLDABLE), ..Referring::default() };
        hashes.push(UNFOLDABLE);
        hashes.sort_unstable();
        hashes.dedup();

        let at = self.reference_index(folded)?;
        let reads_unfoldable = found.is_partial;
        let mut candidates = BTreeMap::<u32, RoaringBitmap>::new();
        self.reference_indexes[at].runs.find(&hashes, |slot, packed| {
            let Location { file, row } = Location::unpack(packed);
            if !self.files.is_live(packed) {
                return;
            }
            if hashes[slot] != UNFOLDABLE || reads_unfoldable {
                candidates.entry(file).or_default().insert(row);
            } else {
                found.is_partial = true;
            }
        })?;

        let identifying: Vec<_> = self.identity.fields.iter().map(|field| field.id).collect();
        let read = Identity::new(&self.schema, &[by, also, &identifying].concat())?;
        let mut bytes = 0;
        for (file, positions) in candidates {
            if self.is_output(file) {
                self.close_output()?;
            }

            let mut reader =
                self.files.data[&file].open_for(&self.storage, &read.fields, positions.len())?;
            for position in positions {
                let mut row = vec![Value::Unchanged; self.schema.fields.len()];
                for (column, value) in read.columns.iter().zip(reader.read(position)?) {
                    row[*column] = value.detached();
                }
                bytes += row_bytes(&row);
                match wanted.get(&exact.hash_row(&row)) {
                    _ if bytes > MAX_FOUND_BYTES => {
                        found.is_partial |= found.rows.is_empty();
                        return Ok(Referring { has_more: !found.rows.is_empty(), ..found });
                    }
                    Some(probe) => found.rows.push((*probe, row)),
                    None => found.is_partial = true,
                }
            }
        }
        Ok(found)
    }

    /// Returns the position of an index, which is built if necessary.
    fn reference_index(&mut self, identity: Identity) -> Result<usize> {
        self.flush_indexes()?;
        if let Some(at) =
            self.reference_indexes.iter().position(|it| it.identity.matches(&identity))
        {
            return Ok(at);
        }
        self.close_output()?;
        let mut runs = Runs::new(&self.options.scratch);
        self.index_files(&mut runs, identity.clone(), &self.files.ids())?;
        self.reference_indexes.push(PartialIndex { identity, runs });
        Ok(self.reference_indexes.len() - 1)
    }
}
