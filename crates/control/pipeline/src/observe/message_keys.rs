//! Checks a destination's `message_key` against the source's catalog. A stored entry may have names that
//! were renamed since, so it is only checked for columns that the destination now excludes.
//!
//! A message key is the list of columns that orders a table's events. A key column outside the primary key needs
//! the old row of each update and delete. If the source does not log that, a Kafka destination is rejected with
//! an unmet need, and a webhook gets a warning.

use std::sync::Arc;

use highwater_cdc::rules::events::{MESSAGE_KEY, MessageKeyError, MessageKeys, is_name_of};
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{DescribedTable, Lineage, SourceCatalog};
use highwater_connector::{Column, TableDescription};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::selection::Narrowing;
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use super::checks::Checks;
use crate::file::message_key::KEY;
use crate::listing::listed;
use crate::model::pipeline::Kind;
use crate::model::selection::Lists;
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::shape::settings::stored_shape;
use crate::plan::unmet_needs::{RowNeed, UnmetNeed, UnmetNeeds};

type Result<T> = std::result::Result<T, CommandError>;

/// Returns a sink's message keys. The sink's own check reports invalid ones.
fn keys_of(config: &Settings) -> MessageKeys {
    MessageKeys::parse(setting(config, MESSAGE_KEY)).unwrap_or_default()
}

fn has_keys_to_check(destination: &DestinationChange<'_>) -> bool {
    !destination.is_empty() && !keys_of(&destination.change.after).is_empty()
}

fn parents_of<'c>(catalog: &'c SourceCatalog, table: &str) -> &'c [String] {
    catalog.parents.get(table).map(Vec::as_slice).unwrap_or_default()
}

/// Returns true if `written` names `table` or one of its partitioned parents.
fn names_table(written: &str, catalog: &SourceCatalog, table: &str) -> bool {
    is_name_of(written, table)
        || parents_of(catalog, table).iter().any(|parent| is_name_of(written, parent))
}

/// Returns those of the catalog's `tables` that the destination with `config` receives.
pub(super) fn selected_by(
    config: &Settings,
    catalog: &SourceCatalog,
    mut tables: Vec<DescribedTable>,
) -> Vec<DescribedTable> {
    let lists = Narrowing::new(&Lists::of(config, None).table_settings(), &[]).unwrap_or_default();
    tables.retain(|DescribedTable { description, .. }| {
        lists.selects_partition(&description.table, parents_of(catalog, &description.table))
    });
    tables
}

impl Checks<'_> {
    /// Fails at a key that cannot be built. Adds the old values that a Kafka key needs to `unmet`.
    pub(super) async fn check_message_keys(
        &self,
        changes: &Changes<'_>,
        unmet: &mut UnmetNeeds,
    ) -> Result<()> {
        if !changes.destinations.iter().any(has_keys_to_check) {
            return Ok(());
        }

        let source = &changes.source.after;
        let Some(catalog) = self.rule_catalog(source).await? else { return Ok(()) };
        for destination in changes.destinations.iter().filter(|it| has_keys_to_check(it)) {
            let need = self.message_key_need(changes, destination, &catalog)?;
            if destination.wanted.kind != Kind::Webhook {
                unmet.add(source, need);
            } else if !need.tables.is_empty() {
                // A webhook keeps the order without the old values, and only loses speed.
                self.context.api.operator().warn(&one_at_a_time_warning(&need));
            }
        }
        Ok(())
    }

    /// Checks one destination's keys, and returns the tables whose old rows a new key needs but
    /// lacks.
    fn message_key_need<'c>(
        &self,
        changes: &Changes<'_>,
        destination: &'c DestinationChange<'_>,
        catalog: &'c SourceCatalog,
    ) -> Result<UnmetNeed<'c>> {
        let spec = destination.wanted.spec;
        let line = spec.events.get(KEY).map_or(spec.part.line, |text| text.line);
        let config = &destination.change.after;
        let keys = keys_of(config);
        let earlier = destination.change.before.as_ref().map(keys_of).unwrap_or_default();

        let received = selected_by(config, catalog, catalog.described());

        // Each new or changed entry must name a table that the destination receives.
        for (written, columns) in &keys.0 {
            let is_known =
                received.iter().any(|it| names_table(written, catalog, &it.description.table));
            if !is_known && earlier.0.get(written) != Some(columns) {
                let cause = format!("{KEY} names {written}, but {} gets no such table", spec.key);
                return Err(self.wanted.spec.mistake(
                    line,
                    cause,
                    "correct the name, or select the table",
                ));
            }
        }

        // `catalog.old_values` lists the tables whose old rows are not logged. A polled source sees
        // only the present version of a row, so it has old rows for no table.
        let mut tables = Vec::new();
        for DescribedTable { description, .. } in &received {
            let name = &description.table;
            let Some((written, columns)) = keys.entry(name, parents_of(catalog, name)) else {
                continue;
            };

            let is_new = earlier.0.get(written) != Some(columns);
            match received_key_columns(columns, description, catalog, config) {
                // A delete always has its primary key, but other columns only in a whole old row.
                Ok(found) if is_new && found.iter().any(|column| !column.key) => {
                    if changes.is_polled() {
                        self.report_source_without_old_rows(destination, line, name)?;
                    }
                    tables.extend(catalog.old_values.iter().find(|it| it.table == *name));
                }
                Err(error) if is_new || matches!(error, MessageKeyError::Excluded { .. }) => {
                    let cause = format!("in {}, {error}", spec.key);
                    return Err(self.wanted.spec.mistake(line, cause, error.remedy()));
                }
                // The key needs no old row, or it is stored and may use a column's former name.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(UnmetNeed { destination: &spec.key, line, need: RowNeed::MessageKey, tables })
    }

    /// Reports a key outside the primary key of a source that has no old values.
    fn report_source_without_old_rows(
        &self,
        destination: &DestinationChange<'_>,
        line: usize,
        table: &str,
    ) -> Result<()> {
        let key = &destination.wanted.spec.key;
        let cause = format!(
            "{KEY} of {key} needs the old values of {table}, which the source does not have"
        );
        if destination.wanted.kind != Kind::Webhook {
            return Err(self.wanted.spec.mistake(line, cause, format!("remove {KEY}")));
        }

        let warning = format!("{cause}, so its updates and deletes are sent one at a time");
        self.context.api.operator().warn(&safe(warning));
        Ok(())
    }
}

