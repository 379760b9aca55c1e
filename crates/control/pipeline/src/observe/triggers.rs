//! Checks a destination's new `when` against the source's catalog. The entries that are already stored
//! are not checked: they follow tables and columns that were renamed since.
//!
//! A trigger is one entry of `when`: the operations that are sent for a table. `update of COLUMN` needs the old
//! row, so a table whose old rows are not logged is an unmet need.

use highwater_cdc::rules::events::{WHEN, When, WhenFinding, WhenProblem};
use highwater_cdc::rules::{DescribedTable, SourceCatalog};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::text::safe;

use super::checks::Checks;
use super::message_keys::selected_by;
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::unmet_needs::{RowNeed, UnmetNeed, UnmetNeeds};

type Result<T> = std::result::Result<T, CommandError>;

/// Returns the `when` of a sink or a stream. The part's own check reports an invalid one.
fn stored_when(config: &Settings) -> When {
    When::parse(setting(config, WHEN)).unwrap_or_default()
}

/// Returns the table of each entry of a destination's `when` that names another table or other
/// columns than before. A change of the operations alone needs no check.
fn new_entries(DestinationChange { change, .. }: &DestinationChange<'_>) -> Vec<String> {
    let earlier = change.before.as_ref().map(stored_when).unwrap_or_default();
    let when = stored_when(&change.after);
    let new = when.tables().filter(|entry| earlier.tables().all(|other| other != *entry));
    new.map(|(table, _)| table.to_owned()).collect()
}

impl Checks<'_> {
    /// Fails at a name that the source lacks. Adds the old values that `update of` needs to `unmet`.
    pub(super) async fn check_triggers(
        &self,
        changes: &Changes<'_>,
        unmet: &mut UnmetNeeds,
    ) -> Result<()> {
        changes.destinations.iter().try_for_each(|it| self.refuse_polled_writes(changes, it))?;
        if changes.destinations.iter().all(|destination| new_entries(destination).is_empty()) {
            return Ok(());
        }

        let source = &changes.source.after;
        let Some(catalog) = self.rule_catalog(source).await? else { return Ok(()) };
        for destination in &changes.destinations {
            unmet.add(source, self.trigger_need(destination, &catalog)?);
        }
        Ok(())
    }

    /// Fails if a trigger would silently lose changes. A polled source, such as ServiceNow, sees
    /// only the present version of a row, so it can report an insert as an update.
    fn refuse_polled_writes(
        &self,
        changes: &Changes<'_>,
        DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
    ) -> Result<()> {
        if !changes.is_polled() || !stored_when(&change.after).needs_every_write() {
            return Ok(());
        }

        let line = wanted.spec.events.get(WHEN).map_or(wanted.part.line, |text| text.line);
        let cause = "the source sees only a row's present version, so when can tell neither an insert \
                     from an update, nor which columns have changed";
        Err(self.wanted.spec.mistake(line, cause, "write insert and update together, without of"))
    }

    /// Checks one destination's new entries, and returns the tables whose old rows they need but
    /// lack.
    fn trigger_need<'c>(
        &self,
        destination: &'c DestinationChange<'_>,
        catalog: &'c SourceCatalog,
    ) -> Result<UnmetNeed<'c>> {
        let spec = destination.wanted.spec;
        let line = spec.events.get(WHEN).map_or(spec.part.line, |text| text.line);
        let new = new_entries(destination);
        let when = stored_when(&destination.change.after);
        let captured = captured_tables(catalog);
        let mut findings = check_when(&when, &captured, catalog);
        findings.retain(|finding| new.contains(&finding.table));

        let mut tables = Vec::new();
        for WhenFinding { problem, what, .. } in findings {
            let WhenProblem::NoOldValues(table) = problem else {
                let cause = format!("in {}, {what}", spec.key);
                let suggestion = "correct the name, or let the source capture it";
                return Err(self.wanted.spec.mistake(line, cause, suggestion));
            };
            tables.extend(catalog.old_values.iter().find(|it| it.table == table));
        }

        // A table that the source captures but the destination does not get is only worth a warning.
        let received = selected_by(&destination.change.after, catalog, captured);
        for WhenFinding { table, problem, .. } in check_when(&when, &received, catalog) {
            if problem == WhenProblem::UnknownTable && new.contains(&table) {
                let key = &spec.key;
                let warning =
                    format!("`when` of {key} has no effect on {table}, which {key} does not get");
                self.context.api.operator().warn(&safe(warning));
            }
        }
        Ok(UnmetNeed { destination: &spec.key, line, need: RowNeed::ChangedColumns, tables })
    }
}

/// Returns true if the source logs only the key of the table's old rows.
fn lacks_old_rows(catalog: &SourceCatalog, table: &str) -> bool {
    catalog.old_values.iter().any(|it| it.table == table)
}

fn check_when(when: &When, tables: &[DescribedTable], catalog: &SourceCatalog) -> Vec<WhenFinding> {
    when.findings(tables, &|table| lacks_old_rows(catalog, table))
}

/// Returns the catalog's tables without their excluded columns, each also under the names of its partitioned parents.
fn captured_tables(catalog: &SourceCatalog) -> Vec<DescribedTable> {
    let mut delivered = catalog.clone();
    delivered.tables.values_mut().for_each(|columns| columns.retain(|column| !column.is_excluded));

    let mut tables = delivered.described();
    for table in &mut tables {
        let parents = catalog.parents.get(&table.description.table).into_iter().flatten();
        table.aliases.parents.extend(parents.cloned());
    }
    tables
}
