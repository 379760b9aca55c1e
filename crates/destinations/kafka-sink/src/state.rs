//! The records of the state topic. Their JSON is a stored format: fields may only be added.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use highwater_cdc::ReadReason;
use highwater_cdc::apply::Applied;
use highwater_cdc::debezium::side::Transaction;
use highwater_kafka_client::{OutgoingRecord, ReadRecord};
use highwater_sink_task::StoredCheckpoint;
use highwater_sink_task::copy::{CopyEvent, CopyState, Defect};
use highwater_sink_task::events::MissedChanges;
use serde::{Deserialize, Serialize};

use crate::cluster::{RemoteTopic, TargetCluster};
use crate::error::{CODES, Result, unusable_topic};
use crate::settings::KafkaSinkSettings;
use crate::settings::access::Caller;
use crate::settings::keys::STATE_TOPIC;
use crate::upgrade::EarlierPositions;
use crate::value_text::ValueEncoding;

/// The name under which the outbox stops. Its partitions, former names and messages wait with it, which
/// keeps each aggregate in order.
pub(crate) const OUTBOX: &str = "outbox";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StateKey {
    Checkpoint,
    Topic(String),
    Omission(String),
    /// One stored entry of `FirstRows`. The key has all of it.
    FirstRows(String),
}

impl StateKey {
    /// Returns the record that stores `value` under this key, or that deletes the key.
    pub(crate) fn record(&self, topic: &str, value: Option<&impl Serialize>) -> OutgoingRecord {
        // Strings and numbers always serialise.
        OutgoingRecord {
            topic: topic.into(),
            partition: Some(0),
            key: Some(serde_json::to_vec(self).unwrap_or_default().into()),
            value: value.map(|it| serde_json::to_vec(it).unwrap_or_default().into()),
            headers: Vec::new(),
        }
    }
}

/// The sink to which a state topic belongs.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StateOwner {
    /// The id of the server's own log.
    pub(crate) server: Option<String>,
    pub(crate) connector: String,
}

impl StateOwner {
    pub(crate) async fn of(settings: &KafkaSinkSettings) -> Result<Self> {
        let server = match &settings.caller {
            Caller::Server(host) => {
                Some(host.cluster_id().await.map_err(|it| CODES.interrupted(it))?)
            }
            Caller::Command => None,
        };
        Ok(Self { server, connector: settings.connector.clone() })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct OwnedCheckpoint {
    pub(crate) owner: StateOwner,
    /// The place at which the next task resumes reading.
    pub(crate) position: StoredCheckpoint,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_events: bool,
    #[serde(flatten)]
    pub(crate) notes: CheckpointNotes,
}

/// The facts that commit together with a checkpoint.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct CheckpointNotes {
    #[serde(default, skip_serializing_if = "EarlierPositions::is_empty")]
    pub(crate) tables: EarlierPositions,
    #[serde(default, skip_serializing_if = "MissedChanges::is_empty")]
    pub(crate) missed: MissedChanges,
    /// The tables that need a read, and have no topic yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unread: BTreeSet<String>,
    /// The counts of a source transaction that this commit splits, for its `END` record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) transaction: Option<Transaction>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct TopicColumn {
    pub(crate) id: Option<String>,
    pub(crate) name: String,
    /// The name before the destination's renames.
    pub(crate) source_name: String,
    /// The column's names in records, from the present to the oldest.
    pub(crate) fields: Vec<String>,
    pub(crate) encoding: ValueEncoding,
    /// Whether the schema of the records allows null.
    #[serde(default)]
    pub(crate) is_optional: bool,
}

/// The table of a topic, and the form of its records.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TopicContent {
    /// The table's qualified name in the source.
    pub(crate) table: String,
    pub(crate) table_id: Option<String>,
    pub(crate) revision: u32,
    pub(crate) is_dropped: bool,
    pub(crate) is_envelope: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_simple: bool,
    pub(crate) is_avro: bool,
    pub(crate) has_value_schema: bool,
    pub(crate) columns: Vec<TopicColumn>,
    /// The names of the key's columns, in the key's order.
    pub(crate) key: Vec<String>,
    /// The types and defaults of the key's columns, if a key's bytes depend on them.
    pub(crate) key_schema: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TopicState {
    pub(crate) content: TopicContent,
    pub(crate) topic_id: String,
    /// The number of partitions among which keys are divided.
    pub(crate) partitions: i32,
    /// The offset in each partition before which the sink may remove other programs' keys. `None` if
    /// it must not search the topic for vanished keys.
    pub(crate) owned_until: Option<Vec<i64>>,
    /// Whether the entry in `kafka.adopted.topics` dates from an earlier topic of the same name. Consent
    /// does not carry over to a recreated topic (R15).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_stale_adoption: bool,
    /// Whether a compacted topic has yet to get its first row. Until then, another sink finds it empty too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unused: bool,
    /// The offset in each partition at which the running snapshot began, if it may remove keys.
    pub(crate) snapshot_from: Option<Vec<i64>>,
    /// The reasons why the topic, replayed by key, may differ from its table.
    #[serde(flatten)]
    pub(crate) copy: CopyState,
    /// Whether a row can have two keys that differ only in their schema.
    pub(crate) has_old_keys: bool,
    /// The state topic of another sink whose keys the last snapshot has left in the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) other_state_topic: Option<String>,
    /// Whether an earlier release has left out changes of the table. `upgrade` turns it into a defect.
    #[serde(default, skip_serializing)]
    pub(crate) needs_catch_up: bool,
    /// Present in a copy whose settings keep the sink from removing the keys of vanished rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) log: Option<LogHistory>,
}

/// The past of a topic that has got records, and that cannot express a vanished row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogHistory {
    pub(crate) was_read: bool,
    /// The start of the latest read that may lack rows which consumers have, in milliseconds since the
    /// Unix epoch.
    pub(crate) read_again_at: Option<i64>,
}

