//! Compares all definitions of two databases of one engine, in both directions, and removes the
//! differences in the objects that Highwater has created.
//!
//! - `postgres` and `mysql` read a database as a list of `item`s.
//! - `vendor` finds the objects that come with a managed service.
//! - `compare` pairs two lists, and uses `spelling` for their SQL.
//! - `filtered` finds the differences that a sink's `where` causes on purpose.
//! - `judge` decides how much a difference matters, and `repair` plans its removal.
//! - `follow` runs those plans, and keeps the `ledger` of what Highwater has created.

mod compare;
mod filtered;
mod follow;
mod item;
mod judge;
mod ledger;
mod mysql;
mod postgres;
mod repair;
mod spelling;
#[cfg(test)]
mod tests;
mod vendor;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join;
use highwater_database::{Address, ReadOnlySession};
use highwater_pipeline_traits::kind::Difference;
use highwater_pipeline_traits::selection::is_bookkeeping;
use sha2::{Digest as _, Sha256};

pub(super) use self::follow::CopierPass;
use self::item::DefinitionItem;
pub(super) use self::ledger::DefinitionLedger;
pub(crate) use self::vendor::uncopied_objects;
use super::changes::CreatedObjects;
use super::reader::{CatalogSession, unreadable_catalog};
use super::store::CreationRecords;
use super::{Omission, Reason, read_only};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::settings::CopyLevel;
use crate::shared::sql::bookkeeping::WATCH_PREFIX;
use crate::shared::types::Engine;

/// The definitions of one database.
#[derive(Default)]
struct DefinitionInventory {
    items: Vec<DefinitionItem>,
    /// The addresses of the PostgreSQL objects that depend on the object at each address.
    dependents: BTreeMap<String, Vec<String>>,
    /// The kinds of which MySQL may hide objects from the user.
    hidden_kinds: Vec<&'static str>,
    is_mariadb: bool,
    /// Whether MySQL stores the names of tables and views in lower case.
    folds_names: bool,
}

impl DefinitionInventory {
    /// Gives MySQL's views and sequences the names under which a server that folds names stores them.
    fn fold_names(&mut self) {
        for item in &mut self.items {
            if matches!(item.kind.as_str(), "view" | "sequence") {
                item.name = item.name.to_lowercase();
            }
        }
    }
}

/// The part of a source that a target should have.
pub(crate) struct CopiedExtent {
    /// The full name of each selected table's copy.
    pub(crate) names: BTreeMap<TableName, TableName>,
    /// The target's schema for unqualified names. In MySQL, its database.
    pub(crate) default_schema: String,
    /// The sink's `schema.role.map`.
    pub(crate) roles: String,
    /// Whether every table is selected.
    pub(crate) is_whole: bool,
    /// The sink's `schema.copy`, if the sink is known.
    pub(crate) level: Option<CopyLevel>,
    /// Whether the sink has a `where`.
    pub(crate) is_filtered: bool,
}

impl CopiedExtent {
    /// Returns the names of the copies, each mapped to itself.
    fn copies(&self) -> BTreeMap<TableName, TableName> {
        self.names.values().map(|name| (name.clone(), name.clone())).collect()
    }
}

/// Both databases' definitions, with everything else that is needed to judge them without I/O.
struct DefinitionSurvey {
    engine: Engine,
    extent: CopiedExtent,
    /// The source's items, under the names of the tables' copies.
    source: DefinitionInventory,
    target: DefinitionInventory,
    /// The source's items that the pipeline excludes.
    excluded: Vec<DefinitionItem>,
    /// The keys of the source's items that come with its service.
    vendor_keys: BTreeSet<String>,
    /// The customer's triggers and policies on the vendor's tables that the pipeline excludes.
    on_vendor_tables: Vec<DefinitionItem>,
    ledger: DefinitionLedger,
    /// The tables that Highwater has created.
    managed: BTreeMap<TableName, CreatedObjects>,
    /// The columns of those tables for which the sink receives values.
    delivered: BTreeMap<TableName, Vec<String>>,
    /// The reason that a cut-over has not created an item, by the item's key without quotes.
    omitted: BTreeMap<String, Reason>,
}

impl DefinitionSurvey {
    fn new(engine: Engine, extent: CopiedExtent, records: CreationRecords) -> Self {
        let mut managed = BTreeMap::new();
        let mut delivered = BTreeMap::new();
        for mut table in records.managed {
            table.name.schema.get_or_insert_with(|| extent.default_schema.clone());
            table.delivered.retain(|name| !table.withheld.contains(name));
            delivered.insert(table.name.clone(), table.delivered);
            managed.insert(table.name, table.created);
        }

        Self {
            engine,
            managed,
            delivered,
            extent,
            source: DefinitionInventory::default(),
            target: DefinitionInventory::default(),
            excluded: Vec::new(),
            vendor_keys: BTreeSet::new(),
            on_vendor_tables: Vec::new(),
            ledger: records.ledger,
            omitted: BTreeMap::new(),
        }
    }

