//! Changes the offsets of a sink connector's consumer group. Requests use the format of Kafka
//! Connect's offsets API.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connector::{SourceOffset, SourcePartition, Tail, TopicPartition};
use highwater_kafka_client::{
    ErrorCode, GroupMemberDescription, KafkaError, OutgoingRecord, TopicDescription,
};
use serde_json::{Map, Value, json};

use super::{OffsetChangeOptions, WantedOffset};
use crate::herder::Refusal;
use crate::herder::moves::MoveLog;
use crate::herder::state::{ConnectorRegistry, WorkerState};
use crate::plan::SinkPipeline;
use crate::plugins::{isolated, no_response_error};
use crate::storage::{PartitionMove, StoredOffset};
use crate::task::Shared;

pub(crate) const TOPIC: &str = "kafka_topic";
pub(crate) const PARTITION: &str = "kafka_partition";
pub(crate) const OFFSET: &str = "kafka_offset";

/// The requested consumer group offset of each partition. `None` deletes the partition's offset.
type RequestedOffsets = BTreeMap<TopicPartition, Option<i64>>;

/// Changes a sink's offsets, and the stored facts that depend on them.
pub(crate) struct SinkOffsetEditor {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    move_log: Arc<MoveLog>,
}

impl SinkOffsetEditor {
    pub(crate) fn new(state: &WorkerState, move_log: &Arc<MoveLog>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            move_log: Arc::clone(move_log),
        }
    }

    /// Stores or removes the offsets of the given partitions.
    ///
    /// # Errors
    /// An entry is invalid, a partition does not exist, the group has members, the sink rejects the
    /// change, or the log fails. Nothing has changed unless the log failed.
    pub(crate) async fn alter(
        &self,
        pipeline: &Arc<SinkPipeline>,
        wanted: Vec<WantedOffset>,
        options: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        let requested: RequestedOffsets =
            wanted.iter().map(parse_entry).collect::<Result<_, _>>()?;
        self.check_partitions(pipeline, &requested).await?;
        self.check_group(pipeline).await?;
        self.check_with_sink(pipeline, &requested).await?;
        let mut records = self.sink_history_record(pipeline, &requested, options).await?;
        let copies = self.shared.offsets.offset_copy_edits(&pipeline.name, |copy| {
            requested.get(&copy.at).copied().unwrap_or(Some(copy.offset))
        });
        records.extend(Box::pin(copies).await.map_err(Refusal::Unread)?);

        let admin = &self.shared.cluster.admin;
        let group = &pipeline.sink.consumer.group;
        let removed: BTreeSet<_> = requested
            .iter()
            .filter(|(_, offset)| offset.is_none())
            .map(|(at, _)| at.clone())
            .collect();
        if !removed.is_empty() {
            let ends = self.shared.offsets.topic_ends_removals(&pipeline.name, |topic: &str| {
                removed.iter().any(|at| *at.topic == *topic)
            });
            records.extend(Box::pin(ends).await.map_err(Refusal::Unread)?);
            admin
                .delete_group_offsets(group, &removed)
                .await
                .map_err(|error| group_change_refusal(pipeline, error))?;
        }

        let set: BTreeMap<_, _> =
            requested.into_iter().filter_map(|(at, offset)| Some((at, offset?))).collect();
        if !set.is_empty() {
            admin
                .alter_group_offsets(group, &set)
                .await
                .map_err(|error| group_change_refusal(pipeline, error))?;
        }
        self.shared.journal.write(records).await.map_err(Refusal::Log)
    }

    /// Deletes the sink's consumer group. Succeeds if it does not exist.
    ///
    /// # Errors
    /// As [`Self::alter`].
    pub(crate) async fn reset(
        &self,
        pipeline: &Arc<SinkPipeline>,
        options: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        self.check_group(pipeline).await?;
        let admin = &self.shared.cluster.admin;
        let group = &pipeline.sink.consumer.group;
        let offsets = admin.group_offsets(group).await.map_err(Refusal::Unread)?;
        let requested = offsets.into_keys().map(|partition| (partition, None)).collect();
        self.check_with_sink(pipeline, &requested).await?;
        let mut records = self.sink_history_record(pipeline, &requested, options).await?;
        let ends = self.shared.offsets.topic_ends_removals(&pipeline.name, |_| true);
        records.extend(Box::pin(ends).await.map_err(Refusal::Unread)?);
        let copies = self.shared.offsets.offset_copy_edits(&pipeline.name, |_| None);
        records.extend(Box::pin(copies).await.map_err(Refusal::Unread)?);
        admin.delete_group(group).await.map_err(|error| group_change_refusal(pipeline, error))?;
        self.clear_shortfall(&pipeline.name, None).await?;
        self.shared.journal.write(records).await.map_err(Refusal::Log)
    }

    /// Clears the stored warnings of one task of a sink, or with `None` of all its tasks.
    ///
    /// # Errors
    /// The log fails.
    pub(crate) async fn clear_shortfall(
        &self,
        name: &str,
        task: Option<u32>,
    ) -> Result<(), Refusal> {
        if self.registry.plan(name).is_ok_and(|plan| plan.sink().is_some()) {
            let removals = Box::pin(self.shared.offsets.shortfall_removals(name, task)).await;
            let removals = removals.map_err(Refusal::Unread)?;
            if !removals.is_empty() {
                Box::pin(self.shared.journal.write(removals)).await.map_err(Refusal::Log)?;
                tracing::warn!(
                    connector = name,
                    "the warnings of undelivered changes were cleared"
                );
            }
        }
        Ok(())
    }

    /// Builds the history record for a change of a sink's offsets. The caller writes the record
    /// after the consumer group's offsets have been changed.
    async fn sink_history_record(
        &self,
        pipeline: &Arc<SinkPipeline>,
        requested: &RequestedOffsets,
        options: &OffsetChangeOptions,
    ) -> Result<Vec<OutgoingRecord>, Refusal> {
        let committed =
            self.shared.cluster.admin.group_offsets(&pipeline.sink.consumer.group).await;
        let committed = committed.map_err(Refusal::Unread)?;
        let changes = requested.iter().map(|(at, new_offset)| {
            let [before, after] = [committed.get(at).copied(), *new_offset]
                .map(|offset| offset.and_then(|offset| stored_offset(at, offset).offset));
            PartitionMove { partition: stored_offset(at, 0).partition, before, after }
        });
        self.move_log.history_record(&pipeline.name, changes.collect(), options).await
    }

    /// Checks that every partition in an offset change exists. Without this check, the broker would
    /// reject only the missing partitions and apply the rest of the change.
    async fn check_partitions(
        &self,
        pipeline: &SinkPipeline,
        requested: &RequestedOffsets,
    ) -> Result<(), Refusal> {
        if requested.values().all(Option::is_none) {
            return Ok(());
        }
        let topics = self.shared.cluster.admin.topics().await.map_err(Refusal::Unread)?;
        let mut set = requested.iter().filter(|(_, offset)| offset.is_some());
        match set.find_map(|(at, _)| missing(at, &topics)) {
            None => Ok(()),
            Some(missing) => Err(Refusal::BadRequest(format!(
                "The offsets of connector {} cannot be set: {missing}",
                pipeline.name
            ))),
        }
    }

    /// Rejects the change if the group has members, because only they may commit offsets. A killed
    /// member, or a stopped static one, stays in the group until its session expires.
    async fn check_group(&self, pipeline: &SinkPipeline) -> Result<(), Refusal> {
        self.shared.remove_dead_members(&pipeline.sink.consumer.group).await;
        let described = self.shared.cluster.admin.describe_group(&pipeline.sink.consumer.group);
        let described = described.await.map_err(Refusal::Unread)?;
        let members = described.map(|group| group.members).unwrap_or_default();
        if members.is_empty() { Ok(()) } else { Err(in_use(pipeline, &members)) }
    }

    async fn check_with_sink(
        &self,
        planned: &Arc<SinkPipeline>,
        requested: &RequestedOffsets,
    ) -> Result<(), Refusal> {
        let limit = self.shared.worker.source_timeout;
        let pipeline = planned.fresh(&self.shared.worker).await.map_err(Refusal::Connector)?;
        let asked = isolated(pipeline.connector.alter_offsets(&pipeline.config, requested));
        let answer = tokio::time::timeout(limit, asked).await.unwrap_or_else(|_| {
            Err(no_response_error("a request to validate the offset change", limit))
        });
        answer.map_err(|error| {
            let error = pipeline.redactor.error(error);
            Refusal::Connector(error.of(&pipeline.name).keeping("the offsets; nothing was changed"))
        })
    }
}

