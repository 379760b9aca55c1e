//! The evidence by which a restart recognises that the server's WAL was rewritten. No I/O.
//!
//! A disk that is rolled back keeps the system id, the timeline and the slot, and new transactions
//! then reuse the LSNs of lost ones. A crash also moves the slot back, but it leaves the WAL as it
//! was. So the server is asked for the last transactions again, and must send the same ones.

use super::lsn::Lsn;

/// The last transaction with rows that the server has sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Witness {
    /// The time at which the server's process started. Without a restart, the WAL cannot change.
    pub(crate) server_start: i64,
    /// The transaction's commit LSN. Without a transaction, the position at which streaming began.
    pub(crate) lsn: Lsn,
    /// The transaction's commit time.
    pub(crate) time: Option<i64>,
}

impl Witness {
    /// Returns the offset's text. It names the offset's `lsn`, so that an operator's move, or a
    /// release that only copies the field, makes it void.
    pub(super) fn write(self, position: Lsn) -> Option<String> {
        let Self { server_start, lsn, time } = self;
        let time = time.map(|time| time.to_string()).unwrap_or_default();
        (lsn < position).then(|| format!("{position}:{server_start}:{lsn}:{time}"))
    }

    pub(super) fn read(text: &str, position: Lsn) -> Option<Self> {
        let [written_for, server_start, lsn, time] = text.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        let time = if time.is_empty() { None } else { Some(time.parse().ok()?) };
        let witness =
            Self { server_start: server_start.parse().ok()?, lsn: lsn.parse().ok()?, time };
        (written_for.parse() == Ok(position)).then_some(witness)
    }
}

/// Compares the transactions that the server sends again with a [`Witness`].
#[derive(Debug)]
pub(crate) struct Comparison {
    /// The position from which the server must send.
    pub(crate) from: Lsn,
    until: Lsn,
    /// The commit LSN and time of the one transaction that is still due.
    expected: Option<(Lsn, i64)>,
}

impl Comparison {
    /// Returns `None` if the WAL before the stored position `until` cannot have changed: the server
    /// has not restarted, or its slot remembers that the position was `confirmed`.
    pub(crate) fn new(
        witness: Witness,
        server_start: i64,
        confirmed: Lsn,
        until: Lsn,
    ) -> Option<Self> {
        let from = witness.lsn.max(confirmed);
        // The server sends the witness again only if the slot has not been confirmed past it.
        let expected = witness.time.filter(|_| witness.lsn >= confirmed);
        let expected = expected.map(|time| (witness.lsn, time));
        (witness.server_start != server_start && from < until).then_some(Self {
            from,
            until,
            expected,
        })
    }

    /// Takes a transaction with rows. Returns false if it is not the expected one.
    pub(crate) fn accepts(&mut self, commit_lsn: Lsn, time: i64) -> bool {
        self.expected.take() == Some((commit_lsn, time))
    }

    /// Takes a position before which the server has sent everything. At the end of the comparison,
    /// returns whether the WAL is unchanged.
    pub(crate) fn result_at(&self, reached: Lsn) -> Option<bool> {
        (reached >= self.until).then_some(self.expected.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITNESS: Witness = Witness { server_start: 1, lsn: Lsn(50), time: Some(7) };

    fn is_unchanged(witness: Witness, confirmed: u64, sent: &[(u64, i64)]) -> bool {
        let mut comparison = Comparison::new(witness, 2, Lsn(confirmed), Lsn(90)).unwrap();
        assert_eq!(comparison.result_at(Lsn(89)), None);
        sent.iter().all(|(lsn, time)| comparison.accepts(Lsn(*lsn), *time))
            && comparison.result_at(Lsn(90)) == Some(true)
    }

    #[test]
    fn only_the_same_transactions_prove_the_history() {
        assert!(is_unchanged(WITNESS, 10, &[(50, 7)]));
        assert!(is_unchanged(WITNESS, 60, &[]));
        assert!(is_unchanged(Witness { time: None, ..WITNESS }, 10, &[]));
        for sent in [&[][..], &[(50, 8)], &[(51, 7)], &[(50, 7), (70, 9)]] {
            assert!(!is_unchanged(WITNESS, 10, sent), "{sent:?}");
        }
        assert!(!is_unchanged(WITNESS, 60, &[(70, 9)]));
    }

    #[test]
    fn nothing_is_compared_without_a_restart_or_with_a_current_slot() {
        assert!(Comparison::new(WITNESS, 1, Lsn(10), Lsn(90)).is_none());
        assert!(Comparison::new(WITNESS, 2, Lsn(90), Lsn(90)).is_none());
    }

    #[test]
    fn a_moved_offset_has_no_witness() {
        for witness in [WITNESS, Witness { time: None, ..WITNESS }] {
            let text = witness.write(Lsn(90)).unwrap();
            assert_eq!(Witness::read(&text, Lsn(90)), Some(witness));
            assert_eq!(Witness::read(&text, Lsn(91)), None);
        }
        assert_eq!(WITNESS.write(Lsn(50)), None);
    }
}
