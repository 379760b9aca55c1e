//! Asks the source whether it logs the rows that new or changed destinations need.
//!
//! A condition needs a change's old row, to know whether the row matched before. A webhook that replaces
//! documents needs the whole new row, with its unchanged values. `SourceCatalog::old_values` lists the tables
//! whose old rows are not logged, each with the SQL that fixes that.
//!
//! A stored destination is checked again only for changed conditions, and for joining tables: those that it
//! begins to get. Its existing problems therefore block no other edit.

use std::collections::BTreeSet;

use highwater_cdc::rules::shape::{DestinationShape, OTHER_KEYS_REMEDY, ShapeSpec};
use highwater_cdc::rules::{
    LOB_MODE, OldValues, ReplacingWebhook, Rules, SourceCatalog, catalog_with_omitted_lobs,
    omits_unchanged_lobs,
};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::selection::{Narrowing, versions, with_present_names};
use serde_json::json;

use super::checks::Checks;
use super::row_rules::new_rules;
use crate::file::shape::WHERE;
use crate::model::selection::{Lists, WEBHOOK_KEYS};
use crate::model::settings_of;
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::events::table_with_other_keys;
use crate::plan::shape::settings::stored_shape;
use crate::plan::unmet_needs::{RowNeed, UnmetNeed, UnmetNeeds};
use crate::plan::wanted::WEBHOOK_MODE;

type Result<T> = std::result::Result<T, CommandError>;

/// The tables that a destination begins to get, and to which its stored conditions are therefore new.
#[derive(Default)]
struct JoiningTables {
    /// The tables that no longer wait for a review.
    released: BTreeSet<String>,
    /// The destination's stored lists of tables. A table that they do not select is joining.
    earlier_lists: Option<Narrowing>,
    /// The tables that the source has described so far. Any other is joining. `None` if the
    /// source's selection does not change.
    captured: Option<BTreeSet<String>>,
}

impl JoiningTables {
    /// Returns true if a table can join although the destination's own settings stay the same.
    fn may_exist(&self) -> bool {
        !self.released.is_empty() || self.captured.is_some()
    }

    fn contains(&self, table: &str, parents: &[String]) -> bool {
        has_any_name(&self.released, table, parents)
            || self.earlier_lists.as_ref().is_some_and(|it| !it.selects_partition(table, parents))
            || self.captured.as_ref().is_some_and(|it| !has_any_name(it, table, parents))
    }
}

fn has_any_name(names: &BTreeSet<String>, table: &str, parents: &[String]) -> bool {
    names.contains(table) || parents.iter().any(|parent| names.contains(parent))
}

