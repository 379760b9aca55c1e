//! Lets a pipeline's other destinations continue from the database that a cut-over makes live.
//!
//! The source connector is pointed at that database and keeps its trail, so its readers keep their
//! positions. A sink that would lack something is stopped first. `readers` finds them, `survey`
//! examines both databases, `coverage` decides what a reader would lack, and `handover` moves the
//! source. `renames` decides whether a return without the new database could reveal hidden values.

mod coverage;
mod handover;
mod readers;
mod renames;
mod survey;

use highwater_api::cutover::StayingDestination;
use highwater_connector::SourceObject;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    CutoverLog, Difference, Impact, Kinds, Marker, Relocation, refused,
};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::{versions, with_present_names};
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::{safe, shell_word};
use serde_json::json;

use self::handover::{SourceHandover, local_source};
use self::readers::{TrailReader, can_move, moved_sources, readers_of};
use self::renames::{ColumnNames, doubtful_rename};
use self::survey::read_catalog;
use super::CutoverRun;
use super::changes::CHANGED;
use super::references::sink_reference;
use crate::membership::reads;
use crate::model::settings_of;
use crate::source::plan::TRAIL;

type Result<T> = std::result::Result<T, CommandError>;

/// The most bytes of a stored plan. The marker must fit MySQL's `text`.
const MAX_STORED_BYTES: usize = 20_000;

impl CutoverRun<'_> {
    /// Decides whether the other destinations move, and names each one that stays. Changes nothing.
    pub(super) async fn plan_along(&mut self, pipeline: &Pipeline) -> Result<Option<Relocation>> {
        let connectors = Client::new(self.api).connectors().await?;
        let mut sources = moved_sources(self.api, &connectors, &pipeline.source.name).await?;
        sources.retain(|source| reads(source, &self.source));
        sources.extend(connectors.iter().find(|it| it.name == pipeline.source.name));

        for other in connectors.iter().filter(|it| reads(it, &self.source)) {
            if sources.iter().all(|source| source.name != other.name) {
                let name = &other.name;
                self.log.warn(&format!("pipeline {name} also reads the source, and does not move"));
            }
        }

        let mut relocation = Relocation::default();
        let mut moving = Vec::new();
        let mut staying = Vec::new();
        for source in sources {
            let mut readers = readers_of(self.api, &connectors, source).await?;
            readers.retain(|reader| reader.is_stream || reader.name != pipeline.sink.name);
            if readers.is_empty() {
                continue;
            }
            if self.options.destination.is_none() {
                self.warn_of_unmoved_readers(&readers);
                continue;
            }

            Box::pin(self.find_obstacles(pipeline, source, &mut readers)).await?;
            staying.extend(staying_behind(&readers));
            if can_move(&readers) {
                add_source(&mut relocation, &source.name, &readers);
                moving.extend(readers.into_iter().filter(|reader| reader.obstacle.is_none()));
            }
        }

        self.log.settle(&staying)?;
        if moving.is_empty() {
            return Ok(None);
        }

        let [new, _] = self.endpoints().await?;
        relocation.password_reference = sink_reference(&pipeline.sink, &new);
        self.log.say("destinations", &format!("{} can move along", names_of(&moving).join(", ")));
        Ok(Some(relocation))
    }

    /// Warns that `highwater cutover`, unlike `highwater pipeline cutover`, moves no other destination.
    fn warn_of_unmoved_readers(&self, readers: &[TrailReader]) {
        for TrailReader { name, .. } in readers {
            self.log.warn(&format!(
                "destination {name} stays with the old database, because only highwater pipeline \
                 cutover moves other destinations"
            ));
        }
    }

    /// Points the planned sources at the new database. The sink that filled it must be gone.
    pub(super) async fn move_along(&mut self, marker: &mut Marker) -> Result<()> {
        let relocation = marker.relocation.clone().unwrap_or_default();
        if relocation.moves(&marker.connector) {
            self.warn_of_late_changes(marker).await?;
        } else {
            Box::pin(self.remove_pipeline(marker)).await?;
        }

        let [new, old] = self.endpoints().await?;
        for source in &relocation.sources {
            let handover = SourceHandover {
                api: self.api,
                kinds: &self.kinds,
                log: self.log,
                target: &new,
                password_reference: relocation.password_reference.as_deref(),
                staying: relocation.staying.get(source).map(Vec::as_slice).unwrap_or_default(),
            };
            Box::pin(handover.run(source, Some(&old))).await.map_err(unfinished_move_error)?;
        }
        Ok(())
    }

    /// Returns the new and the old database, with their passwords.
    pub(super) async fn endpoints(&mut self) -> Result<[Endpoint; 2]> {
        let Some(databases) = self.databases.reversal() else {
            return Err(refused("this target cannot be a source", "use highwater cutover"));
        };
        let [new, old] = databases.logins().await?;
        Ok([Endpoint::parse("target", &new, &())?, Endpoint::parse("source", &old, &())?])
    }

    /// Warns if the old database was written after an interruption, because no sink can apply that.
    async fn warn_of_late_changes(&mut self, marker: &Marker) -> Result<()> {
        let source = Client::new(self.api).connector(&marker.connector).await?;
        if !reads(&source, &self.source) || !handover::is_active(self.api, &source.name).await? {
            return Ok(());
        }

        let sink = Connector::new(&marker.sink, json!({ "topics": source.config[TRAIL] }));
        match self.refuse_later_records(&Pipeline::new(source, sink), marker).await {
            Err(error) if error.code == CHANGED => {
                let listing = self.list_changes_command(marker);
                self.log.warn(&format!("{}, unlike the other destinations: {listing}", error.what));
                Ok(())
            }
            checked => checked,
        }
    }
}

