//! The plan's checks of the cluster. They create no topic, and write no record.

use std::collections::HashMap;

use highwater_connector::{ConnectorError, advice};
use highwater_kafka_client::NewTopic;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::safe;

use crate::author::AuthorLookup;
use crate::cluster::{
    MAX_MESSAGE_BYTES, RemoteTopic, TargetCluster, compaction_warning, max_record_bytes,
};
use crate::error::{Result, cluster_error, invalid_setting, unusable_topic};
use crate::occupancy::{self, SignatureProof, TopicConsent, reject_highwaters};
use crate::settings::debezium::SIDE_TOPIC_SETTINGS;
use crate::settings::keys::{ADOPTED_TOPICS, STATE_TOPIC, TOPIC_CONFIG_PREFIX};
use crate::settings::route::target_of;
use crate::settings::template::{RENAME_TABLE, collision_key};
use crate::settings::{CLEANUP_POLICY, KafkaSinkSettings};
use crate::state::{SinkState, StateOwner};

/// Kafka's default for `max.message.bytes`, rounded down. A lower limit gets a warning.
const USUAL_RECORD_BYTES: usize = 1_000_000;

pub(super) struct PlannedTable {
    pub(super) name: String,
    /// The qualified name after the destination's renames.
    pub(super) target_name: String,
    pub(super) has_key: bool,
}

/// The past of the sink that a plan checks.
pub(super) enum PlannedSink {
    Stored,
    /// `--recover` creates it in place of a lost one.
    Recovered,
    /// `trail_id` is `None` if the source is new too.
    New {
        trail_id: Option<String>,
    },
}

pub(super) struct ClusterCheck<'a> {
    operator: &'a dyn Operator,
    settings: &'a KafkaSinkSettings,
    trail: &'a str,
    cluster: TargetCluster,
}

impl<'a> ClusterCheck<'a> {
    pub(super) fn new(
        operator: &'a dyn Operator,
        settings: &'a KafkaSinkSettings,
        trail: &'a str,
    ) -> Self {
        Self { operator, settings, trail, cluster: TargetCluster::new(settings) }
    }

    pub(super) async fn run(&self, tables: &[PlannedTable], sink: &PlannedSink) -> Result<()> {
        let is_new = !matches!(sink, PlannedSink::Stored);
        let state_topic = self.settings.state_topic(self.trail);
        let topics = self.topic_names(tables, &state_topic.name)?;
        self.check_brokers().await?;
        // These come first, because no login may write them, and a grant is the wrong remedy.
        if is_new {
            reject_highwaters(&self.cluster, &state_topic.name, STATE_TOPIC).await?;
            for name in &topics {
                if let Some(error) =
                    occupancy::refusal_of_highwaters(&self.cluster, target_of(name)).await?
                {
                    return Err(error);
                }
            }
        }

        let state = match self.existing_topic(&state_topic).await? {
            Some(topic) => {
                SinkState::read(&self.cluster, &topic, &StateOwner::of(self.settings).await?)
                    .await?
            }
            None => {
                // The sink leaves these settings out if the cluster rejects them.
                self.validate_creation(&state_topic.without_segment_settings()).await?;
                SinkState::default()
            }
        };
        if let PlannedSink::New { trail_id } = sink {
            self.reject_earlier_pipeline(&state, &state_topic.name, trail_id.as_deref()).await?;
        }

        // The permission for the transactional id can only be tested by using it, which would fence a
        // running sink. So only a new sink is tested.
        if is_new && state.checkpoint.is_none() {
            TargetCluster::open_writer(self.settings, &state_topic.name).await?;
        }

        self.check_side_topics(&topics).await?;

        let mut limits = Vec::new();
        for (table, name) in tables.iter().zip(&topics) {
            limits.push((self.check_topic(table, name, &state, is_new).await?, name));
        }
        if let Some((limit, topic)) = limits.into_iter().min() {
            self.report_limit(limit, target_of(topic));
        }

        for unused in unused_topics(&self.settings.adopted_topics, &topics) {
            self.operator
                .warn(&format!("{ADOPTED_TOPICS} lists {unused}, which is no table's topic"));
        }
        Ok(())
    }

