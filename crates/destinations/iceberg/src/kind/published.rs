//! Makes "caught up" wait for *held* tables, whose changes the sink has applied but readers do not see yet (rule U7).

use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, DISCARDS};
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Refill, TargetCheck, TargetState, incomplete};
use highwater_pipeline_traits::selection::Narrowing;
use highwater_pipeline_traits::server::status::{task_fact, telling};
use highwater_pipeline_traits::server::{Server, path};
use highwater_pipeline_traits::text::safe;
use highwater_verify::Database;
use serde_json::Value;

use super::lake::LakeReader;

/// The time for which a table may stay held after the sink has caught up.
const TIMEOUT: Duration = Duration::from_secs(120);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Most tables are published just after the sink has caught up, so the first pauses are short.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Waits until no table is held, and then runs the check in `refill`.
pub(super) struct PublicationCheck<'a> {
    pub(super) refill: Refill<'a>,
    pub(super) lake: Option<&'a LakeReader>,
    pub(super) sink_config: &'a Value,
    /// The time spent waiting for the sink, without that for the source's snapshots.
    pub(super) waited: Duration,
}

impl PublicationCheck<'_> {
    /// Returns the name of one held table. It uses the sink's status if this process cannot read the tables.
    async fn held_table(
        &self,
        api: &dyn Server,
        names: Connectors<'_>,
    ) -> Result<Option<String>, CommandError> {
        let Some(lake) = self.lake else {
            let status = api.get(&path(names.sink, "/status")).await?;
            let held = task_fact(telling(&status), "tables_held");
            return Ok(held.and_then(|list| list.split(", ").next()).map(str::to_owned));
        };
        let tables = lake.pending_tables()?;
        if tables.is_empty() {
            return Ok(None);
        }
        let narrowing = Narrowing::load(api, names.source, self.sink_config).await?;
        Ok(tables.into_iter().find(|table| narrowing.selects(table)))
    }
}

#[async_trait(?Send)]
impl TargetCheck for PublicationCheck<'_> {
    async fn check(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
        source: Option<&mut Database>,
        offset: Option<u64>,
    ) -> Result<TargetState, CommandError> {
        /// The time after which the caller waits for a new barrier, because a snapshot may have begun.
        const BARRIER_INTERVAL: Duration = Duration::from_secs(10);
        let began = Instant::now();
        while let Some(table) = self.held_table(api, names).await? {
            if self.waited >= TIMEOUT {
                let what = format!("the copy of {table} still waits for the end of a snapshot");
                let snapshot = Action::snapshot(&table).of(names.source);
                let remedy = advice!("take a snapshot, {DISCARDS}: {snapshot}");
                return Err(incomplete(&what, remedy.map(|text| safe(text))));
            }
            if began.elapsed() >= BARRIER_INTERVAL {
                self.waited += BARRIER_INTERVAL;
                return Ok(TargetState::Unsettled);
            }

            let pause = (began.elapsed() / 5).clamp(FIRST_POLL_INTERVAL, POLL_INTERVAL);
            tokio::time::sleep(pause).await;
        }
        self.refill.check(api, names, source, offset).await
    }
}
