//! Reads the starts and ends of transactions from the redo, without their changes.

use std::ops::{ControlFlow, Range};

use super::failure::{MiningError, unreadable};
use super::logs::plan::Plan;
use super::logs::survey::survey;
use super::logs::topology::Topology;
use super::settings::MiningSettings;
use super::step_reader;
use crate::session::{RowQuery, Session};
use crate::{Cursor, Marks, Operation, OracleError, RedoRow, Scn};

/// Reads the starts and ends of transactions from the redo, without moving the miner's cursor.
pub(crate) struct TransactionScan<'a> {
    pub(crate) session: &'a mut dyn Session,
    pub(crate) settings: &'a MiningSettings,
    pub(crate) topology: &'a Topology,
}

impl TransactionScan<'_> {
    /// Passes each row in a range of SCNs to `take`.
    ///
    /// # Errors
    /// CDC-2001, CDC-2002 or CDC-3002 if redo is missing; otherwise the session's error.
    pub(crate) fn read(
        &mut self,
        range: Range<Scn>,
        take: &mut dyn FnMut(&RedoRow),
    ) -> Result<(), MiningError> {
        let cursor = Cursor { scn: range.start, marks: Marks::None };
        let survey = survey(self.session, self.settings, self.topology, &cursor)?;
        if survey.inventory.settled() < range.end {
            // During a log switch, the scan would miss the commits in the newest log.
            return Err(OracleError::again("the newest redo log is not listed yet").into());
        }

        let plan = Plan::new(&survey.inventory, &cursor, range.end);
        let start = plan.mining_start(self.topology.is_range_mode);
        let query = RowQuery {
            marks: Vec::new(),
            from: range.start,
            until: range.end,
            objects: Vec::new(),
            tables: Vec::new(),
            unnamed_until: Scn(0),
            // LogMiner knows a commit's user only if it also reads the start, so a filter would hide starts alone.
            excluded_users: Vec::new(),
        };
        self.session.start_mining(&start).map_err(|error| unreadable(error, &start.logs))?;
        let mut gap = Ok(());
        let rows = self.session.rows(&query, &mut |row| {
            if row.operation == Operation::MissingScn {
                gap = step_reader::check(&row, None);
                return ControlFlow::Break(());
            }
            take(&row);
            ControlFlow::Continue(())
        });
        self.session.end_mining();
        rows.map_err(|error| unreadable(error, &start.logs))?;
        Ok(gap?)
    }
}
