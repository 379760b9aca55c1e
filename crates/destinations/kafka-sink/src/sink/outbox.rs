//! Publishes an outbox's events: each payload to the topic that it names, with its aggregate as the key.
//!
//! An application publishes an event by inserting a row into its outbox table, or by writing a logical
//! decoding message with the outbox's prefix. The aggregate is the entity that the event is about.
//!
//! These topics belong to no table, so the sink stores no state about them. If the cluster refuses one,
//! the whole outbox stops: its events wait in the trail until the cause is gone.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::events::outbox::message::{CARRIER_TABLE, TrailMessage};
use highwater_cdc::rules::events::outbox::{Outbox, OutboxEvent};
use highwater_cdc::rules::{Aliases, Lineage};
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, LogRecord, SinkContext, TableKey, qualified_name,
    schema_topic,
};
use highwater_kafka_client::{ErrorCode, OutgoingRecord, partition_of};
use highwater_sink_task::Round;

use super::publisher::{Publisher, wire_size};
use crate::author::{SINK_HEADER, signature};
use crate::cluster::{MAX_MESSAGE_BYTES, RemoteTopic, TopicRights};
use crate::encode::ID_HEADER;
use crate::error::{Result, bad_record};
use crate::occupancy::is_highwaters;
use crate::settings::KafkaSinkSettings;
use crate::settings::route::target_of;
use crate::settings::template::collision_key;
use crate::state::OUTBOX;
use crate::trail_change::TrailChange;

const SKIP_REMEDY: &str = "correct the key outbox, or set errors.tolerance=all to skip the event";

/// The caches of a sink that has an outbox.
#[derive(Default)]
pub(super) struct OutboxCache {
    /// The generation of the source's history to which `tables` belongs.
    generation: Option<Generation>,
    /// The other names and the description of each table version.
    tables: HashMap<TableKey, Option<Arc<Aliases>>>,
    pub(super) topics: BTreeMap<String, Arc<RemoteTopic>>,
}

/// Whether the caller must still apply a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OutboxOutcome {
    /// The record was published as an event, waits in the trail, or is ignored.
    Handled,
    /// The record is of another table that the destination gets.
    OtherTable,
}

/// The classification of a record by a sink that has an outbox.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OutboxRole {
    /// A message, or a new row of the outbox's table.
    Event,
    /// Any other record of the outbox's table, or of a table that the destination does not get.
    Ignored,
    OtherTable,
}

/// The result of encoding an event, unless the event itself is invalid.
enum EncodedEvent {
    Record(OutgoingRecord),
    /// The cluster refuses the event's topic.
    Refused(ConnectorError),
    /// The message is no event, because it is not transactional. The text says so to the user.
    LeftOut(String),
    /// The message has another prefix.
    Foreign,
}

fn rejected(record: &LogRecord, reason: &str) -> ConnectorError {
    bad_record(format!("the outbox event at offset {} {reason}", record.offset), SKIP_REMEDY)
}

/// Returns true if Kafka takes `name` for the topic of `own`, which may have the form `TOPIC/ORIGIN`.
fn is_same_topic(own: &str, name: &str) -> bool {
    collision_key(target_of(own)) == collision_key(name)
}

/// Returns the record of an event, in the form of Debezium's router with a string converter.
fn record_of(event: OutboxEvent, topic: &RemoteTopic) -> OutgoingRecord {
    let OutboxEvent { id, aggregate_type, aggregate_id, event_type, payload } = event;
    let headers = [("id", id), ("type", event_type), ("aggregate_type", aggregate_type)];
    let headers =
        headers.into_iter().filter_map(|(name, value)| Some((name.into(), value?.into())));

    let key = aggregate_id.map(Bytes::from);
    OutgoingRecord {
        topic: topic.name.as_str().into(),
        // Records without a key stay in one partition, and so in order.
        partition: Some(key.as_ref().map_or(0, |key| partition_of(key, topic.partitions))),
        key,
        value: payload.into_bytes(),
        headers: headers.collect(),
    }
}

/// Fails if `topic` would reject the record of an event.
fn check_fit(record: &LogRecord, outgoing: &OutgoingRecord, topic: &RemoteTopic) -> Result<()> {
    let RemoteTopic { name, max_record_bytes, .. } = topic;
    let offset = record.offset;
    if topic.is_compacted && outgoing.key.is_none() {
        let what = format!(
            "the outbox event at offset {offset} has no aggregate_id, but topic {name} is compacted"
        );
        return Err(bad_record(what, "set the topic's cleanup.policy to delete"));
    }

    let size = wire_size(outgoing);
    if size > *max_record_bytes {
        let what = format!(
            "the outbox event at offset {offset} needs {size} bytes, but topic {name} accepts only {max_record_bytes}"
        );
        return Err(bad_record(what, &format!("raise the topic's {MAX_MESSAGE_BYTES}")));
    }
    Ok(())
}

