//! Asks the source whether it logs the old and the whole rows that new or changed destinations need.
//!
//! A stored destination's needs are checked again only for the tables that join it, so that they block no other edit.

use std::collections::BTreeSet;

use highwater_cdc::rules::internal::{
    LOB_MODE, ReplacingWebhook, catalog_with_omitted_lobs, omits_unchanged_lobs,
};
use highwater_cdc::rules::shape::{DestinationShape, ShapeSpec};
use highwater_cdc::rules::{OldValues, Rules, SourceCatalog};
use highwater_control::error::CommandError;
use highwater_control::kind::{Settings, setting};
use highwater_control::selection::Narrowing;
use highwater_control::selection::internal::{versions, with_present_names};
use serde_json::json;

use super::checks::Checks;
use super::row_rules::new_rules;
use crate::file::shape::WHERE;
use crate::model::selection::Lists;
use crate::model::selection::WEBHOOK_KEYS;
use crate::model::settings_of;
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::events::{polled_filter_step, polled_key_warning};
use crate::plan::shape::settings::stored_shape;
use crate::plan::unmet_needs::{RowNeed, UnmetNeed, UnmetNeeds};
use crate::plan::wanted::WEBHOOK_MODE;

type Result<T> = std::result::Result<T, CommandError>;

/// The tables that a destination begins to get, and to which its stored conditions are therefore new.
#[derive(Default)]
struct JoiningTables {
    /// Those that no longer wait for a review.
    released: BTreeSet<String>,
    /// The destination's stored lists of tables.
    earlier_lists: Option<Narrowing>,
    /// The tables that the source has described, if its selection changes.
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
        self.warn_of_polled_filters(changes);