impl Checks<'_> {
    /// Returns the unmet needs of all destinations, for all tables.
    pub(super) async fn unmet_needs(&self, changes: &Changes<'_>) -> Result<UnmetNeeds> {
        self.refuse_polled_filters(changes)?;

        let mut unmet = UnmetNeeds::default();
        Box::pin(self.check_old_rows(changes, &mut unmet)).await?;
        Box::pin(self.check_whole_rows(changes, &mut unmet)).await?;
        Box::pin(self.check_triggers(changes, &mut unmet)).await?;
        Box::pin(self.check_message_keys(changes, &mut unmet)).await?;
        Box::pin(self.check_outboxes(changes)).await?;
        Ok(unmet)
    }

    /// Fails if a `where` needs old values that no setting can provide.
    fn refuse_polled_filters(&self, changes: &Changes<'_>) -> Result<()> {
        if !changes.is_polled() {
            return Ok(());
        }

        for destination in &changes.destinations {
            let Some(table) = table_with_other_keys(destination) else { continue };
            let spec = destination.wanted.spec;
            let line = spec.part.shape.line_of(WHERE, &table, None).unwrap_or(spec.part.line);
            let cause = format!(
                "the source has no old values, so {} would get the key of each changed row that \
                 fails the condition of {table}",
                spec.key
            );
            return Err(self.wanted.spec.mistake(line, cause, OTHER_KEYS_REMEDY));
        }
        Ok(())
    }

    /// Adds the destinations whose `where`, or whose `http.rules` in a webhook that keeps a copy,
    /// need old rows that the source does not log.
    async fn check_old_rows(&self, changes: &Changes<'_>, unmet: &mut UnmetNeeds) -> Result<()> {
        let source = &changes.source.after;
        let joining = Box::pin(self.joining_tables(changes)).await?;
        let mut destinations = changes.destinations.iter().zip(&joining);
        let is_needed = destinations.any(|(it, joining)| may_need_old_rows(it, joining));
        // A source whose connector lists the tables cannot tell what the database logs.
        if !is_needed || self.listing(source)?.is_some() {
            return Ok(());
        }

        let config =
            with_present_names(self.context.api, &self.pipeline.name, &json!(source)).await?;
        let Some(catalog) = self.rule_catalog(&settings_of(&config)).await? else { return Ok(()) };
        for (destination, joining) in changes.destinations.iter().zip(&joining) {
            let needs = [
                filter_need(destination, joining, &catalog),
                copy_rules_need(destination, &catalog),
            ];
            needs.into_iter().flatten().for_each(|need| unmet.add(source, need));
        }
        Ok(())
    }

    /// Returns one item for each destination. It does not contact the source database.
    async fn joining_tables(&self, changes: &Changes<'_>) -> Result<Vec<JoiningTables>> {
        let described = if changes.destinations.iter().any(has_stored_filters) {
            versions(self.context.api, &self.pipeline.name).await?
        } else {
            Vec::new()
        };
        let changes_selection = with_stored_selection(&changes.source).is_some();

        let mut all = Vec::new();
        for destination in &changes.destinations {
            let mut joining = JoiningTables::default();
            if has_stored_filters(destination) {
                joining.released = self.released_tables(changes, &destination.change, &described);
                joining.earlier_lists = destination.change.before.as_ref().and_then(table_lists);
                if changes_selection {
                    joining.captured = Some(described.iter().map(|it| it.table.clone()).collect());
                }
            }
            all.push(joining);
        }
        Ok(all)
    }

    /// Adds the webhooks that would begin to replace documents with partial rows.
    async fn check_whole_rows(&self, changes: &Changes<'_>, unmet: &mut UnmetNeeds) -> Result<()> {
        let stored_selection = with_stored_selection(&changes.source);
        for DestinationChange { wanted, change, .. } in &changes.destinations {
            let Some(webhook) = replacing_webhook(&change.after) else { continue };
            let stored = change.before.as_ref().and_then(replacing_webhook);
            if stored.as_ref() == Some(&webhook) && stored_selection.is_none() {
                continue;
            }

            let catalog = self.omission_catalog(&changes.source.after).await?;
            let mut tables = partial_tables(&webhook, &catalog);
            // Tables that already had partial rows under the stored settings are not reported again.
            if let Some(stored) = stored
                && !tables.is_empty()
            {
                let earlier = match &stored_selection {
                    Some(source) => self.omission_catalog(source).await?,
                    None => catalog.clone(),
                };
                let accepted = partial_tables(&stored, &earlier);
                tables.retain(|table| accepted.iter().all(|it| it.table != table.table));
            }

            let line = *wanted.part.lines.get(ReplacingWebhook::KEY).unwrap_or(&wanted.part.line);
            let destination = &wanted.spec.key;
            let need = UnmetNeed { destination, line, need: RowNeed::WholeRows, tables };
            unmet.add(&changes.source.after, need);
        }
        Ok(())
    }

    /// Returns the catalog that tells which values the source can omit.
    async fn omission_catalog(&self, config: &Settings) -> Result<SourceCatalog> {
        let omits_lobs = omits_unchanged_lobs(setting(config, LOB_MODE));
        // A source whose connector lists the tables cannot tell what the database logs.
        if !omits_lobs && self.listing(config)?.is_some() {
            return Ok(SourceCatalog::default());
        }

        let catalog = self.rule_catalog(config).await?.unwrap_or_default();
        Ok(if omits_lobs { catalog_with_omitted_lobs(&catalog.described()) } else { catalog })
    }
}

fn may_need_old_rows(destination: &DestinationChange<'_>, joining: &JoiningTables) -> bool {
    let is_affected = !destination.is_empty() || joining.may_exist();
    (is_affected && stored_shape(&destination.change.after).has_filters())
        || new_copy_rules(destination).is_some()
}

fn has_stored_filters(destination: &DestinationChange<'_>) -> bool {
    destination.change.before.as_ref().is_some_and(|config| stored_shape(config).has_filters())
}

fn table_lists(config: &Settings) -> Option<Narrowing> {
    Narrowing::new(&Lists::of(config, None).table_settings(), &[]).ok()
}

/// Returns the need of a destination's `where`, with the line of the first condition that cannot work.
fn filter_need<'a>(
    DestinationChange { wanted, change, .. }: &'a DestinationChange<'_>,
    joining: &JoiningTables,
    catalog: &'a SourceCatalog,
) -> Option<UnmetNeed<'a>> {
    let part = &wanted.spec.part;
    let earlier = change.before.as_ref().map(stored_shape).unwrap_or_default();
    // Masks do not matter here, and another check reports an invalid rule.
    let mut spec = stored_shape(&change.after);
    spec.0.values_mut().for_each(|rules| rules.mask.clear());
    let shape = DestinationShape::new(spec, None).ok().filter(|it| it.spec().has_filters())?;

    let lists = table_lists(&change.after)?;
    let tables = unlogged_tables(catalog, |one_table| {
        condition_without_old_rows(&shape, &earlier, joining, &lists, one_table).is_some()
    });
    let one_table = catalog_of_one_table(tables.first()?, catalog);
    let first = condition_without_old_rows(&shape, &earlier, joining, &lists, &one_table)?;
    let line = part.shape.line_of(WHERE, &first, None).unwrap_or(part.line);
    Some(UnmetNeed { destination: &wanted.spec.key, line, need: RowNeed::Filter, tables })
}

