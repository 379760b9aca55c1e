//! Recognizes the rows that a table got before it took another table's name (rule R17).
//!
//! A migration fills a new table, and then renames it to the name of the old one. LogMiner and the
//! dictionary know only the present name, so those inserts would look like changes of the old
//! table. An online redefinition looks the same in the dictionary, but the later redo has no
//! rename.
//!
//! A *lookup* is the miner's query of the dictionary for the objects of the captured tables. A
//! *successor* is an object that a lookup shows under a name whose stored version has another
//! object.

use crate::engine::output::RecordOutput;
use crate::engine::{Engine, Stopped};
use crate::{RedoRow, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Notes the successors that the last lookup shows. Call it before any version of the new
    /// objects is stored, because the difference is then gone.
    pub(in crate::engine) fn note_successors(&mut self) {
        self.successors.forget_before(self.stream.mined_to());
        let tables = self.schema.tables_with_other_objects(self.stream.objects());
        self.successors.compare(self.stream.miner().last_lookup(), tables);
    }

    /// Returns true if a row's object takes the name `table` from another table only after the row.
    /// The first call after a lookup searches the redo up to that lookup for renames.
    pub(super) fn precedes_name(
        &mut self,
        row: &RedoRow,
        table: &TableName,
    ) -> Result<bool, Stopped> {
        let Some(lookup) = self.successors.lookup_of(table) else {
            return Ok(false);
        };
        // Only a snapshot can replace such rows. An object that the lookup does not list is the old
        // table's, whose rows are real changes.
        if !self.migrations.rereads || !self.stream.objects().lists(row.object) {
            return Ok(false);
        }

        if self.successors.begin_search(table) {
            self.stream.search_renames(lookup)?;
        }
        Ok(self.stream.miner().has_later_rename(table, &(row.at.scn.next()..=lookup)))
    }
}
