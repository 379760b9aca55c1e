//! Heartbeats, which advance the position while no changes are delivered.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::ChangeStream;
use crate::delivery::{Heartbeat, HeartbeatReason};
use crate::engine::Stopped;
use crate::engine::output::RecordOutput;

/// Interval at which an idle engine reports its current position to the worker, so that the stored
/// offset advances without records (rule P1).
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

impl<O: RecordOutput> ChangeStream<O> {
    pub(in crate::engine) fn send_heartbeats(&mut self) -> Result<(), Stopped> {
        self.advance_position()?;
        if self.delivery.is_debezium_heartbeat_due() {
            let position = self.safe_position();
            self.outbox.records.extend(self.delivery.debezium_heartbeat(position, now_ms()));
        }
        Ok(())
    }

    fn advance_position(&mut self) -> Result<(), Stopped> {
        if !self.outbox.records.is_empty() {
            self.outbox.last_output_at = Instant::now();
            return Ok(());
        }
        let quiet = self.outbox.last_output_at.elapsed();
        match self.settings.heartbeat_interval {
            Some(interval) if quiet >= interval => self.emit_heartbeat(HeartbeatReason::Quiet),
            None if quiet >= IDLE_INTERVAL => {
                let position = self.safe_position();
                self.outbox.last_output_at = Instant::now();
                self.outbox.outlet.idle(position)?;
            }
            _ => {}
        }
        Ok(())
    }

    pub(in crate::engine) fn emit_heartbeat(&mut self, reason: HeartbeatReason) {
        let position = self.safe_position();
        let heartbeat = Heartbeat {
            reason,
            resume: self.progress.resume_scn(),
            mined_to: Some(self.miner.cursor().scn),
        };
        self.outbox.records.push(self.delivery.heartbeat(&heartbeat, position, now_ms()));
        self.outbox.last_output_at = Instant::now();
    }
}

/// Returns the current time in milliseconds since 1970.
pub(in crate::engine) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
