//! Decides when the target database has caught up, for `highwater replicate --until-caught-up`
//! (rule U7).

use highwater_api::snapshots::{SnapshotProgress, SnapshotState, StaleTable, TableSnapshot};
use highwater_connector::advice;
use highwater_connector::remedy::{Action, for_stale_tables};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{TargetCheck, TargetState};
use highwater_pipeline_traits::selection::Narrowing;
use highwater_pipeline_traits::server::{Server, decode, fetch, own_path};
use highwater_pipeline_traits::text::{or_dash, printable};
use tokio::time::Instant;

use super::catch_up::{self, POLL_INTERVAL, UNSUPPORTED, pause_since, through_outage};
use super::log_position;
use crate::model::task_report::TaskDetails;

/// Waits for the target database to catch up, for `--until-caught-up`. The wait is for fixed log
/// positions, so it ends even if the source database keeps changing.
pub(crate) struct Goal<'a> {
    /// The source database, if it can be queried.
    source: Option<Endpoint>,
    copies: Box<dyn TargetCheck + 'a>,
    /// False once a barrier request has been refused as unsupported. The source's log position is used instead.
    has_barriers: bool,
}

impl<'a> Goal<'a> {
    pub(crate) const fn new(source: Option<Endpoint>, copies: Box<dyn TargetCheck + 'a>) -> Self {
        Self { source, copies, has_barriers: true }
    }

    /// Waits until the target database has all changes that were committed in the source before
    /// this call. Returns the trail topic offset that the target has reached.
    pub(crate) async fn reach(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
    ) -> Result<u64, CommandError> {
        let began = Instant::now();
        // A baseline that is requested later would lie after the barrier, and not be waited for.
        while through_outage(async || awaits_snapshots(api, names).await).await? {
            pause_since(began, POLL_INTERVAL).await;
        }

        loop {
            // Each round waits for a new end of the trail, until the target's own check finds it complete.
            let end = self.trail_end(api, names).await?;
            let confirmed = catch_up::confirmed(api, names.sink, end).await?;
            let state = loop {
                let check = async || self.target_state(api, names, confirmed).await;
                match through_outage(check).await? {
                    TargetState::Behind => tokio::time::sleep(POLL_INTERVAL).await,
                    state => break state,
                }
            };
            if state == TargetState::Complete {
                through_outage(async || require_no_stale_table(api, names).await).await?;
                return Ok(end);
            }
        }
    }

    /// Waits until the source connector has written all changes committed so far. Returns the trail
    /// topic's end offset, which the sink must then reach.
    async fn trail_end(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
    ) -> Result<u64, CommandError> {
        while self.has_barriers {
            match catch_up::barrier(api, names.source).await {
                Ok(reached) => {
                    let tables = reached.stale_tables;
                    return match first_selected(api, names, tables, |it| &it.table).await? {
                        Some(table) => Err(stale_table_error(names.source, &table)),
                        None => Ok(reached.offset),
                    };
                }
                // The supervision of the connector prints a warning meanwhile.
                Err(error) if error.code == "CONNECTOR_NOT_RUNNING" => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Err(error) if error.code == UNSUPPORTED && self.source.is_some() => {
                    api.operator().warn(&format!(
                        "{}; a table or migration that the source has not noticed yet is not waited for",
                        error.what
                    ));
                    self.has_barriers = false;
                }
                Err(error) => {
                    let cause = Client::new(api).failure(names.source).await.unwrap_or_default();
                    return Err(cause.unwrap_or(error));
                }
            }
        }

        if let Some(source) = &mut self.source {
            log_position::wait(api, names.source, source).await?;
        }
        Ok(through_outage(async || catch_up::trail_end(api, names.sink).await).await?.offset)
    }

    async fn target_state(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
        confirmed: u64,
    ) -> Result<TargetState, CommandError> {
        // A session from before a long snapshot may have been closed as idle.
        let mut source = match &mut self.source {
            Some(source) => Some(source.connect(api.operator(), STATEMENT_TIMEOUT).await?),
            None => None,
        };
        let offset = catch_up::sink_offset(api, names.sink).await?;
        // A sink rewinds when it finds that its target has lost changes. The target then matches
        // the sink's offset, although it lacks them.
        let has_rewound = |offset: Option<u64>| offset.unwrap_or(0) < confirmed;
        if has_rewound(offset) {
            return Ok(TargetState::Unsettled);
        }

        let state = self.copies.check(api, names, source.as_mut(), offset).await?;
        // The check can take seconds.
        let offset = catch_up::sink_offset(api, names.sink).await?;
        Ok(if has_rewound(offset) { TargetState::Unsettled } else { state })
    }
}

/// Returns true if a sink with `begin=snapshot` has not found its snapshots yet.
async fn awaits_snapshots(api: &dyn Server, names: Connectors<'_>) -> Result<bool, CommandError> {
    if catch_up::sink_offset(api, names.sink).await?.is_some()
        || Client::new(api).connector(names.sink).await?.config["begin"] != "snapshot"
    {
        return Ok(false);
    }
    for name in [names.source, names.sink] {
        Client::new(api).failure(name).await?.map_or(Ok(()), Err)?;
    }
    Ok(true)
}