impl TopicState {
    pub(crate) fn apply(&mut self, event: CopyEvent) {
        self.copy.apply(event);
        if !self.copy.is_reading() {
            self.snapshot_from = None;
        }
    }

    /// Notes the start of a read that will send nothing for a vanished row.
    pub(crate) fn begin_read_of_log(&mut self, reason: ReadReason, at_ms: i64) {
        // Changes can precede a table's first read, but then none of them is lost.
        let is_first = matches!(reason, ReadReason::First | ReadReason::Baseline)
            && self.copy.defect().is_none();
        // Only a copy that had no such setting owns its topic.
        let was_plain_copy = self.owned_until.is_some();
        let is_repeated = was_plain_copy || self.log.is_some_and(|log| log.was_read || !is_first);
        self.log = Some(LogHistory { was_read: true, read_again_at: is_repeated.then_some(at_ms) });
    }

    fn parse(json: &[u8]) -> serde_json::Result<Self> {
        let mut state: Self = serde_json::from_slice(json)?;
        state.upgrade();
        Ok(state)
    }

    /// Continues with another version of the table, or with another table of the same name.
    pub(crate) fn follow(&mut self, mut next: TopicContent) {
        let old = &self.content;
        let mut is_replaced = old.table_id != next.table_id
            || old.key != next.key
            || old.is_envelope != next.is_envelope
            || old.is_simple != next.is_simple
            || old.is_avro != next.is_avro
            || old.has_value_schema != next.has_value_schema;

        for column in &mut next.columns {
            let is_same = |it: &&TopicColumn| {
                it.id == column.id && (it.id.is_some() || it.name == column.name)
            };
            let Some(earlier) = old.columns.iter().find(is_same) else { continue };
            is_replaced |= earlier.encoding != column.encoding;
            for field in &earlier.fields {
                if !column.fields.contains(field) {
                    column.fields.push(field.clone());
                }
            }
        }

        // Avro's bytes do not have the names, so a renamed key changes only its schema id.
        self.has_old_keys |= match old.key == next.key {
            true => old.key_schema != next.key_schema,
            false => {
                next.is_avro && !next.key_schema.is_empty() && old.key_schema == next.key_schema
            }
        };
        // Without a key, a second read would only repeat the rows.
        if is_replaced && !next.key.is_empty() {
            self.apply(CopyEvent::Damaged(Defect::Replaced));
        }
        self.content = next;
    }
}

/// The latest value of each key of the state topic.
#[derive(Default)]
pub(crate) struct SinkState {
    pub(crate) checkpoint: Option<OwnedCheckpoint>,
    pub(crate) topics: BTreeMap<String, TopicState>,
    pub(crate) omissions: BTreeMap<String, String>,
    pub(crate) first_rows: BTreeSet<String>,
    has_other_records: bool,
    next_offset: i64,
}

