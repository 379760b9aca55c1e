//! Makes the changes that a plan refuses and an operator accepts with `--in-place`, such as the new
//! address of a database that has moved.
//!
//! The refusal carries the change, as `details.in_place`. It is patched into the stored connector,
//! which keeps its position. The next plan then finds no difference in those settings.

use highwater_api::lifecycle::{FileRequest, PipelinePlan, PlanState};
use highwater_pipeline_traits::InPlaceChange;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::{configs, url_flag};
use highwater_pipeline_traits::text::{safe, shell_word};
use http::Method;
use serde_json::json;

use super::file::apply_reserved;
use crate::file::PipelineSpec;
use crate::model::{Context, listed};
use crate::plan::effects::VALUE_FILTERS;

type Result<T> = std::result::Result<T, CommandError>;

/// Applies a file. If the request allows it, each refused change is stored, and the file is
/// retried. A change is stored before the file is checked, because the checks connect to the stored
/// addresses.
pub(super) async fn apply(
    context: Context<'_>,
    request: &FileRequest,
    spec: &PipelineSpec,
) -> Result<PipelinePlan> {
    let mut stored: Vec<InPlaceChange> = Vec::new();
    loop {
        let error = match Box::pin(apply_reserved(context, request, spec)).await {
            Ok(mut plan) => {
                if plan.state == PlanState::Unchanged && !stored.is_empty() {
                    plan.state = PlanState::Applied;
                }
                return Ok(plan);
            }
            Err(error) => error,
        };

        // A refusal offers at most one change. Each is stored only once, so the loop ends.
        match error.details.in_place.clone() {
            Some(change) if is_accepted(request, &change) && !stored.contains(&change) => {
                let result = Box::pin(store(context, &change)).await;
                result.map_err(|error| with_changes_kept(error, &stored))?;
                stored.push(change);
            }
            _ if stored.is_empty() => return Err(with_file_remedy(context, request, error)),
            _ => return Err(with_changes_kept(error, &stored)),
        }
    }
}

/// Corrects an error's claim that nothing was changed, if changes were `stored` before it.
fn with_changes_kept(error: CommandError, stored: &[InPlaceChange]) -> CommandError {
    if stored.is_empty() || !error.details.is_unchanged {
        return error;
    }
    error.kept("the stored pipeline, apart from the changes in place")
}

fn is_accepted(request: &FileRequest, change: &InPlaceChange) -> bool {
    request.in_place && (request.yes || !may_reveal(change))
}

/// Returns true if the change touches a setting that can hide values, and so also needs `--yes`.
/// Once it is stored, no plan would ask for that consent.
fn may_reveal(change: &InPlaceChange) -> bool {
    change.settings.keys().any(|key| VALUE_FILTERS.iter().any(|start| key.starts_with(start)))
}

async fn store(context: Context<'_>, change: &InPlaceChange) -> Result<()> {
    let InPlaceChange { prerequisite, connector, settings, login, .. } = change;
    let mut patch = settings.clone();
    patch.extend(login.clone());
    let waits = false;
    configs::reconfigure(context.api, Method::PATCH, connector, &json!(patch), waits).await?;

    let keys = Vec::from_iter(settings.keys());
    let mut note = format!("Changed {} of {connector} in place.", listed(&keys));
    note.extend(prerequisite.iter().map(|it| format!(" That has an effect only with: {it}")));
    context.api.operator().note(&safe(note));
    Ok(())
}

/// Advises `--in-place` if that would end the refusal.
pub(super) fn with_file_remedy(
    context: Context<'_>,
    request: &FileRequest,
    error: CommandError,
) -> CommandError {
    let Some(change) = &error.details.in_place else { return error };
    let path = if request.path.is_empty() { "FILE".to_owned() } else { shell_word(&request.path) };
    let flags = if may_reveal(change) { "--in-place --yes" } else { "--in-place" };
    let command = format!("highwater pipeline apply {path} {flags}{}", url_flag(context.api));
    let remedy = change.remedy(&command);
    error.remedy(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_after_a_stored_change_does_not_claim_that_nothing_was_changed() {
        let first = with_changes_kept(CommandError::usage("rejected"), &[]);
        assert!(first.details.is_unchanged);

        let later = with_changes_kept(CommandError::usage("rejected"), &[InPlaceChange::default()]);
        assert!(!later.details.is_unchanged);
        assert_eq!(later.kept, "the stored pipeline, apart from the changes in place");
    }

    #[test]
    fn a_change_that_can_reveal_values_also_needs_consent() {
        for (key, in_place, yes, expected) in [
            ("slot.name", true, false, true),
            ("slot.name", false, true, false),
            ("field.exclude.list", true, false, false),
            ("field.exclude.list", true, true, true),
        ] {
            let settings = [(key.to_owned(), None)].into();
            let change = InPlaceChange { settings, ..InPlaceChange::default() };
            let request = FileRequest { in_place, yes, ..Default::default() };
            assert_eq!(is_accepted(&request, &change), expected, "{key}");
        }
    }
}