/// Returns the names that the records of the outbox's events can have.
pub(super) async fn table_names(
    context: &dyn SinkContext,
    trail: &str,
    settings: &KafkaSinkSettings,
) -> Result<Vec<String>> {
    let Some(outbox) = &settings.outbox else { return Ok(Vec::new()) };
    let mut lineage = Lineage::default();
    let mut versions = Vec::new();
    for description in context.table_descriptions(&schema_topic(trail)).await? {
        versions.push(description.key());
        lineage.add(Arc::new(description));
    }

    versions.retain(|it| outbox.has_table(&it.table, lineage.aliases(it).as_ref()));
    let [schema, carrier] = CARRIER_TABLE;
    Ok(versions.into_iter().map(|it| it.table).chain([qualified_name(schema, carrier)]).collect())
}

impl Publisher {
    /// Publishes a record if it is an event of the outbox.
    pub(super) async fn apply_outbox(
        &mut self,
        event: &TrailChange<'_>,
        round: &mut Round,
    ) -> Result<OutboxOutcome> {
        let record = event.record;
        let change = event.envelope()?;
        match self.outbox_role(record, change).await? {
            OutboxRole::Event => {}
            OutboxRole::Ignored => return Ok(OutboxOutcome::Handled),
            OutboxRole::OtherTable => return Ok(OutboxOutcome::OtherTable),
        }
        if round.is_held(OUTBOX) {
            let table = change.qualified_table().ok_or_else(|| rejected(record, "has no table"))?;
            round.tie_table(table, record.offset, OUTBOX);
            self.is_record_withheld = true;
            return Ok(OutboxOutcome::Handled);
        }

        match self.encode_event(record, change).await? {
            EncodedEvent::Record(outgoing) => {
                self.transaction.stage(outgoing).await?;
                self.rows += 1;
            }
            EncodedEvent::Refused(error) => self.stop_table(Some(OUTBOX), event, error)?,
            // No setting makes such a message an event, so a stop would never end. A message with an
            // invalid topic or size is a bad record like a row, because a setting can fix that.
            EncodedEvent::LeftOut(why) => {
                // `events` has the warnings of `mode: events`, which an outbox requires.
                if let Some(events) = &mut self.events {
                    events.missed.note_left_out(record, &why);
                }
            }
            EncodedEvent::Foreign => {}
        }
        Ok(OutboxOutcome::Handled)
    }

