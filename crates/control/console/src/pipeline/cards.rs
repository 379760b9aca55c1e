//! Turns a pipeline's concerns into cards, and the typed steps of their remedies into buttons. No I/O.
//!
//! A concern is one problem in the pipeline's status, and belongs to a part: a connector or a stream. The
//! pipeline's page shows a card for each warning of a concern, or one for a concern without warnings.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use highwater_api::lifecycle::{Phase, PipelineStatus};
use highwater_api::overview::{Concern, ConcernKind};
use highwater_api::remedy::{RemedyStep, RemedyStepKind};
use highwater_api::warnings::{WarningDetails, is_repairable};
use highwater_cdc::source::warning_code::{COPY_INCOMPLETE, ROWS_KEPT, TABLE_STOPPED};
use serde::Serialize;

use crate::repair::is_placeholder;

/// The codes of the warnings that a copy's repair page ends.
const REPAIRED_IN_COPY: [&str; 3] = [COPY_INCOMPLETE, ROWS_KEPT, TABLE_STOPPED];

/// One concern, or one of its warnings.
#[derive(Serialize)]
pub(super) struct Card<'a> {
    concern: &'a Concern,
    warning: Option<&'a WarningDetails>,
    pub(super) buttons: Vec<Button>,
}

#[derive(Serialize)]
pub(super) struct Button {
    /// The name by which a request refers to the action. A request never carries the action itself.
    pub(super) id: String,
    #[serde(flatten)]
    pub(super) action: CardAction,
}

/// Something that Highwater can do about a card. `part` is a connector or stream of the pipeline.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum CardAction {
    Restart {
        part: String,
    },
    Resume {
        part: String,
    },
    /// Reads tables of the source again.
    Snapshot {
        tables: Vec<String>,
    },
    /// States that a warning is intended.
    Acknowledge(WarningKey),
    Withdraw(WarningKey),
    /// States that the operator has repaired a destination that Highwater cannot read.
    Repaired(WarningKey),
    /// Opens the dead letters.
    DeadLetters {
        part: String,
    },
    /// Opens the page that compares and repairs the copies.
    Repair,
    /// Plans the rest of an interrupted change.
    Finish,
}

/// Identifies a warning.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize)]
pub(super) struct WarningKey {
    pub(super) part: String,
    pub(super) code: String,
    pub(super) subjects: Vec<String>,
}

/// Returns the cards in the order of the concerns. Each warning has its own.
pub(super) fn of_status(status: &PipelineStatus) -> Vec<Card<'_>> {
    let mut cards = Vec::new();
    for concern in &status.concerns {
        if concern.warnings.is_empty() && !only_summarizes_warnings(status, concern) {
            let buttons = buttons(concern_actions(status, concern));
            cards.push(Card { concern, warning: None, buttons });
        }
        for warning in &concern.warnings {
            let buttons = buttons(warning_actions(status, concern, warning));
            cards.push(Card { concern, warning: Some(warning), buttons });
        }
    }
    cards
}

/// Returns true for a concern such as stale tables, which only counts what its part's warnings name.
fn only_summarizes_warnings(status: &PipelineStatus, concern: &Concern) -> bool {
    let mut of_part = status.concerns.iter().filter(|other| other.part == concern.part);
    concern.kind == ConcernKind::Data
        && concern.what.is_none()
        && concern.remedy.is_none()
        && of_part.any(|other| other.needs_attention && !other.warnings.is_empty())
}

