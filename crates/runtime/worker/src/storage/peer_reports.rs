//! The reports of a group's servers, in the status topic. Kafka Connect and earlier releases ignore
//! the keys.
//!
//! A report is written when it changes, and counts only while its server's heartbeats arrive. The
//! reader times them with its own clock, so heartbeats that were written before its start do not count.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_kafka_client::OutgoingRecord;
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::record::record;
use crate::distributed::{LocalAssignment, Work};
use crate::status::{ConnectorReport, PartReport, ServerReport, StoredStatus, Whereabouts};

const PREFIX: &str = "highwater-report-";

/// The time without a heartbeat after which a server's state is unknown.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);

/// The key of a record. It follows the prefix as JSON.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum ReportKey {
    /// The value is the server's Unix time in milliseconds.
    Heartbeat {
        worker: String,
    },
    Server {
        worker: String,
    },
    Connector {
        worker: String,
        name: String,
    },
}

impl ReportKey {
    pub(crate) fn parse(key: Option<&[u8]>) -> Option<Self> {
        parse(key?.strip_prefix(PREFIX.as_bytes()))
    }

    pub(crate) fn record(&self, topic: &str, value: Option<&Value>) -> OutgoingRecord {
        record(topic, &format!("{PREFIX}{}", json!(self)), value)
    }

    fn worker(&self) -> &str {
        let (Self::Heartbeat { worker } | Self::Server { worker } | Self::Connector { worker, .. }) =
            self;
        worker
    }
}

/// An unreadable value counts as a tombstone, so that an outdated report is not shown.
fn parse<T: DeserializeOwned>(value: Option<&[u8]>) -> Option<T> {
    serde_json::from_slice(value?).ok()
}

struct PeerHeartbeat {
    /// `None` if it was written before this server started.
    received: Option<Instant>,
    /// The time by which this server's clock is ahead, in whole seconds.
    clock_offset: i64,
}

/// The newest records of one server.
#[derive(Default)]
pub(crate) struct PeerState {
    heartbeat: Option<PeerHeartbeat>,
    pub(crate) server: Option<ServerReport>,
    pub(crate) connectors: BTreeMap<String, ConnectorReport>,
}

impl PeerState {
    fn is_reporting(&self, now: Instant) -> bool {
        let received = self.heartbeat.as_ref().and_then(|heartbeat| heartbeat.received);
        received.is_some_and(|at| now.saturating_duration_since(at) < HEARTBEAT_TIMEOUT)
    }

    /// Returns the report of a connector instance or task, unless `stored` has outdated it.
    pub(crate) fn part(&self, work: &Work, stored: &StoredStatus) -> Option<PartReport> {
        let mut parts = self.connectors.get(work.connector())?.parts.iter();
        let mut part = parts.find(|it| it.task == work.task() && it.is_current(stored))?.clone();

        if let Some(totals) = &mut part.totals {
            totals.shift(self.heartbeat.as_ref()?.clock_offset * 1_000);
        }
        Some(part)
    }
}

/// The reports of all servers by worker ID, as far as the status topic has been read.
#[derive(Default)]
pub(crate) struct PeerReports(BTreeMap<String, PeerState>);

impl PeerReports {
    /// Applies one record. `received` is `None` during the start.
    pub(crate) fn apply(
        &mut self,
        key: &ReportKey,
        value: Option<&[u8]>,
        received: Option<Instant>,
    ) {
        let peer = self.0.entry(key.worker().to_owned()).or_default();
        match key {
            ReportKey::Heartbeat { .. } => {
                peer.heartbeat = parse(value).map(|sent_ms| {
                    let offset_ms = Timestamp::now().as_millisecond().saturating_sub(sent_ms);
                    PeerHeartbeat { received, clock_offset: offset_ms / 1_000 }
                });
            }
            ReportKey::Server { .. } => peer.server = parse(value),
            ReportKey::Connector { name, .. } => match parse(value) {
                Some(report) => drop(peer.connectors.insert(name.clone(), report)),
                None => drop(peer.connectors.remove(name)),
            },
        }

        if peer.heartbeat.is_none() && peer.server.is_none() && peer.connectors.is_empty() {
            self.0.remove(key.worker());
        }
    }

