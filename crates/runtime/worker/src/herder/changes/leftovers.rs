//! Remembers what a deleted connector leaves behind: a source's replication slot, which retains WAL
//! without limit, and a sink's offsets, which the next sink of that name inherits.
//!
//! A slot is dropped only on request.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use highwater_connector::remedy::{Action, Advice};
use highwater_connector::text::shell_word;
use highwater_connector::{ConnectorError, ErrorKind, Finding, Hold, Severity, advice};
use highwater_kafka_client::{KafkaError, OutgoingRecord};
use tokio::time::{Instant, timeout, timeout_at};

use crate::config::masking;
use crate::herder::Refusal;
use crate::herder::state::{ConfigLog, ConnectorRegistry, WorkerState};
use crate::plan::{Plan, SourcePipeline};
use crate::plugins::{Plugin, Properties};
use crate::storage::{LeftSlot, offset_store};
use crate::task::Shared;
use crate::telemetry::counters;

/// The operator action that ends the reports about a deleted connector's slots.
pub(crate) const FORGET_SLOT: &str = "forget-slot";

const CODE: &str = "SLOT_LEFT_BEHIND";
const SLOT: &str = "slot.name";
const USER: &str = "database.user";
const OFFSETS_TOPIC: &str = "offsets.storage.topic";

/// The keys besides `database.*` that are needed to find and drop a slot.
const KEPT_KEYS: [&str; 5] =
    ["connector.class", "topic.prefix", "publication.name", "debezium.defaults", OFFSETS_TOPIC];

/// Maximum time for each step that delays a deletion. A slow or full log must not prevent it.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of looking for a slot in its database.
enum SlotLookup {
    Present(Hold),
    Gone,
    /// No login is available, or the database did not answer.
    Unknown,
}

fn server(properties: &Properties) -> String {
    let host = properties.get("database.hostname").map_or("", String::as_str).to_lowercase();
    format!("{host}:{}", properties.get("database.port").map_or("5432", String::as_str))
}

fn left_slot(name: &str, slot: &str, plugin: Option<&Plugin>, properties: &Properties) -> LeftSlot {
    let shown = masking::masked(plugin, properties);
    let mut needed = properties.clone();
    needed.retain(|key, _| key.starts_with("database.") || KEPT_KEYS.contains(&key.as_str()));
    // A value that masking changes is a secret, and is not stored.
    let (mut settings, secrets): (Properties, Properties) =
        needed.into_iter().partition(|(key, value)| shown.get(key) == Some(value));
    settings.insert("name".to_owned(), name.to_owned());
    settings.insert(SLOT.to_owned(), slot.to_owned());
    LeftSlot {
        connector: name.to_owned(),
        slot: slot.to_owned(),
        server: server(properties),
        settings,
        can_log_in: secrets.is_empty(),
    }
}

/// Returns the remedy that needs no stored login.
fn manual_remedy(LeftSlot { connector, slot, .. }: &LeftSlot) -> Advice {
    advice!(
        "run <sql>SELECT pg_drop_replication_slot('{}')</sql> in the database, then run <command>highwater connector \
         {FORGET_SLOT} {}</command>",
        slot.replace('\'', "''"),
        shell_word(connector)
    )
}

fn not_dropped(left: &LeftSlot, cause: &str) -> Refusal {
    let name = &left.connector;
    let what = format!("slot {} of deleted connector {name} was not dropped: {cause}", left.slot);
    let error = ConnectorError::stop(CODE, ErrorKind::Source, what, manual_remedy(left));
    Refusal::Connector(error.keeping("the slot, and the connector's topics and offset"))
}

fn finding(left: &LeftSlot, lookup: &SlotLookup, is_name_reused: bool) -> Finding {
    let LeftSlot { connector, slot, server, .. } = left;
    let state = match lookup {
        SlotLookup::Present(hold) => hold.says.clone(),
        _ if left.can_log_in => "the database cannot be asked whether it still exists".to_owned(),
        _ => {
            "the password was deleted with the connector, so the slot cannot be checked".to_owned()
        }
    };
    // That command would delete the new connector of the same name.
    let remedy = match left.can_log_in && !is_name_reused {
        true => advice!(
            "run {}; or {}",
            Action::Delete { drops_slot: true }.of(connector),
            manual_remedy(left)
        ),
        false => manual_remedy(left),
    };
    Finding::new(
        Severity::Warning,
        CODE,
        format!(
            "the connector was deleted, but not its replication slot {slot} at {server}: {state}"
        ),
        "a slot that nobody reads retains WAL, which can fill the database's disk",
        advice!("create the connector again; or, if the slot is no longer needed, {remedy}"),
    )
    .of(connector)
}

