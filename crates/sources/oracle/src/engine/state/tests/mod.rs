//! Tests of each part without an engine, and their fixtures.

mod departures;
mod joins;
mod outbox;
mod outdated_copies;
mod reachability;
mod redefinitions;
mod schema;
mod snapshot_schedule;
mod stale_marks;
mod successors;
mod transactions;
mod waiting_tables;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_cdc::source::Warnings;
use highwater_connector::Generation;

use super::{ChunkSpan, Schema};
use crate::engine::EngineSettings;
use crate::position::{Position, Progress, ResumePoint};
use crate::schema::{Layouts, sample};
use crate::settings::Settings;
use crate::settings::sample::config;
use crate::{Database, Identity, OpenMode, RedoThread, Role, Scn};

/// The chunks of a read of all rows of `HR.T`.
const FIRST_CHUNK: ChunkSpan<'static> =
    ChunkSpan { table: "HR.T", is_first: true, is_last: false, has_condition: false };
const LAST_CHUNK: ChunkSpan<'static> = ChunkSpan { is_first: false, is_last: true, ..FIRST_CHUNK };
const ONLY_CHUNK: ChunkSpan<'static> = ChunkSpan { is_last: true, ..FIRST_CHUNK };

/// Returns the progress of a connector's first start.
fn first_offset() -> Progress {
    let threads = BTreeSet::from([RedoThread(1)]);
    let resume = ResumePoint { scn: Scn(100), address: None };
    let position = Position::first(Identity::default(), resume, None, &threads);
    Progress::start(position, &threads).unwrap()
}

/// Returns settings that capture the schema `HR`, with `pairs` added.
pub(in crate::engine) fn settings(pairs: &[(&str, &str)]) -> Arc<EngineSettings> {
    let database = Database {
        identity: Identity::default(),
        name: "ORCL".to_owned(),
        version: "19.0.0.0.0".to_owned(),
        is_cdb_root: false,
        is_in_pdb: false,
        is_archiving: true,
        has_supplemental_logging: true,
        role: Role::Primary,
        open_mode: OpenMode::ReadWrite,
    };
    let settings = Settings::new(&config(pairs)).unwrap();
    Arc::new(settings.engine(&database, Generation::from_bits(1)).unwrap())
}

/// Returns a schema with version 1 of `HR.T`, whose rules exclude the column `SECRET`.
pub(in crate::engine) fn schema_with(pairs: &[(&str, &str)]) -> Schema {
    let settings = settings(pairs);
    let mut layouts = Layouts::new(settings.keys.clone(), Arc::new(|_, name| name == "SECRET"));
    layouts.restore([sample::version(1, 1)], &sample::cursor(1, None));
    Schema::new(settings, layouts)
}

pub(in crate::engine) fn texts(warnings: &Warnings) -> Vec<String> {
    warnings.coded().map(|warning| warning.text).collect()
}