    /// Reads one database. `names` maps its tables to their copies, and `roles` is the role map to apply.
    async fn read(
        &self,
        session: &mut ReadOnlySession,
        names: &BTreeMap<TableName, TableName>,
        roles: &str,
    ) -> Result<DefinitionInventory> {
        let mut reader = CatalogSession::Separate(session);
        let mut inventory = match self.engine {
            Engine::Postgres => postgres::read(&mut reader, roles).await?,
            Engine::MySql => mysql::read(&mut reader, names, &self.extent.default_schema).await?,
        };
        inventory.items.retain(|it| !it.root.as_ref().is_some_and(|it| is_bookkeeping(&it.table)));
        inventory.items.retain(|it| !it.name.contains(WATCH_PREFIX));
        if self.engine == Engine::Postgres {
            vendor::mark(session, &mut inventory.items).await.map_err(unreadable_catalog)?;
        }
        Ok(inventory)
    }

    async fn read_target(&mut self, session: &mut ReadOnlySession) -> Result<()> {
        self.target = self.read(session, &self.extent.copies(), "").await?;
        Ok(())
    }

    /// Reads both databases at once. Returns the source's inventory, for [`Self::select`].
    async fn read_both(
        &mut self,
        source: &mut ReadOnlySession,
        target: &mut ReadOnlySession,
    ) -> Result<DefinitionInventory> {
        let copies = self.extent.copies();
        let of_source = Box::pin(self.read(source, &self.extent.names, &self.extent.roles));
        let of_target = Box::pin(self.read(target, &copies, ""));
        let (of_source, of_target) = join(of_source, of_target).await;

        let of_source = of_source?;
        self.target = of_target?;
        Ok(of_source)
    }
}

/// Returns a digest of the definitions of `tables`, and of all objects that belong to no table.
pub(crate) async fn digest(source: &mut ReadOnlySession, tables: Vec<TableName>) -> Result<String> {
    let names: BTreeMap<_, _> = tables.into_iter().map(|name| (name.clone(), name)).collect();
    let mut reader = CatalogSession::Separate(source);
    let inventory = match reader.engine() {
        Engine::Postgres => postgres::read(&mut reader, "").await?,
        Engine::MySql => mysql::read(&mut reader, &names, "").await?,
    };

    // The address reveals a view that a migration has dropped and created again unchanged.
    let line = |it: &DefinitionItem| format!("{}\0{:?}\0{}\0", it.key(), it.address, it.content);
    let is_selected =
        |it: &&DefinitionItem| it.root.as_ref().is_none_or(|root| names.contains_key(root));
    let mut lines: Vec<_> = inventory.items.iter().filter(is_selected).map(line).collect();
    lines.sort();
    Ok(base16ct::lower::encode_string(&Sha256::digest(lines.concat())))
}

/// Lists the source tables whose copies Highwater has created for `sink`.
pub(crate) async fn managed_tables(target: &Address, sink: &str) -> Result<Vec<TableName>> {
    let mut target = read_only(target, "target").await?;
    let sql = CreationRecords::query(&target.engine().literal(sink));
    let records = CreationRecords::parse(target.rows(&sql).await.map_err(unreadable_catalog)?);
    Ok(records.managed.into_iter().map(|table| table.source).collect())
}

/// The writer of a target.
#[derive(Clone, Copy)]
pub(crate) struct TargetWriter<'a> {
    pub(crate) sink: &'a str,
    /// Whether a cut-over has done all that it can, so that no difference is pending.
    pub(crate) is_finished: bool,
    /// The objects that the cut-over has left out or postponed.
    pub(crate) omissions: &'a [Omission],
}

/// Lists the definitions that differ between two databases of one engine. Changes nothing.
///
/// `is_hidden` tells whether the pipeline excludes or masks a column of a source table.
pub(crate) async fn differences(
    [source, target]: [&Address; 2],
    extent: CopiedExtent,
    writer: Option<TargetWriter<'_>>,
    is_hidden: impl Fn(&TableName, &str) -> bool,
) -> Result<Vec<Difference>> {
    let mut source = read_only(source, "source").await?;
    let mut target = read_only(target, "target").await?;
    let engine = target.engine();
    let mut rows = Vec::new();
    if let Some(TargetWriter { sink, .. }) = writer {
        let sql = CreationRecords::query(&engine.literal(sink));
        rows = target.rows(&sql).await.map_err(unreadable_catalog)?;
    }

    let mut survey = DefinitionSurvey::new(engine, extent, CreationRecords::parse(rows));
    let inventory = survey.read_both(&mut source, &mut target).await?;
    survey.select(inventory, is_hidden);
    for Omission { kind, name, reason, .. } in writer.iter().flat_map(|writer| writer.omissions) {
        survey.omitted.insert(format!("{kind} {name}").replace('"', ""), reason.clone());
    }
    Ok(survey.differences(writer.is_none_or(|writer| writer.is_finished)))
}
