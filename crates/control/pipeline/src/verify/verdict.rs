//! Decides whether a comparison has succeeded. No I/O.

use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{Comparison, INCOMPLETE};
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Cause, Listed, TableReport};

use super::advice::{advice, general_advice};

pub(crate) const DIFFERENT: &str = "VERIFY_DIFFERENT";

pub(super) const CUT_OVER: &str = "the target has been cut over, so the rows that applications wrote to it differ from \
     the source. Correct any other difference in the target; a snapshot would delete those rows";

/// Returns an error unless the source and target have the same rows. If `is_strict` is true,
/// other differences, such as a missing index, are errors too.
///
/// `tables` are the source's tables. `pipeline` is the pipeline that replicates them, if it is
/// known.
pub(crate) fn outcome(
    comparison: &Comparison,
    pipeline: Option<&Pipeline>,
    tables: &[Listed],
    is_strict: bool,
) -> Result<(), CommandError> {
    let different: Vec<_> =
        comparison.reports.iter().filter(|report| report.is_different()).collect();
    if !different.is_empty() {
        let what = format!("{} of {} tables differ", different.len(), comparison.reports.len());
        let advice = match pipeline {
            _ if comparison.is_cut_over => CUT_OVER.into(),
            Some(pipeline) => {
                advice(pipeline, tables, &comparison.stops, &different).text.map(|text| safe(text))
            }
            None => general_advice(&different).into(),
        };
        return Err(CommandError::unchanged(Exit::Failed, DIFFERENT, what).remedy(advice));
    }

    require_complete(&comparison.reports)?;
    if is_strict && !comparison.unchecked.is_empty() {
        let what = "the compared values are equal, but --strict rejects unchecked ones";
        return Err(CommandError::unchanged(Exit::Failed, INCOMPLETE, what)
            .remedy("pass the unchecked columns to --ignore-columns, or omit --strict"));
    }

    // Scripts rely on a replica passing without the source's views, defaults or grants.
    let notes = comparison.notes.len();
    if is_strict && notes > 0 {
        let what = format!("the rows are equal, but --strict rejects {notes} notes");
        return Err(CommandError::unchanged(Exit::Failed, "VERIFY_NOTES", what).remedy(
                "create what the target lacks; highwater cutover sets the sequences and copies the large objects",
            ));
    }
    Ok(())
}

/// Fails if no table was compared, or if any table was not confirmed to be equal in the source and
/// target databases.
fn require_complete(reports: &[TableReport]) -> Result<(), CommandError> {
    if reports.is_empty() {
        let what = "the source has no tables to compare";
        return Err(CommandError::unchanged(Exit::NotFound, INCOMPLETE, what)
            .remedy("check the source URL and the user's privileges"));
    }

    let unconfirmed = reports.iter().filter(|report| !report.is_equal()).count();
    if unconfirmed == 0 {
        return Ok(());
    }

    let mut errors = reports.iter().flat_map(|report| &report.error);
    let exit =
        if errors.any(|error| error.cause == Cause::Denied) { Exit::Denied } else { Exit::Failed };
    let what =
        format!("{unconfirmed} of {} tables could not be compared completely", reports.len());
    Err(CommandError::unchanged(exit, INCOMPLETE, what).remedy(
        "fix the errors above, or add a longer --recheck for unsettled rows; then run this command again",
    ))
}