    pub(super) async fn outbox_role(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<OutboxRole> {
        let settings = Arc::clone(&self.topics.settings);
        let Some(outbox) = &settings.outbox else { return Ok(OutboxRole::OtherTable) };
        if TrailMessage::of(&record.headers).is_some() {
            return Ok(OutboxRole::Event);
        }

        let Some(table) = change.qualified_table() else { return Ok(OutboxRole::OtherTable) };
        let aliases = self.aliases(table, change).await?;
        let aliases = aliases.as_deref();
        // A destination without a list of tables ignores all but the outbox's.
        Ok(if outbox.ignores(change, aliases, settings.selection.lists_tables()) {
            OutboxRole::Ignored
        } else if !outbox.has_table(table, aliases) {
            OutboxRole::OtherTable
        } else if matches!(change.operation, Operation::Insert | Operation::SnapshotRow) {
            OutboxRole::Event
        } else {
            OutboxRole::Ignored
        })
    }

    /// Returns the error with which an event would be refused now. Sends nothing.
    pub(super) async fn outbox_refusal(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<Option<ConnectorError>> {
        match self.encode_event(record, change).await {
            Ok(EncodedEvent::Refused(error)) => Ok(Some(error)),
            Ok(_) => Ok(None),
            Err(error) if error.kind == ErrorKind::Data => Ok(Some(error)),
            Err(error) => Err(error),
        }
    }

    /// Encodes a record whose role is [`OutboxRole::Event`].
    async fn encode_event(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<EncodedEvent> {
        let settings = Arc::clone(&self.topics.settings);
        let Some(outbox) = &settings.outbox else { return Ok(EncodedEvent::Foreign) };

        if let Some(message) = TrailMessage::of(&record.headers) {
            // The prefix keeps the id unique: a change of the same transaction can have the same position.
            let record_id = format!("message:{}", change.id);
            return match outbox.event_of_message(&message) {
                Ok(Some(event)) => self.encode_for_topic(outbox, record, record_id, event).await,
                Ok(None) => Ok(EncodedEvent::Foreign),
                Err(why) => Ok(EncodedEvent::LeftOut(why)),
            };
        }

        let aliases = self.aliases(change.qualified_table().unwrap_or_default(), change).await?;
        let description = aliases.as_deref().and_then(|aliases| aliases.description.as_deref());
        let description =
            description.ok_or_else(|| rejected(record, "has no table description"))?;
        let event = outbox.event_of_row(change, Some(description));
        let event = event.map_err(|why| rejected(record, &why))?;
        self.encode_for_topic(outbox, record, change.id.clone(), event).await
    }

    /// Returns the names by which the outbox is recognized after a rename, and in its partitions.
    async fn aliases(
        &mut self,
        table: &str,
        change: &ChangeEvent<'_>,
    ) -> Result<Option<Arc<Aliases>>> {
        // Table versions can start again in a new generation.
        if self.outbox.generation.replace(change.hw.generation) != Some(change.hw.generation) {
            self.outbox.tables.clear();
        }

        let version = change.hw.table_version.unwrap_or_default();
        let key = TableKey { table: table.to_owned(), version };
        match self.outbox.tables.get(&key) {
            // A snapshot mark or a schema change, which has no table key, can precede its table's
            // description. A row must not reuse that failed lookup.
            Some(known) if known.is_some() || change.table_key().is_none() => {
                return Ok(known.clone());
            }
            _ => {}
        }

        let mut lineage = Lineage::default();
        for description in self.context.table_descriptions(&schema_topic(&self.trail.topic)).await?
        {
            lineage.add(Arc::new(description));
        }
        let mut aliases = lineage.aliases(&key);
        if aliases.is_none() && change.table_key().is_none() {
            // Until that description exists, the table's previous version supplies the names.
            aliases = lineage.aliases_before(&key);
        }

        let aliases = aliases.map(Arc::new);
        self.outbox.tables.insert(key, aliases.clone());
        Ok(aliases)
    }

    /// Returns the record of an event for the topic that it names.
    async fn encode_for_topic(
        &mut self,
        outbox: &Outbox,
        record: &LogRecord,
        record_id: String,
        event: OutboxEvent,
    ) -> Result<EncodedEvent> {
        let name = outbox.topic(&event, &self.trail.topic).map_err(|why| rejected(record, &why))?;
        let topic = match self.outbox.topics.get(&name) {
            Some(known) => Arc::clone(known),
            None => match Box::pin(self.open_outbox_topic(record, name)).await? {
                Ok(opened) => opened,
                Err(refusal) => return Ok(EncodedEvent::Refused(refusal)),
            },
        };

        let mut outgoing = record_of(event, &topic);
        let author = signature(&self.topics.settings, &self.trail.topic);
        outgoing.headers.push((SINK_HEADER.into(), author.into()));
        outgoing.headers.push((ID_HEADER.into(), record_id.into()));

        if let Err(error) = check_fit(record, &outgoing, &topic) {
            // The remedy changes the topic, so the next attempt must read its settings again.
            self.outbox.topics.remove(&topic.name);
            return Err(error);
        }
        Ok(EncodedEvent::Record(outgoing))
    }

    /// Creates an event's topic if necessary, unless the sink uses that name for something else. The
    /// inner error is the cluster's refusal of this topic.
    ///
    /// The result is cached. If a table gets the same topic afterwards, both write to it until the
    /// topic is opened again, as by the next task.
    async fn open_outbox_topic(
        &mut self,
        record: &LogRecord,
        name: String,
    ) -> Result<Result<Arc<RemoteTopic>>> {
        let mut own = self.topics.states().keys().chain([&self.transaction.state_topic.name]);
        if own.any(|topic| is_same_topic(topic, &name)) {
            return Err(rejected(record, "names the state topic or the topic of a table"));
        }
        // The side topics are those for heartbeats and transactions.
        if let Some(rival) = self.side.names.collision(&name) {
            return Err(rejected(record, &format!("names {rival}")));
        }

        if is_highwaters(&self.topics.cluster, &name).await? {
            return Err(rejected(record, "names Highwater's own trail or state"));
        }

        // Report progress, so that opening many topics in one batch does not count as a stall.
        self.reporter.step()?;
        // Events are keyed by their aggregate, so the configured `cleanup.policy` applies.
        let has_key = true;
        let wanted = self.topics.settings.table_topic(&name, has_key);
        let cluster = &self.topics.cluster;
        // Kafka never accepts a name that collides with an existing topic's, so the event is a bad
        // record. `ensure` reports any other failure.
        if cluster.describe(&name).await?.is_none()
            && let Err(error) = cluster.admin.validate_topic(&wanted).await
            && error.is(ErrorCode::INVALID_TOPIC_EXCEPTION)
        {
            let reason = "names a topic that differs from another only in dots and underscores";
            return Err(rejected(record, reason));
        }

        if let Some(refusal) = cluster.refusal(&wanted, TopicRights::Write).await? {
            return Ok(Err(refusal));
        }

        let topic = Arc::new(cluster.ensure(&wanted).await?);
        self.outbox.topics.insert(name, Arc::clone(&topic));
        Ok(Ok(topic))
    }
}

#[cfg(test)]
mod tests {
    use super::is_same_topic;

    #[test]
    fn an_event_cannot_name_a_topic_that_tables_share() {
        assert!(is_same_topic("shop.orders", "shop_orders"));
        assert!(is_same_topic("shop.all/shop.orders", "shop.all"));
        assert!(!is_same_topic("shop.all/shop.orders", "shop.orders"));
    }
}