    pub(crate) fn of(&self, worker: &str) -> Option<&PeerState> {
        self.0.get(worker)
    }

    /// Returns the servers that are in the group and send heartbeats, with their IDs.
    pub(crate) fn live<'a>(
        &'a self,
        group: &'a LocalAssignment,
        now: Instant,
    ) -> impl Iterator<Item = (&'a String, &'a PeerState)> {
        self.0.iter().filter(move |(id, peer)| {
            peer.is_reporting(now) && group.whereabouts(id) != Whereabouts::Gone
        })
    }

    /// Returns the keys that departed servers have left.
    pub(crate) fn abandoned(&self, group: &LocalAssignment, now: Instant) -> Vec<ReportKey> {
        let mut keys = Vec::new();
        for (worker, peer) in &self.0 {
            if group.whereabouts(worker) == Whereabouts::Gone && !peer.is_reporting(now) {
                keys.push(ReportKey::Heartbeat { worker: worker.clone() });
                keys.push(ReportKey::Server { worker: worker.clone() });
                for name in peer.connectors.keys() {
                    keys.push(ReportKey::Connector { worker: worker.clone(), name: name.clone() });
                }
            }
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::distributed::{Membership, Peer};
    use crate::status::State;

    const HEARTBEAT: &[u8] = br#"highwater-report-{"kind":"heartbeat","worker":"b:1"}"#;
    const CONNECTOR: &[u8] =
        br#"highwater-report-{"kind":"connector","worker":"b:1","name":"copy"}"#;
    const REPORT: &[u8] =
        br#"{"later":1,"parts":[{"task":0,"status":{"state":"FAILED","worker_id":"b:1"},
        "totals":{"records":7,"skipped":0,"last_record_ms":0},
        "after":{"worker_id":"b:1","generation":3,"state":"RUNNING"}}]}"#;

    fn group(member: &str) -> LocalAssignment {
        let workers = vec![Peer { id: member.to_owned(), url: String::new() }];
        LocalAssignment::In(Membership {
            generation: 3,
            leader: None,
            leads: true,
            workers,
            works: [].into(),
        })
    }

    /// Returns the records of a server whose clock shows 1970.
    fn reports(received: Option<Instant>) -> PeerReports {
        let mut reports = PeerReports::default();
        for (key, value) in [(CONNECTOR, REPORT), (HEARTBEAT, b"0".as_slice())] {
            reports.apply(&ReportKey::parse(Some(key)).unwrap(), Some(value), received);
        }
        reports
    }

    fn part(state: State, worker: &str) -> Option<PartReport> {
        let stored = StoredStatus {
            state,
            trace: None,
            error: None,
            worker_id: worker.to_owned(),
            generation: 3,
            version: None,
        };
        reports(None).of("b:1")?.part(&Work::Task("copy".to_owned(), 0), &stored)
    }

    #[test]
    fn only_a_member_with_a_recent_heartbeat_counts() {
        let now = Instant::now();
        let count = |received, member, at| reports(received).live(&group(member), at).count();

        assert_eq!(count(Some(now), "b:1", now), 1);
        assert_eq!(count(Some(now), "b:1", now + HEARTBEAT_TIMEOUT), 0);
        assert_eq!(count(Some(now), "a:1", now), 0);
        assert_eq!(count(None, "b:1", now), 0);
    }

    #[test]
    fn a_report_overrides_an_older_status_and_yields_to_a_newer_one() {
        assert!(part(State::Running, "b:1").is_some());
        assert!(part(State::Failed, "b:1").is_some());
        assert!(part(State::Paused, "b:1").is_none());
        assert!(part(State::Running, "c:1").is_none());
    }

    #[test]
    fn times_are_converted_to_the_clock_of_the_reader() {
        let began = Timestamp::now().as_second();
        let totals = part(State::Failed, "b:1").unwrap().totals.unwrap();

        assert!(totals.last_record_ms >= Some(began * 1_000));
    }

    #[test]
    fn a_departed_server_leaves_nothing() {
        let mut reports = reports(None);
        assert!(reports.abandoned(&group("b:1"), Instant::now()).is_empty());

        for key in reports.abandoned(&group("a:1"), Instant::now()) {
            reports.apply(&key, None, None);
        }
        assert!(reports.of("b:1").is_none());
    }
}