/// Returns an error message if the topic or the partition does not exist.
fn missing(at: &TopicPartition, topics: &[TopicDescription]) -> Option<String> {
    let Some(topic) = topics.iter().find(|topic| *topic.name == *at.topic) else {
        return Some(format!("{TOPIC} {:?} does not exist", at.topic));
    };
    (at.partition >= topic.partitions).then(|| {
        format!(
            "{PARTITION} {} does not exist; topic {} has {} partition(s), numbered from 0",
            at.partition, topic.name, topic.partitions
        )
    })
}

/// Maximum number of group members listed in an error.
const MAX_LISTED_MEMBERS: usize = 3;

fn in_use(pipeline: &SinkPipeline, members: &[GroupMemberDescription]) -> Refusal {
    let consumer = &pipeline.sink.consumer;
    // Escape the names, because clients can choose any text.
    let named = members.iter().take(MAX_LISTED_MEMBERS).map(|member| match &member.instance_id {
        Some(instance) => format!("static member {instance:?} at {:?}", member.client_host),
        None => format!("{:?} at {:?}", member.client_id, member.client_host),
    });
    let mut named: Vec<_> = named.collect();
    if members.len() > MAX_LISTED_MEMBERS {
        named.push(format!("{} more", members.len() - MAX_LISTED_MEMBERS));
    }

    Refusal::GroupInUse {
        connector: pipeline.name.clone(),
        group: consumer.group.clone(),
        members: named.join(", "),
        session: consumer.session_timeout,
    }
}

