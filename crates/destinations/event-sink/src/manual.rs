//! The requests that an operator causes: replays of dead letters, the test request, and samples. Each is
//! sent once, apart from any task.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::rules::events::{SimpleEvent, SimpleTable, When, simple_test_event};
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{Masks, Rules};
use highwater_connector::{
    Attempt, AttemptContent, ConnectorError, LogRecord, Resender, SampleRow, SideTopics,
    SinkRecord, TopicPartition, name_parts,
};
use jiff::Timestamp;
use serde_json::json;

use crate::encode::{EncodeError, Encoder, decode};
use crate::error;
use crate::message::{Message, hashed_id};
use crate::request::{Event, Purpose, Request};
use crate::settings::{EventSettings, Format};
use crate::transport::{Failure, Transport};

/// Sends dead letters again, under the destination's present rules.
pub struct ManualSender {
    transport: Arc<dyn Transport>,
    encoder: Encoder,
}

impl ManualSender {
    /// Creates a sender without connecting.
    ///
    /// # Errors
    /// If the JSON converter cannot be created.
    pub fn new(
        settings: EventSettings,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, ConnectorError> {
        Ok(Self { transport, encoder: Encoder::new(Arc::new(settings))? })
    }

    fn request(&self, message: Message, purpose: Purpose) -> Request {
        Request::new(&[Arc::new(message)], self.transport.limits(), purpose)
    }

    fn bad_record(&self, record: &LogRecord, why: &str) -> ConnectorError {
        error::bad_record(&*self.transport, record, why)
    }

    fn encode_failure(&self, record: &LogRecord, error: EncodeError) -> ConnectorError {
        match error {
            EncodeError::BadRecord(why) | EncodeError::BadShaped(_, why) => {
                self.bad_record(record, &why)
            }
            EncodeError::Unshaped(error) => ConnectorError::from(error),
            EncodeError::Partial(error) | EncodeError::Stop(error) => error,
        }
    }

    async fn encode_sample(
        &mut self,
        record: &SinkRecord,
        is_simple: bool,
    ) -> Result<Message, ConnectorError> {
        let original = &record.original;
        // This call tells the encoder that no transform has run.
        let _ = self.encoder.reads_raw(original);

        let of_outbox = self.encoder.encode_outbox_sample(record);
        if let Some(message) = of_outbox.map_err(|why| self.bad_record(original, &why))? {
            return Ok(message);
        }

        let messages = self.encoder.encode(record, "", None).await;
        let messages = messages.map_err(|error| self.encode_failure(original, error))?;
        let Some(mut message) = messages.into_iter().next() else {
            return Err(self.bad_record(original, "is not one that this destination sends"));
        };

        if is_simple && let Some(change) = decode(original) {
            let json =
                SimpleTable::of_sample(&change).write(&SimpleEvent::new(&message.id, &change));
            message.json = json.map_err(|why| self.bad_record(original, &why.to_string()))?.into();
        }
        Ok(message)
    }
}

#[async_trait]
impl Resender for ManualSender {
    fn reads_raw(&self, record: &LogRecord) -> bool {
        self.encoder.reads_raw(record)
    }

    async fn resend(
        &mut self,
        record: &SinkRecord,
        topic_id: &str,
        topics: &dyn SideTopics,
    ) -> Result<bool, ConnectorError> {
        let messages = self.encoder.encode(record, topic_id, Some(topics)).await;
        let messages = messages.map_err(|error| self.encode_failure(&record.original, error))?;
        let is_sent = !messages.is_empty();
        for message in messages {
            let request = self.request(message, Purpose::Replay);
            if let Some(cause) = request.send(&*self.transport, None).await.attempt.error {
                return Err(self.transport.error(Failure::Unavailable, cause));
            }
        }
        Ok(is_sent)
    }
}

/// Sends a request that has the form of the others, and no row.
pub async fn send_test(format: Format, transport: &dyn Transport) -> Attempt {
    let now = Timestamp::now();
    let id = hashed_id("test", [now.to_string().as_bytes()]);
    let value = json!({ "before": null, "after": null, "source": {}, "op": "test" });
    let json = match format {
        Format::Row => json!({}),
        Format::Simple => simple_test_event(&id),
        Format::Value => value,
        Format::Record => json!({
            "id": id, "topic": "", "partition": 0, "offset": "-1", "timestamp": now.as_millisecond(),
            "headers": {}, "key": null, "value": value,
        }),
    };

    let event = Event { id: id.clone(), json: json.to_string().into() };
    let mut request = Request::of_events(vec![event], transport.limits(), Purpose::Test);
    // Receivers recognise the test by its id, also if they get batches.
    request.id = id;
    request.send(transport, None).await.attempt
}

/// Sends a made-up row as an insert, with the address and the body that a real one has.
///
/// # Errors
/// If the row cannot be encoded. A failed request is not an error.
pub async fn send_sample(
    mut settings: EventSettings,
    transport: Arc<dyn Transport>,
    sample: &SampleRow,
) -> Result<(Attempt, AttemptContent), ConnectorError> {
    // The row is the operator's own text, and has no table description to which rules could apply.
    settings.rules = Rules::default();
    settings.masks = Masks::default();
    settings.shape = DestinationShape::default();
    settings.when = When::default();
    settings.typed_values = false;
    // The encoder needs a description for a simple event, so `encode_sample` writes that itself.
    let is_simple = settings.is_simple();
    if is_simple {
        settings.format = Format::Value;
    }
    let mut sender = ManualSender::new(settings, transport)?;

    let record = SinkRecord::raw(sample_record(sample, Timestamp::now()));
    let message = sender.encode_sample(&record, is_simple).await?;
    let request = sender.request(message, Purpose::Sample);
    Ok((request.send(&*sender.transport, None).await.attempt, request.content()))
}

fn sample_record(sample: &SampleRow, now: Timestamp) -> LogRecord {
    let timestamp = now.as_millisecond();
    let mut parts = name_parts(&sample.table);
    let table = parts.pop();
    let schema = parts.pop();
    let value = json!({
        "before": null, "after": sample.row,
        "source": { "schema": schema, "table": table, "ts_ms": timestamp },
        "op": "c", "ts_ms": timestamp,
    });

    // Each sample has its own position, and so its own id.
    let position = now.as_microsecond().to_string();
    let hw = json!({ "v": 1, "g": "01", "lane": "sample", "pos": position, "i": 0, "tv": 1 });
    LogRecord {
        from: TopicPartition::new(sample.topic.as_str(), 0),
        offset: -1,
        timestamp,
        key: Some(sample.key.to_string().into()),
        value: Some(value.to_string().into()),
        headers: vec![("hw".to_owned(), hw.to_string().into())],
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::decode::Operation;

    use super::*;

    #[test]
    fn a_sample_is_an_insert_into_its_table() {
        for table in ["public.orders", "orders"] {
            let row = json!({"id": 7});
            let sample =
                SampleRow { topic: "shop".into(), table: table.into(), key: row.clone(), row };
            let record = sample_record(&sample, Timestamp::UNIX_EPOCH);

            let change = decode(&record).unwrap();
            assert_eq!(change.operation, Operation::Insert);
            assert_eq!(change.qualified_table(), Some(table));

            let simple = SimpleTable::of_sample(&change).write(&SimpleEvent::new("a", &change));
            assert!(simple.unwrap().contains(r#""key":{"id":7},"row":{"id":7}"#));
        }
    }
}
