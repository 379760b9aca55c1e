//! Stores which tables and columns of a destination are reviewed, and releases those that wait
//! (rule R16).
//!
//! A table or column that appears after a destination's rules (its shape) were written may need a
//! rule too. With `new: hold`, or if a table resembles one with rules, it waits: the destination
//! does not get it. A person who applies the whole file reviews it, which releases it. The reviewed
//! names are stored with the destination's rules.
//!
//! A takeover, or recovery, is the setup of a pipeline by `--recover`. `Kind::Sink` is a sink that
//! is neither a copy nor a webhook, and is never reviewed.

use std::collections::BTreeSet;

use highwater_cdc::decode::JournalField;
use highwater_cdc::rules::SourceCatalog;
use highwater_cdc::rules::shape::DestinationShape;
use highwater_connector::TableDescription;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::selection::versions;

use super::binding::{DestinationView, KnownTables};
use super::checks::{ANY_KEY, earlier_shape};
use crate::model::pipeline::Kind;
use crate::model::selection::Lists;
use crate::observe::checks::Checks;
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::copies::overwrite::{is_part_of_takeover, is_takeover};
use crate::plan::shape::settings::{set_reviewed, stored_shape};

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

impl Checks<'_> {
    /// Returns true if somebody applies a whole file. A restart, an edit and a recovery release nothing.
    fn releases_waiting(&self, changes: &Changes<'_>) -> bool {
        !self.wanted.spec.is_edit
            && !self.wanted.spec.is_unattended
            && !is_part_of_takeover(changes)
    }

    /// Returns true if this change can release a table or column that waits. It does not contact the source,
    /// because an unchanged file must not depend on it.
    pub(crate) async fn is_review_due(&self, changes: &Changes<'_>) -> Result<bool> {
        let mut stored = Vec::new();
        for DestinationChange { wanted, change, .. } in &changes.destinations {
            if let Some(before) = &change.before
                && wanted.kind != Kind::Sink
                && shape_of(before).needs_review()
            {
                stored.push(before);
            }
        }

        if stored.is_empty() || !self.releases_waiting(changes) {
            return Ok(false);
        }

        let described = versions(self.context.api, &self.pipeline.name).await?;
        let tables = KnownTables::new(SourceCatalog::default(), Vec::new(), Vec::new(), described);
        for config in stored {
            if DestinationView::new(&tables, config, shape_of(config))?.awaits_review() {
                return Ok(true);
            }
        }
        Ok(false)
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
        if self.releases_waiting(changes) {
            released.extend(tables.later_filtered(&earlier));
        } else {
            let still_waiting = tables.waiting(&shape_of(&change.after));
            released.retain(|table| !still_waiting.contains(table));
        }
        released
    }

    /// Puts the reviewed names into the planned settings of each destination whose rules change, or
    /// in which something is released. Also fills in its `released`.
    pub(super) fn review(&self, changes: &mut Changes<'_>, tables: &KnownTables) -> Result<()> {
        let is_recovery = is_takeover(changes);
        let releases_all = self.releases_waiting(changes);
        for DestinationChange { wanted, change, released, .. } in &mut changes.destinations {
            // `stored_shape` parses the rules in any settings, here the planned ones.
            let has_rules =
                !stored_shape(&change.after).is_empty() || !earlier_shape(change).is_empty();
            if wanted.kind == Kind::Sink || !has_rules {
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
            let review = view.review(earlier.transpose()?.as_ref(), releases_all);
            let is_changed = changes_rules(change);
            if !is_changed && review.released.is_empty() {
                continue;
            }

            *released = review.released;
            // Nothing can wait under these rules, so no names are stored.
            if !view.shape.needs_review() {
                set_reviewed(change, None);
                continue;
            }

            let key = &wanted.spec.key;
            if !is_recovery && is_changed && view.shape.spec().new_names().is_none() {
                self.context.api.operator().note(&format!(
                    "Add `new: hold` to {key}, so that later tables and columns wait until you have \
                     reviewed them."
                ));
            }
            // ServiceNow's journal table has the comments of all other tables.
            if is_changed
                && view.shape.spec().holds_new()
                && review.reviewed.contains_key(JournalField::TABLE)
            {
                self.context.api.operator().note(&format!(
                    "With `new: hold`, {key} gets only the journal entries whose field is a column of \
                     one of its tables."
                ));
            }
            set_reviewed(change, Some(review.reviewed));
        }
        Ok(())
    }
}
