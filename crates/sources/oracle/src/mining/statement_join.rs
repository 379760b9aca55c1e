//! Joins statements that LogMiner returns in several rows.

use std::collections::{HashMap, VecDeque};

use crate::{RedoAddress, RedoPoint, RedoRow, RedoThread, TransactionKey};

/// Identifies the LogMiner rows that together contain one long SQL statement. Rows of other
/// statements may appear between them.
type StatementKey = (RedoThread, TransactionKey, Option<RedoAddress>);

const fn statement_key(row: &RedoRow) -> StatementKey {
    (row.at.thread, row.transaction, row.at.address)
}

/// A complete or partial statement waiting to be returned.
#[derive(Clone, PartialEq, Eq, Debug)]
struct QueuedStatement {
    row: RedoRow,
    is_whole: bool,
}

/// Joins SQL statements of more than 4,000 characters, which LogMiner splits into several rows
/// (`CSF`).
///
/// Statements are returned in the order of their first piece, so later rows wait for an unfinished
/// statement. All fields except the SQL come from the first piece.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StatementJoin {
    waiting: VecDeque<QueuedStatement>,
    /// The index of the statement at the front of the queue. Statements are numbered in order of
    /// arrival.
    first: u64,
    /// The arrival index of each SQL statement whose last piece has not been read yet.
    unfinished: HashMap<StatementKey, u64>,
    bytes: usize,
}

impl StatementJoin {
    /// Adds the next row from LogMiner.
    pub(crate) fn push(&mut self, mut row: RedoRow) {
        let has_more_pieces =
            rule!("statement.join", std::mem::take(&mut row.is_continued) => false);
        match self.unfinished.get(&statement_key(&row)).copied() {
            Some(number) => self.append(number, row, has_more_pieces),
            None => self.begin(row, has_more_pieces),
        }
    }

    /// Returns the row immediately if its SQL is complete and no earlier row is waiting. Otherwise
    /// queues the row and returns `None`.
    pub(crate) fn pass(&mut self, row: RedoRow) -> Option<RedoRow> {
        if self.waiting.is_empty() && !row.is_continued {
            return Some(row);
        }
        self.push(row);
        None
    }

    fn begin(&mut self, row: RedoRow, has_more_pieces: bool) {
        if has_more_pieces {
            self.unfinished.insert(statement_key(&row), self.first + self.waiting.len() as u64);
        }
        self.bytes += row.bytes();
        self.waiting.push_back(QueuedStatement { row, is_whole: !has_more_pieces });
    }

    fn append(&mut self, number: u64, piece: RedoRow, has_more_pieces: bool) {
        let index = usize::try_from(number - self.first).unwrap_or(usize::MAX);
        let Some(statement) = self.waiting.get_mut(index) else { return };
        let text = statement.row.sql_redo.get_or_insert_default();
        let more = piece.sql_redo.as_deref().unwrap_or_default();
        text.push_str(more);
        self.bytes += more.len();
        if !has_more_pieces {
            statement.is_whole = true;
            self.unfinished.remove(&statement_key(&piece));
        }
    }

    /// Returns true if a row continues an unfinished statement.
    pub(crate) fn awaits(&self, row: &RedoRow) -> bool {
        self.unfinished.contains_key(&statement_key(row))
    }

    /// Removes and returns the next row, unless its statement is unfinished.
    pub(crate) fn pop(&mut self) -> Option<RedoRow> {
        self.waiting.front().filter(|front| front.is_whole)?;
        let front = self.waiting.pop_front()?;
        self.first += 1;
        self.bytes = self.bytes.saturating_sub(front.row.bytes());
        Some(front.row)
    }

    /// Returns the position of the unfinished statement at the front of the queue, which blocks all
    /// later rows.
    pub(crate) fn unfinished(&self) -> Option<&RedoPoint> {
        self.waiting.front().filter(|front| !front.is_whole).map(|front| &front.row.at)
    }

    /// Returns the memory used by waiting rows, in bytes.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mining::fake::{row, transaction};
    use crate::model::row::Operation;
    use proptest::prelude::*;

    fn piece(block: u64, text: &str, is_continued: bool) -> RedoRow {
        let row = row(1, block, block, Operation::Insert, transaction(1));
        RedoRow { sql_redo: Some(text.to_owned()), is_continued, ..row }
    }

    fn taken(join: &mut StatementJoin) -> Vec<String> {
        std::iter::from_fn(|| join.pop()).map(|row| row.sql_redo.unwrap()).collect()
    }

    #[test]
    fn pieces_are_joined_and_later_rows_wait() {
        let mut join = StatementJoin::default();
        join.push(piece(1, "a", true));
        join.push(piece(2, "x", false));
        assert!(taken(&mut join).is_empty());
        assert_eq!(join.unfinished().unwrap().scn.0, 1);
        join.push(piece(1, "b", true));
        join.push(piece(1, "c", false));
        assert_eq!(taken(&mut join), ["abc", "x"]);
        assert_eq!((join.unfinished(), join.bytes()), (None, 0));
    }

    #[test]
    fn rows_with_one_address_are_separate_unless_continued() {
        let mut join = StatementJoin::default();
        for text in ["a", "b"] {
            join.push(piece(1, text, false));
        }
        assert_eq!(taken(&mut join), ["a", "b"]);
    }

    #[test]
    fn threads_and_transactions_have_chains_of_their_own() {
        let mut join = StatementJoin::default();
        join.push(piece(1, "a", true));
        let mut other = piece(1, "x", true);
        other.at.thread = RedoThread(2);
        join.push(other.clone());
        join.push(RedoRow {
            transaction: transaction(2),
            is_continued: false,
            ..piece(1, "y", false)
        });
        join.push(RedoRow { is_continued: false, ..other });
        join.push(piece(1, "b", false));
        assert_eq!(taken(&mut join), ["ab", "xx", "y"]);
    }

    #[test]
    fn a_piece_without_text_adds_nothing() {
        let mut join = StatementJoin::default();
        join.push(RedoRow { sql_redo: None, ..piece(1, "", true) });
        join.push(piece(1, "b", true));
        join.push(RedoRow { sql_redo: None, ..piece(1, "", false) });
        assert_eq!(taken(&mut join), ["b"]);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        /// Checks that statements of 1 to 4 randomly interleaved pieces are returned whole, in the
        /// order of their first pieces.
        #[test]
        fn statements_come_whole_and_in_the_order_of_their_first_pieces(
            counts in prop::collection::vec(1_usize..5, 1..12),
            picks in prop::collection::vec(any::<prop::sample::Index>(), 60),
        ) {
            let mut left = counts.clone();
            let mut begun: Vec<usize> = Vec::new();
            let (mut join, mut got) = (StatementJoin::default(), Vec::new());
            for pick in picks {
                let open: Vec<usize> = (0..left.len()).filter(|it| left[*it] > 0).collect();
                let Some(number) = open.get(pick.index(open.len().max(1))).copied() else { break };
                if left[number] == counts[number] {
                    begun.push(number);
                }
                left[number] -= 1;
                join.push(piece(number as u64, &format!("{number};"), left[number] > 0));
                got.extend(taken(&mut join));
            }
            let whole: Vec<String> = begun.iter().take_while(|it| left[**it] == 0)
                .map(|it| format!("{it};").repeat(counts[*it])).collect();
            prop_assert_eq!(got, whole);
        }
    }
}
