//! `highwater snapshot` for a ServiceNow source connector, which stores snapshot requests in its
//! offsets.
//!
//! The command stops the connector, edits the offsets, and then restores the connector's previous
//! state.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use axum::http::Method;
use highwater_api::ConnectorState;
use highwater_connector::Problem;
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_reports::DetailedStatus;
use highwater_servicenow::snapshot::{Request, Snapshots};
use serde_json::{Value, json};

use super::api::{Api, segment};
use super::args::SnapshotArguments;
use super::connector::read_status;
use super::offsets;
use crate::output::shell_word;

/// Maximum wait for the connector's tasks to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Source<'a> {
    api: &'a Api,
    name: &'a str,
    properties: BTreeMap<String, String>,
}

impl<'a> Source<'a> {
    /// Looks up the ServiceNow source connector called `name`. Returns `None` if it is another kind
    /// of connector or if the lookup fails. The caller's next request then reports the error.
    pub(super) async fn find(api: &'a Api, name: &'a str) -> Option<Self> {
        let config = api.get(&format!("/connectors/{}/config", segment(name))).await.ok()?;
        let properties = serde_json::from_value(config).ok().filter(Snapshots::apply_to)?;
        Some(Self { api, name, properties })
    }

    pub(super) async fn report(&self, tables: &[String]) -> Result<Value, CommandError> {
        Ok(self.snapshots().await?.report(tables))
    }

    pub(super) async fn request(
        &self,
        arguments: &SnapshotArguments,
    ) -> Result<Value, CommandError> {
        let id = jiff::Timestamp::now().as_millisecond().to_string();
        let request = Request {
            tables: &arguments.tables,
            since: arguments.since.as_deref(),
            until: arguments.until.as_deref(),
            condition: arguments.condition.as_deref(),
        };
        // Validates the request before the connector is stopped. `edit` plans it again from the final offsets.
        let (aliases, _) = self.snapshots().await?.request(&id, request).map_err(usage)?;
        let entries = |snapshots: Snapshots| snapshots.request(&id, request).map(|it| it.1);
        self.edit(&format!("snapshot {id}"), entries).await?;
        Ok(json!({ "request": id, "tables": aliases }))
    }

    pub(super) async fn cancel(&self) -> Result<Value, CommandError> {
        let count = self.snapshots().await?.cancel().len();
        if count > 0 {
            self.edit("snapshot cancelled", |snapshots| Ok(snapshots.cancel())).await?;
        }
        Ok(json!({ "cancelled": count }))
    }

    async fn snapshots(&self) -> Result<Snapshots, CommandError> {
        Snapshots::new(&self.properties, &offsets::stored(self.api, self.name).await?)
            .map_err(usage)
    }

    fn path(&self, rest: &str) -> String {
        format!("/connectors/{}/{rest}", segment(self.name))
    }

    /// Changes the ServiceNow connector's stored offsets while it is stopped. `plan` computes the
    /// new entries from the current offsets.
    async fn edit(
        &self,
        reason: &str,
        plan: impl FnOnce(Snapshots) -> Result<Vec<Value>, Problem>,
    ) -> Result<(), CommandError> {
        let before = read_status(self.api, self.name).await?.connector;
        self.api.call(Method::PUT, &self.path("stop"), None).await?;

        let edited = async {
            self.await_stop().await?;
            let entries = plan(self.snapshots().await?).map_err(usage)?;
            if !entries.is_empty() {
                let path = self.path(&format!("offsets{}", offsets::query(false, reason)));
                self.api.call(Method::PATCH, &path, Some(&json!({ "offsets": entries }))).await?;
            }
            Ok(())
        };
        let edited = edited.await;

        // Restore the previous state even if the edit has failed.
        if !before.is(ConnectorState::Stopped) {
            let action = if before.is(ConnectorState::Paused) { "pause" } else { "resume" };
            self.api.call(Method::PUT, &self.path(action), None).await.map_err(|error| {
                error
                    .kept("the stored offsets; the connector is stopped")
                    .remedy(format!("highwater connector {action} {}", shell_word(self.name)))
            })?;
            self.await_state(|status| !status.connector.is(ConnectorState::Stopped)).await?;
        }
        edited
    }

    async fn await_stop(&self) -> Result<(), CommandError> {
        if self.await_state(DetailedStatus::has_stopped).await? {
            return Ok(());
        }
        let what = format!("connector {} did not stop in time", self.name);
        Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_NOT_STOPPED", what)
            .remedy("repeat the command"))
    }

    /// Waits until the status satisfies `is_wanted`. Returns false on a timeout.
    async fn await_state(
        &self,
        is_wanted: impl Fn(&DetailedStatus) -> bool,
    ) -> Result<bool, CommandError> {
        let began = Instant::now();
        while !is_wanted(&read_status(self.api, self.name).await?) {
            if began.elapsed() > STOP_TIMEOUT {
                return Ok(false);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(true)
    }
}

fn usage(problem: Problem) -> CommandError {
    CommandError::usage(listed(&[problem]))
}
