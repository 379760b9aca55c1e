//! Reads what the target knows about many of a batch's tables at once, so that the number of round
//! trips does not grow with the number of tables.

use std::collections::HashSet;

use super::Entry;
use super::session::WriteSession;
use super::tables::{TargetTables, check_names};
use crate::error::Result;
use crate::shared::record::{Action, Shape};
use crate::shared::target::{PrefetchRequest, Target};
use crate::shared::types::Engine;

/// The maximum number of tables that one query asks about.
const MAX_TABLES: usize = 500;

/// The maximum number of snapshot marks whose states are read together. Many statements discard
/// what was read ahead, so a larger number could be read again for each mark.
const MAX_MARKS: usize = 100;

/// Returns the table whose snapshot the entry begins or ends, if it is such a mark.
fn marked_table(entry: &Entry) -> Option<&Shape> {
    let change = entry.change.as_ref()?;
    matches!(change.action, Action::SnapshotBegin | Action::SnapshotEnd).then_some(&*change.shape)
}

/// Reads the definitions and bookkeeping rows that are needed to find the tables of the first
/// `entries`. Returns the number of entries that this covers.
pub(super) async fn read_tables(
    session: &mut WriteSession,
    tables: &TargetTables,
    entries: &[Entry],
    is_open: bool,
) -> Result<usize> {
    let (wanted, covered) = unbound_tables(session.engine(), tables, entries);
    if !wanted.tables.is_empty() {
        session.target.prefetch(&wanted, is_open).await?;
    }
    Ok(covered)
}

/// Returns the tables of the first `entries` that are not in the cache, and the number of those
/// entries.
fn unbound_tables(
    engine: Engine,
    tables: &TargetTables,
    entries: &[Entry],
) -> (PrefetchRequest, usize) {
    let mut wanted = PrefetchRequest::default();
    let mut seen = HashSet::new();
    let mut covered = 0;
    let mut last_bound = None;

    for entry in entries {
        covered += 1;
        let Some(change) = &entry.change else { continue };
        if last_bound == Some(change.shape.id) {
            continue;
        }

        let is_alter = change.action == Action::Alter;
        last_bound = tables.cache.binding(change).map(|_| change.shape.id);
        if is_alter && entry.is_evolved || last_bound.is_some() {
            continue;
        }

        let root = change.shape.identity.as_ref().and_then(|it| it.root.as_ref());
        for shape in [&change.shape].into_iter().chain(root) {
            if seen.insert(shape.id) && check_names(engine, shape).is_ok() {
                let id = shape.identity.as_ref().map(|identity| &identity.table_id);
                let mapping = tables.mappings.for_shape(shape);
                wanted.mappings.extend(id.cloned());
                wanted.states.insert(shape.copy_name().table);
                wanted.tables.insert(mapping.map_or(&shape.table, |own| &own.table).clone());
            }
        }

        // The batch usually ends at a schema change.
        if is_alter || wanted.tables.len() >= MAX_TABLES {
            break;
        }
    }
    (wanted, covered)
}

/// Reads the states of the next tables whose snapshots begin or end, if the first of `entries`
/// is such a mark.
pub(super) async fn read_states(target: &mut Target, entries: &[Entry]) -> Result<()> {
    let first = entries.first().and_then(marked_table);
    if first.is_none_or(|shape| target.knows_state(&shape.copy_name().table)) {
        return Ok(());
    }

    let marked = entries.iter().filter_map(marked_table).take(MAX_MARKS);
    let states = marked.map(|shape| shape.copy_name().table).collect();
    target.prefetch(&PrefetchRequest { states, ..PrefetchRequest::default() }, true).await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::write::test_support::{binding, streamed, upsert};

    #[test]
    fn tables_that_are_not_cached_are_read_up_to_the_next_schema_change() {
        let [cached, new, altered, later] = ["cached", "new", "altered", "later"].map(binding);
        let mut tables = TargetTables::default();
        tables.cache.add_binding(&cached.shape, Arc::clone(&cached));
        let batch = [
            upsert(&cached, ["1", "1"]),
            upsert(&new, ["1", "1"]),
            streamed(&altered, Action::Alter),
            upsert(&later, ["1", "1"]),
        ];

        let (wanted, covered) = unbound_tables(Engine::Postgres, &tables, &batch);

        let mut names: Vec<_> = wanted.tables.iter().map(|name| name.table.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["altered", "new"]);
        assert_eq!(covered, 3);
    }
}