        let mut unmet = UnmetNeeds::default();
        Box::pin(self.check_old_rows(changes, &mut unmet)).await?;
        Box::pin(self.check_whole_rows(changes, &mut unmet)).await?;
        Box::pin(self.check_triggers(changes, &mut unmet)).await?;
        Box::pin(self.check_message_keys(changes, &mut unmet)).await?;
        Box::pin(self.check_outboxes(changes)).await?;
        Ok(unmet)
    }

    /// Warns of each changed destination whose stored `where` needs old values that no setting can provide.
    fn warn_of_polled_filters(&self, changes: &Changes<'_>) {
        if !changes.is_polled() {
            return;
        }

        for destination in changes.destinations.iter().filter(|it| !it.is_empty()) {
            if polled_filter_step(destination).is_none()
                && let Some(warning) = polled_key_warning(destination)
            {
                self.context.api.operator().warn(&warning);
            }
        }
    }

    async fn check_old_rows(&self, changes: &Changes<'_>, unmet: &mut UnmetNeeds) -> Result<()> {
        let source = &changes.source.after;
        let joining = Box::pin(self.joining_tables(changes)).await?;
        let tests_rows = |(it, joining): (&DestinationChange<'_>, &JoiningTables)| {
            let is_due = !it.is_empty() || joining.may_exist();
            is_due && stored_shape(&it.change.after).has_filters() || new_copy_rules(it).is_some()
        };
        // A listing does not tell what the database logs.
        if !changes.destinations.iter().zip(&joining).any(tests_rows)
            || self.listing(source)?.is_some()
        {
            return Ok(());
        }

        let config =
            with_present_names(self.context.api, &self.pipeline.name, &json!(source)).await?;
        let Some(catalog) = self.rule_catalog(&settings_of(&config)).await? else { return Ok(()) };
        for (destination, joining) in changes.destinations.iter().zip(&joining) {
            let needs =
                [filter_need(destination, joining, &catalog), rule_need(destination, &catalog)];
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
        let has_other_tables = with_stored_selection(&changes.source).is_some();

        let mut all = Vec::new();
        for destination in &changes.destinations {
            let mut joining = JoiningTables::default();
            if has_stored_filters(destination) {
                joining.released = self.released_tables(changes, &destination.change, &described);
                joining.earlier_lists = destination.change.before.as_ref().and_then(table_lists);
                if has_other_tables {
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
        // A listing does not tell what the database logs.
        if !omits_lobs && self.listing(config)?.is_some() {
            return Ok(SourceCatalog::default());
        }

        let catalog = self.rule_catalog(config).await?.unwrap_or_default();
        Ok(if omits_lobs { catalog_with_omitted_lobs(&catalog.described()) } else { catalog })
    }
}

fn has_stored_filters(destination: &DestinationChange<'_>) -> bool {
    destination.change.before.as_ref().is_some_and(|config| stored_shape(config).has_filters())
}

fn table_lists(config: &Settings) -> Option<Narrowing> {
    Narrowing::new(&Lists::of(config, None).table_settings(), &[]).ok()
}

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
    let tables = unlogged_tables(catalog, |alone| {
        blocked_rule(&shape, &earlier, joining, &lists, alone).is_some()
    });
    let alone = catalog_of(tables.first()?, catalog);
    let first = blocked_rule(&shape, &earlier, joining, &lists, &alone)?;
    let line = part.shape.line_of(WHERE, &first, None).unwrap_or(part.line);
    Some(UnmetNeed { destination: &wanted.spec.key, line, need: RowNeed::Filter, tables })
}

/// Returns the table, as its rule names it, of a condition that works only after a statement, and is
/// new to the one table of `catalog`.
fn blocked_rule(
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

fn rule_need<'a>(
    destination: &'a DestinationChange<'_>,
    catalog: &'a SourceCatalog,
) -> Option<UnmetNeed<'a>> {
    let rules = new_copy_rules(destination)?;
    let tables = unlogged_tables(catalog, |alone| rules.copy_problem(alone).is_some());

    let wanted = destination.wanted;
    let line = *wanted.part.lines.get(WEBHOOK_KEYS[0]).unwrap_or(&wanted.part.line);
    Some(UnmetNeed { destination: &wanted.spec.key, line, need: RowNeed::CopyRules, tables })
}

/// Returns the changed rules of a webhook that keeps a copy, if they test columns.
fn new_copy_rules(destination: &DestinationChange<'_>) -> Option<Rules> {
    if setting(&destination.change.after, WEBHOOK_MODE) != "copy" {
        return None;
    }
    new_rules(destination).map(|[_, new]| new)
}

fn partial_tables<'a>(
    webhook: &ReplacingWebhook,
    catalog: &'a SourceCatalog,
) -> Vec<&'a OldValues> {
    unlogged_tables(catalog, |alone| !webhook.partial_tables(alone, &[]).is_empty())
}

/// Returns the tables without logged old rows that have a problem. `has_problem` gets a catalog with
/// only one table.
fn unlogged_tables(
    catalog: &SourceCatalog,
    has_problem: impl Fn(&SourceCatalog) -> bool,
) -> Vec<&OldValues> {
    catalog.old_values.iter().filter(|table| has_problem(&catalog_of(table, catalog))).collect()
}

/// Returns the part of a catalog that concerns one table.
fn catalog_of(table: &OldValues, catalog: &SourceCatalog) -> SourceCatalog {
    let name = &table.table;
    let mut alone = SourceCatalog::default();
    alone.tables.extend(catalog.tables.get(name).map(|it| (name.clone(), it.clone())));
    alone.parents.extend(catalog.parents.get(name).map(|it| (name.clone(), it.clone())));
    alone.inherited.extend(catalog.inherited.get(name).map(|it| (name.clone(), it.clone())));
    alone.old_values.push(table.clone());
    alone
}

fn replacing_webhook(config: &Settings) -> Option<ReplacingWebhook> {
    ReplacingWebhook::of(|key| setting(config, key))
}

/// Returns the source's new settings with its stored choice of tables and values, if that differs.
/// The stored login may no longer work.
fn with_stored_selection(source: &Change) -> Option<Settings> {
    let stored = source.before.as_ref()?;
    let is_selection_key = |key: &String| key.ends_with("clude.list") || key == LOB_MODE;

    let mut settings = source.after.clone();
    settings.retain(|key, _| !is_selection_key(key));
    settings.extend(stored.clone().into_iter().filter(|(key, _)| is_selection_key(key)));
    (settings != source.after).then_some(settings)
}
