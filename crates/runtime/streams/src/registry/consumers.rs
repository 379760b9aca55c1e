//! Estimates the positions of the consumers that a stream lists, so that retention spares them (rule R20).
//!
//! Clients send no acknowledgements. A consumer has stored the position with which it connects. While it stays
//! connected, it is assumed to store what it was sent within [`SETTLING_TIME`]. The estimates are not
//! stored, because an unknown position keeps the whole trail.

use std::time::Duration;

use tokio::time::Instant;

use super::{SessionStatus, Stream};
use crate::resource::KeepConsumers;

const SETTLING_TIME: Duration = Duration::from_mins(2);

/// A consumer that a stream's attribute `consumers` names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedConsumer {
    /// The stream's name.
    pub stream: String,
    /// The name with which the consumer connects.
    pub name: String,
    /// The trail that the stream reads.
    pub topic: String,
    /// The first offset that the consumer may need in order to resume. 0 if its position is unknown.
    pub needed_from: i64,
    /// Whether the stream has `keep: always`.
    pub is_always_kept: bool,
}

/// The progress of a listed consumer's latest connection.
pub(super) struct ConsumerPosition {
    session: u64,
    /// The offset up to which the consumer has stored the records.
    stored: i64,
    /// The offset up to which the records had been sent at `sent_at`.
    sent: i64,
    sent_at: Instant,
}

impl ConsumerPosition {
    /// Notes that the connection is still open, and has been sent the records before `next`.
    fn advance(&mut self, next: i64) {
        if self.sent_at.elapsed() >= SETTLING_TIME {
            self.stored = self.sent;
            self.sent = next;
            self.sent_at = Instant::now();
        }
    }
}

impl Stream {
    /// Notes the offset at which an accepted connection begins.
    pub(crate) fn note_start(&self, session: &SessionStatus, offset: i64) {
        session.progress.lock().next = offset;
        if let Some(name) = &session.consumer
            && self.resource.consumers.contains(name)
        {
            let position = ConsumerPosition {
                session: session.id,
                stored: offset,
                sent: offset,
                sent_at: Instant::now(),
            };
            self.positions.lock().insert(name.clone(), position);
        }
    }

    /// Updates the estimates, and returns them.
    pub(crate) fn listed_consumers(&self) -> Vec<ListedConsumer> {
        let mut positions = self.positions.lock();
        for position in positions.values_mut() {
            if let Some(session) = self.sessions.lock().get(&position.session) {
                position.advance(session.progress.lock().next);
            }
        }

        let listed = self.resource.consumers.iter().map(|name| ListedConsumer {
            stream: self.name.clone(),
            name: name.clone(),
            topic: self.resource.source().topic,
            // A resume checks the record before the position.
            needed_from: positions.get(name).map_or(0, |it| (it.stored - 1).max(0)),
            is_always_kept: self.resource.keep == Some(KeepConsumers::Always),
        });
        listed.collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::resource::Resource;
    use crate::resource::qos::QualityOfService;

    #[tokio::test(start_paused = true)]
    async fn a_position_passes_only_records_that_an_open_connection_has_had_for_a_while() {
        let definition = json!({ "source": { "trail": "shop" }, "consumers": ["billing"] });
        let stream = Stream::new("app", Resource::parse(&definition).unwrap(), Default::default());
        let needed_later = async || {
            tokio::time::advance(SETTLING_TIME).await;
            stream.listed_consumers()[0].needed_from
        };
        assert_eq!(needed_later().await, 0);

        let session = Arc::new(SessionStatus {
            id: 1,
            since: String::new(),
            begin: "pos",
            consumer: Some("billing".to_owned()),
            shard: None,
            quality_of_service: QualityOfService::ExactlyOnce,
            progress: Default::default(),
            watermarks: Default::default(),
        });
        stream.sessions.lock().insert(session.id, session.clone());
        stream.note_start(&session, 11);
        session.progress.lock().next = 21;
        assert_eq!(needed_later().await, 10);

        session.progress.lock().next = 31;
        assert_eq!(needed_later().await, 20);

        stream.sessions.lock().clear();
        assert_eq!(needed_later().await, 20);
    }
}
