//! Handles barrier requests, with which a caller waits until a source task has written all changes
//! committed so far to the log.

use highwater_connector::ConnectorError;

use super::poll_loop::RunningSource;
use crate::status::BarrierEnd;

/// The progress of a source task towards a barrier: the point at which all changes committed before
/// a request are in the log.
///
/// `request` is the sequence number of the newest request that the barrier completes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum BarrierPhase {
    #[default]
    None,
    /// The source has not yet returned all changes that were committed before the barrier request.
    Reading { request: u64 },
    /// All changes committed before the barrier request have been sent to the log. `stores` is the
    /// number of offsets that had been stored at that time.
    Sent { request: u64, stores: u64 },
}

impl RunningSource {
    /// Advances a pending barrier request, which waits until the source's committed changes are in
    /// the log. Call this method only after all items of a poll have been sent.
    pub(super) async fn advance_barrier(&mut self) -> Result<(), ConnectorError> {
        if let BarrierPhase::Reading { request } = self.barrier
            && self.task.has_passed_barrier()
        {
            self.barrier = BarrierPhase::Sent { request, stores: self.writer.lock().await.stores };
        }
        if let BarrierPhase::Sent { request, stores } = self.barrier {
            self.end_barrier(request, stores).await?;
        }

        if self.barrier == BarrierPhase::None {
            let barriers = self.status.borrow().barriers.clone();
            // Record the start time before the source gets the request, because the barrier covers only
            // the changes that were committed before that time.
            match barriers.unanswered().inspect(|_| barriers.begin()) {
                Some(request) if self.task.request_barrier() => {
                    self.barrier = BarrierPhase::Reading { request };
                }
                Some(request) => barriers.answer(request, BarrierEnd::Unsupported),
                None => {}
            }
        }
        Ok(())
    }

    async fn end_barrier(&mut self, request: u64, stores: u64) -> Result<(), ConnectorError> {
        let mut writer = self.writer.lock().await;
        // A log transaction must not be cut short inside a source transaction. Its own end commits
        // the barrier's records.
        let position = match self.in_transaction && writer.has_open_transaction() {
            // No commit has happened since the barrier's records were sent, so keep waiting.
            true if writer.stores == stores => return Ok(()),
            true => None,
            false => {
                writer.settle().await?;
                writer.store().await?
            }
        };
        let trail_end = writer.trail_end();
        drop(writer);
        self.confirm(position).await?;
        // A caller that reads the status next must find it as current as the answer.
        self.report().await;
        let status = self.status.borrow();
        let stale_tables = status.stale_tables.clone();
        status.barriers.answer(request, BarrierEnd::Passed { trail_end, stale_tables });
        self.barrier = BarrierPhase::None;
        Ok(())
    }
}
