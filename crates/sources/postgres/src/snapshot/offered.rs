//! Decides when the snapshot may continue past the tables that it has offered to the sinks. No I/O.

use std::collections::VecDeque;

use tokio::sync::oneshot;

/// The offered tables whose outcomes have not been collected, oldest first.
pub(super) struct OfferedTables<T>(VecDeque<(T, oneshot::Receiver<bool>)>);

impl<T> OfferedTables<T> {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    /// Adds a table. It must be read through the trail unless true is sent on the returned sender.
    pub(super) fn push(&mut self, table: T) -> oneshot::Sender<bool> {
        let (is_copied, outcome) = oneshot::channel();
        self.0.push_back((table, outcome));
        is_copied
    }

    /// Waits until at most `open` tables remain, and returns those that must be read through the trail.
    ///
    /// If there is such a table, it waits for all others too. The table's readers would otherwise
    /// hold their connections and locks during another table's copy.
    pub(super) async fn settle(&mut self, open: usize) -> Vec<T> {
        let mut declined = Vec::new();
        while (self.0.len() > open || !declined.is_empty())
            && let Some((table, outcome)) = self.0.pop_front()
        {
            if outcome.await != Ok(true) {
                declined.push(table);
            }
        }
        declined
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn the_snapshot_is_at_most_one_table_ahead_of_the_sinks() {
        let mut offered = OfferedTables::new();
        let first = offered.push("first");
        assert_eq!(offered.settle(1).now_or_never(), Some(vec![]));

        let _second = offered.push("second");
        let mut settled = pin!(offered.settle(1));
        assert_eq!(settled.as_mut().now_or_never(), None);

        first.send(true).unwrap();
        assert_eq!(settled.now_or_never(), Some(vec![]));
    }

    #[test]
    fn a_declined_table_takes_the_trail_only_when_no_offer_is_open() {
        for (is_copied, expected) in [(true, vec!["first"]), (false, vec!["first", "second"])] {
            let mut offered = OfferedTables::new();
            drop(offered.push("first"));
            let second = offered.push("second");

            let mut settled = pin!(offered.settle(1));
            assert_eq!(settled.as_mut().now_or_never(), None);

            second.send(is_copied).unwrap();
            assert_eq!(settled.now_or_never(), Some(expected));
        }
    }
}
