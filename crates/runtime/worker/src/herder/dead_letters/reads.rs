//! Follows the snapshots that replays need, and resolves their letters when they complete.
//!
//! A source reports only one snapshot of each table, so a table has one request at a time. The list
//! is not stored: after a restart, its letters are still pending.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use highwater_api::snapshots::{SnapshotAccepted, SnapshotProgress, SnapshotRequest};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::DeadLetterResolver;
use crate::dead_letters::reread::ReadState;
use crate::dead_letters::{LetterId, reread};
use crate::herder::Refusal;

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

enum Progress {
    Unfinished,
    Resolved,
}

/// The unfinished reads, oldest first.
#[derive(Default)]
pub(super) struct Reads(Vec<ReplayRead>);

pub(super) async fn keep_following(resolver: Weak<DeadLetterResolver>) {
    while let Some(resolver) = resolver.upgrade() {
        Box::pin(resolver.resolving.lock().await.advance(&resolver)).await;
        drop(resolver);
        sleep(POLL_INTERVAL).await;
    }
}

impl Reads {
    /// Requests a snapshot, or queues it after the other reads of its table.
    pub(super) async fn add(
        &mut self,
        resolver: &DeadLetterResolver,
        scope: Scope,
        letters: Spans,
    ) -> Result<(), Refusal> {
        let queued = self.0.iter_mut().find(|read| read.accepted.is_none() && read.scope == scope);
        if let Some(queued) = queued {
            queued.letters.extend(letters);
            return Ok(());
        }
        let mut read = ReplayRead { scope, letters, accepted: None, last_reported: Instant::now() };
        if !self.has_read_of_table(&read.scope) {
            read.request(resolver).await?;
        }
        self.0.push(read);
        Ok(())
    }

    fn has_read_of_table(&self, Scope { source, table, .. }: &Scope) -> bool {
        self.0.iter().any(|read| read.scope.source == *source && read.scope.table == *table)
    }

    async fn advance(&mut self, resolver: &DeadLetterResolver) {
        let sources: BTreeSet<_> = self.0.iter().map(|read| read.scope.source.clone()).collect();
        let mut reports = BTreeMap::<_, SnapshotProgress>::new();
        for source in sources {
            let report = resolver.sources.report(&source, "snapshot").await.unwrap_or_default();
            reports.insert(source, serde_json::from_value(report).unwrap_or_default());
        }

        for mut read in std::mem::take(&mut self.0) {
            let report = &reports[&read.scope.source];
            // The list is being refilled, so it holds only earlier reads. A read waits for them.
            let progress = match self.has_read_of_table(&read.scope) {
                true => Ok(Progress::Unfinished),
                false => read.advance(resolver, report).await,
            };
            match progress {
                Ok(Progress::Unfinished) => self.0.push(read),
                Ok(Progress::Resolved) => {}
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
    async fn request(&mut self, resolver: &DeadLetterResolver) -> Result<(), Refusal> {
        let arguments = json!(SnapshotRequest {
            tables: vec![self.scope.table.clone()],
            condition: self.scope.condition.clone(),
        });
        let answer = resolver.actions.run(&self.scope.source, "snapshot", &arguments).await?;

        self.accepted = Some(serde_json::from_value(answer).unwrap_or_default());
        self.last_reported = Instant::now();
        Ok(())
    }

    /// Requests the read, or checks it and resolves its letters once it is complete.
    async fn advance(
        &mut self,
        resolver: &DeadLetterResolver,
        report: &SnapshotProgress,
    ) -> Result<Progress, String> {
        if !resolver.shared.leads() {
            return Err("this server no longer leads its group".to_owned());
        }

        // A sink that was deleted must cause no further reads of the source.
        resolver.topic(&self.scope.sink).map_err(|refusal| refusal.message())?;
        let Some(accepted) = &self.accepted else {
            // The source's error can quote the keys, which must not reach the log.
            self.request(resolver).await.map_err(|_| "the source did not accept the request")?;
            return Ok(Progress::Unfinished);
        };

        match reread::state(accepted, report) {
            ReadState::Running => self.last_reported = Instant::now(),
            ReadState::Unreported if self.last_reported.elapsed() < REPORT_TIMEOUT => {}
            ReadState::Unreported => return Err("the source does not report it".to_owned()),
            ReadState::Failed => return Err("its snapshot failed or was cancelled".to_owned()),
            ReadState::Completed => {
                self.resolve(resolver).await.map_err(|refusal| refusal.message())?;
                return Ok(Progress::Resolved);
            }
        }
        Ok(Progress::Unfinished)
    }

    async fn resolve(&self, resolver: &DeadLetterResolver) -> Result<(), Refusal> {
        let mut queue = resolver.queue(&self.scope.sink).await?;
        if queue.resolved.topic_id != self.scope.topic_id {
            return Ok(());
        }
        self.letters.iter().for_each(|(id, span_start)| queue.resolve(*id, *span_start));
        resolver.store_resolved(&queue).await
    }
}
