//! The age limit for open transactions.

use std::time::{Duration, Instant};

use super::entry::Entry;
use crate::{Code, OracleError, TransactionKey};

/// Policy for a transaction that exceeds the age limit (`cdc.transaction.max.age.action`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AgeAction {
    /// The task stops.
    Fail,
    /// The transaction is discarded and reported as an event. A later COMMIT of it stops the task.
    Discard,
}

/// The maximum age of an open transaction, counted from when it was first seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AgeLimit {
    /// `cdc.transaction.max.age.ms`; `None` for no limit.
    pub max: Option<Duration>,
    /// The action to take on a transaction that has been open for longer than `max`.
    pub action: AgeAction,
}

impl AgeLimit {
    /// Returns the open transactions that exceed the age limit and must be discarded, oldest first.
    ///
    /// # Errors
    /// Fails with CDC-4004 if a transaction is too old and the action is to fail.
    pub fn check<'a>(
        &self,
        entries: impl IntoIterator<Item = &'a Entry>,
        now: Instant,
    ) -> Result<Vec<TransactionKey>, OracleError> {
        let Some(max) = self.max else { return Ok(Vec::new()) };
        let too_old =
            entries.into_iter().filter(|entry| rule!("age.limit", entry.age(now) > max => false));
        let mut too_old: Vec<&Entry> = too_old.collect();
        too_old.sort_by_key(|entry| (entry.opened(), entry.key()));
        match (self.action, too_old.first()) {
            (AgeAction::Fail, Some(oldest)) => Err(too_old_error(oldest, too_old.len(), max, now)),
            _ => Ok(too_old.into_iter().map(Entry::key).collect()),
        }
    }
}

fn too_old_error(oldest: &Entry, count: usize, max: Duration, now: Instant) -> OracleError {
    let age = oldest.age(now).as_millis();
    let max = max.as_millis();
    OracleError::new(
        Code::TransactionTooOld,
        format!(
            "transaction {} has been open for {age} ms and is the oldest of {count} that exceed \
             cdc.transaction.max.age.ms = {max}",
            oldest.summary()
        ),
        "end the transaction in the database, raise cdc.transaction.max.age.ms, or set \
         cdc.transaction.max.age.action to discard",
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::buffer_model::{Held, buffer, change, key};
    use super::*;
    use crate::Verb;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns a buffer with transactions 1, 2 and 3, opened one second apart.
    fn three(begun: Instant) -> Held {
        let mut held = buffer(u64::MAX, 0);
        for number in [2u8, 1, 3] {
            let row = change(u64::from(number), Verb::Insert, "AAAR3qAAEAAAACXAA1");
            held.buffer.add(key(number), row, begun + u32::from(number) * SECOND).unwrap();
        }
        held
    }

    #[test]
    fn transactions_above_the_limit_are_discarded_oldest_first() {
        let begun = Instant::now();
        let held = three(begun);
        let limit = AgeLimit { max: Some(60 * SECOND), action: AgeAction::Discard };
        let check = |second: u32| limit.check(held.buffer.entries(), begun + second * SECOND);
        assert_eq!(check(61), Ok(vec![]));
        assert_eq!(check(62), Ok(vec![key(1)]));
        assert_eq!(check(64), Ok(vec![key(1), key(2), key(3)]));
        let unlimited = AgeLimit { max: None, ..limit };
        assert_eq!(unlimited.check(held.buffer.entries(), begun + 9_999 * SECOND), Ok(vec![]));
    }

    #[test]
    fn fail_action_reports_the_oldest_transaction() {
        let begun = Instant::now();
        let held = three(begun);
        let limit = AgeLimit { max: Some(60 * SECOND), action: AgeAction::Fail };
        let check = |second: u32| limit.check(held.buffer.entries(), begun + second * SECOND);
        assert_eq!(check(61), Ok(vec![]));
        let error = check(63).unwrap_err();
        assert_eq!(error.code, Code::TransactionTooOld);
        assert!(error.what.starts_with("transaction 3:5.1.614 (user unknown, from SCN 1001, "));
        assert!(
            error.what.contains("has been open for 62000 ms and is the oldest of 2 "),
            "{error}"
        );
    }
}
