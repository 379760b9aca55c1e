//! Reads mining steps, and passes their rows to the open transactions.

use super::ChangeStream;
use crate::engine::Stopped;
use crate::engine::ops_events::listed;
use crate::engine::output::RecordOutput;
use crate::engine::state::Schema;
use crate::mining::{MiningError, Step};
use crate::snapshot::SnapshotMode;
use crate::{Code, RedoRow, Scn};

impl<O: RecordOutput> ChangeStream<O> {
    /// Reads the next mining step, which ends before `limit`. If `keeps_undecoded`, rows that no
    /// dictionary matches are returned undecoded instead of failing the step.
    pub(in crate::engine) fn read_step(
        &mut self,
        schema: &mut Schema,
        limit: Scn,
        keeps_undecoded: bool,
    ) -> Result<Step, MiningError> {
        let step = if self.settings.snapshot.mode == SnapshotMode::Only {
            Step::Idle
        } else {
            self.miner.limit(limit);
            self.mine(schema, keeps_undecoded)?
        };
        if matches!(step, Step::Rows(_) | Step::Idle | Step::Scanned) {
            self.reachability.note_success();
        }
        Ok(step)
    }

    /// Reads a step with the first of these that decodes its rows: the online dictionary, one from the
    /// redo, and the columns' places in their stored rows. Only then are rows left undecoded.
    ///
    /// `Step::Scanned` has no rows, and makes the caller try again with what was looked up.
    /// `schema.lagging` receives the tables whose redo is older than the online dictionary.
    fn mine(&mut self, schema: &mut Schema, keeps_undecoded: bool) -> Result<Step, MiningError> {
        schema.lagging.clear();
        self.miner.use_versions(&schema.layouts, !self.settings.columns.is_empty());
        match self.mine_decoded(schema) {
            Err(MiningError::Stop(mut error)) if error.code == Code::DictionaryUnavailable => {
                let tables = std::mem::take(&mut schema.lagging);
                if self.miner.has_undecoded_new_table()
                    || self.miner.look_up_positions(&mut *self.session, &schema.layouts)?
                {
                    return Ok(Step::Scanned);
                }

                if keeps_undecoded {
                    let mut open = self.transactions.keys();
                    return self.miner.step_undecoded(&mut *self.session, &mut open);
                }
                if !tables.is_empty() {
                    error.what += &format!(" (tables: {})", listed(&tables));
                }
                Err(error.into())
            }
            step => step,
        }
    }

    /// Reads a mining step whose rows are all decoded, with a dictionary from the redo if needed.
    fn mine_decoded(&mut self, schema: &mut Schema) -> Result<Step, MiningError> {
        let step = self.miner.step(&mut *self.session, &mut self.transactions.keys())?;
        let Step::Lagging { tables, .. } = step else { return Ok(step) };
        // Replayed rows need a version that was read before the table's next statement.
        let mut versions = tables.iter().filter_map(|table| schema.layouts.current(table));
        if versions.any(|version| !version.is_exact)
            && self.miner.look_up_positions(&mut *self.session, &schema.layouts)?
        {
            return Ok(Step::Scanned);
        }

        self.report_replay(&tables);
        schema.lagging = tables;
        self.miner.replay(&mut *self.session, &mut self.transactions.keys())
    }

    /// Notes the address of a mined row. Returns false if the row must be skipped, because its
    /// change was restored from the journal topic.
    pub(in crate::engine) fn admit(&mut self, row: &RedoRow) -> bool {
        self.progress.applied(&row.at);
        !rule!("journal.rows", self.transactions.is_journaled(row) => false)
    }

    pub(in crate::engine) fn process_lob_piece(
        &mut self,
        schema: &Schema,
        row: RedoRow,
    ) -> Result<(), Stopped> {
        self.transactions.process_lob_piece(schema, self.miner.objects(), row)
    }

    pub(in crate::engine) fn process_internal_row(
        &mut self,
        schema: &Schema,
        row: &RedoRow,
    ) -> Result<(), Stopped> {
        self.transactions.process_internal_row(schema, self.miner.objects(), row)
    }
}
