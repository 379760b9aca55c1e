//! Stores which tables and columns of a destination are reviewed, and releases those that wait
//! (rule R16).
//!
//! A table or column that appears after a destination's rules (its shape) were written may need a
//! rule too. With a mask or `new: hold`, or if a table resembles one with rules, it waits: the
//! destination does not get it. Only a rule for it, or an item of `reviewed`, releases it. The
//! reviewed names are stored with the destination's rules.
//!
//! A takeover, or recovery, is the setup of a pipeline by `--recover`. `Kind::Sink` is a sink that
//! is neither a copy nor a webhook, and is never reviewed.

use std::collections::BTreeSet;

use highwater_cdc::decode::JournalField;
use highwater_cdc::rules::shape::DestinationShape;
use highwater_cdc::rules::{Lineage, SourceCatalog};
use highwater_connector::TableDescription;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::selection::versions;

use super::binding::{DestinationView, KnownTables};
use super::checks::{ANY_KEY, earlier_shape};
use crate::file::shape::may_be_same_table;
use crate::model::pipeline::Kind;
use crate::model::selection::Lists;
use crate::observe::checks::Checks;
use crate::observe::row_rules::DESCRIPTION_TIMEOUT;
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::copies::overwrite::{is_part_of_takeover, is_takeover};
use crate::plan::shape::settings::{set_reviewed, stored_shape};
use crate::waiting::catch_up::barrier;

type Result<T> = std::result::Result<T, CommandError>;

/// Returns a part's rules for a review. That computes no hash, so any mask key is enough. Another
/// check reports invalid rules.
fn shape_of(config: &Settings) -> DestinationShape {
    DestinationShape::new(stored_shape(config), Some(ANY_KEY)).unwrap_or_default()
}

/// Returns true if a part is new, or gets other rules or tables.
fn changes_rules(change: &Change) -> bool {
    change.before.as_ref().is_none_or(|before| {
        stored_shape(before) != stored_shape(&change.after)
            || Lists::of(before, None) != Lists::of(&change.after, None)
    })
}

/// Adds the new items of `reviewed` that name nothing in `released`, such as a dropped table.
fn add_unmatched_items(change: &Change, released: &mut Vec<String>) {
    let before = earlier_shape(change);
    for item in stored_shape(&change.after).released() {
        let name = item.split('#').next().unwrap_or(item);
        if before.released().all(|earlier| earlier != item)
            && !released.iter().any(|other| may_be_same_table(other, name))
        {
            released.push(item.clone());
        }
    }
}

impl Checks<'_> {
    /// Returns true if somebody applies a whole file, and so can fix what a later table needs.
    fn is_whole_file(&self, changes: &Changes<'_>) -> bool {
        !self.wanted.spec.is_edit
            && !self.wanted.spec.is_unattended
            && !is_part_of_takeover(changes)
    }

    /// Returns the dropped tables whose changes wait for a review. No catalog has them, but a
    /// destination must be able to exclude them.
    pub(crate) async fn dropped_waiting_tables(
        &self,
        changes: &Changes<'_>,
    ) -> Result<Vec<String>> {
        let stored = changes.destinations.iter().filter_map(|it| it.change.before.as_ref());
        let shapes: Vec<_> = stored.map(shape_of).filter(DestinationShape::needs_review).collect();
        let excluded = |config: &Settings| Lists::of(config, None).exclude_tables;
        let excludes_more = |change: &Change| {
            change.before.as_ref().is_some_and(|it| excluded(it) != excluded(&change.after))
        };
        if shapes.is_empty() || !changes.destinations.iter().any(|it| excludes_more(&it.change)) {
            return Ok(Vec::new());
        }

        // An exclusion often follows the drop, which the source may have yet to read.
        let caught_up = Box::pin(barrier(self.context.api, &self.pipeline.name));
        drop(tokio::time::timeout(DESCRIPTION_TIMEOUT, caught_up).await);

        let mut tables = versions(self.context.api, &self.pipeline.name).await?;
        let lineage = Lineage::of(&tables);
        tables.retain(|table| {
            table.identity.is_dropped
                && shapes.iter().any(|it| it.waiting(&lineage, table).is_some())
        });
        Ok(tables.into_iter().map(|table| table.table).collect())
    }

    /// Returns the tables that wait before a destination's `change`, and not after it. For a whole file, it
    /// adds the later tables that were sent without a review, because a `where` for `*` covers them.
    pub(crate) fn released_tables(
        &self,
        changes: &Changes<'_>,
        change: &Change,
        described: &[TableDescription],
    ) -> BTreeSet<String> {
        let Some(before) = &change.before else { return BTreeSet::new() };
        let tables =
            KnownTables::new(SourceCatalog::default(), Vec::new(), Vec::new(), described.to_vec());

        let earlier = shape_of(before);
        let mut released = tables.waiting(&earlier);
        let still_waiting = tables.waiting(&shape_of(&change.after));
        if self.is_whole_file(changes) {
            released.extend(tables.later_filtered(&earlier));
        }
        released.retain(|table| !still_waiting.contains(table));
        released
    }

    /// Puts the reviewed names into the planned settings of each destination whose rules change. Also
    /// fills in its `released`.
    pub(super) fn review(&self, changes: &mut Changes<'_>, tables: &KnownTables) -> Result<()> {
        let is_recovery = is_takeover(changes);
        for DestinationChange { wanted, change, released, .. } in &mut changes.destinations {
            // `stored_shape` parses the rules in any settings, here the planned ones.
            let has_rules =
                !stored_shape(&change.after).is_empty() || !earlier_shape(change).is_empty();
            if wanted.kind == Kind::Sink || !has_rules || !changes_rules(change) {
                continue;
            }

            let view = DestinationView::new(tables, &change.after, shape_of(&change.after))?;
            // A recovered destination continues from the names that were recorded for it.
            let is_restored = is_recovery && view.shape.spec().reviewed().is_some();
            let earlier = match &change.before {
                None if is_restored => Some(&change.after),
                before => before.as_ref(),
            };
            let earlier = earlier.map(|it| DestinationView::new(tables, it, shape_of(it)));
            let review = view.review(earlier.transpose()?.as_ref());

            *released = review.released;
            add_unmatched_items(change, released);
            // Nothing can wait under these rules, so no names are stored.
            if !view.shape.needs_review() {
                set_reviewed(change, None);
                continue;
            }

            let key = &wanted.spec.key;
            if !is_recovery && !view.shape.spec().holds_new() {
                self.context.api.operator().note(&format!(
                    "Add `new: hold` to {key}, so that later tables and columns wait until you have \
                     reviewed them."
                ));
            }
            // ServiceNow's journal table has the comments of all other tables.
            if view.shape.spec().holds_new() && review.reviewed.contains_key(JournalField::TABLE) {
                self.context.api.operator().note(&format!(
                    "Without `new: send`, {key} gets only the journal entries whose field is a column \
                     of one of its tables."
                ));
            }
            set_reviewed(change, Some(review.reviewed));
        }
        Ok(())
    }
}
