//! Leader epochs and their start offsets (Kafka's `leader-epoch-checkpoint`).
//!
//! A new epoch begins whenever records that a client saw may have been lost (rules L1, L2). This
//! happens after a truncation and after a failed fsync. It also happens after a crash, if the topic
//! makes records visible before they are synced.
//!
//! The last entry is the current epoch, even if it has no records.

/// The leader epochs of one partition, oldest first. Epochs and start offsets both increase
/// strictly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LeaderEpochs {
    entries: Vec<(i32, i64)>,
}

impl LeaderEpochs {
    /// Returns the epochs of a new partition: epoch 0 from offset 0.
    pub(crate) fn new() -> Self {
        Self { entries: vec![(0, 0)] }
    }

    /// Validates and wraps stored pairs of epoch and start offset.
    pub(crate) fn from_entries(entries: Vec<(i32, i64)>) -> Result<Self, String> {
        Self::parse(&Self { entries }.to_text())
    }

    /// Returns the leader epochs that start below offset `end`, each with its start offset. The
    /// oldest epoch is always included.
    pub(crate) fn below(&self, end: i64) -> Vec<(i32, i64)> {
        let (first, others) = match self.entries.split_first() {
            Some((first, others)) => (Some(*first), others),
            None => (None, [].as_slice()),
        };
        let others = others.iter().copied().filter(|(_, start)| *start < end);
        first.into_iter().chain(others).collect()
    }

    /// Returns the epochs that start below `end`, with their start offsets. The current epoch is
    /// always included, so that the next epoch is greater.
    pub(crate) fn up_to(&self, end: i64) -> Vec<(i32, i64)> {
        let mut epochs = self.entries.clone();
        epochs.retain(|(_, start)| *start < end);
        if epochs.last().is_none_or(|(epoch, _)| *epoch != self.current()) {
            epochs.push((self.current(), end));
        }
        epochs
    }

    /// Returns the current leader epoch.
    pub(crate) fn current(&self) -> i32 {
        self.entries.last().map_or(0, |(epoch, _)| *epoch)
    }

    /// Returns the leader epoch to report with the earliest offset in a ListOffsets response. This
    /// is the oldest known epoch, or -1 if that epoch starts after `log_start`.
    pub(crate) fn earliest(&self, log_start: i64) -> i32 {
        self.entries
            .first()
            .filter(|(_, start)| *start <= log_start)
            .map_or(-1, |(epoch, _)| *epoch)
    }

    /// Starts the next epoch at the log end offset `start`, and drops epochs that start at or after
    /// it.
    pub(crate) fn begin(&mut self, start: i64) {
        let next = self.current().saturating_add(1);
        self.entries.retain(|(_, began)| *began < start);
        self.entries.push((next, start));
    }

    /// Drops the epochs that ended at or below the new log start offset.
    pub(crate) fn truncate_from_start(&mut self, log_start: i64) {
        let ended = self.entries.partition_point(|(_, start)| *start <= log_start);
        self.entries.drain(..ended.saturating_sub(1));
        if let Some((_, start)) = self.entries.first_mut() {
            *start = (*start).max(log_start);
        }
    }

    /// Returns true if an epoch starts after `log_end`, which means that records were lost.
    pub(crate) fn starts_after(&self, log_end: i64) -> bool {
        self.entries.last().is_some_and(|(_, start)| *start > log_end)
    }

    /// Answers an OffsetForLeaderEpoch request as Kafka does.
    ///
    /// Returns the greatest known leader epoch at or below `epoch`, and the offset after its last
    /// record. Returns (-1, -1) if the epoch is unknown.
    pub(crate) fn end(&self, epoch: i32, log_end: i64) -> (i32, i64) {
        if epoch == -1 {
            // -1 is the undefined epoch, which has no end offset.
            return (-1, -1);
        }
        if epoch == self.current() {
            return (epoch, log_end);
        }
        // An epoch ends where the next higher one starts.
        let above = self.entries.partition_point(|(known, _)| *known <= epoch);
        let Some(&(_, end)) = self.entries.get(above) else { return (-1, -1) };
        match above.checked_sub(1).and_then(|floor| self.entries.get(floor)) {
            Some(&(floor, _)) => (floor, end),
            None => (epoch, end),
        }
    }

