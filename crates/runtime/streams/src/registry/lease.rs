//! Allows only one connection per consumer name. A new connection that uses a name closes the older
//! connection with that name.
//!
//! If several servers share a log, each server writes a record (a claim) to a common topic when a
//! connection takes a name. The latest claim in that topic wins.

use std::collections::HashMap;

use highwater_kafka_client::{KafkaError, NewTopic, ReadRecord};
use tokio::sync::{Mutex, oneshot};
use uuid::Uuid;

use crate::format::close_reason::{CloseCode, CloseReason};
use crate::source::log::{Log, Scan, TopicPartition};

/// A connection's exclusive right to its consumer name. The right ends when a newer connection uses
/// the same name.
pub(crate) struct Lease(oneshot::Receiver<!>);

/// Waits until another connection takes over the lease's consumer name, and returns the reason to
/// close.
pub(crate) async fn wait_for_loss(lease: Option<Lease>) -> CloseReason {
    let Some(Lease(taken)) = lease else { return std::future::pending().await };
    // Nothing is ever sent. The wait ends when the sender is dropped.
    let Err(_) = taken.await;
    let what = "a newer connection is using the same consumer name";
    let remedy = "stop this instance of the client, or give each instance its own consumer name and checkpoint";
    CloseReason::closed(CloseCode::Fenced, "consumer_fenced", what, remedy)
}

/// Tracks which of this server's connections owns each consumer name.
pub(crate) struct Leases {
    /// The topic in which each server announces the consumer names that its connections take.
    /// `None` if there are no other servers.
    topic: Option<TopicPartition>,
    /// The connection that currently owns each consumer name.
    ///
    /// The lock stays held while a new owner is announced to the other servers, so that this
    /// server's announcements are written in order.
    table: Mutex<LeaseTable>,
}

#[derive(Default)]
struct LeaseTable {
    holders: HashMap<Vec<u8>, Holder>,
    /// The next offset to read from the topic in which servers announce the consumer names that
    /// their connections take.
    followed: i64,
}

struct Holder {
    /// The ID of the record (claim) that announced this connection's consumer name to other
    /// servers. `None` once this server has read the claim back from the shared topic.
    ///
    /// Any claim that is read before this one is older, so it does not close this connection.
    unread: Option<Uuid>,
    lease: oneshot::Sender<!>,
}

impl Leases {
    pub(crate) fn new(topic: Option<&str>) -> Self {
        Self { topic: topic.map(TopicPartition::first), table: Mutex::default() }
    }

    /// Takes over a consumer name. The connection that held the name before is closed.
    pub(crate) async fn claim(&self, log: &dyn Log, name: &str) -> Result<Lease, KafkaError> {
        let mut table = self.table.lock().await;
        let claim = Uuid::new_v4();
        table.holders.retain(|_, holder| !holder.lease.is_closed());
        if let Some(at @ TopicPartition { topic, .. }) = &self.topic {
            // The topic is not read while there are no holders, so skip its earlier claims.
            if table.holders.is_empty() {
                log.create_topic(&NewTopic::of_one(topic)).await?;
                table.followed = log.end_offset(at).await?;
            }
            log.put(topic, name, Some(claim.into())).await?;
        }
        let (lease, taken) = oneshot::channel();
        table.holders.insert(name.into(), Holder { unread: Some(claim), lease });
        Ok(Lease(taken))
    }

    /// Reads the consumer names that connections on other servers have taken. Closes this server's
    /// older connections with those names.
    pub(crate) async fn follow(&self, log: &dyn Log) -> Result<(), KafkaError> {
        let mut table = self.table.lock().await;
        let Some(topic) = self.topic.as_ref().filter(|_| !table.holders.is_empty()) else {
            return Ok(());
        };
        let start = log.start_offset(topic).await?;
        let mut claims = Scan::retained(log, topic, table.followed.max(start)..i64::MAX);
        while let Some(claim) = claims.next().await? {
            table.apply_claim(&claim);
        }
        Ok(())
    }
}

impl LeaseTable {
    /// Applies a claim that was read from the shared topic.
    fn apply_claim(&mut self, claim: &ReadRecord) {
        self.followed = claim.offset + 1;
        let name = claim.key.as_deref().unwrap_or_default();
        let Some(holder) = self.holders.get_mut(name) else { return };
        match holder.unread {
            Some(own) if claim.value.as_deref() == Some(own.as_bytes()) => holder.unread = None,
            // This claim precedes the holder's own, so the holder keeps the name.
            Some(_) => {}
            // This claim is newer. Dropping the holder's sender closes its connection.
            None => drop(self.holders.remove(name)),
        }
    }
}
