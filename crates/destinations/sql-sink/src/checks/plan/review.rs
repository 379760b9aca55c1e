//! Shows the constants in the definitions that a copy with a mask or a `where` is to get.

use highwater_connector::text::show_row_data;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::{plain, printable};
use serde_json::Value;

use super::schema::{SchemaCopySteps, is_copied, shape_of};
use crate::checks::stored::config::LEVEL;
use crate::definitions::ReviewRequest;
use crate::shared::settings::{CopyLevel, REVIEW_CONSENT, REVIEW_RESULT};

/// Reviews the definitions for a change from the `stored` configuration to `sink`, and returns the
/// next value of [`REVIEW_RESULT`]. After a failure, it returns `None`, and nothing is released.
pub(crate) async fn run(
    operator: &dyn Operator,
    schema: &SchemaCopySteps,
    stored: &Value,
    sink: &Value,
) -> Option<String> {
    let consent = sink[REVIEW_CONSENT].as_str().unwrap_or_default();
    let request = ReviewRequest {
        guarded_level: guarded_level(stored),
        checks_again: stored[REVIEW_RESULT].is_null()
            || plain(&stored[LEVEL]) != plain(&sink[LEVEL])
            || shape_of(stored) != shape_of(sink),
        consent: consent.split(',').map(str::trim).collect(),
    };

    // The steps that create the schema report a source whose catalog cannot be read.
    let copier = Box::pin(schema.copier(operator)).await.ok()?;
    let review = match Box::pin(copier.review(&request)).await {
        Ok(review) => review,
        Err(error) => {
            let what = printable(show_row_data(&error.what).as_bytes());
            operator.warn(&format!("definitions with new constants are not copied: {what}"));
            return None;
        }
    };

    if !review.released.is_empty() {
        operator.note(
            "The copy gets these constants in definitions that use a masked or filtered table. \
             Check that none is a secret:",
        );
    }
    for line in &review.released {
        operator.note(&format!("  {}", printable(line.as_bytes())));
    }
    for sentence in &review.waiting {
        operator.warn(&printable(sentence.as_bytes()));
    }
    Some(Vec::from_iter(review.result).join(","))
}

/// Returns the level up to which a stored sink holds back unreviewed definitions.
fn guarded_level(stored: &Value) -> CopyLevel {
    let shape = shape_of(stored);
    if !is_copied(stored) || !shape.has_masks() && !shape.has_filters() {
        CopyLevel::None
    } else if plain(&stored[LEVEL]).trim().eq_ignore_ascii_case("full") {
        CopyLevel::Full
    } else {
        CopyLevel::Tables
    }
}