impl SinkState {
    /// Reads the state without disturbing a running task. Fails if it is not `owner`'s.
    pub(crate) async fn read(
        cluster: &TargetCluster,
        topic: &RemoteTopic,
        owner: &StateOwner,
    ) -> Result<Self> {
        if topic.expires {
            let what = format!("retention would delete the checkpoint in topic {}", topic.name);
            return Err(unusable_topic(what, "set the topic's cleanup.policy to compact"));
        }

        let mut state = Self::default();
        let next_offset =
            cluster.read_stable(&topic.name, &mut |record| state.add(&record)).await?;
        state.next_offset = next_offset;
        state.check_owner(topic, owner)
    }

    /// Adds the commits that were not yet readable during [`Self::read`].
    pub(crate) async fn catch_up(
        mut self,
        cluster: &TargetCluster,
        topic: &RemoteTopic,
        owner: &StateOwner,
    ) -> Result<Self> {
        let end = cluster.extents(topic).await?.first().map_or(0, |extent| extent.end);
        let unread = self.next_offset..end;
        let add = |record| {
            self.add(&record);
            ControlFlow::Continue(())
        };
        let _ = cluster.read(&topic.name, 0, unread, add).await?;
        self.check_owner(topic, owner)
    }

    pub(crate) fn applied(&self) -> Applied {
        self.checkpoint.as_ref().map(|it| it.position.restore()).unwrap_or_default()
    }

    pub(crate) fn notes(&self) -> CheckpointNotes {
        self.checkpoint.as_ref().map(|it| it.notes.clone()).unwrap_or_default()
    }

    fn check_owner(self, topic: &RemoteTopic, own: &StateOwner) -> Result<Self> {
        let mut remedy = format!("set {STATE_TOPIC} to an unused name");
        let cause = match self.checkpoint.as_ref().map(|it| &it.owner) {
            _ if self.has_other_records => "has records that this release cannot read".to_owned(),
            Some(owner) if owner.connector != own.connector => {
                format!("belongs to connector {}", owner.connector)
            }
            Some(owner) if own.server.is_some() && owner.server != own.server => {
                remedy +=
                    "; or, if that server's destination is no longer in use, delete this topic";
                "belongs to another Highwater server, or to an earlier data folder".to_owned()
            }
            _ => return Ok(self),
        };
        let what = format!("the state topic {} {cause}", topic.name);
        Err(unusable_topic(what, &remedy))
    }

    fn add(&mut self, record: &ReadRecord) {
        let key = record.key.as_deref().unwrap_or_default();
        self.has_other_records |= self.store(key, record.value.as_deref()).is_err();
    }

