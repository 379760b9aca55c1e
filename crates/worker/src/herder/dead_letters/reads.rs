//! Follows the snapshots that replays need, and resolves their letters when they complete.
//!
//! A source reports only one snapshot of each table, so a table has one request at a time. The list
//! is not stored: after a restart, its letters are still pending.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use highwater_api::build;
use highwater_api::snapshots::{SnapshotAccepted, SnapshotProgress, SnapshotRequest};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::dead_letters::LetterId;
use crate::dead_letters::reread::{self, ReadState};
use crate::herder::{Herder, Refusal};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a read that the source does not report counts as failed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The rows that one snapshot reads, and the sink that needs them.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Scope {
    pub(super) sink: String,
    /// The id of the dead-letter topic, because another topic has other letters at the same offsets.
    pub(super) topic_id: String,
    pub(super) source: String,
    pub(super) table: String,
    pub(super) condition: Option<String>,
}

/// The `span_start` of each letter.
pub(super) type Spans = BTreeMap<LetterId, i64>;

struct ReplayRead {
    scope: Scope,
    letters: Spans,
    /// The source's answer to the request, once it is sent.
    accepted: Option<SnapshotAccepted>,
    last_reported: Instant,
}

/// The unfinished reads, oldest first.
#[derive(Default)]
pub(super) struct Reads(Vec<ReplayRead>);

pub(super) async fn keep_following(herder: Weak<Herder>) {
    while let Some(herder) = herder.upgrade() {
        Box::pin(herder.dead_letters.resolving.lock().await.advance(&herder)).await;
        drop(herder);
        sleep(POLL_INTERVAL).await;
    }
}

impl Reads {
    /// Requests a snapshot, or queues it after the other reads of its table.
    pub(super) async fn add(
        &mut self,
        herder: &Herder,
        scope: Scope,
        letters: Spans,
    ) -> Result<(), Refusal> {
        let is_same = |read: &&mut ReplayRead| read.accepted.is_none() && read.scope == scope;
        if let Some(queued) = self.0.iter_mut().find(is_same) {
            queued.letters.extend(letters);
            return Ok(());
        }
        let mut read = ReplayRead { scope, letters, accepted: None, last_reported: Instant::now() };
        if !self.has_read_of_table(&read.scope) {
            read.request(herder).await?;
        }
        self.0.push(read);
        Ok(())
    }

    fn has_read_of_table(&self, Scope { source, table, .. }: &Scope) -> bool {
        self.0.iter().any(|read| read.scope.source == *source && read.scope.table == *table)
    }

    async fn advance(&mut self, herder: &Herder) {
        let sources: BTreeSet<_> = self.0.iter().map(|read| read.scope.source.clone()).collect();
        let mut reports = BTreeMap::<_, SnapshotProgress>::new();
        for source in sources {
            let report = herder.report(&source, "snapshot").await.unwrap_or_default();
            reports.insert(source, serde_json::from_value(report).unwrap_or_default());
        }

        for mut read in std::mem::take(&mut self.0) {
            let report = &reports[&read.scope.source];
            // The list is being refilled, so it holds only earlier reads. A read waits for them.
            let is_open = match self.has_read_of_table(&read.scope) {
                true => Ok(true),
                false => read.advance(herder, report).await,
            };
            match is_open {
                Ok(true) => self.0.push(read),
                Ok(false) => {}
                Err(cause) => tracing::warn!(
                    connector = read.scope.sink,
                    table = read.scope.table,
                    cause,
                    "a replay did not complete, so its dead letters stay pending"
                ),
            }
        }
    }
}

impl ReplayRead {
    async fn request(&mut self, herder: &Herder) -> Result<(), Refusal> {
        let arguments = json!(build!(SnapshotRequest {
            tables: vec![self.scope.table.clone()],
            condition: self.scope.condition.clone()
        }));
        let answer = herder.order(&self.scope.source, "snapshot", &arguments).await?;

        self.accepted = Some(serde_json::from_value(answer).unwrap_or_default());
        self.last_reported = Instant::now();
        Ok(())
    }

    /// Returns true while the read is unfinished.
    async fn advance(
        &mut self,
        herder: &Herder,
        report: &SnapshotProgress,
    ) -> Result<bool, String> {
        if !herder.leads() {
            return Err("this server no longer leads its group".to_owned());
        }

        // A sink that was deleted must cause no further reads of the source.
        herder.dead_letter_topic(&self.scope.sink).map_err(|refusal| refusal.message())?;
        let Some(accepted) = &self.accepted else {
            // The source's error can quote the keys, which must not reach the log.
            self.request(herder).await.map_err(|_| "the source did not accept the request")?;
            return Ok(true);
        };

        match reread::state(accepted, report) {
            ReadState::Running => self.last_reported = Instant::now(),
            ReadState::Unreported if self.last_reported.elapsed() < REPORT_TIMEOUT => {}
            ReadState::Unreported => return Err("the source does not report it".to_owned()),
            ReadState::Failed => return Err("its snapshot failed or was cancelled".to_owned()),
            ReadState::Completed => {
                self.resolve(herder).await.map_err(|refusal| refusal.message())?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn resolve(&self, herder: &Herder) -> Result<(), Refusal> {
        let mut queue = herder.dead_letter_queue(&self.scope.sink).await?;
        if queue.resolved.topic_id != self.scope.topic_id {
            return Ok(());
        }
        self.letters.iter().for_each(|(id, span_start)| queue.resolve(*id, *span_start));
        herder.store_resolved(&queue).await
    }
}