    /// Fails if a new sink would inherit the right to replace records from an earlier one of its name. Only
    /// the same trail proves that both copy the same source (rule R14).
    async fn reject_earlier_pipeline(
        &self,
        state: &SinkState,
        state_topic: &str,
        trail_id: Option<&str>,
    ) -> Result<()> {
        if trail_id.is_some() && state.applied().topic_id.as_deref() == trail_id {
            return Ok(());
        }

        for (name, earlier) in &state.topics {
            let name = target_of(name);
            let Some(topic) = self.cluster.describe(name).await? else { continue };
            if topic.is_compacted || earlier.owned_until.is_some() {
                let what = format!(
                    "topic {name} has the rows of an earlier destination of this name, which may have \
                     copied another source"
                );
                let remedy = format!(
                    "use other topics, and set {STATE_TOPIC} to an unused name; or, to replace those rows, \
                     delete the state topic {state_topic}, and add the topics to {ADOPTED_TOPICS}"
                );
                return Err(unusable_topic(what, &remedy));
            }
        }
        Ok(())
    }

    fn topic_names(&self, tables: &[PlannedTable], state_topic: &str) -> Result<Vec<String>> {
        let mut owners =
            HashMap::from([(collision_key(state_topic), "the state topic".to_owned())]);
        let mut names = Vec::new();
        for table in tables {
            let name = self.settings.topic_of(self.trail, &table.target_name)?;
            let own = format!("topic {name} of table {}", table.name);
            if let Some(other) = owners.insert(collision_key(&name), own.clone()) {
                return Err(unusable_topic(format!("{own} collides with {other}"), RENAME_TABLE));
            }
            names.push(name);
        }
        Ok(names)
    }

    /// Checks the heartbeat and transaction topics, which must differ from each other and from the
    /// `topics` of the tables.
    async fn check_side_topics(&self, topics: &[String]) -> Result<()> {
        let side_topics = self.settings.side_topics(self.trail).map_err(invalid_setting)?;
        let remedy = &format!("set {SIDE_TOPIC_SETTINGS}");
        if let (Some((heartbeat, _)), Some(transaction)) =
            (&side_topics.heartbeat, &side_topics.transaction)
            && collision_key(heartbeat) == collision_key(transaction)
        {
            let what = format!("heartbeat topic {heartbeat} collides with the transaction topic");
            return Err(unusable_topic(what, remedy));
        }

        for name in side_topics.names() {
            if topics.iter().any(|it| collision_key(target_of(it)) == collision_key(name)) {
                let what = format!("topic {name} collides with the topic of a table");
                return Err(unusable_topic(what, remedy));
            }
            reject_highwaters(&self.cluster, name, SIDE_TOPIC_SETTINGS).await?;
            let wanted = self.settings.table_topic(name, false);
            if self.existing_topic(&wanted).await?.is_none() {
                self.validate_creation(&wanted).await?;
            }
        }
        Ok(())
    }

    async fn check_brokers(&self) -> Result<()> {
        for broker in self.cluster.admin.brokers().await.map_err(cluster_error)? {
            self.settings.caller.check_broker(&broker).map_err(|reason| {
                unusable_topic(
                    format!("the cluster's {reason}"),
                    "allow every broker of the cluster",
                )
            })?;
        }
        Ok(())
    }

    /// Returns the topic if it exists. Fails unless the login may both read and write it.
    async fn existing_topic(
        &self,
        NewTopic { name, .. }: &NewTopic,
    ) -> Result<Option<RemoteTopic>> {
        let Some(topic) = self.cluster.describe(name).await? else { return Ok(None) };
        if self.cluster.admin.may_read_and_write(name).await.map_err(cluster_error)? {
            return Ok(Some(topic));
        }
        let what = format!("the login may not both read and write topic {name}");
        Err(unusable_topic(what, "grant Read and Write on the topic"))
    }

    /// Validates a topic's creation without creating it. Returns the record size limit that it would have.
    async fn validate_creation(&self, topic: &NewTopic) -> Result<usize> {
        let mut config = self.cluster.admin.validate_topic(topic).await.map_err(cluster_error)?;
        config.extend(topic.configs.clone());
        Ok(max_record_bytes(&config))
    }

