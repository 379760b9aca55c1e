//! Tracks transactional batches that are waiting for the coordinator to confirm their transaction
//! (KIP-890).
//!
//! If such a batch is rejected, the producer retries it. Meanwhile no batch with a higher sequence
//! number may be appended, because the retry would then fail as out of order.

use std::collections::HashMap;

use super::state::Sequenced;
use crate::LogError;

/// Maximum number of producers with a batch that awaits verification. The limit is needed because
/// clients can send arbitrary producer ids. An untracked producer may start at any sequence number.
const MAX_PENDING_PRODUCERS: usize = 1_000;

/// The lowest sequence number among one producer's batches that await transaction verification.
#[derive(Clone, Copy, Debug)]
struct PendingSequence {
    epoch: i16,
    sequence: i32,
    since_ms: i64,
}

/// The lowest sequence number that each producer has sent since its last appended batch or marker.
#[derive(Clone, Default, Debug)]
pub(crate) struct PendingVerifications(HashMap<i64, PendingSequence>);

impl PendingVerifications {
    /// Records that a producer's batch awaits transaction verification. A newer producer epoch
    /// replaces the producer's entry, and an older epoch is ignored.
    pub(crate) fn note(&mut self, producer_id: i64, epoch: i16, sequence: i32, now_ms: i64) {
        if self.0.len() >= MAX_PENDING_PRODUCERS && !self.0.contains_key(&producer_id) {
            self.0.clear();
        }
        let entry = PendingSequence { epoch, sequence, since_ms: now_ms };
        let known = self.0.entry(producer_id).or_insert(entry);
        if epoch > known.epoch {
            (known.epoch, known.sequence) = (epoch, sequence);
        } else if epoch == known.epoch {
            known.sequence = known.sequence.min(sequence);
        }
    }

    /// Rejects a batch if the same producer has a batch with a lower sequence number that still
    /// awaits transaction verification.
    pub(crate) fn check(&self, batch: &Sequenced) -> Result<(), LogError> {
        let Sequenced { producer_id, first: found, .. } = *batch;
        match self.0.get(&producer_id) {
            Some(PendingSequence { sequence: expected, .. }) if found > *expected => {
                Err(LogError::OutOfOrderSequence { producer_id, expected: *expected, found })
            }
            _ => Ok(()),
        }
    }

    /// Clears a producer's entry after one of its transactional batches or markers is appended.
    pub(crate) fn forget(&mut self, producer_id: i64) {
        self.0.remove(&producer_id);
    }

    /// Removes entries that are at least `after_ms` old.
    pub(crate) fn expire(&mut self, now_ms: i64, after_ms: i64) {
        self.0.retain(|_, lowest| now_ms.saturating_sub(lowest.since_ms) < after_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer_id: i64, first: i32) -> Sequenced {
        Sequenced {
            producer_id,
            epoch: 0,
            first,
            last: first,
            base_offset: 0,
            last_offset: 0,
            timestamp: 0,
            is_transactional: true,
        }
    }

    #[test]
    fn batch_cannot_overtake_a_lower_pending_sequence() {
        let mut verifications = PendingVerifications::default();
        verifications.note(7, 0, 4, 0);
        verifications.note(7, 0, 2, 0);
        verifications.note(7, 0, 6, 0);
        assert!(matches!(
            verifications.check(&batch(7, 4)),
            Err(LogError::OutOfOrderSequence { producer_id: 7, expected: 2, found: 4 })
        ));
        verifications.check(&batch(7, 2)).unwrap();
        verifications.check(&batch(8, 4)).unwrap();
        verifications.forget(7);
        verifications.check(&batch(7, 4)).unwrap();
    }

    #[test]
    fn newer_epoch_resets_the_pending_sequence() {
        let mut verifications = PendingVerifications::default();
        verifications.note(7, 1, 2, 0);
        verifications.note(7, 2, 5, 0);
        verifications.note(7, 1, 0, 0);
        verifications.check(&batch(7, 5)).unwrap();
        assert!(matches!(
            verifications.check(&batch(7, 6)),
            Err(LogError::OutOfOrderSequence { .. })
        ));
    }

    #[test]
    fn pending_verifications_are_bounded_and_expire() {
        let mut verifications = PendingVerifications::default();
        let most = i64::try_from(MAX_PENDING_PRODUCERS).unwrap();
        (0..most).for_each(|id| verifications.note(id, 0, 0, id));
        verifications.note(0, 0, 0, 0);
        assert_eq!(verifications.0.len(), MAX_PENDING_PRODUCERS, "it is known");
        verifications.expire(most, 2);
        assert_eq!(verifications.0.len(), 1);
        (0..=most).for_each(|id| verifications.note(id, 0, 0, 0));
        assert!(verifications.0.len() <= MAX_PENDING_PRODUCERS);
    }
}
