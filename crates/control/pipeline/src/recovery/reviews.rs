//! Gives the destinations of a takeover the reviewed names that the copies have recorded (rule
//! R16).
//!
//! A takeover is the setup of a pipeline by `--recover`. A table or column waits if nobody has
//! reviewed it, and is not sent. A new destination counts everything present as reviewed, which
//! would release what was waiting. The earlier pipeline has stored its reviewed names in its
//! copies, so the takeover is checked twice:
//!
//! - The first check reads those records, and `find` picks each destination's names from them.
//! - `restore` puts the names into unchecked changes, for the second check.
//! - That check lists the names that a copy lacks. `excuse_waiting` removes those that still wait.

use std::collections::BTreeMap;

use highwater_cdc::rules::ReviewedNames;
use highwater_pipeline_traits::text::safe;

use super::rules::Rules;
use crate::model::{Context, listed};
use crate::observe::checks::CheckResults;
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::copies::overwrite::is_takeover;
use crate::plan::shape::settings::{set_reviewed, stored_shape};

/// The names of one destination.
struct RecordedReview {
    /// The names that were reviewed in the earlier pipeline.
    recorded: ReviewedNames,
    /// The names that it would get if nothing waited.
    present: ReviewedNames,
}

/// The destinations that have a record, by their index among the changes.
#[derive(Default)]
pub(crate) struct RecordedReviews(BTreeMap<usize, RecordedReview>);

impl RecordedReviews {
    /// Finds the records of a checked takeover. Warns of each destination with a hold that has none.
    pub(crate) fn find(
        context: Context<'_>,
        pipeline: &str,
        changes: &Changes<'_>,
        checked: &CheckResults,
    ) -> Self {
        let mut reviews = Self::default();
        if !is_takeover(changes) {
            return reviews;
        }

        let records: Vec<_> =
            checked.copies.iter().flat_map(|copy| copy.earlier_rules.clone()).collect();
        for (at, DestinationChange { wanted, change, .. }) in
            changes.destinations.iter().enumerate()
        {
            let spec = stored_shape(&change.after);
            // Only a new destination has lost its names, and only rules that need a review have
            // any.
            let (None, Some(present)) = (&change.before, spec.reviewed()) else { continue };

            let part = (&*wanted.part.name, &change.after);
            if let Some(recorded) = Rules::recorded_review(&records, pipeline, part) {
                reviews.0.insert(at, RecordedReview { recorded, present: present.clone() });
            } else if spec.holds_new() {
                context.api.operator().warn(&safe(format!(
                    "{} gets these tables with all their present columns, even if some have waited for \
                     a review: {}",
                    wanted.spec.key,
                    listed(&Vec::from_iter(present.keys().cloned()))
                )));
            }
        }
        reviews
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Puts the recorded names into `changes` that are not yet checked.
    pub(crate) fn restore(&self, changes: &mut Changes<'_>) {
        for (at, destination) in changes.destinations.iter_mut().enumerate() {
            if let Some(review) = self.0.get(&at) {
                set_reviewed(&mut destination.change, Some(review.recorded.clone()));
            }
        }
    }

    /// Removes what still waits from the names that each copy lacks. It is not sent, so it needs no consent.
    pub(crate) fn excuse_waiting(&self, changes: &Changes<'_>, checked: &mut CheckResults) {
        for (at, DestinationChange { wanted, change, .. }) in
            changes.destinations.iter().enumerate()
        {
            let spec = stored_shape(&change.after);
            let Some((review, sent)) = self.0.get(&at).zip(spec.reviewed()) else { continue };

            let waiting = waiting_names(&review.present, sent, spec.holds_new());
            for copy in checked.copies.iter_mut().filter(|it| it.draft.sink == wanted.part.name) {
                copy.draft.missing_from_copy.retain(|name| !waiting.contains(name));
            }
        }
    }
}

/// Returns the `present` tables and columns that wait. The texts must be spelled like those of
/// `missing_from_copy`, with which they are compared.
fn waiting_names(present: &ReviewedNames, sent: &ReviewedNames, holds_new: bool) -> Vec<String> {
    let mut waiting = Vec::new();
    for (table, columns) in present {
        let held: Vec<_> = match sent.get(table) {
            None => {
                waiting.push(format!("table {table}"));
                columns.iter().collect()
            }
            Some(known) if holds_new => columns.difference(known).collect(),
            // Without a hold, a later column is sent.
            Some(_) => continue,
        };
        waiting.extend(held.iter().map(|column| format!("column {table}.{column}")));
    }
    waiting
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_column_is_excused_only_if_it_waits() {
        let present: ReviewedNames =
            serde_json::from_str(r#"{"s.t": ["a", "b"], "s.u": []}"#).unwrap();
        let sent: ReviewedNames = serde_json::from_str(r#"{"s.t": ["a"]}"#).unwrap();

        assert_eq!(waiting_names(&present, &sent, true), ["column s.t.b", "table s.u"]);
        assert_eq!(waiting_names(&present, &sent, false), ["table s.u"]);
    }
}
