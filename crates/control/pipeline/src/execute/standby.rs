//! Keeps the old database of each way back ready for the loss of the new one. Runs on the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_api::cutover::{CutoverStage, CutoverState};
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::endpoint::{Endpoint, unusable_login};
use highwater_pipeline_traits::error::{CommandError, Exit, within};
use highwater_pipeline_traits::{Client, ConnectorState};
use serde_json::json;
use tokio::time::Instant;

use crate::model::Context;
use crate::model::record::{Record, digest_of};
use crate::observe::checks::resolve;

/// The shortest time between two refreshes.
const INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a refresh, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 10;

const TIME_LIMIT: Duration = Duration::from_mins(2);
const RETRY_PAUSE: Duration = Duration::from_mins(1);

/// Runs until the future is dropped, while `is_leader` returns true.
pub(crate) async fn run(context: Context<'_>, is_leader: impl Fn() -> bool) -> ! {
    // The time of the next refresh, by a digest of the settings. `None` waits for other settings.
    let mut schedule = BTreeMap::<String, Option<Instant>>::new();

    loop {
        tokio::time::sleep(INTERVAL).await;
        let earlier = std::mem::take(&mut schedule);
        if !is_leader() {
            continue;
        }

        for (name, record) in context.platform.records() {
            let Some(state) = Record::read(&record).cutover else { continue };
            let Some(standby) = RunningWayBack::find(context, &name, state).await else { continue };

            let Pipeline { source, sink, .. } = &standby.resolved;
            let key = digest_of(&json!([name, source.config, sink.config]));
            let next = match earlier.get(&key) {
                Some(next) if next.is_none_or(|time| Instant::now() < time) => *next,
                _ => standby.attempt(context).await.map(|pause| Instant::now() + pause),
            };
            schedule.insert(key, next);
        }
    }
}

/// A way back whose tasks run, which shows that their logins work.
struct RunningWayBack {
    resolved: Pipeline,
    sink_class: String,
    source_url: String,
}

impl RunningWayBack {
    async fn find(context: Context<'_>, name: &str, state: CutoverState) -> Option<Self> {
        if state.way_back_of.is_none() || state.stage != CutoverStage::Replicating {
            return None;
        }

        for part in [name, &state.sink] {
            let status = Client::new(context.api).status(part).await.ok()?;
            if status.task_state() != Some(ConnectorState::Running) {
                return None;
            }
        }

        let connectors = context.platform.connectors();
        let stored = |name: &str| connectors.iter().find(|it| it.name == name);
        let resolved = |name: &str| {
            Some(Connector::new(name, json!(resolve(context, &stored(name)?.config).ok()?)))
        };
        Some(Self {
            resolved: Pipeline::new(resolved(name)?, resolved(&state.sink)?),
            sink_class: stored(&state.sink)?.class.clone(),
            source_url: state.source,
        })
    }

    /// Returns the pause before the next attempt, or `None` if that could lock an account (rule R8).
    async fn attempt(&self, context: Context<'_>) -> Option<Duration> {
        let began = Instant::now();
        let Err(error) = within(TIME_LIMIT, Box::pin(self.refresh(context))).await else {
            return Some(began.elapsed() * PAUSE_FACTOR);
        };

        context.api.operator().warn(&format!(
            "the sequences in the target of pipeline {} were not advanced: {}",
            self.resolved.source.name,
            context.platform.redact(&error.what)
        ));
        (error.exit != Exit::Denied).then_some(RETRY_PAUSE)
    }

    async fn refresh(&self, context: Context<'_>) -> Result<(), CommandError> {
        let Some(kind) = context.kinds.target_of_class(&self.sink_class) else { return Ok(()) };

        // The connector's settings have the present host and login, and the URL names the database.
        let url = Endpoint::new("source", &self.source_url, &|_| None).map_err(unusable_login)?;
        let settings = crate::model::settings_of(&self.resolved.source.config);
        let source = Endpoint::of_source(url.engine, &settings, url.part("dbname"), None)?;
        kind.refresh_standby(&self.resolved, &source).await
    }
}