/// Finds a condition that needs old rows of the one table in `catalog`, and returns the table's name in
/// that rule. The condition counts only if it has changed, or the table is joining.
fn condition_without_old_rows(
    shape: &DestinationShape,
    earlier: &ShapeSpec,
    joining: &JoiningTables,
    lists: &Narrowing,
    catalog: &SourceCatalog,
) -> Option<String> {
    let mut selected = Vec::from_iter(catalog.tables.keys());
    selected.retain(|table| lists.selects_partition(table, parents_of(catalog, table)));
    let is_joining = selected.iter().any(|it| joining.contains(it, parents_of(catalog, it)));
    let findings = shape.check_selected(catalog, &selected).into_iter();
    // An error with SQL is one that the logging of old rows would fix.
    let mut tables =
        findings.filter(|it| it.sql.is_some() && !it.is_warning).map(|it| it.error.table);

    tables.find(|table| {
        let [old, new] = [earlier, shape.spec()].map(|it| it.0.get(table).map(|it| &it.condition));
        is_joining || old != new
    })
}

fn parents_of<'a>(catalog: &'a SourceCatalog, table: &str) -> &'a [String] {
    catalog.parents.get(table).map_or(&[][..], Vec::as_slice)
}

/// Returns the need of the new `http.rules` of a webhook that keeps a copy.
fn copy_rules_need<'a>(
    destination: &'a DestinationChange<'_>,
    catalog: &'a SourceCatalog,
) -> Option<UnmetNeed<'a>> {
    let rules = new_copy_rules(destination)?;
    let tables = unlogged_tables(catalog, |one_table| rules.copy_problem(one_table).is_some());

    let wanted = destination.wanted;
    let [rules_key, _masks_key] = WEBHOOK_KEYS;
    let line = *wanted.part.lines.get(rules_key).unwrap_or(&wanted.part.line);
    Some(UnmetNeed { destination: &wanted.spec.key, line, need: RowNeed::CopyRules, tables })
}

/// Returns the changed rules of a webhook that keeps a copy, if they test columns.
fn new_copy_rules(destination: &DestinationChange<'_>) -> Option<Rules> {
    if setting(&destination.change.after, WEBHOOK_MODE) != "copy" {
        return None;
    }
    new_rules(destination).map(|[_stored, new]| new)
}

/// Returns the tables whose updates can reach `webhook` without their unchanged values.
fn partial_tables<'a>(
    webhook: &ReplacingWebhook,
    catalog: &'a SourceCatalog,
) -> Vec<&'a OldValues> {
    unlogged_tables(catalog, |one_table| !webhook.partial_tables(one_table, &[]).is_empty())
}

/// Returns the tables without logged old rows that have a problem. `has_problem` gets a catalog with
/// only one table.
fn unlogged_tables(
    catalog: &SourceCatalog,
    has_problem: impl Fn(&SourceCatalog) -> bool,
) -> Vec<&OldValues> {
    catalog
        .old_values
        .iter()
        .filter(|table| has_problem(&catalog_of_one_table(table, catalog)))
        .collect()
}

/// Returns the part of a catalog that concerns one table.
fn catalog_of_one_table(table: &OldValues, catalog: &SourceCatalog) -> SourceCatalog {
    let name = &table.table;
    let mut one_table = SourceCatalog::default();
    one_table.tables.extend(catalog.tables.get(name).map(|it| (name.clone(), it.clone())));
    one_table.parents.extend(catalog.parents.get(name).map(|it| (name.clone(), it.clone())));
    one_table.inherited.extend(catalog.inherited.get(name).map(|it| (name.clone(), it.clone())));
    one_table.old_values.push(table.clone());
    one_table
}

fn replacing_webhook(config: &Settings) -> Option<ReplacingWebhook> {
    ReplacingWebhook::of(|key| setting(config, key))
}

/// Returns the source's new settings with its stored choice of tables and values, or `None` if that
/// choice does not change. The stored settings are not used whole, because their login may no
/// longer work.
fn with_stored_selection(source: &Change) -> Option<Settings> {
    let stored = source.before.as_ref()?;

    let mut settings = source.after.clone();
    settings.retain(|key, _| !is_selection_key(key));
    settings.extend(stored.clone().into_iter().filter(|(key, _)| is_selection_key(key)));
    (settings != source.after).then_some(settings)
}

/// Returns true for every `include.list` and `exclude.list`, and for the setting that omits large objects.
fn is_selection_key(key: &str) -> bool {
    key.ends_with("clude.list") || key == LOB_MODE
}