/// Returns the columns with these names. Fails unless the sink with `config` receives all of them.
fn received_key_columns<'t>(
    names: &[String],
    table: &'t Arc<TableDescription>,
    catalog: &SourceCatalog,
    config: &Settings,
) -> std::result::Result<Vec<&'t Column>, MessageKeyError> {
    // A lineage is the history of the tables' names. With one version, only present names match.
    let mut lineage = Lineage::default();
    lineage.add(Arc::clone(table));
    let keys = MessageKeys([(table.table.clone(), names.to_vec())].into());
    let columns = keys.columns(&lineage, table)?;

    // Masks leave no column out, and other checks report an invalid rule.
    let mut spec = stored_shape(config);
    spec.0.values_mut().for_each(|rules| rules.mask.clear());
    let rules = DestinationShape::new(spec, None).unwrap_or_default();
    let shape = rules.bind(&lineage, table, &[]).ok().flatten();

    let excluded = json!({ "column.exclude.list": Lists::of(config, None).columns.join(",") });
    let lists = Narrowing::new(&excluded, &[]).unwrap_or_default();
    let mut table_names = parents_of(catalog, &table.table).to_vec();
    table_names.push(table.table.clone());

    // Three things can hide a column: the source's exclusions, the destination's rules (its shape),
    // and the destination's `exclude_columns`.
    for column in &columns {
        let mut of_source = catalog.tables.get(&table.table).into_iter().flatten();
        let mut of_shape = shape.iter().flat_map(|shape| shape.columns());
        let is_hidden_by_source =
            of_source.any(|it| it.described.name == column.name && it.is_excluded);
        let is_hidden_by_shape = of_shape.any(|it| it.source == column.name && it.target.is_none());
        let is_hidden_by_list =
            !column.key && lists.selection().excludes_column(&table_names, &column.name);
        if is_hidden_by_source || is_hidden_by_shape || is_hidden_by_list {
            return Err(MessageKeyError::excluded(table, column));
        }
    }
    Ok(columns)
}

fn one_at_a_time_warning(need: &UnmetNeed<'_>) -> String {
    let tables = Vec::from_iter(need.tables.iter().map(|it| &it.table));
    let mut warning = format!(
        "{}: the source does not log the old rows of {}, so {KEY} sends their updates and deletes \
         one at a time",
        need.destination,
        listed(&tables)
    );

    let statements = Vec::from_iter(need.tables.iter().filter_map(|it| it.sql.as_deref()));
    if !statements.is_empty() {
        warning.push_str("; to send them in parallel, run in the source database: ");
        warning.push_str(&statements.join("; "));
    }
    safe(warning)
}
