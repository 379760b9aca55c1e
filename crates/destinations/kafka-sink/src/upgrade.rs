//! Converts the stored data of earlier releases to today's form. No I/O.

use highwater_sink_task::copy::CopyEvent;

use crate::state::TopicState;

impl TopicState {
    /// Marks a running snapshot as such. Releases up to 0.5.0 store only its offsets, and its lasting defect.
    pub(crate) fn upgrade(&mut self) {
        if self.snapshot_from.is_some() && !self.copy.is_reading() {
            let defect = self.copy.defect();
            self.apply(CopyEvent::SnapshotBegan);
            if let Some(defect) = defect {
                self.apply(CopyEvent::Damaged(defect));
            }
        }
    }
}
