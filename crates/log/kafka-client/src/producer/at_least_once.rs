//! Implementation of [`at_least_once`](crate::producer::at_least_once).

use async_trait::async_trait;

use super::accumulator::{self, Accumulator};
use super::shared_state::RecordClass;
use crate::{Acknowledgement, BrokerFilter, KafkaError, OutgoingRecord, Writer, WriterSettings};

/// An idempotent writer without transactions.
pub(crate) struct AtLeastOnce(Accumulator);

impl AtLeastOnce {
    pub(crate) fn start(settings: &WriterSettings, brokers: BrokerFilter) -> Self {
        Self(Accumulator::start(settings, accumulator::cluster(settings, brokers), None))
    }
}

#[async_trait]
impl Writer for AtLeastOnce {
    async fn begin(&mut self) -> Result<(), KafkaError> {
        self.0.check()
    }

    async fn send(&mut self, record: OutgoingRecord) -> Result<u64, KafkaError> {
        self.0.send(&record).await
    }

    fn try_send(&mut self, record: &OutgoingRecord) -> Result<Option<u64>, KafkaError> {
        self.0.try_send(record)
    }

    fn acknowledged(&mut self) -> Result<Vec<Acknowledgement>, KafkaError> {
        self.0.acknowledged()
    }

    async fn ready(&mut self) -> Result<(), KafkaError> {
        self.0.ready().await
    }

    async fn offsets(&mut self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        self.0.offsets(&records).await
    }

    async fn commit(&mut self) -> Result<(), KafkaError> {
        self.0.settle(RecordClass::Records).await
    }
}