/// Returns the destinations that moved to the database which the pipeline `way_back` reads.
pub(super) async fn moved_destinations(api: &dyn Server, way_back: &str) -> Result<Vec<String>> {
    let connectors = Client::new(api).connectors().await?;
    let mut names = Vec::new();
    for source in moved_sources(api, &connectors, way_back).await? {
        names.extend(names_of(&readers_of(api, &connectors, source).await?));
    }
    Ok(names)
}

/// Makes those destinations follow the `old` database again. They have read the lost server on their
/// own, so they can differ from the old database in both directions.
///
/// Returns false, and moves nothing, if they could then receive values that they hide.
pub(super) async fn return_without_source(
    api: &dyn Server,
    kinds: &Kinds,
    log: &CutoverLog<'_>,
    way_back: &Pipeline,
    old: &Endpoint,
) -> Result<bool> {
    warn_of_lost_position(kinds, log, &way_back.source, old);

    let mut target = old.clone();
    target.override_read_only();
    let reference = sink_reference(&way_back.sink, old);
    let password_reference = reference.as_deref();
    let handover =
        SourceHandover { api, kinds, log, target: &target, password_reference, staying: &[] };

    let connectors = Client::new(api).connectors().await?;
    let mut sources = Vec::new();
    for source in moved_sources(api, &connectors, &way_back.source.name).await? {
        let readers = readers_of(api, &connectors, source).await?;
        let names = names_of(&readers).join(", ");
        let doubt = revealing_rename(&handover, source, &readers, &way_back.source.name);
        if let Some(rename) = Box::pin(doubt).await? {
            log.warn(&format!(
                "{names} stay with the lost database, because only one of the pipelines {} and {} \
                 has followed the rename of {rename}, so hidden values could be sent under the other \
                 name. Add them to a new pipeline from the old database, and use its present names",
                source.name, way_back.source.name
            ));
            return Ok(false);
        }
        sources.push((&source.name, names));
    }

    for (source, names) in sources {
        Box::pin(handover.run(source, None)).await.map_err(unfinished_move_error)?;

        let arguments = shell_word(source) + &url_flag(api);
        log.warn(&format!(
            "{names} may be ahead of the old database, or lack the lost server's last changes. Compare \
             the copies, and save the rows that only they have: highwater pipeline verify {arguments}"
        ));
    }
    Ok(true)
}

/// Names the slot that a way back leaves on the lost server. Its name does not depend on `login`.
fn warn_of_lost_position(
    kinds: &Kinds,
    log: &CutoverLog<'_>,
    way_back: &Connector,
    login: &Endpoint,
) {
    let Ok(database) = local_source(kinds, &settings_of(&way_back.config), login) else { return };
    for SourceObject { label, sql, .. } in database.objects.iter().filter(|it| it.is_position) {
        log.warn(&format!(
            "{label} stays in the lost database. If that returns after you have deleted pipeline {}, \
             run there: {sql};",
            way_back.name
        ));
    }
}

/// Describes a rename through which the handover of `source` could reveal a hidden value.
async fn revealing_rename(
    &SourceHandover { api, kinds, target, .. }: &SourceHandover<'_>,
    source: &Connector,
    readers: &[TrailReader],
    way_back: &str,
) -> Result<Option<String>> {
    let source_versions = versions(api, &source.name).await?;
    let hides_values = source_versions.iter().any(|table| !table.identity.hidden.is_empty())
        || readers.iter().any(TrailReader::is_selective);
    if !hides_values || reads(source, target) {
        return Ok(None);
    }

    let present = with_present_names(api, &source.name, &source.config).await?;
    let catalog = read_catalog(kinds, &settings_of(&present), target).await?;
    let mut in_database = ColumnNames::new();
    for (table, columns) in catalog.tables {
        in_database.insert(table, columns.into_iter().map(|it| it.described.name).collect());
    }
    Ok(doubtful_rename(&source_versions, &versions(api, way_back).await?, &in_database))
}

fn unfinished_move_error(error: CommandError) -> CommandError {
    let error = if error.remedy.is_empty() { error.remedy(RETRY) } else { error };
    error.kept(
        "the cut-over; start no application until this command has succeeded, because the other \
         destinations could miss its writes",
    )
}

fn names_of(readers: &[TrailReader]) -> Vec<String> {
    readers.iter().map(|reader| safe(&reader.name)).collect()
}

/// Plans the move of a source, and the stop of its sinks that have an obstacle.
fn add_source(relocation: &mut Relocation, source: &str, readers: &[TrailReader]) {
    relocation.sources.push(source.to_owned());
    for TrailReader { name, obstacle, lacking, .. } in readers {
        let Some(cause) = obstacle.clone() else { continue };
        let mut staying = StayingDestination { name: name.clone(), cause, ..Default::default() };
        if json!([&*relocation, lacking]).to_string().len() <= MAX_STORED_BYTES {
            staying.lacking.clone_from(lacking);
        }
        relocation.staying.entry(source.to_owned()).or_default().push(staying);
    }
}

/// Describes each reader of one source that cannot move.
fn staying_behind(readers: &[TrailReader]) -> Vec<Difference> {
    let stream = readers.iter().find(|reader| reader.is_stream && reader.obstacle.is_some());
    let blocked_by_stream = stream.map(|TrailReader { name, .. }| {
        format!("it can move only together with {name}, which is a stream; narrow or remove that")
    });
    let effect = if can_move(readers) { " and is stopped" } else { "" };

    let describe = |reader: &TrailReader| {
        let cause = reader.obstacle.as_ref().or(blocked_by_stream.as_ref())?;
        let what = format!("stays with the old database{effect}, because {cause}");
        Some(Difference::new(&format!("destination {}", reader.name), what, Impact::Minor))
    };
    readers.iter().filter_map(describe).collect()
}
