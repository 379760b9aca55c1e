//! The doctor's findings about a sink's dead letters, receiver, rules and masks.

use std::time::Duration;

use highwater_api::warnings::{Acknowledgement, MISSED_CHANGES};
use highwater_cdc::rules::{ReplacingWebhook, Warning};
use highwater_connector::remedy::{Action, Advice, DISCARDS, RESTART};
use highwater_connector::{Finding, Severity, advice};
use tokio::time::timeout;

use super::acknowledged;
use crate::herder::Herder;
use crate::plan::Plan;
use crate::storage::Shortfall;

/// The time after which the doctor uses the previous count of dead letters.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn examine(herder: &Herder, name: &str) -> Vec<Finding> {
    let Ok(plan) = herder.registry.plan(name) else { return Vec::new() };
    drop(timeout(COUNT_TIMEOUT, Box::pin(herder.dead_letters.count(name))).await);
    let pending = herder.dead_letters.pending(name).filter(|count| *count > 0);
    let warnings = herder.sink_checks.sink_warnings(&plan).await;
    let partial = timeout(COUNT_TIMEOUT, Box::pin(of_partial_rows(herder, &plan))).await;
    let stored =
        timeout(COUNT_TIMEOUT, Box::pin(herder.shared.offsets.shortfall(name, None))).await;
    let mut shortfall = stored.ok().and_then(Result::ok).unwrap_or_default();
    let (_, tasks) = herder.runners.statuses(name).0.unzip();
    for task in tasks.iter().flat_map(|tasks| tasks.values()) {
        shortfall.add_facts(&task.facts);
    }

    // A move that this server has seen has a finding with its offsets.
    let mut meters = (0..).map_while(|task| herder.shared.meters.of(name, task));
    let has_own_finding = meters.any(|meter| !meter.moved.lock().is_empty());
    let all = acknowledged::of_all_pipelines(herder);
    let loss = if has_own_finding || is_loss_repaired(&all, name, &shortfall) {
        None
    } else {
        of_loss(&shortfall)
    };
    let findings =
        pending.map(of_dead_letters).into_iter().chain(of_receiver(&all, name, &shortfall));
    // A webhook keeps the code that it has in earlier releases.
    let is_kafka = plan.sink().is_some_and(|sink| sink.config.text("kafka.mode") == "events");
    let code = if is_kafka { MISSED_CHANGES } else { Shortfall::RECEIVER_DIFFERS };
    let findings = findings.chain(of_missed_changes(&all, name, code, &shortfall)).chain(loss);
    let findings = findings.chain(plan.sink().into_iter().flat_map(|sink| sink.warnings()));
    findings.chain(partial.ok().flatten()).chain(warnings.into_iter().map(of_rule)).collect()
}

/// Reports a webhook whose updates omit values. A database that does not answer yields no finding,
/// because the source's own check reports it.
async fn of_partial_rows(herder: &Herder, plan: &Plan) -> Option<Finding> {
    let sink = plan.sink()?;
    let webhook = ReplacingWebhook::of(|key| sink.config.text(key))?;
    let what = herder.sink_checks.partial_rows(sink, &webhook, None).await.ok()??;
    Some(Finding::new(
        Severity::Warning,
        "WEBHOOK_COPY_DIFFERS",
        format!("the webhook {what}"),
        "a document loses the values that an update omits",
        format!(
            "run the SQL in the warning, or change the method; then request a snapshot of those \
             tables, {DISCARDS}"
        ),
    ))
}

/// Returns the remedy of a warning that only a person can end, after `first_step`.
fn ending_advice(first_step: &str) -> Advice {
    advice!(
        "{first_step}, then end this warning with the command that its pipeline's status prints; \
         or, for a sink outside a pipeline, with: {RESTART}"
    )
}

fn of_loss(Shortfall { facts, lost, .. }: &Shortfall) -> Option<Finding> {
    let topics: Vec<_> = lost.iter().map(|(topic, count)| format!("{count} of {topic}")).collect();
    (facts.is_empty() && !lost.is_empty()).then(|| {
        Finding::new(
            Severity::Warning,
            "SINK_MOVED",
            format!("the sink has skipped deleted offsets: {}", topics.join(", ")),
            "retention or a deletion removed the records before they were delivered",
            ending_advice("repair the destination"),
        )
    })
}

fn is_loss_repaired(all: &[Acknowledgement], name: &str, shortfall: &Shortfall) -> bool {
    let count = shortfall.lost.values().copied().fold(0, i64::saturating_add);
    Acknowledgement::cover(all, name, "SINK_MOVED", &[format!("retention@{count}")])
}

fn of_missed_changes(
    all: &[Acknowledgement],
    name: &str,
    code: &'static str,
    shortfall: &Shortfall,
) -> Option<Finding> {
    let finding = Finding::new(
        Severity::Warning,
        code,
        shortfall.facts.get("missed_changes")?.clone(),
        "a destination of events gets no snapshot in place of missed changes",
        ending_advice("compare the receiver with the source"),
    );

    let is_accepted = shortfall
        .clauses("missed_changes")
        .iter()
        .all(|it| Acknowledgement::cover(all, name, &it.code, &it.subjects));
    Some(if is_accepted { acknowledged::as_note(finding) } else { finding })
}

fn of_receiver(all: &[Acknowledgement], name: &str, shortfall: &Shortfall) -> Option<Finding> {
    let mut open = shortfall.clauses("receiver_differs");
    open.retain(|it| !Acknowledgement::cover(all, name, &it.code, &it.subjects));
    if open.is_empty() {
        return None;
    }

    let texts: Vec<_> = open.into_iter().map(|it| it.text).collect();
    Some(Finding::new(
        Severity::Warning,
        "WEBHOOK_COPY_DIFFERS",
        texts.join("; "),
        "a receiver that keeps a copy of the table may differ from the source",
        ending_advice("repair the copy"),
    ))
}

fn of_dead_letters(count: u64) -> Finding {
    let subject = if count == 1 { "dead letter is" } else { "dead letters are" };
    Finding::new(
        Severity::Warning,
        "DEAD_LETTERS_PENDING",
        format!("{count} {subject} neither replayed nor dismissed"),
        "the target lacks these records, and the dead-letter topic keeps them only for its retention time",
        Advice::from(Action::DeadLetters),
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