/// Returns a button for each distinct action. Its id is the action's hash, so a later request finds the
/// button only if the same action is still offered.
fn buttons(actions: Vec<CardAction>) -> Vec<Button> {
    let mut buttons: Vec<Button> = Vec::new();
    for action in actions {
        let id =
            format!("{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(&action));
        if buttons.iter().all(|earlier| earlier.id != id) {
            buttons.push(Button { id, action });
        }
    }
    buttons
}

fn concern_actions(status: &PipelineStatus, concern: &Concern) -> Vec<CardAction> {
    let mut actions = step_actions(status, &concern.steps);

    // Only a file knows the parts that its change has yet to create.
    let is_unfinished = matches!(status.phase, Phase::Creating | Phase::Changing);
    if concern.kind == ConcernKind::Change && is_unfinished && status.file.is_none() {
        actions.push(CardAction::Finish);
    }
    actions
}

fn warning_actions(
    status: &PipelineStatus,
    concern: &Concern,
    warning: &WarningDetails,
) -> Vec<CardAction> {
    let mut actions = step_actions(status, &warning.steps);
    let (Some(part), Some(code)) = (&concern.part, &warning.code) else { return actions };

    let is_copy = status.destinations.iter().any(|it| it.part == *part && it.kind == "copy");
    if is_copy && REPAIRED_IN_COPY.contains(&code.as_str()) {
        actions.push(CardAction::Repair);
    }

    let key =
        WarningKey { part: part.clone(), code: code.clone(), subjects: warning.subjects.clone() };
    // The server gives a warning a command only if it can be acknowledged or declared repaired.
    match &warning.command {
        Some(_) if is_repairable(code) => actions.push(CardAction::Repaired(key)),
        Some(_) => actions.push(CardAction::Acknowledge(key)),
        None if warning.acknowledged => actions.push(CardAction::Withdraw(key)),
        None => {}
    }
    actions
}

fn step_actions(status: &PipelineStatus, steps: &[RemedyStep]) -> Vec<CardAction> {
    steps.iter().filter_map(|step| step_action(status, step)).collect()
}

fn step_action(status: &PipelineStatus, step: &RemedyStep) -> Option<CardAction> {
    // A table's name can imitate a command, which must not reach another pipeline.
    let part = step.part.clone()?;
    if !status.source.iter().chain(&status.destinations).any(|own| own.part == part) {
        return None;
    }

    let names_tables = !step.tables.is_empty() && !step.tables.iter().any(|it| is_placeholder(it));
    match step.kind {
        RemedyStepKind::Restart => Some(CardAction::Restart { part }),
        RemedyStepKind::Resume => Some(CardAction::Resume { part }),
        RemedyStepKind::DeadLetters => Some(CardAction::DeadLetters { part }),
        RemedyStepKind::Snapshot if part == status.name && names_tables => {
            Some(CardAction::Snapshot { tables: step.tables.clone() })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use highwater_api::lifecycle::PartStatus;
    use serde_json::{Value, json};

    use super::*;

    /// Returns the buttons of each card, for warnings of the copy `shop-db`.
    fn buttons_of(warnings: &Value) -> Vec<Vec<Button>> {
        let concern = Concern {
            part: Some("shop-db".to_owned()),
            warnings: serde_json::from_value(warnings.clone()).unwrap(),
            ..Default::default()
        };
        let status = PipelineStatus {
            name: "shop".to_owned(),
            source: Some(PartStatus { part: "shop".to_owned(), ..Default::default() }),
            destinations: vec![PartStatus {
                part: "shop-db".into(),
                kind: "copy".into(),
                ..Default::default()
            }],
            concerns: vec![concern],
            ..Default::default()
        };
        of_status(&status).into_iter().map(|card| card.buttons).collect()
    }

    fn kinds_of(warning: &Value) -> Value {
        buttons_of(&json!([warning]))[0].iter().map(|it| json!(it)["kind"].take()).collect()
    }

    #[test]
    fn only_a_step_on_the_pipelines_own_part_gets_a_button() {
        for (kind, part, table, expected) in [
            ("restart", "shop-db", "", json!(["restart"])),
            ("restart", "payroll", "", json!([])),
            ("snapshot", "shop", "public.t", json!(["snapshot"])),
            ("snapshot", "shop", "TABLE", json!([])),
            ("snapshot", "shop-db", "public.t", json!([])),
            ("text", "shop", "", json!([])),
        ] {
            let text = "highwater connector resume shop";
            let step = json!({ "kind": kind, "text": text, "part": part, "tables": [table] });
            let warning = json!({ "text": text, "steps": [step, step] });
            assert_eq!(kinds_of(&warning), expected, "{step}");
        }
    }

    #[test]
    fn a_warning_can_be_ended_only_in_the_way_that_the_server_allows() {
        for (warning, expected) in [
            (json!({ "code": "NOT_CAPTURED", "command": "any" }), json!(["acknowledge"])),
            (json!({ "code": "NOT_CAPTURED", "acknowledged": true }), json!(["withdraw"])),
            (json!({ "code": "POSSIBLE_LEAK", "command": "any" }), json!(["repaired"])),
            (json!({ "code": TABLE_STOPPED }), json!(["repair"])),
            (json!({ "code": "TABLE_STALE" }), json!([])),
        ] {
            assert_eq!(kinds_of(&warning), expected, "{warning}");
        }
    }

    #[test]
    fn the_button_of_one_occurrence_does_not_end_the_next() {
        let cards = buttons_of(&json!([
            { "code": "POSSIBLE_LEAK", "command": "any", "subjects": ["t@1"] },
            { "code": "POSSIBLE_LEAK", "command": "any", "subjects": ["t@2"] },
        ]));
        assert_ne!(cards[0][0].id, cards[1][0].id);
    }
}
