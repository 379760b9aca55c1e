//! Writes Debezium's heartbeat and transaction topics.
//!
//! The transaction topic has a `BEGIN` and an `END` record for each source transaction. `END` counts the
//! events that this sink has sent, so a consumer that waits for them is not misled by a filter. The
//! records of both topics commit in the same Kafka transaction as the changes.
//!
//! A table that waits for a review or for its rules is left out of its transactions, as by a filter.
//! When it catches up, those have ended, so its events belong to none, like the rows of a snapshot.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::debezium::side::{self, Transaction};
use highwater_cdc::decode::Operation;
use highwater_cdc::task::now_us;
use highwater_connector::SchemaAndValue;
use highwater_kafka_client::{OutgoingRecord, partition_of};
use highwater_sink_task::Round;
use tokio::time::Instant;

use super::publisher::Publisher;
use crate::author::{SINK_HEADER, signature};
use crate::encode::{ChangedRows, SideEncoder, TopicLayout};
use crate::error::{Result, invalid_setting};
use crate::occupancy::reject_highwaters;
use crate::settings::KafkaSinkSettings;
use crate::settings::debezium::{SIDE_TOPIC_SETTINGS, SideTopicNames};
use crate::trail_change::TrailChange;

pub(super) struct SideTopics {
    pub(super) names: SideTopicNames,
    encoder: SideEncoder,
    /// The number of partitions of each topic that this task has written.
    partitions: HashMap<String, i32>,
    next_heartbeat: Instant,
    /// The source transaction that has a `BEGIN` record, and no `END` yet.
    pub(super) open: Option<Transaction>,
}

impl SideTopics {
    pub(super) fn new(
        settings: &KafkaSinkSettings,
        trail: &str,
        open: Option<Transaction>,
    ) -> Result<Self> {
        Ok(Self {
            names: settings.side_topics(trail).map_err(invalid_setting)?,
            encoder: SideEncoder::new(settings)?,
            partitions: HashMap::new(),
            next_heartbeat: Instant::now(),
            open,
        })
    }

    /// Returns false if a table must not stop alone for an error, because `END` would claim that a transaction is
    /// complete without that table's changes.
    pub(super) const fn allows_stops(&self) -> bool {
        self.names.transaction.is_none()
    }

    pub(super) fn heartbeat_interval(&self) -> Option<Duration> {
        self.names.heartbeat.as_ref().map(|(_, interval)| *interval)
    }

    /// Numbers the events of one change within their transaction, and notes the numbers in `rows`.
    ///
    /// Returns the transaction's new counts, or `None` if the change belongs to no transaction. The
    /// counts are not kept yet, because the encoding can still fail.
    pub(super) fn count(
        &self,
        event: &TrailChange<'_>,
        layout: &TopicLayout,
        rows: &mut ChangedRows<'_>,
        event_count: u64,
    ) -> Option<Transaction> {
        let is_change = matches!(
            event.operation(),
            Operation::Insert | Operation::Update | Operation::Delete | Operation::Truncate
        );
        // Only a record from the source's log has a lane.
        if self.names.transaction.is_none() || event.hw.lane.is_none() || !is_change {
            return None;
        }

        let id = layout.transaction_id(event.hw);
        let mut counts = match &self.open {
            Some(open) if open.id == id => open.clone(),
            _ => Transaction::new(id, event.commit_time_us.unwrap_or_default()),
        };
        rows.join_transaction(&mut counts, &layout.content.table, event_count);
        Some(counts)
    }
}

impl Publisher {
    /// Keeps the result of [`SideTopics::count`]. For a new transaction, first writes the `END` of the
    /// previous one, and its own `BEGIN`.
    pub(super) async fn continue_transaction(&mut self, counts: Transaction) -> Result<()> {
        if self.side.open.as_ref().is_none_or(|open| open.id != counts.id) {
            self.end_transaction().await?;
            if let Some(topic) = self.side.names.transaction.clone() {
                self.stage_side_record(&topic, counts.begin()).await?;
            }
        }
        self.side.open = Some(counts);
        Ok(())
    }

    /// Writes the `END` of the open source transaction, unless that has had no events.
    pub(super) async fn end_transaction(&mut self) -> Result<()> {
        let end = self.side.open.take().and_then(|open| open.end());
        match self.side.names.transaction.clone().zip(end) {
            Some((topic, record)) => self.stage_side_record(&topic, record).await,
            None => Ok(()),
        }
    }

    /// Writes and commits a heartbeat if one is due. Call it only between source transactions.
    pub(super) async fn send_heartbeat(&mut self, round: &mut Round) -> Result<()> {
        let Some((topic, interval)) = self.side.names.heartbeat.clone() else { return Ok(()) };
        if Instant::now() < self.side.next_heartbeat {
            return Ok(());
        }

        self.side.next_heartbeat = Instant::now() + interval;
        // Consumers alert on missing heartbeats, so none is sent while the source is down, as in Debezium.
        if !self.context.is_source_running(&self.trail.topic) {
            return Ok(());
        }

        let server = self.topics.settings.template.server_name(&self.trail.topic);
        self.stage_side_record(&topic, side::heartbeat(&server, now_us())).await?;
        self.transaction.send_staged().await?;
        round.commit(self).await
    }

    /// Sends a key and a value in the open Kafka transaction. Creates the topic if necessary.
    async fn stage_side_record(&mut self, topic: &str, record: [SchemaAndValue; 2]) -> Result<()> {
        if !self.side.partitions.contains_key(topic) {
            reject_highwaters(&self.topics.cluster, topic, SIDE_TOPIC_SETTINGS).await?;
            // Like the topic of a table without a key, this one must not be compacted.
            let has_key = false;
            let wanted = self.topics.settings.table_topic(topic, has_key);
            let remote = self.topics.cluster.ensure(&wanted).await?;
            self.side.partitions.insert(topic.to_owned(), remote.partitions);
        }
        let partitions = self.side.partitions[topic];

        let [key, value] = self.side.encoder.encode(topic, &record).await?;
        let author = signature(&self.topics.settings, &self.trail.topic);
        let outgoing = OutgoingRecord {
            topic: Arc::from(topic),
            partition: Some(key.as_ref().map_or(0, |key| partition_of(key, partitions))),
            key,
            value,
            // Debezium adds its context headers only to changes.
            headers: vec![(SINK_HEADER.into(), author.into())],
        };
        self.transaction.stage(outgoing).await
    }
}
