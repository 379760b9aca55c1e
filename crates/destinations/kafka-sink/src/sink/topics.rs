//! The sink's topics: their creation, their tables, and the right to remove their keys.
//!
//! A copy writes tombstones for the keys of rows that have vanished. It may do so only in a topic that it
//! owns: one that was empty at its first use, or that the user has listed in `kafka.adopted.topics`.
//! `occupancy` decides whether the sink may write an existing topic at all.
//!
//! States are stored under a layout's `topic`, which is `TOPIC/ORIGIN` if tables share a topic. A layout's
//! `target` is the topic's name in the cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::batch::Gap;
use highwater_connector::{ConnectorError, Generation};
use highwater_kafka_client::OutgoingRecord;
use highwater_sink_task::copy::{CopyEvent, Defect};

use crate::author::AuthorLookup;
use crate::cluster::{RemoteTopic, TargetCluster, TopicRights};
use crate::encode::TopicLayout;
use crate::error::{Result, unusable_topic};
use crate::occupancy::{self, SignatureProof, TopicConsent};
use crate::settings::KafkaSinkSettings;
use crate::settings::debezium::SideTopicNames;
use crate::settings::route::target_of;
use crate::settings::template::{RENAME_TABLE, collision_key};
use crate::state::{StateKey, TopicContent, TopicState};

/// A topic that this task has prepared for one version of its table.
pub(super) struct OpenTopic {
    pub(super) remote: RemoteTopic,
    pub(super) layout: Arc<TopicLayout>,
    /// The number of partitions among which keys are divided.
    pub(super) partitions: i32,
}

pub(super) struct TopicSet {
    pub(super) settings: Arc<KafkaSinkSettings>,
    pub(super) cluster: TargetCluster,
    pub(super) open: HashMap<Arc<str>, Arc<OpenTopic>>,
    /// The tables that need a read, and have no topic yet.
    pub(super) unread: BTreeSet<String>,
    states: BTreeMap<String, TopicState>,
    /// The topics whose states the next commit stores.
    changed: BTreeSet<String>,
}

/// Returns true if the tables have the same name, or the same id, which survives a rename.
fn is_same_table(one: &TopicContent, other: &TopicContent) -> bool {
    one.table == other.table || one.table_id.is_some() && one.table_id == other.table_id
}

impl TopicSet {
    pub(super) fn new(
        settings: &Arc<KafkaSinkSettings>,
        cluster: TargetCluster,
        states: BTreeMap<String, TopicState>,
    ) -> Self {
        let settings = Arc::clone(settings);
        Self {
            settings,
            cluster,
            open: HashMap::new(),
            unread: BTreeSet::new(),
            states,
            changed: BTreeSet::new(),
        }
    }

    pub(super) const fn states(&self) -> &BTreeMap<String, TopicState> {
        &self.states
    }

    pub(super) fn edit(&mut self, topic: &str, edit: impl FnOnce(&mut TopicState)) {
        if let Some(state) = self.states.get_mut(topic) {
            edit(state);
            self.changed.insert(topic.to_owned());
        }
    }

    /// Edits each state for which `is_wanted` is true.
    pub(super) fn edit_where(
        &mut self,
        is_wanted: impl Fn(&str, &TopicState) -> bool,
        edit: impl Fn(&mut TopicState),
    ) {
        for (topic, state) in &mut self.states {
            if is_wanted(topic, state) {
                edit(state);
                self.changed.insert(topic.clone());
            }
        }
    }

    fn forget_where(&mut self, is_wanted: impl Fn(&str, &TopicState) -> bool) {
        for (topic, _) in self.states.extract_if(.., |topic, state| is_wanted(topic, state)) {
            self.open.remove(topic.as_str());
            self.changed.insert(topic);
        }
    }

    /// Applies an event to the topic of `table`, or else to all topics.
    pub(super) fn note(&mut self, table: Option<&str>, event: &CopyEvent) {
        self.edit_where(
            |_, it| {
                table.is_none_or(|name| it.content.table == name) && it.copy.changes_with(event)
            },
            |it| it.apply(event.clone()),
        );
    }

    pub(super) fn note_defect(&mut self, table: Option<&str>, defect: Defect) {
        self.note(table, &CopyEvent::Damaged(defect));
    }

