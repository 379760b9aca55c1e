//! Points one source connector at another database, which has the same rows and is not written.
//!
//! The connector's settings show the progress. While they have the old address, its position is given
//! up. One update then stores the new address with [`HANDOVER_KEY`], which is removed once the source
//! has stored its new position. A repeated run therefore never resets that position.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_api::cutover::{CutoverState, StayingDestination};
use highwater_api::lifecycle::PipelineStatus;
use highwater_cdc::schema::HANDOVER_KEY;
use highwater_connector::{SourceObject, SourceOffset};
use highwater_pipeline_traits::connector::{Connector, PASSWORD, adopts_position};
use highwater_pipeline_traits::endpoint::{Endpoint, READ_WRITE_OPTION, invalid_url};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::{CutoverLog, Kinds, Settings, setting};
use highwater_pipeline_traits::server::{Server, fetch, post};
use highwater_pipeline_traits::text::safe;
use highwater_pipeline_traits::{Client, ConnectorState};
use highwater_verify::Engine;
use serde_json::json;

use super::Result;
use super::readers::{DEFINITIONS_PASSWORD, DEFINITIONS_URL, readers_of};
use crate::cutover::state::is_unavailable;
use crate::membership::reads;
use crate::model::removal::SourceDatabase;
use crate::model::task_report::TaskDetails;
use crate::model::{route, settings_of};
use crate::plan::moved_source::{BOOKKEEPING_TABLES, is_tied_to_database};
use crate::plan::wanted::CLASS;
use crate::recovery::{patch, resume, source_reached};
use crate::waiting::catch_up::{SHORT_POLL_INTERVAL, confirmed, through_outage};

pub(super) const SLOT: &str = "slot.name";

/// The time that a sink which stays behind gets for the old database's last changes, while writes wait.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct SourceHandover<'a> {
    pub(super) api: &'a dyn Server,
    pub(super) kinds: &'a Kinds,
    pub(super) log: &'a CutoverLog<'a>,
    /// The database from which the source continues, with its password.
    pub(super) target: &'a Endpoint,
    /// The reference that is stored instead of that password.
    pub(super) password_reference: Option<&'a str>,
    /// The sinks that must not receive its changes.
    pub(super) staying: &'a [StayingDestination],
}

