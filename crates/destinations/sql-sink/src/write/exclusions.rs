//! Clears the values that a copy has received before their column was excluded.
//!
//! The newest descriptions decide, and not the records, because a table may be idle or may wait in
//! the trail. They include the exclusions of the source and of the sink.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use highwater_connector::remedy::Advice;
use highwater_connector::{Retry, TableDescription, TopicPartition, advice, schema_topic};
use highwater_sink_task::copy::{CopyEvent, Defect};

use super::Entry;
use super::apply::Applier;
use super::session::WriteSession;
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::Action;
use crate::shared::settings::EvolutionMode;
use crate::shared::sql::{SinkDialect as _, Table};
use crate::shared::target::Checkpoint;

/// The pause after a search, as a multiple of the time that it took to read the descriptions.
const PAUSE_FACTOR: u32 = 100;

/// The ids of each table's excluded columns, by the table's id in the source.
type Exclusions = BTreeMap<String, Vec<String>>;

/// One writer's search for newly excluded columns.
#[derive(Default)]
pub(super) struct ExcludedColumns {
    rests_until: Option<Instant>,
    /// The columns that the last search could not clear.
    pub(super) warnings: Vec<Advice>,
}

impl ExcludedColumns {
    /// Makes a search due if `batch` has a schema change of a table with exclusions. Returns true if so.
    pub(super) fn observe(&mut self, batch: &[Entry]) -> bool {
        let changes = batch.iter().filter_map(|entry| entry.change.as_ref());
        let migrations = changes.filter(|change| matches!(change.action, Action::Alter));
        let mut identities = migrations.filter_map(|change| change.shape.identity.as_ref());

        let is_due = identities.any(|identity| !identity.excluded.is_empty());
        if is_due {
            self.rests_until = None;
        }
        is_due
    }

    /// Clears the columns that are newly excluded, if a search is due. No transaction may be open.
    pub(super) async fn clear(
        &mut self,
        applier: &mut Applier,
        (partition, checkpoint): (&TopicPartition, &Checkpoint),
    ) -> Result<()> {
        let began = Instant::now();
        // The values of an adopted table exist only there. A waiting row would bring its values back.
        if applier.session.settings.adopts_tables
            || applier.is_cut_over
            || applier.rows.has_waiting_rows()
            || self.rests_until > Some(began)
        {
            return Ok(());
        }

        let Applier { session, tables, .. } = applier;
        tables.mappings.read_if_empty(session).await?;
        let copies = || tables.mappings.iter().filter(|it| it.has_own_table() && !it.is_adopted);
        let sources: BTreeSet<_> = copies().filter_map(|it| Some(&it.origin.as_ref()?.0)).collect();
        let mut descriptions = Vec::new();
        for source in sources {
            descriptions.extend(session.context.table_descriptions(&schema_topic(source)).await?);
        }
        self.rests_until = Some(began + began.elapsed() * PAUSE_FACTOR);

        let exclusions = newest_exclusions(descriptions);
        let mut changed = Vec::new();
        for mapping in copies() {
            let members = tables.mappings.members(&mapping.id).map(|it| it.partition.id.as_str());
            let excluded = excluded_columns(mapping, members, &exclusions);
            changed.extend(
                excluded.filter(|it| *it != mapping.erased).map(|it| (mapping.id.clone(), it)),
            );
        }

        self.warnings.clear();
        for (id, excluded) in changed {
            // A task that has lost its partition must not alter tables.
            applier.session.target.confirm(partition, checkpoint).await?;
            self.warnings.extend(clear_table(applier, &id, excluded).await?);
        }
        Ok(())
    }
}

fn newest_exclusions(mut descriptions: Vec<TableDescription>) -> Exclusions {
    descriptions.sort_by_key(|it| it.identity.revision);

    let mut exclusions = Exclusions::new();
    for TableDescription { identity, .. } in descriptions {
        let excluded = identity.hidden.into_iter().filter(|column| column.is_excluded);
        exclusions.extend(identity.id.map(|id| (id, excluded.filter_map(|it| it.id).collect())));
    }
    exclusions
}

