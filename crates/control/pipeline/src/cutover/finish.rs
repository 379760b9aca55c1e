//! `highwater cutover --finish`: removes the pipeline of a completed cut-over.

use highwater_pipeline_traits::connector::{Connector, Pipeline, adopts_position};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Marker, Phase, Settings, refused};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::url_flag;
use highwater_pipeline_traits::text::shell_word;
use highwater_pipeline_traits::{Client, if_found};

use super::state::moves;
use super::{CutoverReport, CutoverRun};
use crate::observe::topics::visible_topology;
use crate::waiting::catch_up::through_outage;

const PUBLICATION: &str = "publication.name";

impl CutoverRun<'_> {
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
        self.record_handover(&marker).await?;

        let way_back = marker.reversal.as_ref().map(|plan| &plan.name);
        if let Some(name) = way_back.filter(|name| connectors.iter().any(|it| it.name == **name)) {
            let what = format!("pipeline {name} still reads the new database, as the way back");
            let removal = format!("highwater pipeline delete {name}{}", url_flag(self.api));
            return Err(refused(&what, format!("to give that up, run {removal}")));
        }

        Ok(CutoverReport {
            has_moved_destinations: moves(&marker, &marker.connector),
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
                && self.options.sink.as_ref().is_none_or(|sink| *sink == marker.sink)
                && connectors.iter().all(|connector| connector.name != marker.sink)
        };
        let wanted = markers.into_iter().filter(is_wanted);
        wanted.min_by_key(|marker| marker.phase)
    }

    pub(super) async fn complete_removal(
        &mut self,
        marker: &mut Marker,
    ) -> Result<(), CommandError> {
        if marker.phase != Phase::Removing {
            return Ok(());
        }

        if marker.relocation.is_some() {
            // The sink would write the new database's changes back to it.
            let client = Client::new(self.api);
            if_found(through_outage(async || client.delete(&marker.sink).await).await)?;

            let kept = "the target; do not write to it before this command has succeeded";
            Box::pin(self.move_along(marker)).await.map_err(|error| error.kept(kept))?;
        } else {
            let kept = "the target; the pipeline may be partly removed";
            Box::pin(self.remove_pipeline(marker)).await.map_err(|error| error.kept(kept))?;
        }

        marker.phase = Phase::Removed;
        self.databases.store(marker).await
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
        if !moves(&marker, &marker.connector) {
            self.refuse_other_readers(connectors, &marker.sink, &marker.trail).await?;
        }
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
        let shares_publication = |other: &&Connector| {
            other.name != source.name
                && other.config[PUBLICATION] == publication
                && other.captures(self.source.part("dbname"))
        };
        if let Some(Connector { name, .. }) = connectors.iter().find(shares_publication) {
            self.log.warn(&format!(
                "publication {publication} stays, because connector {name} uses it"
            ));
            return Settings::new();
        }
        let setting = |key: &str| Some((key.to_owned(), source.config[key].as_str()?.to_owned()));
        [PUBLICATION, "slot.name"].into_iter().filter_map(setting).collect()
    }

    pub(super) async fn refuse_other_readers(
        &self,
        connectors: &[Connector],
        sink: &str,
        trail: &str,
    ) -> Result<(), CommandError> {
        let others = visible_topology(self.api, connectors, &[sink]).await?;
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
}