    /// Checks the topic of one table, and returns its size limit.
    async fn check_topic(
        &self,
        table: &PlannedTable,
        name: &str,
        state: &SinkState,
        is_new_sink: bool,
    ) -> Result<usize> {
        let is_known = state.topics.contains_key(name);
        let name = target_of(name);
        let wanted = self.settings.table_topic(name, table.has_key);
        if !is_known && !table.has_key && self.settings.modes.is_none() && !self.settings.is_simple
        {
            self.operator.warn(&safe(format!(
                "table {} has no primary key, so in the format row any change but an insert stops it",
                table.name
            )));
        }

        let existing = self.existing_topic(&wanted).await?;
        let is_compacted = match &existing {
            Some(topic) => topic.is_compacted,
            None => wanted.configs.get(CLEANUP_POLICY).is_some_and(|it| it.contains("compact")),
        };
        if is_compacted {
            self.settings.admit_compaction(name)?;
        }
        if self.settings.is_events && is_compacted {
            self.operator.warn(&compaction_warning(name));
        }

        let proof = match is_new_sink && state.checkpoint.is_none() {
            true => SignatureProof::Impossible,
            false => SignatureProof::Deferred,
        };
        let refusal =
            if is_known { None } else { self.refusal(name, existing.as_ref(), proof).await? };
        // A table that is already held must not keep the rest of a file from being applied.
        match &refusal {
            Some(error) if is_new_sink => return Err(error.clone()),
            Some(ConnectorError { what, remedy, .. }) => {
                let warning = advice!("table {} waits, because {what}; {remedy}", table.name);
                self.operator.advise(&warning.map(|text| safe(text)));
            }
            None => {}
        }

        let Some(topic) = existing else { return self.validate_creation(&wanted).await };
        if is_known || refusal.is_some() {
            return Ok(topic.max_record_bytes);
        }

        // The source may still find a key, such as a unique index.
        if !table.has_key
            && let Err(error) = topic.admit_keyless(&table.name)
        {
            self.operator.warn(&safe(error.what));
        }
        if table.has_key && !self.settings.is_log() && !self.cluster.is_empty(&topic).await? {
            self.operator.warn(&match self.settings.is_adopted(name) {
                true => format!(
                    "topic {name} is adopted: its rows are replaced, and each key that its table lacks gets a \
                     tombstone"
                ),
                false => format!(
                    "topic {name} has other records, so a truncate or a snapshot removes no keys there; \
                     to allow that, add it to {ADOPTED_TOPICS}"
                ),
            });
        }
        Ok(topic.max_record_bytes)
    }

    /// Returns the error for a topic that is somebody else's.
    async fn refusal(
        &self,
        name: &str,
        existing: Option<&RemoteTopic>,
        proof: SignatureProof,
    ) -> Result<Option<ConnectorError>> {
        let is_adopted = self.settings.is_adopted(name);
        let consent = if is_adopted { TopicConsent::Given } else { TopicConsent::Missing };
        let mut authors = AuthorLookup::new(self.cluster.clone(), self.settings, self.trail);
        occupancy::refusal(&self.cluster, &mut authors, name, existing, consent, proof).await
    }

    fn report_limit(&self, limit: usize, topic: &str) {
        let text = format!(
            "a record of more than {limit} bytes in topic {topic} stops its table; the limit is \
             the topic's {MAX_MESSAGE_BYTES}, which {TOPIC_CONFIG_PREFIX}{MAX_MESSAGE_BYTES} sets for new topics"
        );
        if limit < USUAL_RECORD_BYTES {
            self.operator.warn(&text)
        } else {
            self.operator.detail(&text)
        }
    }
}

/// Returns the adopted topics that belong to no table. Without `topics`, the source has not listed its
/// tables, so nothing is known.
fn unused_topics<'a>(adopted: &'a [String], topics: &[String]) -> Vec<&'a String> {
    if topics.is_empty() {
        return Vec::new();
    }
    adopted.iter().filter(|topic| topics.iter().all(|it| target_of(it) != *topic)).collect()
}

#[cfg(test)]
mod tests {
    use super::unused_topics;

    #[test]
    fn a_topic_is_unused_only_if_the_tables_are_known() {
        let adopted = ["orders", "typo"].map(str::to_owned);
        assert!(unused_topics(&adopted, &[]).is_empty());
        assert_eq!(unused_topics(&adopted, &adopted[..1]), [&adopted[1]]);
    }
}
