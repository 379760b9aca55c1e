//! `highwater cutover --finish`: removes the pipeline of a completed cut-over.

use highwater_connector::SourceObject;
use highwater_control::cluster::of_server;
use highwater_control::connector::{Connector, Pipeline, adopts_position};
use highwater_control::error::{CommandError, listed};
use highwater_control::internal::{
    ClusterInspector, TopicClaims, TopicUser, Topology, delete_topics, judge_topics,
};
use highwater_control::kind::{Marker, Phase, Settings, refused};
use highwater_control::remedy::RETRY;
use highwater_control::server::{existing, path, url_flag};
use highwater_control::text::{items, plain, shell_word};
use http::Method;
use serde_json::Value;

use super::{CutoverReport, Run};
use crate::membership::sink_group;
use crate::source::plan::{Plan, SourceRequest};
use crate::waiting::catch_up::through_outage;

const PUBLICATION: &str = "publication.name";

impl Run<'_> {
    pub(super) async fn finish(
        &mut self,
        connectors: &[Connector],
        pipelines: &[Pipeline],
        markers: Vec<Marker>,
    ) -> Result<CutoverReport, CommandError> {
        let mut marker = match self.choose(pipelines) {
            Ok(pipeline) => self.begin_removal(connectors, pipeline, markers).await?,
            // An earlier run may have deleted the sink.
            Err(error) => self.begun_removal(connectors, markers).ok_or(error)?,
        };
        self.record_in_server(&marker.sink).await?;
        self.complete_removal(&mut marker).await?;
        let way_back = marker.reversal.as_ref().map(|plan| &plan.name);
        if let Some(name) = way_back.filter(|name| connectors.iter().any(|it| it.name == **name)) {
            let what = format!("pipeline {name} still reads the new database, as the way back");
            let removal = format!("highwater pipeline delete {name}{}", url_flag(self.api));
            return Err(refused(&what, format!("to give that up, run {removal}")));
        }

        Ok(CutoverReport {
            source: marker.connector,
            sink: marker.sink,
            ..CutoverReport::default()
        })
    }

    /// Returns the marker of a pipeline whose sink an earlier run has deleted.
    pub(super) fn begun_removal(
        &self,
        connectors: &[Connector],
        markers: Vec<Marker>,
    ) -> Option<Marker> {
        let is_wanted = |marker: &Marker| {
            marker.phase >= Phase::Removing
                && marker.database == self.source.part("dbname")
                && self.options.name.as_ref().is_none_or(|name| *name == marker.connector)
                && connectors.iter().all(|connector| connector.name != marker.sink)
        };
        let wanted = markers.into_iter().filter(is_wanted);
        wanted.min_by_key(|marker| marker.phase)
    }

    pub(super) async fn complete_removal(
        &mut self,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        if marker.phase == Phase::Removing {
            let kept = "the target; the pipeline may be partly removed";
            self.remove(marker).await.map_err(|error| error.kept(kept))?;
            marker.phase = Phase::Removed;
            self.databases.store(marker).await?;
        }
        Ok(())
    }

    /// Checks that the pipeline has been cut over and is safe to remove. Then stores the phase
    /// `Removing` in the target database.
    pub(super) async fn begin_removal(
        &mut self,
        connectors: &[Connector],
        pipeline: &Pipeline,
        markers: Vec<Marker>,
    ) -> Result<Marker, CommandError> {
        let is_done = |marker: &Marker| {
            marker.sink == pipeline.sink.name && marker.was_done && marker.is_final()
        };
        let Some(mut marker) = markers.into_iter().find(is_done) else {
            let what = format!("pipeline {} has not been cut over", pipeline.source.name);
            return Err(refused(&what, format!("first run {}", self.command(pipeline))));
        };
        self.stop_resumed_sink(pipeline, &mut marker).await?;
        self.refuse_other_readers(connectors, &marker.sink, &marker.trail).await?;
        self.refuse_later_changes(pipeline, &marker).await?;
        marker.source_objects = self.source_objects(connectors, &pipeline.source);
        marker.phase = Phase::Removing;
        self.databases.store(&marker).await?;
        Ok(marker)
    }

    /// Returns the settings that name a source's slot and publication, unless the publication must stay.
    fn source_objects(&self, connectors: &[Connector], source: &Connector) -> Settings {
        // A repeated run no longer has the source's settings, and would drop the slot with them.
        if adopts_position(&source.config) {
            return Settings::new();
        }

        let Some(publication) = source.config[PUBLICATION].as_str() else { return Settings::new() };
        let shares = |other: &&Connector| {
            other.name != source.name
                && other.config[PUBLICATION] == publication
                && other.captures(self.source.part("dbname"))
        };
        if let Some(Connector { name, .. }) = connectors.iter().find(shares) {
            self.log.warn(&format!(
                "publication {publication} stays, because connector {name} uses it"
            ));
            return Settings::new();
        }
        let setting = |key: &str| Some((key.to_owned(), source.config[key].as_str()?.to_owned()));
        [PUBLICATION, "slot.name"].into_iter().filter_map(setting).collect()
    }

    /// Drops what the deleted connector has created in the source, with the operator's login.
    async fn drop_source_objects(&mut self, marker: &Marker) -> Result<(), CommandError> {
        let Some(login) = self.databases.reach_source().await? else { return Ok(()) };
        let request = SourceRequest { url: login.login_url(), ..SourceRequest::default() };
        let config = Plan::new(&request, &self.kinds, &|_| None)?.config(None)?;
        let class = config.get("connector.class").map(plain).unwrap_or_default();
        let Some(connector) = self.kinds.source_of_class(&class) else { return Ok(()) };
        let mut settings: Settings =
            config.iter().map(|(key, value)| (key.clone(), plain(value))).collect();
        settings.extend(marker.source_objects.clone());
        let config = connector.config().parse_known(&settings);
        let config = config.map_err(|problems| CommandError::usage(listed(&problems)))?;
        let objects = connector.objects(&config);
        let kept = connector.drop_objects(&config).await.unwrap_or_else(|error| {
            self.log.warn(&format!("the source was not cleaned up: {}", error.what));
            objects.iter().filter(|object| !object.is_position).cloned().collect()
        });
        for SourceObject { label, sql, .. } in objects {
            if kept.iter().any(|object| object.label == label) {
                self.log.warn(&format!(
                    "{label} stays in the source. If nothing else uses it, run there: {sql};"
                ));
            } else {
                self.log.say("source", &format!("{label} dropped"));
            }
        }
        Ok(())
    }

    pub(super) async fn refuse_other_readers(
        &self,
        connectors: &[Connector],
        sink: &str,
        trail: &str,
    ) -> Result<(), CommandError> {
        let others = self.topology_without(connectors, sink).await?;
        let readers: Vec<_> =
            others.readers(trail).map(|reader| (reader.kind.noun(), reader.name.clone())).collect();
        let Some((kind, name)) = readers.first() else { return Ok(()) };
        let delete = |(kind, name): &(&str, String)| {
            format!("highwater {kind} delete {}{}", shell_word(name), url_flag(self.api))
        };
        let commands: Vec<_> = readers.iter().map(delete).collect();
        Err(refused(
            &format!("{kind} {name} also reads the trail {trail}"),
            format!("if it is not needed, run {}; then {RETRY}", commands.join(" && ")),
        ))
    }

    /// Returns the server's streams, and its connectors apart from `sink`.
    async fn topology_without(
        &self,
        connectors: &[Connector],
        sink: &str,
    ) -> Result<Topology, CommandError> {
        let mut topology = Topology::default();
        for connector in connectors.iter().filter(|connector| connector.name != sink) {
            let settings = settings_of(&connector.config);
            topology.users.push(TopicUser::connector(&connector.name, &settings));
        }

        let streams = self.api.get("/services/v2/stream").await?;
        for stream in items(&streams["response"]["items"]) {
            topology.users.push(TopicUser::stream(&plain(&stream["name"]), &stream["details"]));
        }
        Ok(topology)
    }

    /// Deletes the pipeline's connectors, slot, publication and topics. Skips those that are already
    /// deleted.
    async fn remove(&mut self, marker: &Marker) -> Result<(), CommandError> {
        let api = self.api;
        let list = async || api.get("/connectors?expand=info").await;
        let mut connectors = Connector::all(&through_outage(list).await?);
        let config_of = |name: &str| {
            let found = connectors.iter().find(|connector| connector.name == name);
            found.map(|connector| connector.config.clone()).unwrap_or_default()
        };
        let group = sink_group(&marker.sink, &settings_of(&config_of(&marker.sink)));
        let source = config_of(&marker.connector);
        let keeps_slot = adopts_position(&source);

        // If an earlier run has deleted the source, it has also dealt with the slot.
        let release = if keeps_slot || source.is_null() { "" } else { "?release=true" };
        for (name, query) in [(&marker.sink, ""), (&marker.connector, release)] {
            let delete =
                async || existing(api.call(Method::DELETE, &path(name, query), None).await);
            let answer = through_outage(delete).await?.unwrap_or_default();
            // That sentence says that the publication is kept.
            let released = answer["released"].as_str().filter(|_| marker.source_objects.is_empty());
            let released = released.map(|text| format!("; {text}"));
            self.log.say("connector", &format!("{name} deleted{}", released.unwrap_or_default()));
        }

        if keeps_slot {
            self.log.warn(&format!(
                "the replication slot and the publication stay, because the connector took over the \
                 slot. The slot retains WAL; highwater doctor{} prints the SQL that drops it",
                url_flag(api)
            ));
        } else if !marker.source_objects.is_empty() {
            self.drop_source_objects(marker).await?;
        }

        // The brokers may need a login, or be reachable only from the server's machine.
        connectors.retain(|connector| connector.name != marker.connector);
        if let Err(error) = self.remove_topics(marker, &connectors, group).await {
            self.log.warn(&format!(
                "the topics {} were kept, because {}; delete them with highwater topic delete",
                claims_of(marker).names().join(", "),
                error.what
            ));
        }
        Ok(())
    }

    /// Deletes those of the pipeline's topics that nobody else uses. `group` is that of its sink.
    async fn remove_topics(
        &mut self,
        marker: &Marker,
        connectors: &[Connector],
        group: String,
    ) -> Result<(), CommandError> {
        let log = ClusterInspector(of_server(self.api, None).await?);
        let others = self.topology_without(connectors, &marker.sink).await?;
        let mut verdicts = judge_topics(&log, &claims_of(marker), others, &[group].into()).await?;

        let delete = async |topic: &str| Ok(log.0.admin.delete_topic(topic).await.map(drop)?);
        delete_topics(&mut verdicts, delete).await?;

        let deleted: Vec<_> = verdicts.deletable.keys().map(String::as_str).collect();
        if !deleted.is_empty() {
            self.log.say("topics", &format!("{} deleted", deleted.join(", ")));
        }
        for warning in verdicts.warnings(self.api) {
            self.log.warn(&warning);
        }
        Ok(())
    }
}

/// Returns the topics of a pipeline that was cut over. Its marker proves that its source has run.
fn claims_of(marker: &Marker) -> TopicClaims {
    let mut claims = TopicClaims::default();
    claims.connectors.insert(marker.connector.clone());
    claims.has_run = true;
    claims.add_trail(&marker.trail);
    claims
}

fn settings_of(config: &Value) -> Settings {
    let members = config.as_object().into_iter().flatten();
    members.map(|(key, value)| (key.clone(), plain(value))).collect()
}