    /// Notes that a table lacks changes which only a read can supply.
    pub(super) fn note_gap(&mut self, table: &str) {
        if self.states.values().all(|state| state.content.table != table) {
            self.unread.insert(table.to_owned());
        }
        self.note(Some(table), &CopyEvent::Gap(Gap::NeedsSnapshot));
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns a record of the state topic for each state that was changed or forgotten.
    pub(super) fn take_changes(&mut self, state_topic: &str) -> Vec<OutgoingRecord> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        changed
            .map(|name| StateKey::Topic(name.clone()).record(state_topic, self.states.get(&name)))
            .collect()
    }

    /// Returns true if the topic has already followed the layout's table to a newer name.
    pub(super) fn is_former_name(&self, layout: &TopicLayout) -> bool {
        let own = &layout.content;
        self.states.get(&*layout.topic).is_some_and(|TopicState { content, .. }| {
            content.table != own.table
                && is_same_table(content, own)
                && content.revision > own.revision
        })
    }

    /// Returns true if this task has prepared the layout's topic, and not for another table.
    pub(super) fn is_open_for(&self, layout: &TopicLayout) -> bool {
        let open = self.open.get(&layout.topic);
        open.is_some_and(|it| is_same_table(&it.layout.content, &layout.content))
    }

    /// Returns true if the table has a compacted topic that the sink has yet to send a row to.
    pub(super) fn is_unused(&self, layout: &TopicLayout) -> bool {
        self.states.get(&*layout.topic).is_some_and(|state| state.is_unused)
    }

    /// Returns the reason why the topic of a table cannot be written: the cluster would refuse it, or it is
    /// somebody else's. `generation` is that of the table's record.
    pub(super) async fn refusal(
        &mut self,
        layout: &TopicLayout,
        trail: &str,
        generation: Generation,
    ) -> Result<Option<ConnectorError>> {
        let topic = self.settings.table_topic(&layout.target, !layout.content.key.is_empty());
        // A copy reads a topic that is new to it, to learn whether it is empty.
        let is_read = !self.settings.is_log() && !self.states.contains_key(&topic.name);
        let rights = if is_read { TopicRights::ReadAndWrite } else { TopicRights::Write };
        if let Some(refusal) = self.cluster.refusal(&topic, rights).await? {
            // A server denies the right to its own topics, for which a grant is the wrong remedy.
            let own = occupancy::refusal_of_highwaters(&self.cluster, &topic.name).await?;
            return Ok(own.or(Some(refusal)));
        }

        let remote = self.cluster.describe(&topic.name).await?;
        let consent = match &remote {
            Some(remote) if self.has_claimed(remote) && self.is_unused(layout) => {
                TopicConsent::Given
            }
            Some(remote) if self.has_claimed(remote) => return Ok(None),
            Some(_) => self.consent_for_new_topic(&layout.topic),
            None => TopicConsent::Missing,
        };
        if !is_read
            && remote.as_ref().is_some_and(|it| it.is_compacted)
            && let Some(refusal) = self.cluster.refusal(&topic, TopicRights::ReadAndWrite).await?
        {
            return Ok(Some(refusal));
        }

        let mut authors = AuthorLookup::new(self.cluster.clone(), &self.settings, trail);
        let proof = SignatureProof::Generation(generation);
        occupancy::refusal(
            &self.cluster,
            &mut authors,
            &topic.name,
            remote.as_ref(),
            consent,
            proof,
        )
        .await
    }

    /// Returns true if the sink has a state of this very topic, for any of the tables that share it.
    fn has_claimed(&self, topic: &RemoteTopic) -> bool {
        let states = self.states.range(topic.name.clone()..);
        let mut states = states.take_while(|(name, _)| name.starts_with(&topic.name));
        states.any(|(name, state)| target_of(name) == topic.name && state.topic_id == topic.id)
    }

    /// Returns the consent for an existing topic that the sink has not claimed. Ends the ownership of an
    /// earlier topic of that name, so that the user can renew a stale adoption while the table is held.
    fn consent_for_new_topic(&mut self, name: &str) -> TopicConsent {
        let is_listed = self.settings.is_adopted(name);
        let was_owned = |it: &TopicState| it.owned_until.is_some() || it.has_stale_adoption;
        if self.states.get(name).is_some_and(was_owned) {
            self.edit(name, |earlier| {
                earlier.owned_until = None;
                earlier.has_stale_adoption = is_listed;
            });
            if is_listed {
                return TopicConsent::Stale;
            }
        }
        if is_listed { TopicConsent::Given } else { TopicConsent::Missing }
    }

