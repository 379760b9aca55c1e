//! The list of released transactions, which were discarded while open.

use crate::TransactionKey;

/// The released transactions: those that the connector discarded as orphaned or too old, oldest
/// first. They are remembered because a later COMMIT would publish only part of such a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Released(Vec<TransactionKey>);

impl Released {
    /// Maximum number of transactions kept, because the list is stored in every offset. The oldest
    /// is evicted first. Its discard was reported, but its COMMIT would no longer stop the task.
    pub const LIMIT: usize = 256;

    /// Adds a transaction.
    pub fn add(&mut self, key: TransactionKey) {
        if self.contains(key) {
            return;
        }
        if self.0.len() == Self::LIMIT {
            // `rule!` evaluates the left of `=>`. Only mutation tests use the right.
            self.0.remove(rule!("ledger.oldest", 0 => Self::LIMIT - 1));
        }
        self.0.push(key);
    }

    /// Returns true if the transaction was discarded as orphaned or too old.
    pub fn contains(&self, key: TransactionKey) -> bool {
        self.0.contains(&key)
    }

    /// Returns the discarded transactions, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = TransactionKey> + '_ {
        self.0.iter().copied()
    }

    /// Returns true if no transaction is listed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<TransactionKey> for Released {
    fn from_iter<T: IntoIterator<Item = TransactionKey>>(keys: T) -> Self {
        let mut released = Self::default();
        keys.into_iter().for_each(|key| released.add(key));
        released
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Xid;

    fn key(sequence: u32) -> TransactionKey {
        TransactionKey { container: 3, xid: Xid { usn: 1, slot: 2, sequence } }
    }

    #[test]
    fn oldest_released_transaction_is_evicted_first() {
        let released: Released = (0..258).map(key).collect();
        assert_eq!(released.iter().count(), 256);
        assert!(!released.contains(key(1)) && released.contains(key(2)));
        assert_eq!(released.iter().last(), Some(key(257)));
    }

    #[test]
    fn a_transaction_is_kept_once() {
        let released: Released = [key(1), key(2), key(1)].into_iter().collect();
        assert_eq!(released.iter().collect::<Vec<_>>(), [key(1), key(2)]);
    }
}