/// Returns the ids of the columns that a copy has, and that its source table excludes, or else all its
/// partitions `members`. Returns `None` if the sink has no description of them.
fn excluded_columns<'a>(
    mapping: &TableMapping,
    members: impl Iterator<Item = &'a str>,
    exclusions: &Exclusions,
) -> Option<Vec<String>> {
    // A mapping's id ends with the hash of its source connector.
    let of_table = |id: &str| exclusions.get(id.rsplit_once('@')?.0);
    let of_members: Vec<_> = members.filter_map(of_table).collect();

    let mut ids = of_members.first().copied().or_else(|| of_table(&mapping.id))?.clone();
    ids.retain(|id| mapping.column(id).is_some() && of_members.iter().all(|it| it.contains(id)));
    ids.sort();
    Some(ids)
}

/// Brings the copy of the table `id` in line with the ids of its `excluded` columns. Returns a warning if the target
/// rejects that.
async fn clear_table(
    applier: &mut Applier,
    id: &str,
    excluded: Vec<String>,
) -> Result<Option<Advice>> {
    let Applier { session, tables, editor, .. } = applier;
    let Some(mut mapping) = tables.mappings.read(session, id).await? else { return Ok(None) };
    // A copy that somebody has renamed or replaced is skipped. The table's next record handles that.
    let table = session.target.describe(&mapping.table).await?;
    let Some(table) = table.filter(|it| mapping.recognizes(it) != Some(false)) else {
        return Ok(None);
    };

    let new = excluded.iter().filter(|id| !mapping.erased.contains(id));
    let names: Vec<_> =
        new.filter_map(|id| mapping.present_name(session.engine(), id, &table)).collect();
    let statements = clearing_statements(session, &table, &names);

    let is_in_transaction = false;
    editor.begin(session, is_in_transaction).await?;
    for sql in &statements {
        match editor.alter(session, sql).await {
            Err(error) if error.retry == Retry::Never => {
                session.target.execute("ROLLBACK").await?;
                return Ok(Some(advice!(
                    "table {} keeps the old values of its excluded columns {}: {}; fix that cause, \
                     and the sink clears them",
                    table.name,
                    names.join(", "),
                    error.what
                )));
            }
            outcome => outcome?,
        }
    }

    // Only a read restores the values of a column that is selected again.
    if mapping.erased.iter().any(|id| !excluded.contains(id) && mapping.column(id).is_some()) {
        tables.mappings.note_copy(session, &mapping, CopyEvent::Damaged(Defect::Replaced)).await?;
    }
    mapping.erased = excluded;
    tables.mappings.store(session, &mapping).await?;
    tables.forget_definitions();
    editor.end(session, is_in_transaction).await.map(|()| None)
}

fn clearing_statements(session: &WriteSession, table: &Table, names: &[&str]) -> Vec<String> {
    let engine = session.engine();
    let columns = names.iter().filter_map(|name| table.column(engine, name));

    let mut statements = Vec::new();
    for column in columns.filter(|column| !column.is_generated) {
        if !column.is_nullable && session.settings.evolution > EvolutionMode::None {
            let clause = column.nullable_clause(engine);
            statements.push(format!("ALTER TABLE {} {clause}", engine.qualified(&table.name)));
        }
        let name = engine.quoted(&column.name);
        let rows = table.rows(engine);
        statements.push(format!("UPDATE {rows} SET {name} = NULL WHERE {name} IS NOT NULL"));
    }
    statements
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy_of_columns_1_and_2() -> TableMapping {
        let column = |id| {
            let holds =
                serde_json::json!({"id": id, "name": id, "declared": "", "state": "delivered"});
            serde_json::json!({"name": id, "holds": holds})
        };
        let mapping = serde_json::json!({"id": "t@shop", "columns": [column("1"), column("2")]});
        serde_json::from_value(mapping).unwrap()
    }

    #[test]
    fn a_column_is_cleared_only_if_every_partition_excludes_it() {
        let lists = [("t", "3 2"), ("north", "1 2"), ("south", "1")];
        let exclusions: Exclusions = lists
            .map(|(id, list)| (id.to_owned(), list.split(' ').map(str::to_owned).collect()))
            .into();
        let copy = copy_of_columns_1_and_2();
        let excluded =
            |members: &[&str]| excluded_columns(&copy, members.iter().copied(), &exclusions);

        assert_eq!(excluded(&[]).unwrap(), ["2"]);
        assert_eq!(excluded(&["north@shop", "south@shop"]).unwrap(), ["1"]);
        assert_eq!(excluded_columns(&copy, std::iter::empty(), &Exclusions::new()), None);
    }
}
