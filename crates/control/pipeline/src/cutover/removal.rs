//! Runs the planned steps of a removal in the command's process. The target's marker holds the
//! progress, and the operator's login reaches the source.

use highwater_api::lifecycle::{DeleteRequest, PipelinePlan, PipelineStatus};
use highwater_pipeline_traits::cluster::of_server;
use highwater_pipeline_traits::connector::{Connector, adopts_position};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::{Kinds, Marker};
use highwater_pipeline_traits::server::{Server, fetch, post, url_flag};
use highwater_pipeline_traits::text::{plain, shell_word};
use highwater_pipeline_traits::{
    Client, ClusterInspector, TopicClaims, TopicVerdicts, judge_topics, record_cutover,
};

use super::CutoverRun;
use crate::execute::removal::{CleanupFailure, RemovalHost, run_removal_step};
use crate::model::pipeline::{Kind, StoredDestination};
use crate::model::removal::{RemovalStep, SourceDatabase, SourceRelease};
use crate::model::{NOT_FOUND, StoredConnector, route, settings_of};
use crate::observe::topics::{group_of, visible_topology};
use crate::plan::removal::plan_removal;
use crate::plan::wanted::CLASS;
use crate::source::plan::{SourceConfigBuilder, SourceRequest};
use crate::waiting::catch_up::through_outage;

type Result<T> = std::result::Result<T, CommandError>;

impl CutoverRun<'_> {
    /// Deletes the pipeline's connectors, slot, publication and topics. Skips those that are already
    /// deleted.
    pub(super) async fn remove_pipeline(&mut self, marker: &Marker) -> Result<()> {
        let connectors = through_outage(async || Client::new(self.api).connectors().await).await?;
        let named = |name: &str| connectors.iter().find(|connector| connector.name == name);
        let config = named(&marker.sink).map(|sink| settings_of(&sink.config)).unwrap_or_default();
        let stored =
            StoredConnector { name: marker.sink.clone(), config, ..StoredConnector::default() };
        let sink = StoredDestination { key: marker.sink.clone(), kind: Kind::Copy, stored };

        let source = named(&marker.connector);
        let mut release = SourceRelease {
            has_connector: source.is_some(),
            is_position_adopted: source.is_some_and(|source| adopts_position(&source.config)),
            database: None,
        };
        if release.is_position_adopted {
            self.log.warn(&format!(
                "the replication slot and the publication stay, because the pipeline took over the \
                 slot. The slot retains WAL; highwater doctor{} prints the SQL that drops it",
                url_flag(self.api)
            ));
        } else if !marker.source_objects.is_empty()
            && let Some(login) = self.databases.reach_source().await?
        {
            release.database = source_database(&self.kinds, &login, marker)?;
        }

        let (brokers, mut verdicts) = self.judge_trail(marker, &connectors, &sink).await;
        let host = CommandRemoval { run: self, sink: &marker.sink, brokers };
        let plan =
            plan_removal(&marker.connector, std::slice::from_ref(&sink), &release, &verdicts);
        for step in plan.steps.iter().filter(|it| !matches!(it, RemovalStep::DeleteRecord)) {
            through_outage(async || run_removal_step(&host, plan.name, step, &mut verdicts).await)
                .await?;
        }

        for warning in verdicts.warnings(self.api) {
            self.log.warn(&warning);
        }
        Ok(())
    }

    /// Deletes the record of a removed pipeline, unless another pipeline has taken its name.
    pub(super) async fn delete_remaining_record(&self, marker: &Marker) -> Result<()> {
        let name = &marker.connector;
        if through_outage(async || Client::new(self.api).config(name).await).await?.is_some() {
            return Ok(());
        }

        let host = CommandRemoval { run: self, sink: &marker.sink, brokers: None };
        through_outage(async || host.delete_record(name).await).await
    }

    /// Decides which topics go. Keeps them all if the brokers need a login, or are reachable only
    /// from the server's machine.
    async fn judge_trail(
        &self,
        marker: &Marker,
        connectors: &[Connector],
        sink: &StoredDestination,
    ) -> (Option<ClusterInspector>, TopicVerdicts) {
        let mut claims = TopicClaims::default();
        claims.connectors.insert(marker.connector.clone());
        claims.has_run = true;
        claims.add_trail(&marker.trail);

        let judged = async {
            let brokers = ClusterInspector(of_server(self.api, None).await?);
            let mut others =
                visible_topology(self.api, connectors, &[&marker.connector, &marker.sink]).await?;
            others.hides_parts = Client::new(self.api).has_partial_view().await?;

            let verdicts =
                judge_topics(&brokers, &claims, others, &[group_of(&sink.stored)].into()).await?;
            Ok((Some(brokers), verdicts))
        };
        judged.await.unwrap_or_else(|error: CommandError| {
            self.log.warn(&format!(
                "the topics {} were kept, because {}; delete them with highwater topic delete",
                claims.names().join(", "),
                error.what
            ));
            (None, TopicVerdicts::default())
        })
    }
}