    /// Formats Kafka's checkpoint: the version, the entry count, then one `epoch start` line per
    /// entry.
    pub(crate) fn to_text(&self) -> String {
        let mut text = format!("0\n{}\n", self.entries.len());
        for (epoch, start) in &self.entries {
            text.push_str(&format!("{epoch} {start}\n"));
        }
        text
    }

    /// Parses the output of [`LeaderEpochs::to_text`]. The error describes the invalid content.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut lines = text.lines();
        if lines.next() != Some("0") {
            return Err("the first line is not version 0".to_owned());
        }

        let count: usize = lines
            .next()
            .and_then(|line| line.parse().ok())
            .ok_or("the second line is not an entry count")?;
        let entries: Vec<_> = lines
            .map(|line| {
                parse_entry(line).ok_or_else(|| format!("{line:?} is not an epoch and an offset"))
            })
            .collect::<Result<_, _>>()?;
        let rising = entries.windows(2).all(|pair| match pair {
            [(epoch, start), (next_epoch, next_start)] => epoch < next_epoch && start < next_start,
            _ => false,
        });
        if entries.len() != count || entries.is_empty() || !rising {
            return Err(format!("expected {count} ascending entries, found {entries:?}"));
        }
        Ok(Self { entries })
    }
}

fn parse_entry(line: &str) -> Option<(i32, i64)> {
    let (epoch, start) = line.split_once(' ')?;
    Some((epoch.parse().ok()?, start.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        LeaderEpochs { entries: entries.to_vec() }
    }

    #[test]
    fn epoch_without_records_is_replaced_by_the_next() {
        let mut epochs = LeaderEpochs::new();
        epochs.begin(0);
        epochs.begin(7);
        epochs.begin(7);
        assert_eq!(epochs, self::epochs(&[(1, 0), (3, 7)]));
    }

    #[test]
    fn an_epoch_ends_where_the_next_known_one_begins() {
        let epochs = epochs(&[(1, 0), (3, 7), (4, 20)]);
        assert_eq!(epochs.end(0, 30), (0, 0), "older than all that is known");
        assert_eq!(epochs.end(1, 30), (1, 7));
        assert_eq!(epochs.end(2, 30), (1, 7));
        assert_eq!(epochs.end(3, 30), (3, 20));
        assert_eq!(epochs.end(4, 30), (4, 30));
        assert_eq!(epochs.end(5, 30), (-1, -1));
    }

    #[test]
    fn up_to_includes_the_current_epoch_even_without_records() {
        let epochs = epochs(&[(1, 0), (3, 7), (4, 20)]);
        assert_eq!(epochs.up_to(30), [(1, 0), (3, 7), (4, 20)]);
        assert_eq!(epochs.up_to(20), [(1, 0), (3, 7), (4, 20)]);
        assert_eq!(epochs.up_to(9), [(1, 0), (3, 7), (4, 9)]);
        assert_eq!(epochs.up_to(7), [(1, 0), (4, 7)]);
        assert_eq!(LeaderEpochs::new().up_to(0), [(0, 0)]);
    }

    #[test]
    fn a_raised_log_start_keeps_the_epoch_it_falls_into() {
        let mut epochs = epochs(&[(1, 0), (3, 7), (4, 20)]);
        epochs.truncate_from_start(10);
        assert_eq!(epochs, self::epochs(&[(3, 10), (4, 20)]));
        assert_eq!(epochs.earliest(10), 3);
        assert_eq!(epochs.earliest(9), -1);
        epochs.truncate_from_start(50);
        assert_eq!(epochs, self::epochs(&[(4, 50)]));
    }

    #[test]
    fn checkpoint_round_trips_in_kafka_format() {
        let epochs = epochs(&[(1, 0), (3, 7)]);
        assert_eq!(epochs.to_text(), "0\n2\n1 0\n3 7\n");
        assert_eq!(LeaderEpochs::parse(&epochs.to_text()), Ok(epochs));
        for broken in ["", "1\n0\n", "0\n1\n", "0\n2\n1 0\n", "0\n2\n1 0\n1 5\n", "0\n1\nx 0\n"] {
            assert!(LeaderEpochs::parse(broken).is_err(), "{broken:?}");
        }
    }
}