impl SourceHandover<'_> {
    /// Runs the remaining steps for the source `name`. `old` is `None` if its database is lost.
    pub(super) async fn run(&self, name: &str, old: Option<&Endpoint>) -> Result<()> {
        through_outage(async || Box::pin(self.attempt(name, old)).await).await?;

        let url = self.target.url(true);
        self.log.say("destinations", &format!("pipeline {name} now reads {url}"));
        self.log.operator.note(&format!(
            "If pipeline {} has a file, remove any destination that was cut over, and write this \
             source, with its password and any schema parameter:\n    source:\n      url: {}",
            safe(name),
            json!(url)
        ));
        if self.target.part("options").contains(READ_WRITE_OPTION) {
            self.log.operator.note(
                "The url's options let the source work while that database is read-only by default.",
            );
        }
        Ok(())
    }

    async fn attempt(&self, name: &str, old: Option<&Endpoint>) -> Result<()> {
        let client = Client::new(self.api);
        let source = client.connector(name).await?;
        let mut settings = settings_at(self.kinds, &settings_of(&source.config), self.target)?;
        if let Some(reference) = self.password_reference {
            settings.insert(PASSWORD.to_owned(), reference.to_owned());
        }

        // The three branches: the old address; a finished handover; a handover that was interrupted.
        if !reads(&source, self.target) {
            self.leave(&source, old).await?;

            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            settings.insert(HANDOVER_KEY.to_owned(), now.as_millis().to_string());
            client.put_config(name, &json!(settings)).await?;
        } else if source.setting(HANDOVER_KEY).is_empty() {
            return source_reached(self.api, name).await.map(drop);
        } else {
            // The task of an earlier attempt may have failed for a cause that is gone.
            self.stop(name).await?;
        }

        self.redirect_copies(&source).await?;
        resume(self.api, name).await?;
        source_reached(self.api, name).await?;

        patch(self.api, name, json!({ HANDOVER_KEY: null })).await?;
        source_reached(self.api, name).await.map(drop)
    }

    /// Stops the source at the end of the old database's log, and gives up its position there.
    async fn leave(&self, source: &Connector, old: Option<&Endpoint>) -> Result<()> {
        let name = &source.name;
        let mut end = None;
        if old.is_some() && is_active(self.api, name).await? {
            let reached = source_reached(self.api, name).await?;
            for stale in reached.stale_tables {
                self.log.warn(&format!("the readers of {name} need a snapshot of {}", stale.table));
            }
            end = Some(reached.offset);
        }

        match self.record_staying_sinks(name, end.is_some()).await {
            Err(error) if is_unavailable(&error) => {}
            recorded => recorded?,
        }
        for sink in self.staying {
            self.leave_behind(&sink.name, end).await?;
        }
        self.stop(name).await?;

        let settings = settings_of(&source.config);
        let database = local_source(self.kinds, &settings, old.unwrap_or(self.target))?;
        let mut remaining_objects = database.objects.clone();
        if old.is_some() && !remaining_objects.is_empty() && !adopts_position(&source.config) {
            remaining_objects = self.drop_objects(name, &database).await?;
        }

        for SourceObject { label, sql, .. } in remaining_objects {
            self.log.warn(&format!(
                "{label} stays in the database that {name} has left. If nothing else uses it, run there: {sql};"
            ));
        }
        Client::new(self.api).reset_offsets(name).await
    }

    /// Stores in the pipeline's state which sinks stay behind. If the trail `is_complete`, it also
    /// stores the generation that ends, so that webhooks do not report missed changes.
    async fn record_staying_sinks(&self, name: &str, is_complete: bool) -> Result<()> {
        let pipeline: PipelineStatus = fetch(self.api, &route(name, "status")).await?;
        let Some(mut state) = pipeline.cutover else { return Ok(()) };

        state.staying = self.staying.to_vec();
        if is_complete {
            let status = Client::new(self.api).status(name).await?;
            let generations =
                status.tasks.iter().filter_map(|task| TaskDetails::of(&task.highwater).generation);
            state.ended_generations.extend(generations);
        }
        post::<CutoverState>(self.api, &route(name, "cutover"), &state).await.map(drop)
    }

    /// Stops a sink, if possible at the `end` of the old database's changes.
    async fn leave_behind(&self, sink: &str, end: Option<u64>) -> Result<()> {
        if Client::new(self.api).config(sink).await?.is_none() {
            return Ok(());
        }

        if let Some(end) = end
            && is_active(self.api, sink).await?
        {
            let drained = tokio::time::timeout(DRAIN_TIMEOUT, confirmed(self.api, sink, end)).await;
            if !matches!(drained, Ok(Ok(_))) {
                self.log.warn(&format!("{sink} may lack the last changes of the old database"));
            }
        }

        self.stop(sink).await?;
        self.log.say("destinations", &format!("{sink} is stopped, and stays behind"));
        Ok(())
    }

    /// Drops the source's slot and publication. Returns the objects that remain.
    async fn drop_objects(
        &self,
        name: &str,
        SourceDatabase { connector, config, objects }: &SourceDatabase<'_>,
    ) -> Result<Vec<SourceObject>> {
        // Only the offset proves that the slot is this connector's, so it is reset afterwards.
        let offset = Client::new(self.api).offsets(name).await?.pop();
        let offset = offset.map(|stored| SourceOffset(stored.offset));
        let released = connector.release(config, offset.as_ref()).await;
        released.map_err(|error| CommandError::new(Exit::Failed, error.code, error.what))?;

        let others = objects.iter().filter(|object| !object.is_position);
        Ok(connector.drop_objects(config).await.unwrap_or_else(|_| others.cloned().collect()))
    }

    async fn stop(&self, name: &str) -> Result<()> {
        let client = Client::new(self.api);
        client.stop(name).await?;
        loop {
            let status = client.status(name).await?;
            if status.connector.state == ConnectorState::Stopped
                && status.tasks.iter().all(|task| task.state != ConnectorState::Running)
            {
                return Ok(());
            }
            tokio::time::sleep(SHORT_POLL_INTERVAL).await;
        }
    }

    /// Makes the copies read indexes and other definitions from the new database.
    async fn redirect_copies(&self, source: &Connector) -> Result<()> {
        let client = Client::new(self.api);
        let readers = readers_of(self.api, &client.connectors().await?, source).await?;
        for mut copy in readers.into_iter().filter(|reader| reader.reads_definitions()) {
            copy.settings.insert(DEFINITIONS_URL.to_owned(), self.target.url(true));
            match self.password_reference.unwrap_or(self.target.part("password")) {
                "" => copy.settings.remove(DEFINITIONS_PASSWORD),
                password => {
                    copy.settings.insert(DEFINITIONS_PASSWORD.to_owned(), password.to_owned())
                }
            };
            client.put_config(&copy.name, &json!(copy.settings)).await?;
        }
        Ok(())
    }
}

/// Returns true unless a connector is paused or stopped.
pub(super) async fn is_active(api: &dyn Server, name: &str) -> Result<bool> {
    Ok(!Client::new(api).status(name).await?.connector.state.is_inactive())
}

/// Returns a source's settings with the address and the login of another database.
pub(super) fn settings_at(
    kinds: &Kinds,
    stored: &Settings,
    database: &Endpoint,
) -> Result<Settings> {
    let url = database.login_url();
    let form = kinds.source(&url)?;
    let parsed = form.settings(&url, &|_| None).map_err(|cause| invalid_url("target", &cause))?;
    let mut connection = parsed.connection;
    if database.engine == Engine::MySql {
        // This list selects tables, and can have more databases than the URL.
        connection.remove(form.database_key());
    }
    connection.retain(|key, value| key != PASSWORD || !value.is_empty());

    let mut settings = stored.clone();
    settings.retain(|key, _| !is_tied_to_database(key));
    settings.extend(connection);
    // The sink that filled the database has left its own tables there.
    settings.insert(BOOKKEEPING_TABLES.to_owned(), "false".to_owned());
    Ok(settings)
}

/// Prepares a source connector for calls in this process, with the operator's login.
pub(super) fn local_source<'a>(
    kinds: &'a Kinds,
    stored: &Settings,
    login: &Endpoint,
) -> Result<SourceDatabase<'a>> {
    let class = setting(stored, CLASS);
    let connector = kinds.source_of_class(class);
    let connector =
        connector.ok_or_else(|| CommandError::usage(format!("{class} is no source")))?;

    let config = connector.config().parse_known(&settings_at(kinds, stored, login)?);
    let config = config.map_err(|problems| CommandError::usage(listed(&problems)))?;
    Ok(SourceDatabase::new(connector, config))
}
