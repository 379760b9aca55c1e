//! The concerns of one connector or stream. A concern is one reason for a pipeline's condition, and the module
//! `condition` combines them. No I/O.

use highwater_api::audit::{AuditOverview, AuditState};
use highwater_api::overview::{
    Concern, ConcernKind, Condition, ConnectorHealth, ConnectorKind, ConnectorOverview, Hold,
};
use highwater_api::problem::ErrorObject;
use highwater_api::streams::StreamStatus;
use highwater_api::warnings::WarningDetails;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice};

use crate::file_terms::Wording;

/// Creates a concern. It needs attention unless the pipeline runs, or was paused on request.
pub(super) fn concern(kind: ConcernKind, condition: Condition, sentence: String) -> Concern {
    let needs_attention = !matches!(condition, Condition::Running | Condition::Paused);
    Concern { kind, condition, needs_attention, sentence, ..Default::default() }
}

/// Returns the worst condition that these concerns cause.
pub(super) fn worst(concerns: &[Concern]) -> Condition {
    concerns.iter().map(|it| it.condition.clone()).min().unwrap_or(Condition::Running)
}

pub(in crate::overview) fn connector_concerns(
    entry: &ConnectorOverview,
    wording: Wording<'_>,
) -> Vec<Concern> {
    let kind = if entry.kind == ConnectorKind::Sink { "Sink" } else { "Source" };
    let subject = format!("{kind} {}", entry.name);

    let mut concerns = Vec::from_iter(state_concern(&subject, entry, wording));
    concerns.extend(defects(entry).map(|defect| defect.concern(&subject, entry, wording)));
    concerns.extend(entry.hold.as_ref().and_then(|hold| hold_concern(&subject, hold, wording)));

    let warnings = entry.warning_details.iter().map(|it| print_warning(it.clone(), wording));
    let (acknowledged, open) = warnings.partition(|it| it.acknowledged);
    concerns.extend(warnings_concern(&subject, Condition::Degraded, open));
    concerns.extend(warnings_concern(&subject, Condition::Running, acknowledged));
    with_part(&entry.name, concerns)
}

pub(super) fn stream_concerns(entry: &StreamStatus) -> Vec<Concern> {
    let subject = format!("Stream {}", entry.name);
    // `behind` is `Some(None)` if the log did not answer.
    let state = match entry.behind {
        _ if entry.error.is_some() => Some((Condition::Broken, "has failed")),
        _ if entry.connections.unwrap_or(0) == 0 => None,
        Some(Some(true)) => Some((Condition::Degraded, "is behind")),
        Some(Some(false)) => None,
        _ => Some((Condition::Unknown, "has an unknown lag")),
    };

    let mut concerns = Vec::new();
    if let Some((condition, predicate)) = state {
        let found = concern(ConcernKind::State, condition, format!("{subject} {predicate}"));
        concerns.push(with_cause(found, &entry.activity, entry.error.as_ref(), Wording::Commands));
    }
    let warnings = entry.warnings.iter().flatten().map(|text| {
        let details = entry.warning_details.iter().find(|it| it.text == *text).cloned();
        let details =
            details.unwrap_or_else(|| WarningDetails { text: text.clone(), ..Default::default() });
        print_warning(details, Wording::Commands)
    });
    let (acknowledged, open) = warnings.partition(|it| it.acknowledged);
    concerns.extend(warnings_concern(&subject, Condition::Degraded, open));
    concerns.extend(warnings_concern(&subject, Condition::Running, acknowledged));
    with_part(&entry.name, concerns)
}

/// Attributes the concerns to the connector or stream `part`.
fn with_part(part: &str, mut concerns: Vec<Concern>) -> Vec<Concern> {
    for concern in &mut concerns {
        concern.part = Some(part.to_owned());
    }
    concerns
}

/// Adds the cause to a concern, and the code and the remedy of its `error`.
fn with_cause(
    mut concern: Concern,
    what: &str,
    error: Option<&ErrorObject>,
    wording: Wording<'_>,
) -> Concern {
    concern.what = Some(what.to_owned());
    if let Some(error) = error {
        concern.code = Some(error.details().code);
        add_reported_remedy(&mut concern, &Advice::in_object(error.members()), wording);
    }
    concern
}

/// Gives a concern the remedy that a status reports, if there is one.
fn add_reported_remedy(concern: &mut Concern, remedy: &Advice, wording: Wording<'_>) {
    if !remedy.is_empty() {
        wording.advise(concern, remedy);
    }
}

fn print_warning(mut warning: WarningDetails, wording: Wording<'_>) -> WarningDetails {
    let printed =
        wording.print(&Advice::received(&warning.text, &std::mem::take(&mut warning.advised)));
    warning.text = printed.advice.to_string();
    warning.steps = printed.steps;
    warning
}

fn state_concern(
    subject: &str,
    entry: &ConnectorOverview,
    wording: Wording<'_>,
) -> Option<Concern> {
    use ConnectorHealth as State;

    let is_in_state = format!("{subject} is {}", entry.state);
    let (condition, sentence) = match entry.state {
        State::Snapshot | State::CatchingUp | State::Moving | State::Idle => return None,
        State::Failed => (Condition::Broken, format!("{subject} has failed")),
        State::Blocked => (Condition::Broken, is_in_state),
        State::Waiting | State::Behind => (Condition::Degraded, is_in_state),
        State::Stopped | State::Paused => (Condition::Paused, is_in_state),
        _ => (Condition::Unknown, format!("{subject} does not report its state")),
    };

    let found = concern(ConcernKind::State, condition, sentence);
    let mut found = with_cause(found, &entry.sentence, entry.error.as_ref(), wording);
    if found.needs_attention && found.remedy.is_none() {
        wording.advise(&mut found, &state_advice(entry, wording));
    }
    Some(found)
}

