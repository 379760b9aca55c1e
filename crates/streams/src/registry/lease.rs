//! Named consumers: of the connections that bear one name, the newest stays.
//!
//! Servers of one log tell each other of their claims through a topic, whose order says which is the newest.

use std::collections::HashMap;
use std::convert::Infallible;

use highwater_kafka::{KafkaError, NewTopic, ReadRecord};
use tokio::sync::{Mutex, oneshot};
use uuid::Uuid;

use crate::format::close_reason::{CloseCode, CloseReason};
use crate::source::log::{Log, Scan, TopicPartition};

/// The right of a connection to its name.
pub(crate) struct Lease(oneshot::Receiver<Infallible>);

/// Waits until another connection has taken the name.
pub(crate) async fn loss(lease: Option<Lease>) -> CloseReason {
    let Some(Lease(taken)) = lease else { return std::future::pending().await };
    let Err(_) = taken.await;
    let what = "a newer connection is using the same consumer name";
    let remedy = "stop this instance of the client, or give each instance its own consumer name and checkpoint";
    CloseReason::closed(CloseCode::Fenced, "consumer_fenced", what, remedy)
}

/// The leases of one server.
pub(crate) struct Leases {
    /// Of claims, where there are other servers.
    topic: Option<TopicPartition>,
    /// Held while a claim is written, so that this server's are in the topic in their order.
    book: Mutex<Book>,
}

#[derive(Default)]
struct Book {
    holders: HashMap<Vec<u8>, Holder>,
    /// Up to where the topic was read.
    followed: i64,
}

struct Holder {
    /// Its claim, until that was read back: those of others before it are older.
    unread: Option<Uuid>,
    lease: oneshot::Sender<Infallible>,
}

impl Leases {
    pub(crate) fn new(topic: Option<&str>) -> Self {
        Self { topic: topic.map(TopicPartition::first), book: Mutex::default() }
    }

    /// Takes a name from whoever has it.
    pub(crate) async fn claim(&self, log: &dyn Log, name: &str) -> Result<Lease, KafkaError> {
        let (mut book, claim) = (self.book.lock().await, Uuid::new_v4());
        book.holders.retain(|_, holder| !holder.lease.is_closed());
        if let Some(at @ TopicPartition { topic, .. }) = &self.topic {
            if book.holders.is_empty() {
                log.create_topic(&NewTopic::of_one(topic)).await?;
                book.followed = log.end_offset(at).await?;
            }
            log.put(topic, name, Some(claim.into())).await?;
        }
        let (lease, taken) = oneshot::channel();
        book.holders.insert(name.into(), Holder { unread: Some(claim), lease });
        Ok(Lease(taken))
    }

    /// Takes in what other servers have claimed.
    pub(crate) async fn follow(&self, log: &dyn Log) -> Result<(), KafkaError> {
        let mut book = self.book.lock().await;
        let Some(topic) = self.topic.as_ref().filter(|_| !book.holders.is_empty()) else {
            return Ok(());
        };
        let start = log.start_offset(topic).await?;
        let mut claims = Scan::retained(log, topic, book.followed.max(start)..i64::MAX);
        while let Some(claim) = claims.next().await? {
            book.take(&claim);
        }
        Ok(())
    }
}

impl Book {
    fn take(&mut self, claim: &ReadRecord) {
        self.followed = claim.offset + 1;
        let name = claim.key.as_deref().unwrap_or_default();
        let Some(holder) = self.holders.get_mut(name) else { return };
        match holder.unread {
            Some(own) if claim.value.as_deref() == Some(own.as_bytes()) => holder.unread = None,
            Some(_) => {}
            None => drop(self.holders.remove(name)),
        }
    }
}
