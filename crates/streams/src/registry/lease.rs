//! Named consumers: the newest connection with a given name fences the older ones.
//!
//! Servers that share a log publish their claims to a topic. The order in that topic determines the
//! newest claim.

use std::collections::HashMap;
use std::convert::Infallible;

use highwater_kafka::{KafkaError, NewTopic, ReadRecord};
use tokio::sync::{Mutex, oneshot};
use uuid::Uuid;

use crate::format::close_reason::{CloseCode, CloseReason};
use crate::source::log::{Log, Scan, TopicPartition};

/// A connection's lease on its consumer name.
pub(crate) struct Lease(oneshot::Receiver<Infallible>);

/// Waits until another connection takes over the lease's consumer name, and returns the reason to
/// close.
pub(crate) async fn loss(lease: Option<Lease>) -> CloseReason {
    let Some(Lease(taken)) = lease else { return std::future::pending().await };
    let Err(_) = taken.await;
    let what = "a newer connection is using the same consumer name";
    let remedy = "stop this instance of the client, or give each instance its own consumer name and checkpoint";
    CloseReason::closed(CloseCode::Fenced, "consumer_fenced", what, remedy)
}

/// The leases of one server.
pub(crate) struct Leases {
    /// The topic in which servers publish their claims to consumer names, or `None` if there are no
    /// other servers.
    topic: Option<TopicPartition>,
    /// The current holder of each consumer name. Locked while a claim is written, so that this
    /// server's claims reach the topic in order.
    book: Mutex<LeaseTable>,
}

#[derive(Default)]
struct LeaseTable {
    holders: HashMap<Vec<u8>, Holder>,
    /// The next offset to read from the claims topic.
    followed: i64,
}

struct Holder {
    /// The ID of the holder's claim, until that claim is read back from the topic. Claims of other
    /// servers that are read before then are older, and do not supersede it.
    unread: Option<Uuid>,
    lease: oneshot::Sender<Infallible>,
}

impl Leases {
    pub(crate) fn new(topic: Option<&str>) -> Self {
        Self { topic: topic.map(TopicPartition::first), book: Mutex::default() }
    }

    /// Claims a name and fences its current holder.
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

    /// Reads other servers' claims, and revokes the leases that they supersede.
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

impl LeaseTable {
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
