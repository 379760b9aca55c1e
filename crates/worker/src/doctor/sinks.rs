//! The doctor's findings about a sink's dead letters, receiver, rules and masks.

use std::time::Duration;

use highwater_cdc::rules::Warning;
use highwater_connector::remedy::{Action, RESTART};
use highwater_connector::{Finding, Severity};

use crate::herder::Herder;

/// The time after which the doctor uses the previous count of dead letters.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn examine(herder: &Herder, name: &str) -> Vec<Finding> {
    let Ok(plan) = herder.plan(name) else { return Vec::new() };
    drop(tokio::time::timeout(COUNT_TIMEOUT, Box::pin(herder.count_dead_letters(name))).await);
    let pending = herder.pending_dead_letters(name).filter(|count| *count > 0);
    let warnings = herder.sink_warnings(&plan).await;
    let findings = pending.map(of_dead_letters).into_iter().chain(of_receiver(herder, name));
    let findings = findings.chain(of_missed_changes(herder, name));
    findings.chain(warnings.into_iter().map(of_rule)).collect()
}

fn task_fact(herder: &Herder, connector: &str, name: &str) -> Option<String> {
    let (_, tasks) = herder.runners.statuses(connector).0?;
    let mut facts = tasks.into_values().flat_map(|task| task.facts);
    facts.find(|(fact, _)| *fact == name).map(|(_, value)| value)
}

fn of_missed_changes(herder: &Herder, name: &str) -> Option<Finding> {
    Some(Finding::new(
        Severity::Warning,
        "WEBHOOK_COPY_DIFFERS",
        task_fact(herder, name, "missed_changes")?,
        "a webhook for events gets no snapshot in place of missed changes",
        format!("compare the receiver with the source, then clear this warning with: {RESTART}"),
    ))
}

fn of_receiver(herder: &Herder, name: &str) -> Option<Finding> {
    Some(Finding::new(
        Severity::Warning,
        "WEBHOOK_COPY_DIFFERS",
        task_fact(herder, name, "receiver_differs")?,
        "a receiver that keeps a copy of the table may differ from the source",
        format!("repair the copy, then clear this warning with: {RESTART}"),
    ))
}

fn of_dead_letters(count: u64) -> Finding {
    let subject = if count == 1 { "dead letter is" } else { "dead letters are" };
    Finding::new(
        Severity::Warning,
        "DEAD_LETTERS_PENDING",
        format!("{count} {subject} neither replayed nor dismissed"),
        "the target lacks these records, and the dead-letter topic keeps them only for its retention time",
        Action::DeadLetters.to_string(),
    )
}

fn of_rule(Warning { code, what, sql }: Warning) -> Finding {
    let finding = Finding::new(
        Severity::Warning,
        code,
        what,
        "the receiver may get other records or values than the rules and masks intend",
        "correct the rule or the mask, or run the SQL in the warning",
    );
    Finding { sql: sql.map(Into::into), ..finding }
}
