//! Finds the copied views that a shaped PostgreSQL copy must lose: those that its rules now leave out,
//! and those that the source has changed or dropped.

use std::collections::BTreeSet;

use highwater_database::ReadOnlySession;

use crate::definitions::changes::DdlChange;
use crate::definitions::dump::DumpEntry;
use crate::definitions::reader::CatalogSession;
use crate::definitions::shaped::gaps::{Candidate, with_users};
use crate::definitions::store::DefinitionOwners;
use crate::error::Result;

/// Lists PostgreSQL's views. Each row has the fields of a [`CatalogView`].
const VIEWS: &str =
    "SELECT concat(kind, ' ', nspname, '.', relname), relname, pg_get_viewdef(c.oid),
        format('DROP %s IF EXISTS %I.%I', kind, nspname, relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace,
        concat(CASE relkind WHEN 'm' THEN 'MATERIALIZED ' END, 'VIEW') kind
    WHERE relkind IN ('v', 'm') AND c.oid >= 16384 ORDER BY c.oid DESC";

/// A view or materialized view, as PostgreSQL's catalog describes it.
#[derive(PartialEq, Eq)]
struct CatalogView {
    /// The view's [`DumpEntry::key`].
    key: String,
    name: String,
    query: String,
    drop_statement: String,
}

impl CatalogView {
    async fn read_all(session: &mut ReadOnlySession) -> Result<Vec<Self>> {
        let rows = CatalogSession::Separate(session).rows(VIEWS).await?;
        let mut views = Vec::new();
        for [key, name, query, drop_statement] in rows.into_iter().flat_map(<[String; 4]>::try_from)
        {
            views.push(Self { key, name, query, drop_statement });
        }
        Ok(views)
    }
}

/// The views of the target and of the source, at the start of a pass.
pub(super) struct ShapedViews {
    /// The target's views that Highwater created.
    copies: Vec<CatalogView>,
    /// The source's views.
    originals: Vec<CatalogView>,
}

impl ShapedViews {
    pub(super) async fn read(
        target: &mut ReadOnlySession,
        source: &mut ReadOnlySession,
        owners: &DefinitionOwners,
    ) -> Result<Self> {
        let mut copies = CatalogView::read_all(target).await?;
        copies.retain(|view| owners.owns(&view.key));
        Ok(Self { copies, originals: CatalogView::read_all(source).await? })
    }

    /// Returns the statements that drop the copies which are not `planned` or differ from the source's, and
    /// the copies that read those. `CREATE OR REPLACE` could not remove a column.
    pub(super) fn drops_of_outdated(&self, planned: &[&DumpEntry]) -> Vec<DdlChange> {
        let planned: BTreeSet<_> = planned.iter().map(|entry| entry.key()).collect();
        let mut candidates = Vec::new();
        let mut outdated = BTreeSet::new();
        for (at, view) in self.copies.iter().enumerate() {
            candidates.push(Candidate { name: view.name.clone(), sql: view.query.clone() });
            if !planned.contains(&view.key) || !self.originals.contains(view) {
                outdated.insert(at);
            }
        }

        let dropped = with_users(&candidates, outdated).into_iter().map(|at| &self.copies[at]);
        dropped
            .map(|view| DdlChange::new("removal of view", &view.name, view.drop_statement.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::dump::DumpPhase;

    fn view(name: &str, query: &str) -> CatalogView {
        CatalogView {
            key: format!("VIEW public.{name}"),
            name: name.to_owned(),
            query: query.to_owned(),
            drop_statement: format!("DROP VIEW {name}"),
        }
    }

    fn entry(name: &str) -> DumpEntry {
        DumpEntry {
            kind: "VIEW".to_owned(),
            schema: "public".to_owned(),
            name: name.to_owned(),
            sql: String::new(),
            phase: DumpPhase::AfterCopy,
        }
    }

    #[test]
    fn a_copy_is_dropped_if_it_is_changed_or_left_out() {
        let originals = ["changed", "equal", "left_out"].map(|name| view(name, "SELECT 1")).into();
        let copies = vec![
            view("changed", "SELECT 2"),
            view("equal", "SELECT 1"),
            view("left_out", "SELECT 1"),
        ];

        let planned = ["changed", "equal"].map(entry);
        let drops = ShapedViews { copies, originals }.drops_of_outdated(&planned.each_ref());
        assert_eq!(drops.iter().map(|it| &it.name).collect::<Vec<_>>(), ["changed", "left_out"]);
    }
}
