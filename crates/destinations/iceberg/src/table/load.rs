//! Fills an empty table. Its rows replace nothing, so they go to files without a lookup, and one
//! pass over the key index then shows whether their keys are distinct.

use super::TableWriter;
use super::files::Files;
use crate::data::{ROW_GROUP_BYTES, Value};
use crate::error::Result;
use crate::index::Runs;

impl TableWriter {
    /// Starts a load. The table must have no rows and no buffered changes.
    pub(crate) fn begin_load(&mut self) {
        let has_memory = self.contents.options.buffer_bytes >= 2 * ROW_GROUP_BYTES;
        self.contents.overlaps_row_groups = has_memory;

        if !self.key.is_empty() {
            self.contents.index = Some(Runs::new(&self.contents.options.scratch));
        }
    }

    /// Adds a row that has all of its values.
    pub(crate) fn load_row(&mut self, row: &[Value]) -> Result<()> {
        self.check_width(row)?;
        self.has_changes = true;
        self.contents.append(row).map_err(|error| self.classify_error(error))?;
        self.limit_new_files()
    }

    /// Ends a load. Returns false if two rows have the same key, so that the table must be truncated.
    pub(crate) fn end_load(&mut self) -> Result<bool> {
        self.flush()?;
        self.contents.overlaps_row_groups = false;
        if self.key.is_empty() {
            return Ok(true);
        }

        let checked = self.contents.with_index(|index, files| has_distinct_hashes(index, files));
        checked.map_err(|error| self.classify_error(error))
    }
}

fn has_distinct_hashes(index: &Runs, files: &Files) -> Result<bool> {
    let mut entries = index.sorted()?;
    let mut previous = None;
    while let Some(entry) = entries.next_entry()? {
        // A merge of small files leaves entries for the places that its rows had before.
        if files.is_live(entry.value) && previous.replace(entry.hash) == Some(entry.hash) {
            return Ok(false);
        }
    }
    Ok(true)
}
