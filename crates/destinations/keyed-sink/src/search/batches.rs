//! Divides writes among requests, and narrows a failed request down to the documents at fault. No I/O.

use super::ERRORS;
use crate::Result;
use crate::keyed::{Rejection, Space, Write};

/// Stays below 10 MiB, the limit of the smallest instances of Amazon's OpenSearch service.
const BATCH_BYTES: usize = 8 << 20;

/// A server can close the connection on a request over its limit, which would look like an outage.
const MAX_DOCUMENT_BYTES: usize = 64 << 20;

/// The requests that remain to be sent. Each is a list of positions among writes with distinct ids, so
/// their order does not matter.
#[derive(Debug, Default)]
pub struct Batches {
    waiting: Vec<Vec<usize>>,
    rejections: Vec<Rejection>,
}

impl Batches {
    /// Groups writes, each given as its position and its size in bytes.
    pub fn new(writes: impl IntoIterator<Item = (usize, usize)>) -> Self {
        let mut batches = Self::default();
        let mut room = 0;
        for (position, bytes) in writes {
            if bytes > MAX_DOCUMENT_BYTES {
                batches.reject(position, "the document is larger than 64 MiB".to_owned());
            } else if let Some(batch) = batches.waiting.last_mut()
                && bytes <= room
            {
                batch.push(position);
                room -= bytes;
            } else {
                batches.waiting.push(vec![position]);
                room = BATCH_BYTES.saturating_sub(bytes);
            }
        }
        batches
    }

    /// Takes the next batch.
    pub fn pop(&mut self) -> Option<Vec<usize>> {
        self.waiting.pop()
    }

    /// Has writes sent again.
    pub fn retry(&mut self, batch: Vec<usize>) {
        self.waiting.push(batch);
    }

    /// Gives up on one write.
    pub fn reject(&mut self, position: usize, reason: String) {
        self.rejections.push(Rejection::new(position, reason));
    }

    /// Leaves one write, which may be good, to a later retry.
    pub fn postpone(&mut self, position: usize, reason: String) {
        self.rejections.push(Rejection::postponed(position, reason));
    }

    /// Handles a batch that was rejected as a whole: its halves are sent again, or its only write is
    /// rejected.
    pub fn split(&mut self, mut batch: Vec<usize>, reason: &str) {
        if let [position] = batch[..] {
            return self.reject(position, reason.to_owned());
        }
        self.waiting.push(batch.split_off(batch.len() / 2));
        self.waiting.push(batch);
    }

    /// Returns the rejected writes, in their order.
    pub fn into_rejections(mut self) -> Vec<Rejection> {
        self.rejections.sort_by_key(|rejection| rejection.index);
        self.rejections
    }
}

/// Returns the rejections of some writes, or an error if they show that a replacement cannot be filled. In an
/// index that serves readers, postponed writes hold up nothing else, whatever their number.
///
/// # Errors
/// If writes to a replacement are postponed and none was accepted. The sink must not publish it without them.
pub fn unless_outage(
    space: Space,
    writes: &[Write],
    rejections: Vec<Rejection>,
) -> Result<Vec<Rejection>> {
    let documents = writes.iter().filter(|(_, document)| document.is_some()).count();
    if space != Space::Rows
        && rejections.len() == documents
        && let Some(first) = rejections.iter().find(|it| it.is_postponed)
    {
        return Err(ERRORS.interrupted(format!("the index accepts no document: {}", first.reason)));
    }
    Ok(rejections)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_replacement_that_accepts_nothing_holds_up_the_destination() {
        for (space, documents, postponed, is_outage) in [
            (Space::Rows, 1, 1, false),
            (Space::Rows, 500, 499, false),
            (Space::Rows, 500, 500, false),
            (Space::Replacement, 2, 1, false),
            (Space::Replacement, 1, 1, true),
        ] {
            let writes = vec![(String::new(), Some(String::new())); documents];
            let failed = (0..postponed).map(|at| Rejection::postponed(at, String::new())).collect();
            assert_eq!(unless_outage(space, &writes, failed).is_err(), is_outage);
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(200))]

        #[test]
        fn each_write_is_either_sent_once_or_rejected(
            writes in prop::collection::vec((1..BATCH_BYTES * 3 / 2, prop::bool::weighted(0.2)), 0..40)
        ) {
            let mut batches = Batches::new(writes.iter().map(|(bytes, _)| *bytes).enumerate());
            let mut accepted = Vec::new();
            while let Some(batch) = batches.pop() {
                let bytes: usize = batch.iter().map(|at| writes[*at].0).sum();
                prop_assert!(bytes <= BATCH_BYTES || batch.len() == 1);
                if batch.iter().any(|at| writes[*at].1) {
                    batches.split(batch, "bad");
                } else {
                    accepted.extend(batch);
                }
            }

            accepted.sort_unstable();
            let rejected: Vec<_> = batches.into_rejections().iter().map(|it| it.index).collect();
            let (bad, good): (Vec<_>, Vec<_>) = (0..writes.len()).partition(|at| writes[*at].1);
            prop_assert_eq!((accepted, rejected), (good, bad));
        }
    }
}
