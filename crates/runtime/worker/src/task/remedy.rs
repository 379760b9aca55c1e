//! Adds restart instructions to the advice in an error that leaves a task FAILED.

use highwater_connector::remedy::{
    Action, Advice, NEXT_STEP, RESTART, TASK_RETRIES, with_recovery,
};
use highwater_connector::{ConnectorError, ErrorKind, LostPosition, Retry, advice};

use crate::plan::TaskPlan;

/// Returns true if the action starts the task, leads to the command that does, or replaces a restart.
fn replaces_restart(action: &Action) -> bool {
    match action {
        Action::Move(edit) => edit.resumes || edit.is_dry_run,
        Action::Resume
        | Action::Stop
        | Action::Show
        | Action::Update
        | Action::Patch(_)
        | Action::Unset(_)
        | Action::Skip { .. }
        | Action::Delete { .. } => true,
        _ => false,
    }
}

/// Rewrites the advice in the error of a FAILED task. A failed task does not retry by itself, so
/// the advice must tell the user to restart the task and must not promise a retry.
pub(super) fn for_failed_task(mut error: ConnectorError) -> ConnectorError {
    if error.retry == Retry::Backoff {
        let clauses = error.remedy.clauses().filter(|clause| !clause.has(TASK_RETRIES));
        let mut advice = Advice::join(clauses, NEXT_STEP);
        if advice.is_empty() {
            advice += "fix the reported error";
        }
        error.remedy = advice!("retries stopped because errors.retry.timeout expired: {advice}");
    }

    let advised: Vec<_> = error.remedy.actions().cloned().collect();
    match error.remedy.with_restart_command() {
        _ if advised.contains(&Action::Restart) => {}
        Some(completed) => error.remedy = completed,
        None if advised.iter().any(replaces_restart) => {}
        None => error.remedy = error.remedy.followed_by(RESTART),
    }
    error
}

/// Puts `highwater pipeline recover` before the advice for a lost position.
pub(super) fn offer_recovery(plan: &TaskPlan, mut error: ConnectorError) -> ConnectorError {
    let is_lost = match plan.source().map(|source| source.connector.url_form()) {
        Some(form) => form.and_then(|form| LostPosition::of(form.kind(), error.code)).is_some(),
        None => error.code.ends_with("_POSITION_LOST"),
    };
    // At a first start, the same code can report a missing prerequisite.
    if is_lost && error.kind != ErrorKind::Configuration {
        error.remedy = with_recovery(&error.remedy);
    }
    error
}

#[cfg(test)]
mod tests {
    use highwater_connector::by_itself;
    use highwater_connector::remedy::RESTART_TASK;

    use super::*;

    fn completed(retry: Retry, remedy: Advice) -> Advice {
        let error = ConnectorError::stop("X_1", ErrorKind::Source, "it failed", remedy);
        for_failed_task(ConnectorError { retry, ..error }).of("a").remedy
    }

    #[test]
    fn a_remedy_gets_the_restart_unless_it_starts_the_task() {
        for (remedy, expected) in [
            ("GRANT x".into(), "GRANT x; then highwater connector restart a"),
            (
                advice!("{RESTART_TASK}: it resumes"),
                "restart the task (highwater connector restart a): it resumes",
            ),
            (Action::set("k", "v").into(), "highwater connector patch a k=v"),
        ] {
            assert_eq!(completed(Retry::Never, remedy), expected);
        }
    }

    #[test]
    fn expired_retries_are_no_longer_promised() {
        for (remedy, advice) in [
            (by_itself(), "fix the reported error"),
            (advice!("check the port; {TASK_RETRIES}"), "check the port"),
        ] {
            let expected = format!(
                "retries stopped because errors.retry.timeout expired: {advice}; then highwater \
                 connector restart a"
            );
            assert_eq!(completed(Retry::Backoff, remedy), expected);
        }
    }
}
