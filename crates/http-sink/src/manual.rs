//! The requests that an operator causes: replays of dead letters, and the test request.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::rules::events::simple_test_event;
use highwater_connector::{Attempt, ConnectorError, LogRecord, Resender, SideTopics, SinkRecord};
use jiff::Timestamp;
use serde_json::json;

use crate::client::{Client, Request};
use crate::encode::{EncodeError, Encoder};
use crate::error;
use crate::message::{Route, hashed_id};
use crate::settings::{Body, Settings};

/// The longest wait for a response, because the operator's REST request waits too.
const MAX_TIMEOUT: Duration = Duration::from_secs(30);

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
        let messages = messages.map_err(|error| match error {
            EncodeError::BadRecord(why) | EncodeError::BadShaped(_, why) => {
                error::bad_record(&record.original, &why)
            }
            EncodeError::Unshaped(error) => ConnectorError::from(error),
            EncodeError::Stop(error) => error,
        })?;
        let is_sent = !messages.is_empty();
        for message in messages {
            let mut request = Request::new(&[Arc::new(message)], self.client.settings.is_batched());
            request.route.headers.push(("highwater-replay", "true".to_owned()));
            if let Some(cause) =
                self.client.send(&request, &self.client.settings.signer).await.attempt.error
            {
                return Err(error::unavailable(cause));
            }
        }
        Ok(is_sent)
    }
}
