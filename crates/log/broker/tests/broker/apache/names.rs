//! Maps broker-generated topic, producer and member ids to placeholders. Placeholders are numbered
//! in order of first appearance, so they are the same for Apache Kafka and Highwater.

use bytes::Bytes;
use highwater_protocol::records::{Batch, DECOMPRESSED_MAX, HEADER_SIZE, TimestampType, batches};
use uuid::Uuid;

/// The prefix of a member id placeholder.
const MEMBER: &str = "member ";

/// An id that no member has.
pub(crate) const NOBODY: &str = "nobody";

/// One broker's generated ids, in order of first appearance.
#[derive(Default)]
pub(crate) struct Names {
    topics: Vec<Uuid>,
    producers: Vec<i64>,
    members: Vec<String>,
}

/// A producer id: the n-th that the broker assigned, or one that the client made up.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Producer {
    Given(usize),
    Invented(i64),
}

impl Names {
    /// Returns the placeholder for a topic id, and registers the id if it is new.
    pub(crate) fn topic(&mut self, id: Uuid) -> Uuid {
        if id.is_nil() {
            return id;
        }
        let known = self.topics.iter().position(|known| *known == id);
        let index = known.unwrap_or_else(|| {
            self.topics.push(id);
            self.topics.len() - 1
        });
        Uuid::from_u128(index as u128 + 1)
    }

    /// Returns the topic id for a placeholder. Any other id is returned unchanged.
    pub(crate) fn topic_id(&self, number: Uuid) -> Uuid {
        let index = usize::try_from(number.as_u128()).ok().and_then(|number| number.checked_sub(1));
        index.and_then(|index| self.topics.get(index)).copied().unwrap_or(number)
    }

    /// Registers a producer id that the broker assigned, and returns its placeholder.
    pub(crate) fn given(&mut self, id: i64) -> i64 {
        if id < 0 {
            return id;
        }
        if !self.producers.contains(&id) {
            self.producers.push(id);
        }
        self.producer(id)
    }

    /// Returns the placeholder for a producer id. An id that was never assigned is returned
    /// unchanged.
    pub(crate) fn producer(&self, id: i64) -> i64 {
        let known = self.producers.iter().position(|known| *known == id);
        known.map_or(id, |index| index as i64)
    }

    pub(crate) fn producer_id(&self, producer: Producer) -> i64 {
        match producer {
            Producer::Given(index) => self.producers[index],
            Producer::Invented(id) => id,
        }
    }

    /// Returns the placeholder for a randomly generated member id, and registers the id if it is
    /// new.
    pub(crate) fn member(&mut self, id: &str) -> String {
        if id.is_empty() || id == NOBODY {
            return id.to_owned();
        }
        let known = self.members.iter().position(|known| known == id);
        let index = known.unwrap_or_else(|| {
            self.members.push(id.to_owned());
            self.members.len() - 1
        });
        format!("{MEMBER}{index}")
    }

    /// Returns the member id for a placeholder. Any other id is returned unchanged.
    pub(crate) fn member_id(&self, name: &str) -> String {
        let index = name.strip_prefix(MEMBER).and_then(|index| index.parse::<usize>().ok());
        index.and_then(|index| self.members.get(index)).map_or(name, String::as_str).to_owned()
    }

    /// Normalizes the complete batches of a response for comparison. It verifies each checksum,
    /// then replaces the producer id, the broker-assigned timestamps and the checksum.
    pub(crate) fn records(&self, records: &Bytes, stored: Stored) -> Bytes {
        let mut all = Vec::new();
        for batch in batches(records.clone()).map(Result::unwrap) {
            batch.verify_crc().unwrap();
            let mut header = batch.header;
            header.producer_id = self.producer(header.producer_id);
            header.crc = 0;
            if header.timestamp_type() == TimestampType::LogAppendTime || header.is_control() {
                header.max_timestamp = clock(header.max_timestamp);
            }
            if header.is_control() {
                header.base_timestamp = clock(header.base_timestamp);
            }
            let payload = match stored {
                Stored::Anew if !header.is_control() => unpacked(&batch),
                Stored::Anew | Stored::AsSent => batch.bytes.slice(HEADER_SIZE..),
            };
            header.batch_length = i32::try_from(HEADER_SIZE - 12 + payload.len()).unwrap();
            all.extend_from_slice(&header.to_bytes());
            all.extend_from_slice(&payload);
        }
        all.into()
    }
}

/// Renders a batch's decompressed records as text.
fn unpacked(batch: &Batch) -> Bytes {
    let records = batch.records(DECOMPRESSED_MAX).unwrap().map(Result::unwrap);
    records.map(|record| format!("{record:?}")).collect::<String>().replace('"', "'").into()
}

/// The form in which a topic stores produced batches.
#[derive(Clone, Copy)]
pub(crate) enum Stored {
    AsSent,
    /// The broker recompresses each batch, so the stored size depends on the broker's compressor.
    Anew,
}

/// The placeholder for a broker-assigned timestamp, which differs between the brokers.
pub(crate) const OF_THE_CLOCK: i64 = i64::MAX;

/// Returns [`OF_THE_CLOCK`] for a time within a day of now, and any other time unchanged.
pub(crate) fn clock(time: i64) -> i64 {
    if (time - now_ms()).abs() < 86_400_000 { OF_THE_CLOCK } else { time }
}

pub(crate) fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    i64::try_from(since.as_millis()).unwrap()
}