/// Returns the first entry about a table that the sink selects. Other tables do not concern its target.
async fn first_selected<T>(
    api: &dyn Server,
    names: Connectors<'_>,
    entries: Vec<T>,
    table_of: impl Fn(&T) -> &String,
) -> Result<Option<T>, CommandError> {
    if entries.is_empty() {
        return Ok(None);
    }
    let sink = Client::new(api).connector(names.sink).await?.config;
    let narrowing = Narrowing::load(api, names.source, &sink).await?;
    Ok(entries.into_iter().find(|entry| narrowing.selects(table_of(entry))))
}

/// Fails if the source connector reports a selected table as stale, or reports that its last
/// snapshot failed.
async fn require_no_stale_table(
    api: &dyn Server,
    names: Connectors<'_>,
) -> Result<(), CommandError> {
    let source = names.source;
    let status = Client::new(api).status(source).await?;
    let entries =
        status.tasks.iter().flat_map(|task| TaskDetails::of(&task.highwater).stale_tables);
    let tables = entries.map(|entry| decode(&entry)).collect::<Result<Vec<StaleTable>, _>>()?;
    if let Some(table) = first_selected(api, names, tables, |it| &it.table).await? {
        return Err(stale_table_error(source, &table));
    }
    let report: SnapshotProgress = fetch(api, &own_path(source, "/snapshots")).await?;
    let is_failed_or_stale =
        |entry: &TableSnapshot| matches!(entry.state, SnapshotState::Failed | SnapshotState::Stale);
    let incomplete_tables: Vec<_> = report.tables.into_iter().filter(is_failed_or_stale).collect();
    match first_selected(api, names, incomplete_tables, |it| &it.table).await? {
        Some(entry) => Err(incomplete(source, &entry.table, &entry.state, &or_dash(&entry.reason))),
        None => Ok(()),
    }
}

fn stale_table_error(source: &str, entry: &StaleTable) -> CommandError {
    incomplete(source, &entry.table, &SnapshotState::Stale, &entry.reason)
}

fn incomplete(source: &str, table: &str, state: &SnapshotState, reason: &str) -> CommandError {
    let what = format!("the snapshot of {table} is {state}: {reason}");
    let remedy = for_stale_tables([reason], &Action::snapshot(table)).of(source);

    CommandError::new(Exit::Failed, "SNAPSHOT_INCOMPLETE", printable(what.as_bytes()))
        .kept("the pipeline, which continues to run")
        .remedy(advice!("fix the cause, then {remedy}"))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use async_trait::async_trait;
    use highwater_pipeline_traits::operator::Operator;
    use highwater_verify::Database;
    use http::Method;
    use serde_json::{Value, json};

    use super::*;

    const END: u64 = 54;

    /// A pipeline whose sink rewinds to its target's checkpoint, and replays at the next barrier.
    struct Pipeline {
        /// The number of times that the sink still reports the trail's end.
        polls: Cell<u32>,
        checkpoint: Cell<u64>,
        /// Whether the check can read the checkpoint.
        is_readable: bool,
    }

    #[async_trait(?Send)]
    impl Server for Pipeline {
        fn url(&self) -> &str {
            "http://server.invalid"
        }

        fn operator(&self) -> &dyn Operator {
            &()
        }

        async fn send(
            &self,
            _: Method,
            path: &str,
            _: Option<&Value>,
        ) -> Result<Value, CommandError> {
            let end = END.to_string();
            Ok(match path.rsplit('/').next().unwrap() {
                "offsets" => {
                    json!({ "offsets": [{ "partition": {}, "offset": { "kafka_offset": self.next() } }] })
                }
                "barrier" => {
                    if self.polls.get() == 0 {
                        self.checkpoint.set(END);
                    }
                    json!({ "state": "reached", "trail": "shop", "offset": end, "stale_tables": [] })
                }
                "snapshots" => json!({ "pending_requests": [], "tables": [] }),
                "status" => json!({
                    "name": "shop-sink", "type": "sink", "tasks": [],
                    "connector": { "state": "RUNNING", "worker_id": "server" },
                }),
                _ => unreachable!("{path}"),
            })
        }
    }

    impl Pipeline {
        fn next(&self) -> u64 {
            let polls = self.polls.replace(self.polls.get().saturating_sub(1));
            if polls > 0 { END } else { self.checkpoint.get() }
        }
    }

    #[async_trait(?Send)]
    impl TargetCheck for &Pipeline {
        async fn check(
            &mut self,
            _: &dyn Server,
            _: Connectors<'_>,
            _: Option<&mut Database>,
            offset: Option<u64>,
        ) -> Result<TargetState, CommandError> {
            let is_behind = self.is_readable && Some(self.checkpoint.get()) < offset;
            Ok(if is_behind { TargetState::Behind } else { TargetState::Complete })
        }
    }

    #[tokio::test]
    async fn a_sink_that_rewinds_during_the_wait_has_not_caught_up() {
        // The sink rewinds before the first check, between two checks, and during a check.
        for (polls, checkpoint, is_readable) in [(2, 0, true), (4, END - 1, true), (3, 20, false)] {
            let pipeline = Pipeline {
                polls: Cell::new(polls),
                checkpoint: Cell::new(checkpoint),
                is_readable,
            };
            let names = Connectors::new("shop", "shop-sink");
            let reached = Goal::new(None, Box::new(&pipeline)).reach(&pipeline, names).await;
            assert_eq!((reached.unwrap(), pipeline.checkpoint.get()), (END, END));
        }
    }
}
