//! The requests that an operator causes: replays of dead letters and of recent requests, the test
//! request, and samples.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::rules::events::{SimpleEvent, SimpleTable, When, simple_test_event};
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{Masks, Rules};
use highwater_connector::{
    Attempt, AttemptContent, ConnectorError, LogRecord, RequestRepeater, Resender, SampleRow,
    SideTopics, SinkRecord, TopicPartition, name_parts,
};
use jiff::Timestamp;
use serde_json::json;

use crate::client::{Client, Request};
use crate::encode::{EncodeError, Encoder, decode};
use crate::engine::Engine;
use crate::error;
use crate::message::{Message, Route, hashed_id};
use crate::settings::{Body, Mode, Settings};

/// The longest wait for a response, because the operator's REST request waits too.
const MAX_TIMEOUT: Duration = Duration::from_secs(30);

const REPLAY_HEADER: &str = "highwater-replay";

pub(crate) struct ManualSender {
    client: Client,
    encoder: Encoder,
}

impl ManualSender {
    pub(crate) fn new(mut settings: Settings) -> Result<Self, ConnectorError> {
        settings.timeout = settings.timeout.min(MAX_TIMEOUT);
        let client = Client::new(settings).map_err(error::invalid)?;
        Ok(Self { encoder: Encoder::new(Arc::clone(&client.settings))?, client })
    }

    /// Sends a signed request that has the form of the others, and no row.
    pub(crate) async fn send_test(&self) -> Attempt {
        let now = Timestamp::now();
        let id = hashed_id("test", [now.to_string().as_bytes()]);
        let value = json!({ "before": null, "after": null, "source": {}, "op": "test" });
        let record = json!({
            "id": id, "topic": "", "partition": 0, "offset": "-1", "timestamp": now.as_millisecond(),
            "headers": {}, "key": null, "value": value,
        });
        let body = match self.client.settings.body {
            Body::Row => json!({}),
            Body::Value if self.client.settings.is_simple => simple_test_event(&id),
            Body::Value => value,
            Body::Record => record,
        };
        let body = if self.client.settings.is_batched() { json!([body]) } else { body };
        let route =
            Route { headers: vec![("highwater-operation", "test".to_owned())], ..Route::default() };
        self.client
            .send(
                &Request { id, body: body.to_string().into(), records: 0, rows: Vec::new(), route },
                &self.client.settings.signer,
            )
            .await
            .attempt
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
        let messages = messages.map_err(|error| encode_failure(&record.original, error))?;
        let is_sent = !messages.is_empty();
        for message in messages {
            let mut request = Request::new(&[Arc::new(message)], self.client.settings.is_batched());
            request.route.headers.push((REPLAY_HEADER, "true".to_owned()));
            if let Some(cause) =
                self.client.send(&request, &self.client.settings.signer).await.attempt.error
            {
                return Err(error::unavailable(cause));
            }
        }
        Ok(is_sent)
    }
}

fn encode_failure(record: &LogRecord, error: EncodeError) -> ConnectorError {
    match error {
        EncodeError::BadRecord(why) | EncodeError::BadShaped(_, why) => {
            error::bad_record(record, &why)
        }
        EncodeError::Unshaped(error) => ConnectorError::from(error),
        EncodeError::Stop(error) => error,
    }
}

/// Sends a made-up row as an insert, with the URL, method and body that a real one has.
pub(crate) async fn send_sample(
    mut settings: Settings,
    sample: &SampleRow,
) -> Result<(Attempt, AttemptContent), ConnectorError> {
    // The row is the operator's own text, and has no table description to which rules could apply.
    settings.rules = Rules::default();
    settings.masks = Masks::default();
    settings.shape = DestinationShape::default();
    settings.when = When::default();
    settings.typed_values = false;
    // The encoder needs a description for a simple event, so `encode_sample` writes that itself.
    let is_simple = std::mem::take(&mut settings.is_simple);
    let ManualSender { client, mut encoder } = ManualSender::new(settings)?;

    let record = SinkRecord::raw(sample_record(sample, Timestamp::now()));
    let message = encode_sample(&mut encoder, &record, is_simple).await?;

    let mut request = Request::new(&[Arc::new(message)], client.settings.is_batched());
    request.route.headers.push(("highwater-sample", "true".to_owned()));
    let response = client.send(&request, &client.settings.signer).await;
    Ok((response.attempt, request.content()))
}

async fn encode_sample(
    encoder: &mut Encoder,
    record: &SinkRecord,
    is_simple: bool,
) -> Result<Message, ConnectorError> {
    let original = &record.original;
    // This call tells the encoder that no transform has run.
    let _ = encoder.reads_raw(original);

    let of_outbox = encoder.encode_outbox_sample(record);
    if let Some(message) = of_outbox.map_err(|why| error::bad_record(original, &why))? {
        return Ok(message);
    }

    let messages = encoder.encode(record, "", None).await;
    let messages = messages.map_err(|error| encode_failure(original, error))?;
    let Some(mut message) = messages.into_iter().next() else {
        return Err(error::bad_record(original, "is not one that this webhook sends"));
    };

    if is_simple && let Some(change) = decode(original) {
        let json = SimpleTable::of_sample(&change).write(&SimpleEvent::new(&message.id, &change));
        message.json = json.map_err(|why| error::bad_record(original, &why.to_string()))?.into();
    }
    Ok(message)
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

/// A request in the list of attempts. It does not keep its task alive.
pub(crate) struct RecentRequest {
    engine: Weak<Engine>,
    request: Arc<Request>,
}

impl RecentRequest {
    /// Returns a request's content, with the means to send it again if that is safe.
    pub(crate) fn content(engine: &Arc<Engine>, request: &Arc<Request>) -> AttemptContent {
        let settings = &engine.client.settings;
        let keeps_rows = match settings.mode {
            Some(Mode::Copy) => true,
            Some(Mode::Events) => false,
            None => settings.is_per_row(),
        };

        let mut content = request.content();
        if !keeps_rows {
            let recent = Self { engine: Arc::downgrade(engine), request: Arc::clone(request) };
            content.repeater = Some(Arc::new(recent));
        }
        content
    }
}

#[async_trait]
impl RequestRepeater for RecentRequest {
    async fn repeat(&self) -> Option<(Attempt, AttemptContent)> {
        let engine = self.engine.upgrade()?;
        let mut request = Request::clone(&self.request);
        request.route.headers.push((REPLAY_HEADER, "true".to_owned()));

        let signer = engine.signer.current(&*engine.context).await;
        let limit = engine.client.settings.timeout.min(MAX_TIMEOUT);
        let attempt = engine.client.send_within(&request, &signer, limit).await.attempt;

        let content = Self::content(&engine, &self.request);
        engine.context.note_attempt(attempt.clone(), content.clone());
        Some((attempt, content))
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
