//! Creates and starts the two connectors of a pipeline, whatever its target is.

use futures_util::future::join;
use highwater_connector::qualified_name;
use highwater_control::connector::{PASSWORD, adopts_position, has_snapshot_rows};
use highwater_control::error::CommandError;
use highwater_control::internal::{SnapshotCause, request_automatic_snapshots};
use highwater_control::kind::{Draft, name_taken};
use highwater_control::server::tables::described_tables;
use highwater_control::server::{Server, path, url_flag};
use highwater_control::text::{items, plain, shell_word};
use highwater_verify::{Listed, TableName};
use http::Method;
use serde_json::{Value, json};

use crate::source::plan::{Plan, note_retention};
use crate::source::start_connector;
use crate::waiting::catch_up;

const BEGIN: &str = "begin";
const SNAPSHOT: &str = "snapshot";

/// A pipeline whose configurations have been checked. Every step can be repeated after an interruption.
pub(super) struct Launch<'a> {
    pub(super) api: &'a dyn Server,
    pub(super) plan: &'a Plan,
    pub(super) draft: &'a Draft,
    /// The sink's setting for its password, or an empty string.
    pub(super) sink_password_key: &'static str,
}

/// The state in which [`Launch::create`] found the connectors.
#[derive(Clone, Copy)]
pub(super) struct Created {
    /// Whether the source connector has run before.
    has_history: bool,
    pub(super) is_sink_new: bool,
    /// Whether the new sink starts from the trail's snapshots, or from a baseline that no other
    /// reader receives (rules R12 and U8).
    begins_at_snapshots: bool,
}

