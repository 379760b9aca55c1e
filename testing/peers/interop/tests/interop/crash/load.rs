//! Code shared by the crash test's producers: the librdkafka setup, and a delivery callback that
//! records each acknowledgement.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, Producer as _, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message as _};

use crate::crash::ledger::{Name, Record, Shared};
use crate::crash::topics::PartitionId;

/// Timeout for any operation, generous enough for a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of distinct record keys.
pub const KEYS: u64 = 30;

/// The context that every workload thread receives.
#[derive(Clone)]
pub struct Load {
    pub kafka: String,
    pub ledger: Shared,
    pub stop: Arc<AtomicBool>,
    pub seed: u64,
}

impl Load {
    pub fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

/// Returns a client configuration with short backoffs, so that the client reconnects soon after a
/// restart.
pub fn client_config(kafka: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka);
    config.set("reconnect.backoff.ms", "10").set("reconnect.backoff.max.ms", "100");
    config.set("retry.backoff.ms", "20").set("retry.backoff.max.ms", "100");
    config
}

/// Tells the delivery callback whether a record was sent inside or outside a transaction.
pub enum Tag {
    Alone { place: PartitionId, record: Record },
    In { name: Name, number: usize },
}

pub struct Watch(Shared);

impl ClientContext for Watch {}

impl ProducerContext for Watch {
    type DeliveryOpaque = Box<Tag>;

    fn delivery(&self, result: &DeliveryResult<'_>, tag: Box<Tag>) {
        let mut ledger = self.0.lock();
        match (result, *tag) {
            (Ok(message), Tag::Alone { place, record }) => {
                ledger.acknowledge(place, message.offset(), &record);
            }
            (Ok(message), Tag::In { name, number }) => {
                ledger.acknowledge_in(name, number, message.offset());
            }
            // No error caused by a restart may make an idempotent producer give up a record.
            (Err((error, _)), Tag::Alone { place, record }) => {
                ledger.fault(format!("{place:?} {record:?} was given up: {error}"));
            }
            (Err(_), Tag::In { .. }) => {}
        }
    }
}

/// A producer that records its deliveries in the ledger.
pub struct Producer {
    pub inner: ThreadedProducer<Watch>,
}

impl Producer {
    pub fn new(load: &Load, settings: &[(&str, &str)]) -> Self {
        let mut config = client_config(&load.kafka);
        config.set("acks", "all").set("enable.idempotence", "true").set("linger.ms", "1");
        settings.iter().for_each(|(name, value)| _ = config.set(*name, *value));
        Self { inner: config.create_with_context(Watch(Arc::clone(&load.ledger))).unwrap() }
    }

    pub fn send(&self, place: PartitionId, record: &Record, tag: Tag) {
        let padding = "x".repeat(usize::try_from(record.key * 37 % 300).unwrap());
        let (payload, key) = (format!("{}|{padding}", record.id), record.key.to_string());
        let mut record = BaseRecord::with_opaque_to(place.0, Box::new(tag))
            .partition(place.1)
            .key(key.as_str())
            .payload(payload.as_str());
        while let Err((error, back)) = self.inner.send(record) {
            let full = KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull);
            // A failed producer reports the error again at the end of the transaction.
            if error != full {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
            record = back;
        }
    }

    pub fn flush(&self) -> bool {
        self.inner.flush(WAIT_TIMEOUT).is_ok()
    }

    pub fn waiting(&self) -> i32 {
        self.inner.in_flight_count()
    }
}

/// Parses a message that one of the test's producers sent.
pub fn parse<M: rdkafka::Message>(message: &M) -> Record {
    let text = |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap_or_default().to_vec());
    let (key, payload) = (text(message.key()).unwrap(), text(message.payload()).unwrap());
    let (id, padding) = payload.split_once('|').unwrap();
    let key = key.parse().unwrap();
    assert_eq!(padding.len() as u64, key * 37 % 300, "{id}");
    Record { id: id.into(), key }
}
