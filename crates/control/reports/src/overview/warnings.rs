//! Gives a connector's warnings their codes and subjects, and finds the acknowledged ones. No I/O.
//!
//! A status has each warning as a text. A task's facts repeat the text with a code and subjects, which are the tables
//! or settings that it is about. The two are matched by the text.

use highwater_api::overview::{ConnectorOverview, PipelineOverview};
use highwater_api::warnings::{
    Acknowledgement, MISSED_CHANGES, WarningDetails, is_acceptable, is_repairable,
};
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::{Advice, STEPS_FACT};
use highwater_pipeline_traits::text::shell_word;

use super::assessment;
use crate::detailed_status::DetailedStatus;

/// Describes each of an entry's warnings, whose texts must still be those of `status`. Omits those
/// whose destination was repaired.
pub(super) fn details(
    entry: &ConnectorOverview,
    status: &DetailedStatus,
    all: &[Acknowledgement],
) -> Vec<WarningDetails> {
    let coded = status.task_facts(CodedWarning::FACT).flat_map(CodedWarning::parse);
    let coded: Vec<_> = coded.chain(retention_warning(status)).collect();

    let mut details = Vec::new();
    for text in &entry.warnings {
        // Several coded warnings can share a text, such as a remedy. `false` sorts first, so the
        // text counts as acknowledged only if all of them are.
        let matching = coded.iter().filter(|it| it.text == *text);
        let own = matching.min_by_key(|it| is_covered(all, &entry.name, it));
        let acknowledged = own.is_some_and(|it| is_covered(all, &entry.name, it));
        let code = own.map_or(warning_code::OTHER, |it| &it.code);
        // For a repairable code, the acknowledgement states that the destination was repaired.
        if acknowledged && is_repairable(code) {
            continue;
        }

        let mut subjects = own.map(|it| it.subjects.clone()).unwrap_or_default();
        // The connector is the default subject, unless that would offer to acknowledge it whole.
        if subjects.is_empty() && !can_end_by_command(code) {
            subjects.push(entry.name.clone());
        }
        details.push(WarningDetails {
            text: text.clone(),
            advised: Advice::in_facts(text, status.task_facts(STEPS_FACT)).advised(),
            code: Some(code.to_owned()),
            subjects,
            acknowledged,
            ..Default::default()
        });
    }
    details
}

fn is_covered(all: &[Acknowledgement], part: &str, warning: &CodedWarning) -> bool {
    Acknowledgement::cover(all, part, &warning.code, &warning.subjects)
}

/// Returns the warning about records that retention has deleted before the sink read them. A
/// receiver of events can acknowledge it. Any other destination must be repaired.
fn retention_warning(status: &DetailedStatus) -> Option<CodedWarning> {
    let is_of_events = status.task_fact("missed_changes").is_some();
    let code = if is_of_events { MISSED_CHANGES } else { "SINK_MOVED" };
    let subject = format!("retention@{}", status.connector.fact("records_lost")?);
    Some(CodedWarning::new(code, [subject], assessment::loss(status)?))
}

/// Adds the command that acknowledges it to each open warning that can be accepted.
pub(super) fn add_commands(pipeline: &mut PipelineOverview) {
    let PipelineOverview { name: Some(name), sources, concerns, .. } = pipeline else { return };

    for concern in concerns {
        let Some(part) = &concern.part else { continue };
        let part_arguments = if sources.iter().any(|source| source.name == *part) {
            shell_word(part)
        } else {
            format!("{} --destination {}", shell_word(name), shell_word(part))
        };
        for warning in &mut concern.warnings {
            warning.command = acknowledge_command(&part_arguments, warning);
        }
    }
}

fn can_end_by_command(code: &str) -> bool {
    is_acceptable(code) || is_repairable(code)
}

fn acknowledge_command(part_arguments: &str, warning: &WarningDetails) -> Option<String> {
    let code = warning.code.as_ref()?;
    if warning.acknowledged || warning.subjects.is_empty() || !can_end_by_command(code) {
        return None;
    }

    let subjects: Vec<_> = warning.subjects.iter().map(|it| shell_word(it)).collect();
    let subjects = subjects.join(" --subject ");
    let repaired = if is_repairable(code) { " --repaired" } else { "" };
    Some(format!(
        "highwater pipeline acknowledge {part_arguments} --code {code} --subject {subjects}{repaired}"
    ))
}

#[cfg(test)]
mod tests {
    use highwater_api::overview::{Condition, ConnectorHealth};
    use serde_json::json;

    use super::*;
    use crate::file_terms::Wording;
    use crate::overview::pipelines::connector_concerns;

    const CODE: &str = "PG_TABLE_NOT_PUBLISHED";

    /// Returns the concerns of a source whose table `s.a` is acknowledged, as conditions and texts.
    fn concerns(warnings: &[&str], coded: &str) -> Vec<(Condition, String)> {
        let task = json!({ "highwater": { "facts": { CodedWarning::FACT: coded } } });
        let status = DetailedStatus::of(&json!({ "tasks": [task] }));
        let accepted = Acknowledgement {
            part: "shop".into(),
            code: CODE.into(),
            subject: "s.a".into(),
            ..Default::default()
        };
        let mut entry = ConnectorOverview {
            name: "shop".to_owned(),
            state: ConnectorHealth::Idle,
            warnings: warnings.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };

        entry.warning_details = details(&entry, &status, &[accepted]);
        connector_concerns(&entry, Wording::Commands)
            .into_iter()
            .map(|it| (it.condition, it.what.unwrap()))
            .collect()
    }

    #[test]
    fn a_repair_ends_only_its_own_occurrence() {
        let code = "WEBHOOK_COPY_DIFFERS";
        let entry = ConnectorOverview {
            name: "hook".to_owned(),
            warnings: vec!["A".to_owned()],
            ..Default::default()
        };
        let repair = [Acknowledgement {
            part: "hook".into(),
            code: code.into(),
            subject: "receiver@1".into(),
            ..Default::default()
        }];

        for (subject, count) in [("receiver@1", 0), ("receiver@2", 1)] {
            let facts = json!({ CodedWarning::FACT: format!("{code}\t{subject}\tA") });
            let status =
                DetailedStatus::of(&json!({ "tasks": [{ "highwater": { "facts": facts } }] }));
            assert_eq!(details(&entry, &status, &repair).len(), count, "{subject}");
        }
    }

    #[test]
    fn only_acknowledged_warnings_stop_degrading() {
        let running = || (Condition::Running, "A".to_owned());
        let degraded = |text: &str| (Condition::Degraded, text.to_owned());

        let one = format!("{CODE}\ts.a\tA");
        assert_eq!(concerns(&["A"], &one), [running()]);
        assert_eq!(concerns(&["A", "B"], &one), [degraded("B"), running()]);
        assert_eq!(concerns(&["A"], ""), [degraded("A")], "an older server sends no codes");
        assert_eq!(concerns(&["A"], &format!("{one}\n{CODE}\ts.b\tA")), [degraded("A")]);
    }
}
