//! Detects target tables that a user has dropped and recreated. Writes to such a table still
//! succeed, so they do not reveal it.

use super::{MappingStore, TargetTables};
use crate::error::{Cause, Result};
use crate::shared::evolve::TableMapping;
use crate::shared::target::StateChange;
use crate::write::session::WriteSession;

/// The maximum number of target tables that one search checks.
const CHECKED_AT_ONCE: usize = 100;

/// The periodic search for replaced tables, which visits all mappings in turn.
#[derive(Default)]
pub(crate) struct ReplacementSearch {
    /// The id after which the next search continues.
    last_checked: String,
}

impl ReplacementSearch {
    /// Checks the next tables, and reports those that were replaced.
    pub(crate) async fn check_next(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
    ) -> Result<()> {
        tables.mappings.read_if_empty(session).await?;

        let group = self.next_group(&tables.mappings);
        let markers: Vec<_> =
            group.iter().filter_map(|own| Some((&own.table, own.marker.as_ref()?))).collect();
        if markers.is_empty() {
            return Ok(());
        }

        let replaced = session.target.replaced(&markers).await?;
        let suspects: Vec<_> =
            replaced.into_iter().filter_map(|at| Some(group.get(at)?.id.clone())).collect();
        for id in suspects {
            check_suspect(session, tables, &id).await?;
        }
        Ok(())
    }

    /// Returns the next mappings whose tables have a marker, that is, an OID or a table comment that
    /// identifies them. After the last ones, it starts again.
    fn next_group<'a>(&mut self, mappings: &'a MappingStore) -> Vec<&'a TableMapping> {
        let is_marked = |own: &&TableMapping| {
            !own.is_dropped && own.marker.as_ref().is_some_and(|marker| !marker.table.is_empty())
        };
        let later = mappings.iter().filter(|own| own.id > self.last_checked);
        let group: Vec<_> = later.filter(is_marked).take(CHECKED_AT_ONCE).collect();

        // A group that is not full was the last one, so the next search starts from the beginning.
        let last = group.get(CHECKED_AT_ONCE - 1);
        self.last_checked = last.map(|own| own.id.clone()).unwrap_or_default();
        group
    }
}

/// Examines a source table whose target table does not have the expected marker.
async fn check_suspect(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    id: &str,
) -> Result<()> {
    let Some(mapping) = tables.mappings.read(session, id).await? else { return Ok(()) };
    if tables.cache.has(&mapping.table) {
        tables.forget_all();
    }

    // A view of that name is an error only once a record needs the table.
    let found = match session.target.describe(&mapping.table).await {
        Err(error) if error.cause == Cause::WrongObjectType => None,
        found => found?,
    };
    let Some(table) = found else { return Ok(()) };
    let Some(marker) = &mapping.marker else { return Ok(()) };

    // If somebody has renamed a copy, the source's next record shows whether that was a migration.
    if tables.mappings.is_copy(&table) || session.target.find_marker(marker).await?.is_some() {
        return Ok(());
    }

    // The new table may be somebody's own, so only a record's claim can make it the copy.
    if mapping.generation.is_empty() {
        return Ok(());
    }
    tables.mappings.note_copy(session, &mapping, StateChange::Missing).await
}

/// Records that somebody dropped a mapping's target table, and that the sink takes the table which
/// now has its name.
pub(crate) async fn report_replacement(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    mapping: &mut TableMapping,
) -> Result<()> {
    mapping.forget_copy();
    tables.forget_all();

    // A mapping without a generation has only taken over the table, and has written nothing.
    if !mapping.generation.is_empty() {
        tables.mappings.note_copy(session, mapping, StateChange::Missing).await?;
        tables.mappings.note_copy(session, mapping, StateChange::Created).await?;
    }
    tables.mappings.store(session, mapping).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::mapping;

    #[test]
    fn searches_visit_every_marked_table_in_turn() {
        let mut all: Vec<_> = (0..152).map(|id| mapping(&format!("{id:03}"), "t")).collect();
        all[0].is_dropped = true;
        all[1].marker = None;
        let mappings = MappingStore::of(all);

        let mut search = ReplacementSearch::default();
        for (first, count) in [("002", 100), ("102", 50), ("002", 100)] {
            let group = search.next_group(&mappings);
            assert_eq!(group[0].id, first);
            assert_eq!(group.len(), count);
        }
    }
}
