//! The writer that [`writer`](crate::writer()) returns when transactions are enabled (KIP-98).
//!
//! Everything sent since the last commit becomes visible atomically with the next commit. A commit
//! without a response is reported as unknown, never as a success or an abort (rule P1).

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_protocol::ErrorCode;

use super::accumulator::{self, Accumulator};
use super::batch_queue::Producer;
use super::shared_state::RecordClass;
use super::transaction_coordinator::TransactionCoordinator;
use crate::{
    Acknowledgement, BrokerFilter, KafkaError, OutgoingRecord, TransactionSettings, Writer,
    WriterSettings,
};

/// The state of the writer's current transaction.
#[derive(Clone, Copy, Debug)]
enum TransactionPhase {
    /// Nothing has been sent since the last transaction ended.
    Empty,
    /// A transaction is open. It started at this time or slightly later.
    Open(Instant),
    /// A commit or abort was requested and has not been confirmed.
    Ending(Instant),
}

/// A writer that groups its records into Kafka transactions.
pub(super) struct Transactional {
    transactions: TransactionSettings,
    delivery_timeout: Duration,
    coordinator: Arc<TransactionCoordinator>,
    accumulator: Accumulator,
    phase: TransactionPhase,
}

impl Transactional {
    pub(super) fn start(
        settings: &WriterSettings,
        transactions: &TransactionSettings,
        brokers: BrokerFilter,
    ) -> Self {
        let cluster = accumulator::cluster(settings, brokers);
        let TransactionSettings { id, timeout } = transactions;
        let coordinator = TransactionCoordinator::new(Arc::clone(&cluster), id, *timeout);
        let coordinator = Arc::new(coordinator);
        let accumulator = Accumulator::start(settings, cluster, Some(Arc::clone(&coordinator)));
        Self {
            transactions: transactions.clone(),
            delivery_timeout: settings.delivery_timeout,
            coordinator,
            accumulator,
            phase: TransactionPhase::Empty,
        }
    }

    /// Fails if an earlier commit or abort was abandoned before its response arrived.
    fn check(&self) -> Result<(), KafkaError> {
        match self.phase {
            TransactionPhase::Ending(_) => {
                Err(self.commit_unknown("the caller did not wait for the result".to_owned()))
            }
            TransactionPhase::Empty | TransactionPhase::Open(_) => Ok(()),
        }
    }

    fn commit_unknown(&self, detail: String) -> KafkaError {
        KafkaError::CommitUnknown { transactional_id: self.transactions.id.clone(), detail }
    }

    /// Marks the transaction as open on its first record.
    fn open(&mut self) {
        if matches!(self.phase, TransactionPhase::Empty) {
            self.phase = TransactionPhase::Open(Instant::now());
        }
    }

    /// Converts a broker's fencing error to `TransactionTimedOut` if the transaction was open
    /// longer than its timeout, and otherwise to `Fenced`.
    ///
    /// The cluster uses the same error codes for both cases.
    fn explain_fencing(&self, error: KafkaError) -> KafkaError {
        let fenced = [ErrorCode::PRODUCER_FENCED, ErrorCode::INVALID_PRODUCER_EPOCH];
        // In protocol version 2, a commit after the coordinator's own abort looks like a
        // contradictory retry.
        let aborted = matches!(self.phase, TransactionPhase::Ending(_))
            && error.is(ErrorCode::INVALID_TXN_STATE);
        if !aborted && !fenced.into_iter().any(|code| error.is(code)) {
            return error;
        }

        let TransactionSettings { id, timeout } = &self.transactions;
        let transactional_id = id.clone();
        let detail = error.to_string();
        match self.open_for() {
            Some(open) if open >= *timeout => KafkaError::TransactionTimedOut {
                transactional_id,
                open_ms: open.as_millis(),
                timeout_ms: timeout.as_millis(),
                detail,
            },
            _ => KafkaError::Fenced { transactional_id, detail },
        }
    }

    fn open_for(&self) -> Option<Duration> {
        match self.phase {
            TransactionPhase::Empty => None,
            TransactionPhase::Open(since) | TransactionPhase::Ending(since) => {
                Some(since.elapsed())
            }
        }
    }

    /// Waits until this writer owns the transactional id.
    async fn wait_for_producer_id(&self) -> Result<Producer, KafkaError> {
        let deadline = Instant::now() + self.delivery_timeout;
        loop {
            {
                let mut state = self.accumulator.state();
                state.check()?;
                if let Some(producer) = state.producer {
                    return Ok(producer);
                }
                if Instant::now() >= deadline {
                    let why = state.trouble.clone();
                    let why = why.unwrap_or_else(|| "the cluster did not respond".to_owned());
                    let what = format!("timed out initializing the transactional id: {why}");
                    state.fail("all topics", None, what);
                }
            }
            self.accumulator.progress().await;
        }
    }

    /// Waits until all records are acknowledged, then sends EndTxn, retrying within the delivery
    /// timeout.
    async fn end(&mut self, committed: bool) -> Result<(), KafkaError> {
        self.check()?;
        for class in [RecordClass::Records, RecordClass::Offsets] {
            self.accumulator.settle(class).await.map_err(|error| self.explain_fencing(error))?;
        }
        let TransactionPhase::Open(since) = self.phase else { return Ok(()) };
        // If this future is dropped after this point, the outcome is unknown.
        self.phase = TransactionPhase::Ending(since);
        if self.accumulator.state().has_transaction() {
            let producer = self.wait_for_producer_id().await?;
            let next = self.send_end_txn(producer, committed).await?;
            self.accumulator.state().end_transaction(next);
        }
        self.phase = TransactionPhase::Empty;
        Ok(())
    }

    async fn send_end_txn(
        &self,
        producer: Producer,
        committed: bool,
    ) -> Result<Option<Producer>, KafkaError> {
        let result = self.coordinator.persist(|| self.coordinator.end(producer, committed)).await;
        result.map_err(|error| match &error {
            KafkaError::Refused { code, .. } if !ErrorCode(*code).is_retriable() => {
                self.explain_fencing(error)
            }
            _ => self.commit_unknown(error.to_string()),
        })
    }
}

#[async_trait]
impl Writer for Transactional {
    async fn begin(&mut self) -> Result<(), KafkaError> {
        self.check()?;
        self.wait_for_producer_id().await.map(drop).map_err(|error| self.explain_fencing(error))
    }

    async fn send(&mut self, record: OutgoingRecord) -> Result<u64, KafkaError> {
        self.check()?;
        self.open();
        self.accumulator.send(&record).await.map_err(|error| self.explain_fencing(error))
    }

    fn try_send(&mut self, record: &OutgoingRecord) -> Result<Option<u64>, KafkaError> {
        self.check()?;
        self.open();
        self.accumulator.try_send(record).map_err(|error| self.explain_fencing(error))
    }

    fn acknowledged(&mut self) -> Result<Vec<Acknowledgement>, KafkaError> {
        self.accumulator.acknowledged().map_err(|error| self.explain_fencing(error))
    }

    async fn ready(&mut self) -> Result<(), KafkaError> {
        self.accumulator.ready().await.map_err(|error| self.explain_fencing(error))
    }

    async fn offsets(&mut self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        self.check()?;
        self.open();
        self.accumulator.offsets(&records).await.map_err(|error| self.explain_fencing(error))
    }

    async fn commit(&mut self) -> Result<(), KafkaError> {
        self.end(true).await
    }

    async fn abort(&mut self) -> Result<(), KafkaError> {
        self.end(false).await
    }
}
