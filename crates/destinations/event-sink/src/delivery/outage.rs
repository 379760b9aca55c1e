//! Freezes a task's reported progress during an outage of the receiver. No I/O.
//!
//! Records that the rules leave out need no request, so the offsets can advance while the receiver
//! accepts nothing. The status would then claim progress that the receiver has not confirmed,
//! which rule U7 in `internals/invariants.md` forbids.

use highwater_connector::{SinkOffsets, SinkProgress};

/// The time from a failed request until the receiver accepts or rejects any record.
#[derive(Default)]
pub(super) struct Outage(Option<HeldProgress>);

/// The progress at the start of an outage, and what has been withheld since.
struct HeldProgress {
    answered: u64,
    confirmed: SinkOffsets,
    /// The number of records that were left out since the start.
    left_out: usize,
}

/// The state of a task's requests.
pub(super) struct Requests {
    /// Whether a request waits for its retry.
    pub(super) is_failing: bool,
    /// The number of messages that were delivered or rejected so far.
    pub(super) answered: u64,
    /// The number of queued messages.
    pub(super) waiting: usize,
}

impl Outage {
    /// Notes a record that has no message, because the rules or the mode exclude it.
    pub(super) const fn note_left_out(&mut self) {
        if let Some(held) = &mut self.0 {
            held.left_out += 1;
        }
    }

    /// Returns the progress to report. `durable` has the offsets that could be committed.
    pub(super) fn progress(&mut self, durable: SinkOffsets, requests: &Requests) -> SinkProgress {
        let Requests { is_failing, answered, waiting } = *requests;
        // The outage ends when no request fails, or when the receiver has answered any.
        self.0.take_if(|held| !is_failing || held.answered != answered);

        let mut confirmed = durable;
        let mut unconfirmed = waiting;
        if let Some(held) = &self.0 {
            // No partition advances past its offset at the start, even if it has no failing request.
            for (partition, offset) in &mut confirmed {
                *offset = held.confirmed.get(partition).map_or(*offset, |it| *it.min(offset));
            }
            unconfirmed += held.left_out;
        } else if is_failing {
            self.0 = Some(HeldProgress { answered, confirmed: confirmed.clone(), left_out: 0 });
        }
        SinkProgress { confirmed, unconfirmed: Some(unconfirmed), ..SinkProgress::default() }
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;

    use super::*;

    /// Leaves a record out, and returns the confirmed offset and the number of unconfirmed records.
    fn leave_out(
        outage: &mut Outage,
        offset: i64,
        is_failing: bool,
        answered: u64,
    ) -> (i64, usize) {
        let partition = TopicPartition::new("shop", 0);
        outage.note_left_out();
        let requests = Requests { is_failing, answered, waiting: 1 };
        let progress = outage.progress([(partition.clone(), offset)].into(), &requests);
        (progress.confirmed[&partition], progress.unconfirmed.unwrap())
    }

    #[test]
    fn left_out_records_are_confirmed_only_once_the_receiver_answers() {
        let outage = &mut Outage::default();
        assert_eq!(leave_out(outage, 1, false, 0), (1, 1));
        assert_eq!(leave_out(outage, 2, true, 0), (2, 1));
        assert_eq!(leave_out(outage, 3, true, 0), (2, 2));
        assert_eq!(leave_out(outage, 4, true, 0), (2, 3));
        assert_eq!(leave_out(outage, 5, true, 1), (5, 1), "another key was delivered");
        assert_eq!(leave_out(outage, 6, true, 1), (5, 2));
        assert_eq!(leave_out(outage, 7, false, 1), (7, 1), "the failing partition was closed");
    }
}
