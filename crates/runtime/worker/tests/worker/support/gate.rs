//! A Kafka writer that tests can block. It blocks forever at a chosen offset write, to simulate a
//! kill at that point. It can also pause before writing configuration records.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use highwater_kafka_client::{Acknowledgement, KafkaError, OutgoingRecord, Writer, at_least_once};
use highwater_worker::WriterFactory;
use tokio::sync::watch;

use crate::support::barrier::Barrier;

/// A test control that lets a worker store source offsets a given number of times, then blocks all
/// later offset writes forever.
#[derive(Clone)]
pub(crate) struct Gate {
    /// A barrier that blocks writes to the configuration topic while it is closed.
    pub(crate) configs: Barrier,
    left: Arc<AtomicUsize>,
    reached: Arc<watch::Sender<bool>>,
}

impl Gate {
    /// Returns a gate that allows `offset_writes` writes, and the writer factory for the worker.
    pub(crate) fn after(offset_writes: usize) -> (Self, WriterFactory) {
        let gate = Self {
            configs: Barrier::default(),
            left: Arc::new(AtomicUsize::new(offset_writes)),
            reached: Arc::new(watch::Sender::new(false)),
        };
        let factory = gate.clone();
        let writers: WriterFactory = Arc::new(move |settings| {
            let inner = at_least_once(settings)?;
            Ok(Box::new(Gated { inner, gate: factory.clone() }))
        });
        (gate, writers)
    }

    /// Blocks all further offset writes.
    pub(crate) fn close(&self) {
        self.left.store(0, Ordering::SeqCst);
    }

    /// Waits until a writer is blocked.
    pub(crate) async fn reached(&self) {
        self.reached.subscribe().wait_for(|reached| *reached).await.unwrap();
    }

    async fn pass(&self) {
        let one_less = |left: usize| left.checked_sub(1);
        if self.left.try_update(Ordering::SeqCst, Ordering::SeqCst, one_less).is_err() {
            self.reached.send_replace(true);
            std::future::pending::<()>().await;
        }
    }
}

struct Gated {
    inner: Box<dyn Writer>,
    gate: Gate,
}

#[async_trait]
impl Writer for Gated {
    async fn begin(&mut self) -> Result<(), KafkaError> {
        self.inner.begin().await
    }

    async fn send(&mut self, record: OutgoingRecord) -> Result<u64, KafkaError> {
        if &*record.topic == "highwater.configs" {
            self.gate.configs.pass().await;
        }
        self.inner.send(record).await
    }

    fn acknowledged(&mut self) -> Result<Vec<Acknowledgement>, KafkaError> {
        self.inner.acknowledged()
    }

    async fn ready(&mut self) -> Result<(), KafkaError> {
        self.inner.ready().await
    }

    async fn offsets(&mut self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        self.gate.pass().await;
        self.inner.offsets(records).await
    }

    async fn commit(&mut self) -> Result<(), KafkaError> {
        self.inner.commit().await
    }
}
