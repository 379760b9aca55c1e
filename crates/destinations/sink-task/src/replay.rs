//! Tells the records that a table lacks from those that it has, while a pass reads before the checkpoint.
//!
//! The task decides this before it applies the selection, whose record of omissions would otherwise
//! follow old records a second time.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connector::{Hw, LogRecord, SinkContext};

use crate::Result;
use crate::entry::Screening;
use crate::waits::{Concern, Subjects};

/// The positions with which a pass has begun.
pub(crate) struct Replay {
    context: Arc<dyn SinkContext>,
    subjects: Subjects,
    behind: BTreeMap<String, i64>,
    /// The offset from which every table lacks the records.
    pub(crate) head: i64,
}

impl Replay {
    pub(crate) fn new(
        context: Arc<dyn SinkContext>,
        behind: BTreeMap<String, i64>,
        head: i64,
    ) -> Self {
        Self { context, subjects: Subjects::default(), behind, head }
    }

    /// Returns the standing of a record before the head, or `None` if its table lacks it.
    pub(crate) async fn screen(
        &mut self,
        record: &LogRecord,
        hw: Option<&Hw>,
    ) -> Result<Option<Screening>> {
        let Some(hw) = hw else { return Ok(Some(Screening::Passed)) };
        Ok(match self.subjects.of(&*self.context, record, hw).await? {
            Concern::Table(subject) => {
                let position = self.behind.get(&subject.table.name);
                position.is_none_or(|it| record.offset < *it).then_some(Screening::Passed)
            }
            Concern::AllTables => Some(Screening::ReplayedGap),
            Concern::Nothing => Some(Screening::Passed),
        })
    }
}