/// Records, reports and releases what deleted connectors have left.
pub(crate) struct Leftovers {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    config_log: Arc<ConfigLog>,
}

impl Leftovers {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            config_log: Arc::clone(&state.config_log),
        }
    }

    /// Stores the slot of a connector that is about to be deleted, if it has one.
    pub(crate) async fn record_left_slot(&self, name: &str, properties: &Properties) {
        let plugin = self.registry.plugin(properties);
        if !plugin.is_some_and(|it| it.config().keys().iter().any(|key| key.covers(SLOT))) {
            return;
        }

        let named = properties.get(OFFSETS_TOPIC).map(String::as_str).filter(|it| !it.is_empty());

        // Only an offset proves that the connector had a slot. If it cannot be read, assume so.
        let slot = match timeout(STORE_TIMEOUT, self.shared.offsets.all(named, name)).await {
            Ok(Ok(stored)) => {
                let Some(offset) = stored.into_iter().find_map(|it| it.offset) else { return };
                offset.text("slot").map(str::to_owned).or_else(|| self.slot_of(name))
            }
            _ => self.slot_of(name),
        };
        let Some(slot) = slot else { return };
        let left = left_slot(name, &slot, plugin, properties);
        tracing::warn!(connector = name, slot, "the replication slot stays, and retains WAL");
        self.store_best_effort(async { Ok(vec![self.shared.offsets.left_slot_record(&left)]) })
            .await;
    }

    /// Stores the offsets that a deleted sink has left in trails.
    pub(crate) async fn record_sink_offsets(&self, plan: &Plan) {
        let Some(sink) = plan.sink() else { return };
        let group = &sink.sink.consumer.group;
        let offsets = &self.shared.offsets;
        self.store_best_effort(async {
            let mut records = Vec::new();
            for (at, offset) in self.shared.cluster.admin.group_offsets(group).await? {
                if at.partition == 0 && offsets.trail_selection(&at.topic).await?.is_some() {
                    records.push(offsets.deleted_sink_record(group, &at.topic, offset));
                }
            }
            Ok(records)
        })
        .await;
    }

    /// Removes the stored warnings and times of a deleted connector.
    pub(crate) async fn forget_health(&self, name: &str) {
        self.store_best_effort(self.shared.offsets.health_removals(name)).await;
    }

    /// Writes the records within a timeout. A failure is only logged.
    async fn store_best_effort(
        &self,
        records: impl Future<Output = Result<Vec<OutgoingRecord>, KafkaError>>,
    ) {
        let written =
            timeout(STORE_TIMEOUT, async { self.write_unless_empty(records.await?).await });
        if !matches!(written.await, Ok(Ok(()))) {
            tracing::warn!("what the deleted connector leaves behind could not be stored");
        }
    }

    async fn write_unless_empty(&self, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
        if records.is_empty() { Ok(()) } else { self.shared.journal.write(records).await }
    }

    fn first_reader(&self, name: &str) -> Option<Arc<SourcePipeline>> {
        self.registry.plan(name).ok()?.tasks.first()?.source().cloned()
    }

    fn slot_of(&self, name: &str) -> Option<String> {
        let planned =
            self.first_reader(name).and_then(|it| it.config.given(SLOT).map(str::to_owned));
        planned.or_else(|| self.registry.properties(name).ok()?.remove(SLOT))
    }

    /// Returns true if the existing connector `name` uses the slot.
    fn uses_slot(&self, name: &str, left: &LeftSlot) -> bool {
        self.slot_of(name).as_ref() == Some(&left.slot)
            && self
                .registry
                .properties(name)
                .is_ok_and(|properties| server(&properties) == left.server)
    }

    /// Returns the stored slots that no connector uses, and updates their metric.
    async fn left_slots(&self) -> Result<Vec<LeftSlot>, KafkaError> {
        let mut slots = self.shared.offsets.left_slots().await?;
        let names = self.registry.names();
        slots.retain(|left| !names.iter().any(|name| self.uses_slot(name, left)));
        counters::left_slots(slots.len());
        Ok(slots)
    }

    async fn remove_slots(&self, slots: &[LeftSlot]) -> Result<(), KafkaError> {
        let records = slots.iter().map(|left| self.shared.offsets.left_slot_removal(left));
        self.write_unless_empty(records.collect()).await?;
        self.left_slots().await.map(drop)
    }

    /// Removes what an earlier deletion has stored about the slot that connector `name` has dropped.
    pub(crate) async fn forget_released_slot(&self, name: &str) {
        let offsets = &self.shared.offsets;
        self.store_best_effort(async {
            let own =
                offsets.left_slots().await?.into_iter().filter(|left| self.uses_slot(name, left));
            Ok(own.map(|left| offsets.left_slot_removal(&left)).collect())
        })
        .await;
    }

    /// Plans the deleted connector again, if its login is complete.
    async fn own_login(&self, left: &LeftSlot) -> Option<Arc<SourcePipeline>> {
        if !left.can_log_in {
            return None;
        }
        let plan = self.registry.build_plan(&left.connector, &left.settings, &[]).await.ok()?;
        plan.tasks.first()?.source().cloned()
    }

    /// Returns an existing connector that logs in to the slot's server as the same user.
    fn other_login(&self, left: &LeftSlot) -> Option<Arc<SourcePipeline>> {
        self.registry.names().iter().filter_map(|name| self.first_reader(name)).find(|other| {
            other.config.given(SLOT).is_some()
                && server(&other.given) == left.server
                && other.given.get(USER) == left.settings.get(USER)
        })
    }

    async fn look_up_slot(&self, left: &LeftSlot) -> SlotLookup {
        let query = async {
            let pipeline = match self.other_login(left) {
                Some(other) => other.fresh(&self.shared.worker).await.ok()?,
                None => self.own_login(left).await?,
            };
            let config = pipeline.config.clone().with(SLOT, &left.slot);
            pipeline.redacted(pipeline.connector.hold(&config)).await.ok()
        };
        match timeout(self.shared.worker.source_timeout, query).await {
            Ok(Some(Some(hold))) => SlotLookup::Present(hold),
            Ok(Some(None)) => SlotLookup::Gone,
            _ => SlotLookup::Unknown,
        }
    }

    /// Looks for each slot in its database, forgets those that are gone, and reports the others.
    pub(crate) async fn examine_slots(&self) -> Vec<Finding> {
        // The log's own check reports a log that is unavailable.
        let slots = self.left_slots().await.unwrap_or_default();
        let lookups = join_all(slots.iter().map(|left| Box::pin(self.look_up_slot(left)))).await;
        let mut gone = Vec::new();
        let mut findings = Vec::new();
        for (left, lookup) in slots.into_iter().zip(lookups) {
            match lookup {
                SlotLookup::Gone => gone.push(left),
                _ => findings.push(finding(
                    &left,
                    &lookup,
                    self.registry.properties(&left.connector).is_ok(),
                )),
            }
        }

        if !gone.is_empty() {
            drop(timeout(STORE_TIMEOUT, self.remove_slots(&gone)).await);
        }
        findings
    }

    async fn slots_left_by(&self, name: &str) -> Result<Vec<LeftSlot>, Refusal> {
        let mut slots = self.left_slots().await.map_err(Refusal::Unread)?;
        slots.retain(|left| left.connector == name);
        Ok(slots)
    }

    /// Ends the reports about a deleted connector's slots, and returns their names.
    pub(crate) async fn forget_slots(&self, name: &str) -> Result<Vec<String>, Refusal> {
        let slots = self.slots_left_by(name).await?;
        self.remove_slots(&slots).await.map_err(Refusal::Log)?;
        Ok(slots.into_iter().map(|left| left.slot).collect())
    }

    /// Drops the slots of the deleted connector `name`, and deletes its offset. Returns a
    /// description of what was dropped.
    ///
    /// # Errors
    /// The connector has left no slot, its password is gone, or the source rejects the request.
    pub(crate) async fn release_left(&self, name: &str) -> Result<Option<String>, Refusal> {
        // The lock keeps the connector from being created in the meantime.
        let _change_lock = self.config_log.lock_changes().await?;
        let slots = self.slots_left_by(name).await?;
        if slots.is_empty() || self.registry.properties(name).is_ok() {
            return Err(Refusal::NotFound(format!("Unknown connector {name}")));
        }
        let mut released = Vec::new();
        for left in &slots {
            released.extend(self.release_slot(left).await?);
            self.remove_slots(std::slice::from_ref(left)).await.map_err(Refusal::Log)?;
        }
        Ok((!released.is_empty()).then(|| released.join("; ")))
    }

    async fn release_slot(&self, left: &LeftSlot) -> Result<Option<String>, Refusal> {
        let name = &left.connector;
        let offsets = &self.shared.offsets;

        let Some(pipeline) = self.own_login(left).await else {
            return Err(not_dropped(left, "its password is no longer available"));
        };

        let named = pipeline.settings.offsets_topic.as_deref();
        let stored =
            offsets.find(named, name, &pipeline.partition).await.map_err(Refusal::Unread)?;
        let offset = stored.and_then(|stored| stored.offset);
        let release =
            pipeline.redacted(pipeline.connector.release(&pipeline.config, offset.as_ref()));
        let released = match timeout(self.shared.worker.source_timeout, release).await {
            Ok(released) => released.map_err(|error| not_dropped(left, &error.what))?,
            Err(_) => return Err(not_dropped(left, "the database did not answer")),
        };
        // The offset can no longer be resumed from, and would make a new connector of this name fail.
        let key = offset_store::key(name, &pipeline.partition);
        let topics = offsets.topics_to_edit(named, None).into_iter();
        let records = topics
            .map(|topic| offset_store::edited_record(topic, &key, None, "its slot was dropped"))
            .collect();
        self.write_unless_empty(records).await.map_err(Refusal::Log)?;
        Ok(released)
    }
}

