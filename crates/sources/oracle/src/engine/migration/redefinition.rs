//! Notices that a table's name has passed to another object without a statement in the redo, as at
//! the end of `DBMS_REDEFINITION`. The new object may have other columns and values, and the old
//! one lives on under another name.
//!
//! Renames that are still to be mined look the same in the dictionary. A table therefore counts as
//! redefined only once mining has reached the lookup without finding such a statement.
//!
//! A *lookup* is the miner's query of the dictionary for the objects of the captured tables. A
//! *version* is a stored definition of a table, and has the number of its object.

use crate::engine::output::RecordOutput;
use crate::engine::{Engine, Stopped};
use crate::snapshot::SnapshotMode;
use crate::{RedoRow, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Requests a lookup if a row of `table` has another table's name or an unknown object. Each
    /// object causes at most one.
    pub(in crate::engine) fn check_object(&mut self, row: &RedoRow, table: &TableName) {
        let has_other_name = row.table.as_ref().is_some_and(|name| *name != table.table);
        if (has_other_name || !self.stream.objects().holds(row.object))
            && self.redefinitions.note_lookup(row.object)
        {
            self.stream.miner_mut().request_lookup();
        }
    }

    /// Returns true while a table that may have been redefined awaits the decision.
    pub(in crate::engine) fn may_have_redefinition(&self) -> bool {
        self.stream.miner().is_lookup_requested() || self.redefinitions.has_suspects()
    }

    /// Compares the last lookup with the versions, and handles the tables that were redefined.
    pub(super) fn follow_redefinitions(&mut self) -> Result<(), Stopped> {
        if self.settings.snapshot.mode == SnapshotMode::Only {
            return Ok(());
        }

        // A table whose name the lookup shows on another object becomes a suspect. A CREATE, DROP
        // or RENAME that is mined before the lookup's SCN clears it again.
        let suspects = self.schema.tables_with_other_objects(self.stream.objects());
        self.redefinitions.compare(
            self.stream.miner().last_lookup(),
            self.schema.layouts.skipped,
            suspects,
        );

        let mined_to = self.stream.mined_to();
        for (table, suspect) in self.redefinitions.take_due(mined_to) {
            // Stop mining the old object, whose rows now belong to another name.
            self.stream.miner_mut().objects_mut().release_unlisted(&table);
            // Give the layouts the remaining object's number, and keep hidden columns hidden.
            self.follow_objects();
            // Begin a new version of the layout. This needs the number from the step above.
            self.schema.layouts.renew_if_replaced(&table, mined_to);
            // The delivered rows came from the old object: read the table again, or mark it as
            // stale.
            if suspect.has_consumers {
                self.outdate(&table, "its name now belongs to another object");
            }

            // The new version still has the old columns, so read the present ones from the
            // dictionary.
            self.load_layout_now(&table)?;
        }
        Ok(())
    }
}