/// Combines the operator's login with the objects that the marker names.
fn source_database<'a>(
    kinds: &'a Kinds,
    login: &Endpoint,
    marker: &Marker,
) -> Result<Option<SourceDatabase<'a>>> {
    let request = SourceRequest { url: login.login_url(), ..SourceRequest::default() };
    let config = SourceConfigBuilder::new(&request, kinds, &|_| None)?.config(None)?;
    let class = config.get(CLASS).map(plain).unwrap_or_default();
    let Some(connector) = kinds.source_of_class(&class) else { return Ok(None) };

    let mut settings = settings_of(&config.into());
    settings.extend(marker.source_objects.clone());
    let config = connector.config().parse_known(&settings);
    let config = config.map_err(|problems| CommandError::usage(listed(&problems)))?;
    Ok(Some(SourceDatabase::new(connector, config)))
}

struct CommandRemoval<'a, 'b> {
    run: &'a CutoverRun<'b>,
    sink: &'a str,
    /// Without them, the plan deletes no topic.
    brokers: Option<ClusterInspector>,
}

impl RemovalHost for CommandRemoval<'_, '_> {
    fn api(&self) -> &dyn Server {
        self.run.api
    }

    /// Keeps the sink's bookkeeping in the target, which protects the live database (rule R15).
    async fn remove_part(&self, member: &StoredDestination) -> Result<()> {
        let name = &member.stored.name;
        Client::new(self.api()).delete(name).await?;
        self.report("destination", &format!("{name} deleted"));
        Ok(())
    }

    async fn delete_topic(&self, topic: &str) -> Result<()> {
        if let Some(brokers) = &self.brokers {
            brokers.0.admin.delete_topic(topic).await?;
        }
        Ok(())
    }

    async fn delete_record(&self, name: &str) -> Result<()> {
        let api = self.api();
        match fetch::<PipelineStatus>(api, &route(name, "status")).await {
            // A command's pipeline has no record, and an early release has none at all.
            Err(error) if matches!(error.exit, Exit::NotFound | Exit::Denied) => return Ok(()),
            status => status?,
        };

        // The record stops its file from overwriting the target again (rule R15), so it goes only
        // from a server that records the cut-over instead.
        let deleted = async {
            record_cutover(api, self.sink, &self.run.target_label).await?;
            let request = DeleteRequest { yes: true, only_record: true, ..Default::default() };
            post::<PipelinePlan>(api, &route(name, "delete"), &request).await
        };
        match deleted.await {
            // The server removes the record of a command's pipeline by itself.
            Err(error) if error.code == NOT_FOUND => Ok(()),
            Err(error) if error.details.is_unchanged && error.exit != Exit::Unreachable => {
                self.warn(&format!(
                    "the server still lists pipeline {name}: {}. Remove its file, and run as an \
                     administrator: highwater pipeline delete {}{}",
                    error.what,
                    shell_word(name),
                    url_flag(api)
                ));
                Ok(())
            }
            answer => answer.map(drop),
        }
    }

    fn fatal_error(&self, _name: &str, failure: CleanupFailure) -> Option<CommandError> {
        match failure {
            CleanupFailure::Position(error) => Some(error),
            CleanupFailure::Objects(_) => None,
        }
    }

    fn report(&self, step: &str, result: &str) {
        self.run.log.say(step, result);
    }

    fn warn(&self, text: &str) {
        self.run.log.warn(text);
    }
}
