//! Tells Highwater's views in a shaped PostgreSQL copy from the operator's.
//!
//! Such a copy lacks the source's views that could show a hidden value, so its operator may create others
//! under their names. The target's `dumped` lists Highwater's views, triggers and policies, each by its
//! [`DumpEntry::key`]. Only those are dropped, here or by `obstacles` when one blocks a column's change.
//!
//! A pass takes these steps:
//!
//! 1. [`ShapedViews::read`] the views of both databases.
//! 2. Plan the objects, without the [`ShapedViews::operator_view_names`].
//! 3. Run the [`ShapedViews::drops_of_outdated`] copies.
//! 4. Pass the [`ShapedViews::keys_to_record`] of the objects that are due to [`forget_absent_and_record`],
//!    and then create those objects.

use std::collections::BTreeSet;

use highwater_database::ReadOnlySession;

use crate::definitions::changes::DdlChange;
use crate::definitions::dump::DumpEntry;
use crate::definitions::reader::CatalogSession;
use crate::definitions::runner::DdlRunner;
use crate::definitions::shaped::gaps::{Candidate, with_users};
use crate::definitions::store::SchemaCopyState;
use crate::error::Result;

/// The start of a key, for a view and for a materialized view.
const VIEW: &str = "VIEW ";
const MATERIALIZED_VIEW: &str = "MATERIALIZED VIEW ";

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
    /// The target's other views.
    unrecorded: Vec<CatalogView>,
    /// The source's views.
    originals: Vec<CatalogView>,
}

impl ShapedViews {
    pub(super) async fn read(
        target: &mut ReadOnlySession,
        source: &mut ReadOnlySession,
        state: &SchemaCopyState,
    ) -> Result<Self> {
        let present = CatalogView::read_all(target).await?;
        Ok(Self::new(present, CatalogView::read_all(source).await?, state))
    }

    fn new(
        present: Vec<CatalogView>,
        originals: Vec<CatalogView>,
        state: &SchemaCopyState,
    ) -> Self {
        // A copy that had no rules at first has also recorded the views that it found in the target.
        let preexisting = state.preexisting.iter().flatten().map(|name| format!("{VIEW}{name}"));
        let copied_keys = &state.dumped - &preexisting.collect::<BTreeSet<_>>();

        let (copies, unrecorded) =
            present.into_iter().partition(|view| copied_keys.contains(&view.key));
        Self { copies, unrecorded, originals }
    }

    /// Yields the operator's views. One that equals the source's is adopted if the plan has it.
    fn kept(&self) -> impl Iterator<Item = &CatalogView> {
        self.unrecorded.iter().filter(|view| !self.originals.contains(view))
    }

    /// Yields `SCHEMA.NAME` of each view that must not be replaced. A materialized view never is.
    pub(super) fn operator_view_names(&self) -> impl Iterator<Item = String> {
        self.kept().filter_map(|view| view.key.strip_prefix(VIEW)).map(str::to_owned)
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

    /// Returns the keys to record before the `due` entries are created.
    pub(super) fn keys_to_record(&self, due: &[&DumpEntry]) -> Vec<String> {
        let kept: BTreeSet<_> = self.kept().map(|view| &view.key).collect();
        let keys = due.iter().filter(|entry| entry.can_block_changes()).map(|entry| entry.key());
        keys.filter(|key| !kept.contains(key)).collect()
    }
}

/// Forgets the views that the target lacks, which frees their names for the operator. Then records `keys`.
pub(super) async fn forget_absent_and_record(
    runner: &mut DdlRunner<'_>,
    target: &mut ReadOnlySession,
    keys: Vec<String>,
) -> Result<()> {
    let present = CatalogView::read_all(target).await?;
    let present: BTreeSet<_> = present.into_iter().map(|view| view.key).collect();

    let mut state = runner.store().pipeline().await?;
    state.dumped.retain(|key| {
        let is_view = key.starts_with(VIEW) || key.starts_with(MATERIALIZED_VIEW);
        !is_view || present.contains(key)
    });
    state.dumped.extend(keys);
    runner.store().set_pipeline(&state).await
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
    fn only_a_recorded_view_is_dropped_or_replaced() {
        let originals = ["copied", "own", "equal", "left_out"].map(|name| view(name, "SELECT 1"));
        let present = vec![
            view("copied", "SELECT 2"),
            view("own", "SELECT 2"),
            view("equal", "SELECT 1"),
            view("left_out", "SELECT 1"),
        ];
        let dumped = ["VIEW public.copied".to_owned()].into();
        let state = SchemaCopyState { dumped, ..SchemaCopyState::default() };
        let views = ShapedViews::new(present, originals.into(), &state);

        let planned = ["copied", "own", "equal"].map(entry);
        let planned = planned.each_ref();
        let dropped: Vec<_> =
            views.drops_of_outdated(&planned).into_iter().map(|it| it.name).collect();

        assert_eq!(dropped, ["copied"]);
        assert_eq!(views.operator_view_names().collect::<Vec<_>>(), ["public.own"]);
        assert_eq!(views.keys_to_record(&planned), ["VIEW public.copied", "VIEW public.equal"]);
    }
}
