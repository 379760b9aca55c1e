//! The connectors' recent events, in the status topic. Kafka Connect and earlier releases ignore the keys.
//!
//! `highwater-events-NAME-AUTHOR` has the events that one task, the repairs or the leader have reported,
//! so that servers do not overwrite each other's events.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::{HandledEvent, RecentEvents};
use highwater_connector::Fact;
use highwater_kafka_client::{Journal, OutgoingRecord};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::storage::record::record;
use crate::telemetry::escaped_label;

const PREFIX: &str = "highwater-events-";

const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub(crate) const RECOVERIES: &str = "highwater_automatic_recoveries_total";
pub(crate) const RECOVERIES_MEANING: &str = "Recoveries from a lost position that a pipeline has begun without a person, by connector, which is its source; the same on every server";

/// The value of one key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct AuthorLog {
    /// The number of events that were ever added.
    version: u64,
    recoveries: u64,
    events: RecentEvents,
    #[serde(skip)]
    is_unwritten: bool,
}

/// The events by connector and author. No I/O.
#[derive(Default)]
pub(crate) struct EventLogs(BTreeMap<String, BTreeMap<String, AuthorLog>>);

impl EventLogs {
    /// Applies one record of the status topic.
    pub(crate) fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let names =
            key.and_then(|key| str::from_utf8(key).ok()?.strip_prefix(PREFIX)?.rsplit_once('-'));
        let Some((connector, author)) = names else { return };
        let Some(value) = value else {
            self.0.remove(connector);
            return;
        };

        // Ignore an older version: the author's server is ahead of the records that it reads back.
        let current = self.log(connector, author);
        if let Ok(stored) = serde_json::from_slice::<AuthorLog>(value)
            && stored.version >= current.version
        {
            *current = stored;
        }
    }

    /// Returns a connector's events, in no order.
    pub(crate) fn of(&self, connector: &str) -> Vec<HandledEvent> {
        self.logs_of(connector).flat_map(|log| log.events.as_slice()).cloned().collect()
    }

    /// Returns the metric in Prometheus' text format.
    pub(crate) fn metric(&self, sources: &[String]) -> String {
        if sources.is_empty() {
            return String::new();
        }

        let mut text =
            format!("# HELP {RECOVERIES} {RECOVERIES_MEANING}\n# TYPE {RECOVERIES} counter\n");
        for source in sources {
            let count: u64 = self.logs_of(source).map(|log| log.recoveries).sum();
            let _ =
                writeln!(text, "{RECOVERIES}{{connector=\"{}\"}} {count}", escaped_label(source));
        }
        text + "\n"
    }

    fn logs_of(&self, connector: &str) -> impl Iterator<Item = &AuthorLog> {
        self.0.get(connector).into_iter().flat_map(BTreeMap::values)
    }

    fn log(&mut self, connector: &str, author: &str) -> &mut AuthorLog {
        self.0.entry(connector.to_owned()).or_default().entry(author.to_owned()).or_default()
    }

    fn add(&mut self, connector: &str, author: &str, event: HandledEvent) {
        let log = self.log(connector, author);
        let recoveries = u64::from(event.is_recovery);

        if log.events.add(event) {
            log.version = log.version.saturating_add(1);
            log.recoveries = log.recoveries.saturating_add(recoveries);
            log.is_unwritten = true;
        }
    }

    /// Returns the values that have changed since the last call, by key.
    fn take_unwritten(&mut self) -> Vec<(String, Value)> {
        let mut values = Vec::new();
        for (connector, logs) in &mut self.0 {
            for (author, log) in logs {
                if std::mem::take(&mut log.is_unwritten) {
                    values.push((key(connector, author), json!(log)));
                }
            }
        }
        values
    }
}

fn key(connector: &str, author: &str) -> String {
    format!("{PREFIX}{connector}-{author}")
}

/// Holds the events, and writes them in the background, so that no task waits for that.
pub(crate) struct EventStore {
    pub(crate) logs: Mutex<EventLogs>,
    /// The values that the log has yet to acknowledge, by key. It is locked during a write.
    outbox: tokio::sync::Mutex<BTreeMap<String, Value>>,
    /// Held by the one background task that waits to write.
    next_writer: Arc<tokio::sync::Mutex<()>>,
    journal: Journal,
    topic: String,
}

impl EventStore {
    pub(crate) fn new(journal: Journal, topic: &str) -> Arc<Self> {
        Arc::new(Self {
            logs: Mutex::default(),
            outbox: tokio::sync::Mutex::default(),
            next_writer: Arc::default(),
            journal,
            topic: topic.to_owned(),
        })
    }