    /// Prepares the topic of a table, and creates it if necessary.
    pub(super) async fn prepare(
        &mut self,
        layout: &Arc<TopicLayout>,
        state_topic: &str,
        side_topics: &SideTopicNames,
    ) -> Result<Arc<OpenTopic>> {
        let name = &*layout.topic;
        let content = &layout.content;
        if let Some(collision) = self.collision(layout, state_topic, side_topics) {
            return Err(collision);
        }
        let wanted = self.settings.table_topic(&layout.target, !content.key.is_empty());
        let remote = self.cluster.ensure(&wanted).await?;
        if remote.is_compacted {
            self.settings.admit_compaction(&remote.name)?;
        }

        // A topic that was deleted and created again has another id, and its stored state is void.
        let mut state = match self.states.get(name).filter(|it| it.topic_id == remote.id) {
            Some(stored) => stored.clone(),
            None => self.new_state(name, &remote, content),
        };
        // Only a state from `new_state` has no partitions yet.
        let is_new = state.partitions == 0;
        state.follow(content.clone());
        if self.unread.remove(&content.table) {
            state.apply(CopyEvent::Gap(Gap::NeedsSnapshot));
        }
        // In a compacted topic, a key that moved would keep an old row in its former partition.
        if is_new || !remote.is_compacted {
            state.partitions = remote.partitions;
        }

        self.take_ownership(name, &remote, &mut state, is_new).await?;

        let open = Arc::new(OpenTopic {
            remote,
            layout: Arc::clone(layout),
            partitions: state.partitions,
        });
        // A table has one topic, so an earlier one is no longer followed.
        self.forget_where(|topic, other| topic != name && other.content.table == content.table);
        if self.states.get(name) != Some(&state) {
            self.states.insert(name.to_owned(), state);
            self.changed.insert(name.to_owned());
        }
        self.open.insert(Arc::clone(&layout.topic), Arc::clone(&open));
        Ok(open)
    }

    /// Sets `owned_until` if a copy may now own the topic. In each partition, the sink may remove other
    /// programs' keys before that offset.
    async fn take_ownership(
        &mut self,
        name: &str,
        remote: &RemoteTopic,
        state: &mut TopicState,
        is_new: bool,
    ) -> Result<()> {
        // An adoption is stale if it was meant for an earlier topic of this name. The user renews it by
        // removing the entry and adding it again.
        let is_listed = self.settings.is_adopted(name);
        state.has_stale_adoption &= is_listed;
        let is_adopted = is_listed && !state.has_stale_adoption;

        if state.owned_until.is_some() || self.settings.is_log() && !is_adopted {
            return Ok(());
        }
        if is_adopted || is_new && self.cluster.is_empty(remote).await? {
            let extents = self.cluster.extents(remote).await?;
            // Another producer may have written since the topic was found empty.
            let ends = extents.iter().map(|extent| if is_adopted { extent.end } else { 0 });
            state.owned_until = Some(ends.collect());
        }
        Ok(())
    }

    /// Returns the state of a topic that is new to the sink. If the table had another topic, this one lacks
    /// its earlier rows.
    fn new_state(&self, name: &str, remote: &RemoteTopic, content: &TopicContent) -> TopicState {
        let earlier = self.states.get(name);
        let had_topic = self.states.values().any(|state| is_same_table(&state.content, content));
        let mut state = TopicState {
            content: content.clone(),
            topic_id: remote.id.clone(),
            is_unused: remote.is_compacted && name == remote.name,
            has_stale_adoption: earlier
                .is_some_and(|it| it.owned_until.is_some() || it.has_stale_adoption),
            ..TopicState::default()
        };
        if had_topic {
            state.apply(CopyEvent::Damaged(Defect::Replaced));
        }
        state
    }

    /// Returns an error if the sink uses the topic's name for something else. Kafka treats a dot and an
    /// underscore alike.
    pub(super) fn collision(
        &self,
        layout: &TopicLayout,
        state_topic: &str,
        side_topics: &SideTopicNames,
    ) -> Option<ConnectorError> {
        let TopicLayout { topic, content, .. } = layout;
        let key = collision_key(topic);
        let other = self.states.iter().find(|(name, state)| {
            name.len() == key.len()
                && collision_key(name) == key
                && !state.content.is_dropped
                && !is_same_table(&state.content, content)
        });

        let rival = match other {
            Some((name, state)) => format!("topic {name} of table {}", state.content.table),
            None if collision_key(state_topic) == collision_key(&layout.target) => {
                "the state topic".to_owned()
            }
            None => side_topics.collision(&layout.target)?.to_owned(),
        };
        let what = format!("topic {topic} of table {} collides with {rival}", content.table);
        Some(unusable_topic(what, RENAME_TABLE))
    }
}