    fn store(&mut self, key: &[u8], value: Option<&[u8]>) -> serde_json::Result<()> {
        use serde_json::from_slice;

        match (from_slice(key)?, value) {
            (StateKey::Checkpoint, value) => self.checkpoint = value.map(from_slice).transpose()?,
            (StateKey::Topic(name), Some(value)) => {
                drop(self.topics.insert(name, TopicState::parse(value)?))
            }
            (StateKey::Topic(name), None) => drop(self.topics.remove(&name)),
            (StateKey::Omission(id), Some(value)) => {
                drop(self.omissions.insert(id, from_slice(value)?))
            }
            (StateKey::Omission(id), None) => drop(self.omissions.remove(&id)),
            (StateKey::FirstRows(entry), Some(_)) => _ = self.first_rows.insert(entry),
            (StateKey::FirstRows(entry), None) => _ = self.first_rows.remove(&entry),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored() -> SinkState {
        let mut state = SinkState::default();
        for line in include_str!("state.fixture").lines() {
            let (key, value) = line.split_once(' ').unwrap();
            state.store(key.as_bytes(), Some(value.as_bytes())).unwrap();
        }
        state
    }

    fn stored_topic() -> &'static str {
        let mut lines = include_str!("state.fixture").lines();
        lines.find_map(|line| line.strip_prefix(r#"{"topic":"bus.orders"} "#)).unwrap()
    }

    fn reading_under_an_earlier_release(defect: &str) -> TopicState {
        let reading = format!(r#""snapshot_from":[7],"defect":{defect}"#);
        let json = stored_topic().replace(r#""snapshot_from":null,"defect":null"#, &reading);
        TopicState::parse(json.as_bytes()).unwrap()
    }

    fn after(edit: impl FnOnce(&mut TopicContent)) -> TopicState {
        let mut state = stored().topics.remove("bus.orders").unwrap();
        let mut content = state.content.clone();
        edit(&mut content);
        state.follow(content);
        state
    }

    #[test]
    fn a_skipped_change_abandons_the_running_snapshot() {
        let mut state = reading_under_an_earlier_release("null");
        state.apply(CopyEvent::Damaged(Defect::PartialRow));
        assert!(state.snapshot_from.is_some());

        state.apply(CopyEvent::Damaged(Defect::SkippedChange));
        assert_eq!(state.snapshot_from, None);
    }

    #[test]
    fn a_table_that_an_earlier_release_has_stopped_is_read_once() {
        let stopped = r#""needs_catch_up":true,"defect":"skipped_change""#;
        let idle = format!(r#""snapshot_from":null,{stopped}"#);
        let reading = format!(r#""snapshot_from":[7],"snapshot":{{}},{stopped}"#);
        for (fields, after_end) in [(idle, Some(Defect::Replaced)), (reading, None)] {
            let json = stored_topic().replace(r#""snapshot_from":null,"defect":null"#, &fields);
            let mut state = TopicState::parse(json.as_bytes()).unwrap();
            assert_eq!(state.copy.defect(), Some(Defect::Replaced));

            state.apply(CopyEvent::SnapshotEnded(None));
            let state = TopicState::parse(&serde_json::to_vec(&state).unwrap()).unwrap();
            assert_eq!(state.copy.defect(), after_end);
        }
    }

    #[test]
    fn a_snapshot_of_an_earlier_release_continues() {
        for (stored, defect) in [("null", None), (r#""partial_row""#, Some(Defect::PartialRow))] {
            let mut state = reading_under_an_earlier_release(stored);
            assert!(state.copy.is_reading());
            state.apply(CopyEvent::SnapshotEnded(None));
            assert_eq!(state.copy.defect(), defect);
        }
    }

    #[test]
    fn a_topic_without_a_running_snapshot_keeps_its_stored_form() {
        let fields = r#""snapshot_from":null,"defect":"not_adopted","kept_rows":{"rows":5,"cause":"extra_rows","pipeline":"shop"},"has_old_keys":false}"#;
        let json = stored_topic().split(r#""snapshot_from""#).next().unwrap().to_owned() + fields;
        let state = TopicState::parse(json.as_bytes()).unwrap();
        assert!(serde_json::to_string(&state).unwrap().ends_with(fields));
    }

    #[test]
    fn the_first_format_is_read() {
        assert!(stored().applied().next_offset.is_some());
        assert_eq!(after(|_| {}).owned_until, Some(vec![0]));
    }

    #[test]
    fn only_records_that_cannot_be_continued_need_a_read() {
        let renamed = after(|it| it.columns[1].fields = vec!["remark".to_owned()]);
        assert_eq!(renamed.copy.defect(), None);
        assert_eq!(renamed.content.columns[1].fields, ["remark", "note"]);
        assert!(after(|it| it.key_schema.push("bigint".to_owned())).has_old_keys);

        for replaced in [
            after(|it| it.key.push("note".to_owned())),
            after(|it| it.table_id = Some("another".to_owned())),
            after(|it| it.columns[1].encoding = ValueEncoding::Days),
            after(|it| it.is_envelope = false),
        ] {
            assert_eq!(replaced.copy.defect(), Some(Defect::Replaced));
        }
    }

    #[test]
    fn only_a_read_that_may_lack_delivered_rows_is_noted_in_a_log() {
        let was_read = LogHistory { was_read: true, read_again_at: None };
        for (log, reason, expected) in [
            (None, ReadReason::Change, None),
            (Some(LogHistory::default()), ReadReason::Baseline, None),
            (Some(LogHistory::default()), ReadReason::Requested, Some(7)),
            (Some(was_read), ReadReason::First, Some(7)),
        ] {
            let mut state = TopicState { log, ..TopicState::default() };
            state.begin_read_of_log(reason, 7);
            assert_eq!(state.log.unwrap().read_again_at, expected, "{log:?} {reason:?}");
        }
    }
}
