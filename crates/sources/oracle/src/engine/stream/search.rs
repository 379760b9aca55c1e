//! Searches the redo after the cursor for DDL, without applying any of it.
//!
//! The miner keeps the findings, and answers from them in `layout_after` and `has_later_rename`.

use super::ChangeStream;
use crate::engine::Stopped;
use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::mining::{MiningError, Step};
use crate::schema::LayoutVersion;
use crate::{ErrorClass, RedoRow, Scn};

impl<O: RecordOutput> ChangeStream<O> {
    /// Looks up the table of `version` in the dictionary, and searches the redo from `row` to that
    /// lookup for DDL. Returns true if the search is complete. Does not wait for redo that cannot
    /// be read now; the next mining step reports any failure.
    pub(in crate::engine) fn search_later_ddl(
        &mut self,
        version: &LayoutVersion,
        row: &RedoRow,
    ) -> Result<bool, Stopped> {
        let Ok(true) = self.miner.look_up_after(&mut *self.session, version, row.at.scn) else {
            return Ok(false);
        };

        while self.miner.has_unsearched_redo() {
            self.check_running()?;
            if !self.miner.search_next_redo(&mut *self.session) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Searches the redo up to `until`. Gives up instead of waiting for redo that cannot be read now;
    /// the next mining step reports any failure.
    pub(in crate::engine) fn search_renames(&mut self, until: Scn) -> Result<(), Stopped> {
        loop {
            self.check_running()?;
            match self.miner.search_renames(&mut *self.session, until) {
                Ok(Step::Scanned) => {}
                Err(MiningError::Session(error)) if error.class == ErrorClass::Transient => {
                    self.recover(&error)?;
                }
                _ => return Ok(()),
            }
        }
    }
}
