//! The background task that requests the reads of rebuilds, and forgets the confirmed ones.
//!
//! A source ignores a request for a table that it is reading, and a read can be cancelled. So a
//! table is requested whenever the source is idle, and the trail lacks the end of its read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_connector::{SourceReads, TableRebuild};

use super::Rebuilds;
use super::decision::{Attempts, RebuildStep, next_steps};
use crate::Result;

const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct ReadRequester {
    rebuilds: Arc<Rebuilds>,
    /// A sample of the source's state. It is used once the sink has read the trail up to its `trail_end`.
    reads: Option<SourceReads>,
    attempts: BTreeMap<String, Attempts>,
    /// The tables whose last request has no known outcome yet.
    requested: BTreeSet<String>,
}

impl ReadRequester {
    pub(crate) const fn new(rebuilds: Arc<Rebuilds>) -> Self {
        Self { rebuilds, reads: None, attempts: BTreeMap::new(), requested: BTreeSet::new() }
    }

    pub(crate) async fn run(mut self) {
        while self.rebuilds.has_requests() {
            // A step that fails is repeated. The connectors report an unreachable log themselves.
            drop(self.step().await);
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn step(&mut self) -> Result<()> {
        let rebuilds = &*self.rebuilds;
        let Some(store) = rebuilds.store() else { return Ok(()) };

        // Remove the requests whose end mark the target has confirmed.
        let confirmed = rebuilds.confirmed_offset.load(Ordering::Acquire);
        for table in rebuilds.tables_where(|rebuild| rebuild.end.is_some_and(|end| end < confirmed))
        {
            if !rebuilds.behind.lock().contains_key(&table) {
                rebuilds.update(&table, None).await?;
            }
        }

        // The offset is read first, so that the list reflects every mark before it.
        let accepted = rebuilds.accepted_offset.load(Ordering::Acquire);
        let pending = rebuilds.tables_where(TableRebuild::is_pending);
        if self.reads.is_none() && !pending.is_empty() {
            self.reads = store.source_reads(&rebuilds.trail).await?;
        }
        let Some(reads) = self.reads.take_if(|reads| reads.trail_end <= accepted) else {
            return Ok(());
        };

        for table in self.requested.extract_if(.., |table| !reads.busy.contains(table)) {
            let has_begun = rebuilds.begun.lock().remove(&table);
            if has_begun || reads.failed.contains(&table) {
                self.attempts.entry(table).or_default().note_failure();
            }
        }

        let mut due = Vec::new();
        for (table, step) in next_steps(pending, &reads, &self.attempts) {
            let Some(mut rebuild) = rebuilds.request(&table) else { continue };
            match step {
                RebuildStep::Request => {
                    self.attempts.entry(table.clone()).or_default().note_request();
                    self.requested.insert(table.clone());
                    due.push(table);
                    continue;
                }
                RebuildStep::Abandon => rebuild.is_abandoned = true,
                RebuildStep::Finish => rebuild.end = Some(reads.trail_end - 1),
            }
            rebuilds.update(&table, Some(rebuild)).await?;
        }

        if due.is_empty() { Ok(()) } else { store.request_reads(&rebuilds.trail, &due).await }
    }
}
