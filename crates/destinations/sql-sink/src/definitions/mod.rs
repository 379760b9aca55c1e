//! Gives the tables that Highwater creates in a target the rest of their source's definitions.
//!
//! Records describe only columns and a key, so everything else comes from the source's catalog.
//! [`Copier`] serves the command line, and `follower` the running sink. Both use `reconcile`, which
//! compares the two catalogs and so needs no stored progress.
//!
//! - `reader` and `dump` read definitions into `model`. `foreign` and `foreign_defaults` convert those
//!   that an Oracle or SQL Server connector has read, and `counters` writes the SQL for a cut-over
//!   from them.
//! - `wanted`, `objects`, `defaults`, `prerequisites`, `changes` and `script` plan
//!   statements, without I/O.
//! - `shaped` applies the sink's filters, masks and new names to the source's definitions.
//!   `reviewed` supplies the constants that they may have.
//! - `links` gives compatible types to the columns that foreign keys connect.
//! - `behaviour` replaces the collations and column clauses that another engine lacks.
//! - `runner` runs them, and `store` records what Highwater has created.
//! - `prepared` records the tables that precede the first copy, and removes abandoned ones.
//! - `obstacles` finds what to remove when the target rejects a record or a migration.
//! - `partitions` follows those of a PostgreSQL table, and `labels` the removals from an enum.
//! - `differences` compares every kind of object, and follows drops and replacements.
//! - `upgrade` converts what earlier releases have recorded.

mod behaviour;
mod changes;
mod copier;
pub(crate) mod counters;
mod defaults;
pub(crate) mod differences;
mod dump;
mod follower;
mod foreign;
mod foreign_defaults;
mod labels;
mod links;
mod model;
mod objects;
mod obstacles;
pub(crate) mod partitions;
mod prepared;
mod prerequisites;
mod reader;
mod reconcile;
mod reviewed;
mod runner;
mod script;
pub(crate) mod shaped;
mod store;
mod text;
mod upgrade;
mod wanted;

use std::time::Duration;

use highwater_database::postgres::SchemaChoice;
use highwater_database::{Address, ReadOnlySession};

pub(crate) use self::copier::ShapedObjects;
pub(crate) use self::copier::{Copier, ReviewRequest, Selection, SourceTable, Stage};
pub(crate) use self::follower::{CheckOccasion, FollowedTrail, Follower};
use self::model::DefinitionCatalog;
pub(crate) use self::model::{Omission, Reason};
pub(crate) use self::obstacles::Obstacles;
use self::reader::{CatalogSession, unreadable_catalog};
pub(crate) use self::runner::define;
pub(crate) use self::store::CreationStore;
pub(crate) use self::text::split_definer;
use crate::error::Result;
use crate::shared::settings::{CopyLevel, Settings};
use crate::shared::types::Engine;

/// The timeout for each catalog query.
pub(crate) const CATALOG_TIMEOUT: Duration = Duration::from_mins(5);

async fn read_only(address: &Address, role: &'static str) -> Result<ReadOnlySession> {
    ReadOnlySession::connect(address, role, CATALOG_TIMEOUT).await.map_err(unreadable_catalog)
}

/// Returns the target's engine, if the source has the same one.
fn shared_engine(settings: &Settings) -> Option<Engine> {
    let source = settings.schema_copy.source.as_ref()?;
    let is_same = std::mem::discriminant(source) == std::mem::discriminant(&settings.address);
    if is_same { Some(settings.engine()) } else { None }
}

/// Returns true if the sink's tables may have been created from the source's catalog.
pub(crate) fn may_prepare_tables(settings: &Settings) -> bool {
    settings.schema_copy.level != CopyLevel::None && shared_engine(settings).is_some()
}

/// Returns a `DefinitionCatalog` for the target that has the sink's default schema and no tables yet.
async fn target_catalog(
    settings: &Settings,
    reader: &mut CatalogSession<'_>,
) -> Result<DefinitionCatalog> {
    let mut catalog = reader.empty_catalog().await?;
    if let Some(first) = settings.schema.iter().flat_map(SchemaChoice::names).next() {
        catalog.default_schema = first;
    }
    Ok(catalog)
}
