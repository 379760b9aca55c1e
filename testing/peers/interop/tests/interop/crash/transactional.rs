//! Transactional producers that commit, abort or disappear in the middle of a transaction.

use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::Producer as _;

use crate::crash::ledger::{Name, Outcome, Record};
use crate::crash::load::{KEYS, Load, Producer, Tag, WAIT_TIMEOUT};
use crate::crash::numbers::Numbers;
use crate::crash::topics::{AGED, COMPACTED, PLAIN, WRITTEN, any_place};

/// The result of a transactional operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OperationResult {
    Done,
    /// The transaction has to be aborted.
    Abort,
    /// The producer has failed and must be replaced.
    Failed,
}

/// Retries an operation until it has a definite result or the timeout expires.
pub fn settle(
    load: &Load,
    what: &str,
    mut operation: impl FnMut() -> KafkaResult<()>,
) -> OperationResult {
    let since = Instant::now();
    loop {
        let error = match operation() {
            Ok(()) => return OperationResult::Done,
            Err(KafkaError::Transaction(error))
                if error.is_retriable() && since.elapsed() < WAIT_TIMEOUT =>
            {
                continue;
            }
            Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => {
                return OperationResult::Abort;
            }
            Err(error) => error,
        };
        load.ledger.lock().failures.push(format!("{what}: {error}"));
        return OperationResult::Failed;
    }
}

impl Producer {
    /// Creates a producer for a transactional id. Its initialization aborts the previous producer's
    /// open transaction.
    pub fn transactional(load: &Load, id: &str, time_out: &str) -> Self {
        let settings = [
            ("transactional.id", id),
            ("transaction.timeout.ms", time_out),
            // After a second bootstrap, librdkafka 2.16.0 waits for its discarded connection to the
            // group's coordinator, so that `send_offsets_to_transaction` times out.
            ("metadata.recovery.strategy", "none"),
        ];
        let producer = Self::new(load, &settings);
        let begin = || producer.inner.init_transactions(WAIT_TIMEOUT);
        if settle(load, id, begin) != OperationResult::Done {
            load.ledger.lock().fault(format!("{id} cannot begin"));
        }
        producer
    }

    pub fn begin(&self, load: &Load, name: Name) {
        load.ledger.lock().begin(name);
        if let Err(error) = self.inner.begin_transaction() {
            load.ledger.lock().fault(format!("{name:?} does not begin: {error}"));
        }
    }

    pub fn send_in(&self, load: &Load, name: Name, place: (&'static str, i32), record: Record) {
        let number = load.ledger.lock().send(name, place, record.clone());
        self.send(place, &record, Tag::In { name, number });
    }

    /// Aborts the transaction. If the abort fails, the next producer with this transactional id
    /// aborts it.
    ///
    /// librdkafka 2.12 cannot abort in two cases. If a record was in flight when the connection
    /// closed, the client waits for that record's timeout. If `AddPartitionsToTxn` got no response,
    /// the client ends a transaction that the coordinator never saw, which Apache Kafka also
    /// rejects.
    pub fn abort(&self, load: &Load, name: Name) -> OperationResult {
        self.flush();
        let verdict = settle(load, "abort", || self.inner.abort_transaction(WAIT_TIMEOUT));
        load.ledger.lock().end(name, Outcome::Aborted);
        verdict
    }

    /// Commits the transaction, or aborts it if the commit requires that.
    pub fn commit(&self, load: &Load, name: Name) -> OperationResult {
        let verdict = settle(load, "commit", || self.inner.commit_transaction(WAIT_TIMEOUT));
        let outcome = match verdict {
            OperationResult::Done => Outcome::Committed,
            OperationResult::Abort if self.abort(load, name) == OperationResult::Done => {
                return verdict;
            }
            OperationResult::Abort => return OperationResult::Failed,
            OperationResult::Failed => Outcome::Unknown,
        };
        load.ledger.lock().end(name, outcome);
        verdict
    }
}

fn send_some(producer: &Producer, load: &Load, numbers: &mut Numbers, name: Name) {
    let (who, number) = name;
    let count = numbers.below(12) + 1;
    for index in 0..count {
        let place = any_place(numbers, &WRITTEN);
        let id = format!("t{who}/{number}/{index}").into();
        producer.send_in(load, name, place, Record { id, key: numbers.below(KEYS) });
        if numbers.one_in(6) {
            std::thread::sleep(Duration::from_millis(numbers.below(10)));
        }
    }
}

/// Runs transactions with random outcomes under one transactional id.
pub fn run(load: &Load, who: u64) {
    let mut numbers = Numbers::new(load.seed ^ who);
    let id = format!("transactional-{who}");
    let instance = || Producer::transactional(load, &id, "20000");
    let mut producer = instance();
    for number in 0_u64.. {
        if load.is_stopped() {
            return;
        }
        let name = (who, number);
        producer.begin(load, name);
        send_some(&producer, load, &mut numbers, name);
        let lives = match numbers.below(20) {
            0 => {
                // The producer disappears mid-transaction, and its successor aborts the
                // transaction.
                load.ledger.lock().end(name, Outcome::Aborted);
                false
            }
            1 => {
                // The producer disappears while it waits for the commit's result.
                producer.flush();
                let moment = Duration::from_millis(numbers.below(5));
                let ended = producer.inner.commit_transaction(moment).is_ok();
                let outcome = if ended { Outcome::Committed } else { Outcome::Unknown };
                load.ledger.lock().end(name, outcome);
                false
            }
            2..7 => producer.abort(load, name) == OperationResult::Done,
            _ => producer.commit(load, name) != OperationResult::Failed,
        };
        if !lives {
            drop(producer);
            producer = instance();
        }
    }
}

/// Starts transactions and never ends them, so that the coordinator must abort them when they time
/// out.
pub fn abandon(load: &Load, who: u64) {
    let mut numbers = Numbers::new(load.seed ^ who);
    for number in 0_u64.. {
        if load.is_stopped() {
            return;
        }
        let name = (who, number);
        let producer = Producer::transactional(load, &format!("abandoned-{number}"), "1500");
        producer.begin(load, name);
        for index in 0..3 {
            let place = any_place(&mut numbers, &[PLAIN, AGED, COMPACTED]);
            let id = format!("t{who}/{number}/{index}").into();
            producer.send_in(load, name, place, Record { id, key: numbers.below(KEYS) });
        }
        let _ = producer.inner.flush(Duration::from_secs(2));
        drop(producer);
        load.ledger.lock().end(name, Outcome::Aborted);
        std::thread::sleep(Duration::from_millis(500 + numbers.below(1000)));
    }
}