/// Maps a failed change of group offsets to an error. The group may have gained members since the
/// check.
fn group_change_refusal(pipeline: &SinkPipeline, error: KafkaError) -> Refusal {
    let in_use_by_others = [ErrorCode::NON_EMPTY_GROUP, ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC];
    if in_use_by_others.into_iter().any(|code| error.is(code)) {
        in_use(pipeline, &[])
    } else {
        Refusal::Log(error)
    }
}

/// Represents a group's offset in the form that the offsets API uses for sources.
pub(crate) fn stored_offset(at: &TopicPartition, offset: i64) -> StoredOffset {
    let partition = Map::from_iter([
        (PARTITION.to_owned(), json!(at.partition)),
        (TOPIC.to_owned(), json!(at.topic.as_ref())),
    ]);
    StoredOffset {
        partition: SourcePartition(partition),
        offset: Some(SourceOffset(Map::from_iter([(OFFSET.to_owned(), json!(offset))]))),
        mark: None,
        tail: Tail::default(),
        last_change: None,
        damage: None,
    }
}

/// Parses one entry of a request. Numbers may be given as strings.
pub(crate) fn parse_entry(wanted: &WantedOffset) -> Result<(TopicPartition, Option<i64>), Refusal> {
    let partition = &wanted.partition.0;
    let topic = partition.get(TOPIC).and_then(Value::as_str).filter(|topic| !topic.is_empty());
    let topic = topic.ok_or_else(|| {
        Refusal::BadRequest(format!("The partition of a sink offset requires a string {TOPIC}"))
    })?;
    let index =
        partition.get(PARTITION).and_then(number).and_then(|index| i32::try_from(index).ok());
    let index = index.filter(|index| *index >= 0).ok_or_else(|| {
        Refusal::BadRequest(format!(
            "The partition of a sink offset requires a whole number {PARTITION}"
        ))
    })?;
    let at = TopicPartition::new(topic, index);
    let stray = SourceOffset(partition.clone()).stray_field(&[TOPIC, PARTITION], None);
    if let Some(stray) = stray {
        return Err(Refusal::BadRequest(format!(
            "The partition of a sink offset is invalid: {stray}"
        )));
    }

    let Some(offset) = &wanted.offset else { return Ok((at, None)) };
    if let Some(stray) = offset.stray_field(&[OFFSET], None) {
        return Err(Refusal::BadRequest(format!("The offset of {at} is invalid: {stray}")));
    }

    let offset = offset.0.get(OFFSET).and_then(number).filter(|offset| *offset >= 0);
    let offset = offset.ok_or_else(|| {
        Refusal::BadRequest(format!(
            "The offset of {at} requires {OFFSET}, a whole number of 0 or more"
        ))
    })?;
    Ok((at, Some(offset)))
}

fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(partition: Value, offset: Value) -> Result<(TopicPartition, Option<i64>), Refusal> {
        parse_entry(&WantedOffset {
            partition: serde_json::from_value(partition).unwrap(),
            offset: serde_json::from_value(offset).unwrap(),
        })
    }

    #[test]
    fn error_names_the_missing_topic_or_partition() {
        let topic = |name: &str, partitions| TopicDescription {
            name: name.to_owned(),
            id: Default::default(),
            partitions,
            internal: false,
        };
        let topics = [topic("a", 1), topic("lines", 3)];
        let missing = |topic, index| missing(&TopicPartition::new(topic, index), &topics);
        assert_eq!((missing("lines", 0), missing("lines", 2)), (None, None));
        let said = missing("lines", 3).unwrap();
        assert!(said.contains("kafka_partition 3") && said.contains("has 3"), "{said}");
        assert!(missing("line", 0).unwrap().contains("kafka_topic \"line\""));
    }

    #[test]
    fn reported_offset_can_be_parsed_back() {
        let at = TopicPartition::new("lines", 3);
        let StoredOffset { partition, offset, .. } = stored_offset(&at, 7);
        assert_eq!(parse_entry(&WantedOffset { partition, offset }).unwrap(), (at, Some(7)));
    }

    #[test]
    fn numbers_may_be_strings_and_null_resets() {
        let at = || TopicPartition::new("lines", 3);
        let partition = json!({ "kafka_topic": "lines", "kafka_partition": "3" });
        let read_back = read(partition.clone(), json!({ "kafka_offset": "7" })).unwrap();
        assert_eq!(read_back, (at(), Some(7)));
        assert_eq!(read(partition, Value::Null).unwrap(), (at(), None));
    }

    #[test]
    fn invalid_entry_is_rejected_with_its_field_name() {
        let good = json!({ "kafka_topic": "lines", "kafka_partition": 3 });
        for (partition, offset, named) in [
            (json!({}), Value::Null, TOPIC),
            (json!({ "kafka_topic": null, "kafka_partition": 3 }), Value::Null, TOPIC),
            (json!({ "kafka_topic": "lines" }), Value::Null, PARTITION),
            (json!({ "kafka_topic": "lines", "kafka_partition": "x" }), Value::Null, PARTITION),
            (json!({ "kafka_topic": "lines", "kafka_partition": -1 }), Value::Null, PARTITION),
            (good.clone(), json!({}), OFFSET),
            (good.clone(), json!({ "kafka_offset": "x" }), OFFSET),
            (good.clone(), json!({ "kafka_offset": -1 }), OFFSET),
            (good, json!({ "kafka_offset": 1, "foo": 1 }), "foo"),
            (json!({ "kafka_topic": "lines", "kafka_partition": 3, "bar": 1 }), Value::Null, "bar"),
        ] {
            let Err(Refusal::BadRequest(why)) = read(partition, offset) else { panic!("{named}") };
            assert!(why.contains(named), "{why}");
        }
    }
}
