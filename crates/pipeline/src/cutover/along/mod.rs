//! Lets a pipeline's other destinations continue from the database that a cut-over makes live.
//!
//! The source connector is pointed at that database and keeps its trail, so its readers keep their
//! positions, and move all together or not at all. `readers` finds them, `survey` examines both
//! databases, `coverage` decides whether a reader would lack something, and `handover` moves the source.

mod coverage;
mod handover;
mod readers;
mod survey;

use highwater_control::connector::{Connector, Pipeline};
use highwater_control::endpoint::Endpoint;
use highwater_control::error::CommandError;
use highwater_control::internal::Client;
use highwater_control::kind::{CutoverLog, Difference, Impact, Kinds, Marker, Relocation, refused};
use highwater_control::remedy::RETRY;
use highwater_control::server::{Server, url_flag};
use highwater_control::text::{safe, shell_word};
use serde_json::json;

use self::handover::SourceHandover;
use self::readers::{TrailReader, moved_sources, readers_of};
use super::CutoverRun;
use super::changes::CHANGED;
use crate::membership::reads;
use crate::source::plan::TRAIL;

type Result<T> = std::result::Result<T, CommandError>;

impl CutoverRun<'_> {
    /// Decides whether the other destinations move, and names each one that stays. Changes nothing.
    pub(super) async fn plan_along(&mut self, pipeline: &Pipeline) -> Result<Option<Relocation>> {
        let connectors = Client::new(self.api).connectors().await?;
        let mut sources = moved_sources(self.api, &connectors, &pipeline.source.name).await?;
        sources.retain(|source| reads(source, &self.source));
        sources.extend(connectors.iter().find(|it| it.name == pipeline.source.name));

        let mut relocation = Relocation::default();
        let mut all = Vec::new();
        for source in sources {
            let mut readers = readers_of(self.api, &connectors, source).await?;
            readers.retain(|reader| reader.is_stream || reader.name != pipeline.sink.name);
            if readers.is_empty() {
                continue;
            }

            if self.options.destination.is_some() {
                Box::pin(self.find_obstacles(pipeline, source, &mut readers)).await?;
            }
            relocation.sources.push(source.name.clone());
            all.extend(readers);
        }

        if self.options.destination.is_none() {
            for TrailReader { name, .. } in &all {
                self.log.warn(&format!(
                    "destination {name} stays with the old database, because only highwater \
                     pipeline cutover moves other destinations"
                ));
            }
            return Ok(None);
        }

        let staying = staying_behind(&all);
        if all.is_empty() || !staying.is_empty() {
            return self.log.settle(&staying).map(|()| None);
        }

        self.log.say("destinations", &format!("{} can move along", names_of(&all).join(", ")));
        Ok(Some(relocation))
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
        let handover =
            SourceHandover { api: self.api, kinds: &self.kinds, log: self.log, target: &new };
        for source in &relocation.sources {
            Box::pin(handover.run(source, Some(&old))).await.map_err(unfinished)?;
        }
        Ok(())
    }

    /// Returns the new and the old database, with their passwords.
    async fn endpoints(&mut self) -> Result<[Endpoint; 2]> {
        let Some(databases) = self.databases.reversal() else {
            return Err(refused("this target cannot be a source", "use highwater cutover"));
        };
        let [new, old] = databases.logins().await?;
        Ok([Endpoint::parse("target", &new, &())?, Endpoint::parse("source", &old, &())?])
    }

    /// After an interruption, the old database may have been written, and no sink can apply that.
    async fn warn_of_late_changes(&mut self, marker: &Marker) -> Result<()> {
        let source = Client::new(self.api).connector(&marker.connector).await?;
        if !reads(&source, &self.source) || !handover::is_active(self.api, &source.name).await? {
            return Ok(());
        }

        let sink = Connector::new(&marker.sink, json!({ "topics": source.config[TRAIL] }));
        match self.refuse_later_records(&Pipeline::new(source, sink), marker).await {
            Err(error) if error.code == CHANGED => {
                let listing = self.listing(marker);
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

/// Makes those destinations follow the `old` database again, and returns their names. They have read
/// the lost server on their own, so they can differ from the old database in both directions.
pub(super) async fn return_without_source(
    api: &dyn Server,
    kinds: &Kinds,
    log: &CutoverLog<'_>,
    way_back: &str,
    old: &Endpoint,
) -> Result<Vec<String>> {
    let mut target = old.clone();
    target.override_read_only();
    let handover = SourceHandover { api, kinds, log, target: &target };

    let connectors = Client::new(api).connectors().await?;
    let mut all = Vec::new();
    for source in moved_sources(api, &connectors, way_back).await? {
        Box::pin(handover.run(&source.name, None)).await.map_err(unfinished)?;

        let names = names_of(&readers_of(api, &connectors, source).await?);
        let arguments = shell_word(&source.name) + &url_flag(api);
        log.warn(&format!(
            "{} may be ahead of the old database, or lack the lost server's last changes. Compare \
             the copies, and save the rows that only they have: highwater pipeline verify {arguments}",
            names.join(", ")
        ));
        all.extend(names);
    }
    Ok(all)
}

fn unfinished(error: CommandError) -> CommandError {
    let error = if error.remedy.is_empty() { error.remedy(RETRY) } else { error };
    error.kept(
        "the cut-over; start no application until this command has succeeded, because the other \
         destinations could miss its writes",
    )
}

fn names_of(readers: &[TrailReader]) -> Vec<String> {
    readers.iter().map(|reader| safe(&reader.name)).collect()
}

/// Describes every reader if one of them cannot move.
fn staying_behind(readers: &[TrailReader]) -> Vec<Difference> {
    let Some(first) = readers.iter().find(|reader| reader.obstacle.is_some()) else {
        return Vec::new();
    };

    let shared = format!("it can move only together with {}; narrow or remove that", first.name);
    let describe = |reader: &TrailReader| {
        let cause = reader.obstacle.as_ref().unwrap_or(&shared);
        let what = format!("stays with the old database, because {cause}");
        Difference::new(&format!("destination {}", reader.name), what, Impact::Minor)
    };
    readers.iter().map(describe).collect()
}
