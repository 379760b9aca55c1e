//! Tracks, for each redo thread, the earliest redo that open transactions need. A restart must
//! resume reading there.

use std::collections::{BTreeMap, BTreeSet};

use crate::{RedoAddress, RedoPoint, RedoThread, Scn, TransactionKey};

/// The starting points of open transactions per thread, sorted so that the oldest is found quickly.
#[derive(Debug, Default)]
pub(super) struct OpenBounds {
    threads: BTreeMap<RedoThread, ThreadBounds>,
}

/// The first redo positions of the open transactions in one redo thread.
///
/// SCNs and redo addresses are tracked separately. Oracle may write redo to the log out of SCN
/// order, so the lowest SCN and the lowest address may belong to different transactions.
#[derive(Debug, Default)]
struct ThreadBounds {
    scns: BTreeSet<(Scn, TransactionKey)>,
    addresses: BTreeSet<(RedoAddress, TransactionKey)>,
}

impl OpenBounds {
    /// Records that a transaction is open from `point` on.
    pub(super) fn insert(&mut self, key: TransactionKey, point: &RedoPoint) {
        let thread = self.threads.entry(point.thread).or_default();
        thread.scns.insert((point.scn, key));
        thread.addresses.extend(point.address.map(|address| (address, key)));
    }

    /// Removes a transaction's starting point, which `insert` added.
    pub(super) fn remove(&mut self, key: TransactionKey, point: &RedoPoint) {
        if let Some(thread) = self.threads.get_mut(&point.thread) {
            thread.scns.remove(&(point.scn, key));
            if let Some(address) = point.address {
                thread.addresses.remove(&(address, key));
            }
        }
    }

    /// Returns, for each redo thread, the lowest SCN and redo address that open transactions still
    /// need. The address is `None` if the starting point of any open transaction in that thread has
    /// no address.
    pub(super) fn oldest(&self) -> impl Iterator<Item = RedoPoint> + '_ {
        self.threads.iter().filter_map(|(&thread, bounds)| {
            let &(scn, _) = bounds.scns.first()?;
            let have_all = bounds.scns.len() == bounds.addresses.len();
            let lowest = bounds.addresses.first().map(|&(address, _)| address);
            Some(RedoPoint { thread, scn, address: lowest.filter(|_| have_all) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(thread: u32, scn: u64, block: Option<u64>) -> RedoPoint {
        let address = block.map(|block| RedoAddress { sequence: 7, block, byte: 16, ssn: 0 });
        RedoPoint { thread: RedoThread(thread), scn: Scn(scn), address }
    }

    fn key(sequence: u32) -> TransactionKey {
        format!("5.1.{sequence}").parse().unwrap()
    }

    #[test]
    fn each_thread_has_its_own_oldest() {
        let mut bounds = OpenBounds::default();
        bounds.insert(key(1), &point(1, 30, Some(300)));
        bounds.insert(key(2), &point(2, 20, Some(900)));
        bounds.insert(key(3), &point(1, 40, Some(400)));
        let oldest: Vec<RedoPoint> = bounds.oldest().collect();
        assert_eq!(oldest, [point(1, 30, Some(300)), point(2, 20, Some(900))]);
        bounds.remove(key(1), &point(1, 30, Some(300)));
        bounds.remove(key(2), &point(2, 20, Some(900)));
        assert_eq!(bounds.oldest().collect::<Vec<_>>(), [point(1, 40, Some(400))]);
    }

    #[test]
    fn a_late_strand_lowers_the_scn_and_not_the_address() {
        let mut bounds = OpenBounds::default();
        bounds.insert(key(1), &point(1, 30, Some(300)));
        bounds.insert(key(2), &point(1, 10, Some(800)));
        assert_eq!(bounds.oldest().collect::<Vec<_>>(), [point(1, 10, Some(300))]);
    }

    #[test]
    fn work_without_an_address_makes_the_bound_scn_only() {
        let mut bounds = OpenBounds::default();
        bounds.insert(key(1), &point(1, 30, Some(300)));
        bounds.insert(key(2), &point(1, 50, None));
        assert_eq!(bounds.oldest().collect::<Vec<_>>(), [point(1, 30, None)]);
    }
}