/// Returns the advice for a state that no error explains.
fn state_advice(entry: &ConnectorOverview, wording: Wording<'_>) -> Advice {
    let has_skipped = entry.skipped.parse::<u64>().is_ok_and(|count| count > 0);
    let advice = match entry.dead_letter_topic {
        _ if !has_skipped => Advice::default(),
        None => "the server's log says why records were skipped; ".into(),
        Some(_) => advice!(
            "to see why the records are rejected, run {}; ",
            Action::DeadLetters.of(&entry.name)
        ),
    };

    let class = entry.class.as_deref().unwrap_or_default();
    if class.contains("HttpSink") || class == "http-sink" {
        let attempts = Action::Attempts.of(&entry.name);
        return advice!(
            "{advice}check the receiver and its URL; to see its answers, run {attempts}"
        );
    }

    // A file's user would be sent to `pipeline show`, which prints this very advice.
    let details = if matches!(wording, Wording::File(_)) { Action::Doctor } else { Action::Show };
    advice!(
        "{advice}if this lasts, check the system that it connects to; for details, run {}",
        details.of(&entry.name)
    )
}

fn hold_concern(subject: &str, hold: &Hold, wording: Wording<'_>) -> Option<Concern> {
    let remedy = Advice::in_object(hold.members());
    let hold = hold.details();
    if hold.pressing != Some(true) {
        return None;
    }

    let sentence = format!("{subject} needs attention");
    let mut found = concern(ConcernKind::Hold, Condition::Degraded, sentence);
    found.what = hold.says;
    add_reported_remedy(&mut found, &remedy, wording);
    Some(found)
}

/// Returns one concern for the open warnings, or for the acknowledged ones, whose condition is `Running`. Every open
/// warning degrades, so that no source can leave out a selected table and look healthy.
fn warnings_concern(
    subject: &str,
    condition: Condition,
    warnings: Vec<WarningDetails>,
) -> Option<Concern> {
    let sentence = match (warnings.len(), &condition) {
        (0, _) => return None,
        (1, Condition::Running) => format!("{subject} has an acknowledged warning"),
        (count, Condition::Running) => format!("{subject} has {count} acknowledged warnings"),
        (1, _) => format!("{subject} has a warning"),
        (count, _) => format!("{subject} has {count} warnings"),
    };

    let texts: Vec<_> = warnings.iter().map(|it| it.text.as_str()).collect();
    let mut found = concern(ConcernKind::Warning, condition, sentence);
    found.what = Some(texts.join("\n  "));
    found.warnings = warnings;
    Some(found)
}

/// A reason why a destination lacks data, or cannot be shown to have it, although its tasks run.
#[derive(Clone, Copy)]
pub(super) enum DataDefect {
    StaleTables,
    IncompleteTables,
    DeadLetters,
    DifferentTables,
    UncopiedTables,
    StalledAudit,
}

pub(super) fn defects(entry: &ConnectorOverview) -> impl Iterator<Item = DataDefect> {
    let audit = |test: fn(&AuditOverview) -> bool| entry.audit.as_ref().is_some_and(test);
    let defects = [
        (entry.stale_tables.as_ref().is_some_and(|all| !all.is_empty()), DataDefect::StaleTables),
        (entry.incomplete_copy == Some(true), DataDefect::IncompleteTables),
        (entry.dead_letters.as_ref().is_some_and(|count| count != "0"), DataDefect::DeadLetters),
        (audit(|it| it.different > 0), DataDefect::DifferentTables),
        (audit(|it| it.uncopied > 0), DataDefect::UncopiedTables),
        (audit(|it| it.stalled), DataDefect::StalledAudit),
    ];
    defects.into_iter().filter_map(|(applies, defect)| applies.then_some(defect))
}

impl DataDefect {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::StaleTables => "stale tables",
            Self::IncompleteTables => "incomplete tables",
            Self::DeadLetters => "dead letters",
            Self::DifferentTables => "tables that differ",
            Self::UncopiedTables => "tables that are not copied",
            Self::StalledAudit => "a stalled audit",
        }
    }

    fn concern(self, subject: &str, entry: &ConnectorOverview, wording: Wording<'_>) -> Concern {
        let sentence = format!("{subject} has {}", self.name());
        let mut found = concern(ConcernKind::Data, Condition::Degraded, sentence);

        match self {
            // The connector's warnings name these tables, with their remedies.
            Self::StaleTables | Self::IncompleteTables => {}
            Self::DeadLetters => {
                wording.advise(&mut found, &Action::DeadLetters.of(&entry.name));
            }
            Self::UncopiedTables => {
                describe_first_table(&mut found, entry, &AuditState::Unchecked, wording);
            }
            Self::DifferentTables => {
                describe_first_table(&mut found, entry, &AuditState::Different, wording);
                found.kind = ConcernKind::Audit;
            }
            Self::StalledAudit => {
                found.what = entry.audit.as_ref().map(|audit| audit.sentence.clone());
                found.kind = ConcernKind::Audit;
            }
        }
        found
    }
}

/// Gives a concern the cause and the remedy of the first audited table that is in this state.
fn describe_first_table(
    concern: &mut Concern,
    entry: &ConnectorOverview,
    state: &AuditState,
    wording: Wording<'_>,
) {
    let mut tables = entry.audit.iter().flat_map(|audit| &audit.tables);
    if let Some(table) = tables.find(|table| table.state == *state) {
        concern.what = Some(format!("{}: {}", table.table, table.what));
        let remedy = Advice::received(table.remedy.clone().unwrap_or_default(), &table.advised);
        add_reported_remedy(concern, &remedy, wording);
    }
}