    /// Adds an event. `author` has no hyphen.
    pub(crate) fn add(self: &Arc<Self>, connector: &str, author: &str, event: HandledEvent) {
        self.logs.lock().add(connector, author, event);
        self.write_after(Duration::ZERO);
    }

    /// Deletes a connector's events, and returns the tombstones that the caller must write.
    pub(crate) async fn forget(&self, connector: &str) -> Vec<OutgoingRecord> {
        let logs = self.logs.lock().0.remove(connector).unwrap_or_default();

        let mut tombstones = Vec::new();
        for key in logs.keys().map(|author| key(connector, author)) {
            self.outbox.lock().await.remove(&key);
            tombstones.push(record(&self.topic, &key, None));
        }
        tombstones
    }

    fn write_after(self: &Arc<Self>, pause: Duration) {
        // If a writer is already waiting, it will also write the newest events.
        let Ok(writer_slot) = Arc::clone(&self.next_writer).try_lock_owned() else { return };
        let store = Arc::downgrade(self);

        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            let Some(store) = store.upgrade() else { return };
            let mut outbox = store.outbox.lock().await;
            drop(writer_slot);

            outbox.extend(store.logs.lock().take_unwritten());
            let records: Vec<_> =
                outbox.iter().map(|(key, value)| record(&store.topic, key, Some(value))).collect();
            if records.is_empty() || store.journal.write(records).await.is_ok() {
                outbox.clear();
            } else {
                store.write_after(RETRY_PAUSE);
            }
        });
    }
}

/// Moves the events of one run of a source task from its facts to the store.
pub(crate) struct EventCollector {
    store: Arc<EventStore>,
    connector: String,
    task: String,
    /// The task's latest list, all of whose events have been added.
    seen: Mutex<Vec<String>>,
}

impl EventCollector {
    pub(crate) fn new(store: &Arc<EventStore>, connector: &str, task: u32) -> Self {
        Self {
            store: Arc::clone(store),
            connector: connector.to_owned(),
            task: task.to_string(),
            seen: Mutex::default(),
        }
    }

    pub(crate) fn take_from(&self, facts: &mut Vec<Fact>) {
        let lists = facts.extract_if(.., |(name, _)| *name == RecentEvents::FACT);
        let lists: Vec<String> = lists.map(|(_, lines)| lines).collect();
        let mut seen = self.seen.lock();
        if lists.is_empty() || lists == *seen {
            return;
        }

        let lines = lists.iter().flat_map(|list| list.lines());
        let seen_lines: Vec<&str> = seen.iter().flat_map(|list| list.lines()).collect();
        let new = lines.filter(|line| !seen_lines.contains(line));
        for event in new.filter_map(HandledEvent::parse) {
            self.store.add(&self.connector, &self.task, event);
        }
        *seen = lists;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replay(logs: &mut EventLogs, records: &[(String, Value)]) {
        for (key, value) in records {
            logs.apply(Some(key.as_bytes()), Some(value.to_string().as_bytes()));
        }
    }

    #[test]
    fn two_servers_end_with_the_same_events() {
        let mut servers = [EventLogs::default(), EventLogs::default()];
        servers[0].add("my-shop", "0", HandledEvent::now("first"));
        let mut topic = servers[0].take_unwritten();
        servers[0].add("my-shop", "0", HandledEvent::now("second"));
        servers[1].add("my-shop", "leader", HandledEvent::recovery("third"));
        replay(&mut servers[0], &topic);

        topic.extend(servers.iter_mut().flat_map(EventLogs::take_unwritten));
        for server in &mut servers {
            replay(server, &topic);
            let texts: Vec<_> = server.of("my-shop").into_iter().map(|it| it.what).collect();
            assert_eq!(texts, ["first", "second", "third"]);
        }
    }

    #[test]
    fn the_stored_form_is_read_until_its_tombstone() {
        let key = b"highwater-events-shop-leader";
        let value =
            br#"{"version":9,"recoveries":3,"events":[{"at_us":1,"is_recovery":true,"what":"x"}]}"#;
        let mut logs = EventLogs::default();

        logs.apply(Some(key), Some(value));
        logs.apply(Some(key), Some(b"damaged"));
        assert!(logs.metric(&["shop".to_owned()]).contains(r#"{connector="shop"} 3"#));
        assert_eq!(logs.of("shop").len(), 1);

        logs.apply(Some(key), None);
        assert!(logs.of("shop").is_empty());
    }
}