/// Keeps the metric current. The leader also notices the slots that were dropped by hand.
pub(crate) async fn keep_counting_slots(leftovers: Weak<Leftovers>) {
    let Some(mut configs) = leftovers.upgrade().map(|it| it.registry.subscribe()) else { return };
    let mut due = Instant::now();
    while let Some(leftovers) = leftovers.upgrade() {
        let is_due = Instant::now() >= due;
        if is_due && leftovers.shared.leads() {
            Box::pin(leftovers.examine_slots()).await;
        } else if let Err(error) = leftovers.left_slots().await {
            tracing::debug!(%error, "the slots of deleted connectors cannot be counted");
        }
        if is_due {
            due = Instant::now() + leftovers.shared.worker.hold_interval;
        }
        drop(leftovers);
        drop(timeout_at(due, configs.changed()).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::empty_herder;

    fn left(password: &str) -> LeftSlot {
        let properties = [
            ("database.hostname", "DB1"),
            ("database.password", password),
            ("column.mask.hash.MD5.with.salt.pepper", "t.a"),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
        left_slot("shop", "s", None, &Properties::from(properties))
    }

    #[test]
    fn only_a_reference_to_a_password_is_kept() {
        let stored = r#"{"connector":"shop","slot":"s","server":"db1:5432","settings":{"database.hostname":"DB1","name":"shop","slot.name":"s"},"can_log_in":false}"#;
        assert_eq!(serde_json::to_string(&left("word")).unwrap(), stored);
        assert!(left("${env:WORD}").can_log_in);
    }

    #[test]
    fn drop_slot_is_offered_only_where_it_works_and_deletes_nothing_else() {
        for (password, is_name_reused, expected) in
            [("", false, true), ("", true, false), ("word", false, false)]
        {
            let remedy = finding(&left(password), &SlotLookup::Unknown, is_name_reused).remedy;
            assert_eq!(remedy.contains("delete shop --drop-slot"), expected, "{remedy}");
            assert!(remedy.contains("SELECT pg_drop_replication_slot('s')"), "{remedy}");
        }
    }

    #[tokio::test]
    async fn a_slot_is_reported_until_it_is_forgotten() {
        let (_log, herder) = empty_herder().await;
        let record = herder.shared.offsets.left_slot_record(&left("word"));
        herder.shared.journal.write(vec![record]).await.unwrap();
        assert_eq!(Box::pin(herder.leftovers.examine_slots()).await.len(), 1);

        assert_eq!(herder.leftovers.forget_slots("shop").await.unwrap(), ["s"]);
        assert!(Box::pin(herder.leftovers.examine_slots()).await.is_empty());
    }
}