impl Launch<'_> {
    /// Creates the missing connectors as stopped, so that offsets left by deleted connectors of the
    /// same names can be read before anything changes.
    pub(super) async fn create(&self) -> Result<Created, CommandError> {
        let Self { api, draft, .. } = *self;
        let sink = draft.sink.as_str();
        let source = self.plan.name.as_str();
        if draft.stored_source.is_none() {
            create_stopped(api, source, &draft.source_config).await?;
            note_retention(api.operator(), &draft.source_config);
        }
        if draft.stored_sink.is_none() {
            create_stopped(api, sink, &draft.sink_config).await?;
        }

        let has_history = has_offset(api, source).await?;
        let is_new = draft.stored_source.is_none() && draft.stored_sink.is_none();
        if is_new && !has_history && has_records(api, sink).await? {
            for connector in [sink, source] {
                api.call(Method::DELETE, &path(connector, ""), None).await?;
            }
            let trail = self.trail();
            let what = format!(
                "topic {trail} holds the changes of an earlier connector, which would reach the target"
            );
            return Err(name_taken(
                what,
                &format!("highwater topic delete {trail} --yes{}", url_flag(api)),
            ));
        }

        let is_stopped = api.get(&path(sink, "/status")).await?["connector"]["state"] == "STOPPED";
        let is_unused = is_stopped && !has_offset(api, sink).await?;
        let is_sink_new = draft.stored_sink.is_none() || is_unused;
        // The offset of a deleted sink, or the operator's own choice, would override the snapshots.
        let begins_at_snapshots = has_history
            && is_unused
            && self.has_rows()
            && draft.sink_config[BEGIN].as_str().is_none_or(|begin| begin == SNAPSHOT);
        if begins_at_snapshots {
            let config = self.sink_config(true);
            api.call(Method::PUT, &path(sink, "/config"), Some(&config)).await?;
        }
        Ok(Created { has_history, is_sink_new, begins_at_snapshots })
    }

    /// Returns true if the source delivers the existing rows of at least one table.
    fn has_rows(&self) -> bool {
        let Draft { source_config, tables, .. } = self.draft;
        has_snapshot_rows(source_config) && tables.as_ref().is_none_or(|tables| !tables.is_empty())
    }

    fn sink_config(&self, begins_at_snapshots: bool) -> Value {
        let mut config = self.draft.sink_config.clone();
        if begins_at_snapshots {
            config[BEGIN] = SNAPSHOT.into();
        }
        config
    }

    /// Starts both connectors.
    pub(super) async fn start(&self, created: Created) -> Result<(), CommandError> {
        let Self { api, plan, draft, .. } = *self;
        let source_config = &draft.source_config;
        let sink_config = &self.sink_config(created.begins_at_snapshots);
        let kept = |error| self.with_removal(error);
        let old_source = draft.stored_source.as_ref().or(Some(source_config));
        let old_sink = draft.stored_sink.as_ref().filter(|_| !created.begins_at_snapshots);
        let old_sink = old_sink.or(Some(sink_config));
        let source_settings = (source_config, plan.key(PASSWORD));
        let mut source = Box::pin(start_connector(
            api,
            plan.form.kind(),
            &plan.name,
            source_settings,
            old_source,
        ));
        let sink = Box::pin(start_connector(
            api,
            plan.form.kind(),
            &draft.sink,
            (sink_config, self.sink_password_key),
            old_sink,
        ));
        // An adopted slot may be ahead of the target, so the target needs every row again.
        let has_history = created.has_history || adopts_position(source_config);
        // The sink of a new pipeline starts while the command still watches the source's first reads.
        let is_new = draft.stored_source.is_none() && !has_history && created.is_sink_new;
        tokio::select! {
            started = &mut source => started.map_err(kept)?,
            () = until_running(api, &plan.name), if is_new => {
                let (source, sink) = join(source, sink).await;
                if source.is_err() {
                    // The next run recognises a new sink by this state. The source's error matters more.
                    let _ = api.call(Method::PUT, &path(&draft.sink, "/stop"), None).await;
                }
                return source.and(sink).map_err(kept);
            }
        }
        if created.begins_at_snapshots {
            api.operator().note(&format!(
                "connector {} has run before; the new target starts from a snapshot of each table",
                plan.name
            ));
        } else if has_history && created.is_sink_new && self.has_rows() {
            self.snapshot_again(draft.tables.as_deref()).await.map_err(kept)?;
        } else if adopts_position(source_config) && !created.has_history {
            api.operator().warn(&format!(
                "the target lacks any change from before the adopted position that it did not have; to \
                 check: highwater pipeline verify {}{}",
                shell_word(&plan.name),
                url_flag(api)
            ));
        }
        sink.await.map_err(kept)
    }

    /// Requests a new snapshot from an existing source connector, to fill the target of a new sink
    /// that does not choose its start. All readers receive this snapshot.
    async fn snapshot_again(&self, tables: Option<&[Listed]>) -> Result<(), CommandError> {
        let api = self.api;
        let name = &self.plan.name;
        api.operator().note(&format!(
            "connector {name} has run before; reading its tables again for the new target"
        ));
        let Some(tables) = tables else {
            let tables = described_tables(api, name).await?;
            return request_automatic_snapshots(api, name, &tables, SnapshotCause::Change).await;
        };
        // Requesting a partitioned table includes its partitions.
        let is_listed = |name: &TableName| tables.iter().any(|table| table.name == *name);
        let roots = tables.iter().filter(|table| !table.ancestors.iter().any(is_listed));
        let roots: Vec<_> =
            roots.map(|root| qualified_name(&root.name.schema, &root.name.table)).collect();
        request_automatic_snapshots(api, name, &roots, SnapshotCause::Change).await
    }

    /// Adds to an error that both connectors remain, and how to remove them.
    pub(super) fn with_removal(&self, error: CommandError) -> CommandError {
        let kept = match error.kept.as_str() {
            "" => "both connectors".to_owned(),
            earlier => format!("{earlier}; both connectors"),
        };
        error.kept(kept).removable_by(self.removal())
    }

    fn trail(&self) -> String {
        shell_word(&plain(&self.draft.sink_config["topics"]))
    }

    /// Returns the commands that remove the pipeline.
    pub(super) fn removal(&self) -> String {
        let name = &self.plan.name;
        let at = url_flag(self.api);
        // For a source without a slot, the flag deletes the offset, which is useless without the trail.
        let steps = [
            format!("connector delete {}", self.draft.sink),
            format!("connector delete {name} --drop-slot"),
            format!("topic delete {} --yes", self.trail()),
        ];
        steps.map(|step| format!("highwater {step}{at}")).join(" && ")
    }
}

/// Waits until a connector's task runs. Failures are left to the caller's own watch.
async fn until_running(api: &dyn Server, name: &str) {
    let runs = |status: Value| status["tasks"][0]["state"] == "RUNNING";
    while !api.get(&path(name, "/status")).await.is_ok_and(runs) {
        tokio::time::sleep(catch_up::SHORT_POLL_INTERVAL).await;
    }
}

/// Returns true if the connector has stored a position, possibly before it was deleted and recreated.
async fn has_offset(api: &dyn Server, name: &str) -> Result<bool, CommandError> {
    Ok(!items(&api.get(&path(name, "/offsets")).await?["offsets"]).is_empty())
}

/// Returns true if the trail topic that a sink reads exists, and at least one record has ever been
/// written to it.
async fn has_records(api: &dyn Server, sink: &str) -> Result<bool, CommandError> {
    match catch_up::trail_end(api, sink).await {
        Err(error) if error.code == "REQUEST_INVALID" => Ok(false),
        end => Ok(end?.offset > 0),
    }
}

async fn create_stopped(api: &dyn Server, name: &str, config: &Value) -> Result<(), CommandError> {
    let request = json!({ "name": name, "config": config, "initial_state": "STOPPED" });
    api.call(Method::POST, "/connectors", Some(&request)).await.map(drop)
}
