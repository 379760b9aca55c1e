//! Plans the settings that a webhook of events gets implicitly, and the consent that a change of a
//! destination's events needs. No I/O.
//!
//! An update crosses a `where` if the row matches only before or only after it. Version 1 of the
//! events, the default of a stored webhook, rewrites it as a delete or an insert. Version 2 keeps
//! it an update. A new webhook gets version 2, and a stored one changes to it only with consent.
//!
//! A polled source sees only the present version of each row. It cannot tell whether a row matched
//! before, so a destination gets the key of each changed row that fails its `where`.

use highwater_api::lifecycle::{Effect, PipelinePlan, PlanState, PlanStep};
use highwater_cdc::rules::events::{BEGIN, WHEN, outbox};
use highwater_pipeline_traits::kind::{Settings, setting};

use super::changes::{Change, DestinationChange};
use super::debezium::{KAFKA_SCHEME, changes_records};
use super::effects::step;
use super::shape::effects::ShapeDifference;
use super::shape::settings::stored_shape;
use crate::file::PipelineSpec;
use crate::model::listed;
use crate::model::pipeline::Kind;
use crate::webhook::WEBHOOK_MODE;

/// The setting that decides whether an update which crosses a `where` stays an update.
const VERSION: &str = "http.events.version";
const REWRITES_UPDATES: &str = "1";
const KEEPS_UPDATES: &str = "2";

/// The setting with which a webhook of events sends each table's first snapshot. `begin` cannot decide
/// that, because a copy that becomes a webhook of events has `snapshot` too.
const SENDS_SNAPSHOT: &str = "http.events.snapshot";

fn has_value(config: &Settings, key: &str, value: &str) -> bool {
    setting(config, key).trim().eq_ignore_ascii_case(value)
}

fn is_events(config: &Settings) -> bool {
    has_value(config, WEBHOOK_MODE, "events")
}

/// Returns true if a webhook sends an update that crosses its `where` as an insert or a delete.
fn rewrites_updates(config: &Settings) -> bool {
    is_events(config)
        && stored_shape(config).has_filters()
        && !has_value(config, VERSION, KEEPS_UPDATES)
}

/// Returns the warning that a destination's readers see the keys of rows that fail its `where`. The
/// caller must have checked that the source is polled.
pub(crate) fn polled_key_warning(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Option<String> {
    // A copy other than Kafka has no row with such a key, so the delete leaves no trace.
    if wanted.kind == Kind::Copy && !wanted.url.starts_with(KAFKA_SCHEME) {
        return None;
    }
    polled_filter_warning(&wanted.spec.key, &change.after)
}

/// Describes what a `where` sends for a failing row, if the source has no old values.
fn polled_filter_warning(key: &str, config: &Settings) -> Option<String> {
    if !stored_shape(config).has_filters() {
        return None;
    }

    let keeps_updates = has_value(config, "kafka.mode", "events")
        || (is_events(config) && !rewrites_updates(config));
    let effect = if keeps_updates {
        "each update or delete of a row that fails its where, with only the row's key"
    } else {
        "a delete of the row's key for each update or delete of a row that fails its where"
    };
    Some(format!(
        "the source has no old values, so {key} gets {effect}, even if it never got that row"
    ))
}

/// Returns the step that asks for consent to [`polled_key_warning`], once for each new condition.
pub(crate) fn polled_filter_step(destination: &DestinationChange<'_>) -> Option<PlanStep> {
    let warning = polled_key_warning(destination)?;
    let tables = ShapeDifference::of(&destination.change).filtered;
    if tables.is_empty() {
        return None;
    }

    let sentence = format!("Show the keys of the other rows of {}: {warning}.", listed(&tables));
    Some(step(Effect::Reveal, &destination.wanted.part.name, tables, sentence))
}

/// Returns the settings to add to the configuration of a new webhook.
pub(crate) fn of_new_webhook(config: &Settings) -> Settings {
    let mut added = Settings::new();
    if rewrites_updates(config) {
        added.insert(VERSION.to_owned(), KEEPS_UPDATES.to_owned());
    }
    if is_events(config) && has_value(config, BEGIN, "snapshot") {
        added.insert(SENDS_SNAPSHOT.to_owned(), "true".to_owned());
    }

    added.retain(|key, _| !config.contains_key(key));
    added
}

/// Completes the settings of a new or stored webhook.
pub(crate) fn complete(spec: &PipelineSpec, Change { before, after }: &mut Change) {
    let Some(before) = before else {
        let added = of_new_webhook(after);
        after.extend(added);
        return;
    };

    if is_events(before) && !is_events(after) {
        after.remove(SENDS_SNAPSHOT);
    }

    // Only somebody who applies a file can consent to another form of the receiver's events.
    // `keeps_event_forms` plans the same file without that change, because consent is missing.
    let can_ask = !spec.is_edit && !spec.is_unattended && !spec.keeps_event_forms;
    // A webhook that has not rewritten any update so far loses nothing, and needs no consent.
    let may_switch = can_ask || !rewrites_updates(before);
    if after.contains_key(VERSION) {
        // An export spells out the default, which must not restart the webhook.
        if rewrites_updates(before) && rewrites_updates(after) && !before.contains_key(VERSION) {
            after.retain(|key, value| key != VERSION || value != REWRITES_UPDATES);
        }
    } else if rewrites_updates(after) && may_switch {
        after.insert(VERSION.to_owned(), KEEPS_UPDATES.to_owned());
    }
}

/// Returns the steps that change the events of a stored sink, and so need consent.
pub(crate) fn steps(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Vec<PlanStep> {
    let Change { before: Some(before), after } = change else { return Vec::new() };
    let key = &wanted.spec.key;
    let part = &wanted.part.name;
    let mut steps = Vec::new();

    if rewrites_updates(before) && is_events(after) && has_value(after, VERSION, KEEPS_UPDATES) {
        let sentence = format!(
            "Stop sending {key} an insert or a delete when an update enters or leaves its where. It \
             gets an update with a null row instead. To keep the present form, give it the setting \
             {VERSION}: {REWRITES_UPDATES}."
        );
        steps.push(step(Effect::Stop, part, vec![VERSION.to_owned()], sentence));
    }

    // A change of a stream needs consent anyway, because it disconnects the clients.
    let when = setting(after, WHEN);
    if wanted.spec.stream.is_none() && !when.is_empty() && when != setting(before, WHEN) {
        let sentence = format!("Stop sending {key} the changes that its new when leaves out.");
        steps.push(step(Effect::Stop, part, vec![WHEN.to_owned()], sentence));
    }

    // Without its outbox, a destination that lists no tables gets all of them.
    if setting(after, outbox::SETTING) != setting(before, outbox::SETTING) {
        let sentence = format!(
            "Stop sending {key} its present events, because its outbox changes. Without one, it gets the \
             whole rows of all selected tables."
        );
        steps.push(step(Effect::Stop, part, vec![outbox::SETTING.to_owned()], sentence));
    }
    steps
}

/// Returns `Some` if only changes of the records' form wait for consent, so that the rest of the
/// plan can be applied without them. The result has a warning for each change that is left out.
pub(crate) fn sole_form_changes(plan: &PipelinePlan) -> Option<Vec<String>> {
    if plan.state != PlanState::Planned {
        return None;
    }

    // A single step about anything else makes the result `None`.
    plan.steps.iter().filter(|step| step.effect.needs_consent()).map(kept_form_warning).collect()
}

/// Returns the warning for leaving out `step`, or `None` unless it only changes the records' form.
fn kept_form_warning(step: &PlanStep) -> Option<String> {
    let part = &step.part;
    if step.names == [VERSION] {
        return Some(format!(
            "an update that enters or leaves a where still reaches {part} as an insert or a delete. \
             Sending it as an update needs consent"
        ));
    }

    changes_records(step).then(|| {
        format!(
            "{part} keeps the present form of its records. A change of {} needs consent",
            step.names.join(", ")
        )
    })
}

/// Adjusts `rest`, the `settings` of an exported webhook, so that applying the file gives the `stored` ones.
pub(crate) fn export(stored: &Settings, rest: &mut Settings) {
    if !is_events(stored) {
        return;
    }

    // A file with a `where` implies version 2, so only version 1 is written.
    if rewrites_updates(stored) {
        rest.insert(VERSION.to_owned(), REWRITES_UPDATES.to_owned());
    } else if stored_shape(stored).has_filters() {
        rest.remove(VERSION);
    }

    // For a new webhook, `begin: snapshot` implies `SENDS_SNAPSHOT`.
    if has_value(stored, SENDS_SNAPSHOT, "true") && has_value(stored, BEGIN, "snapshot") {
        rest.remove(SENDS_SNAPSHOT);
        rest.insert(BEGIN.to_owned(), setting(stored, BEGIN).to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILTER: (&str, &str) = ("shape", r#"{"t":{"where":"a = 1"}}"#);

    fn webhook(more: &[(&str, &str)]) -> Settings {
        let settings = more.iter().chain(&[(WEBHOOK_MODE, "events")]);
        settings.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn completed(spec: &PipelineSpec, before: Option<&Settings>, after: &Settings) -> Settings {
        let mut change = Change { before: before.cloned(), after: after.clone() };
        complete(spec, &mut change);
        change.after
    }

    #[test]
    fn only_an_attended_apply_changes_the_form_of_a_stored_webhook() {
        let applied = PipelineSpec::default();
        let edit = PipelineSpec { is_edit: true, ..PipelineSpec::default() };
        let unattended = PipelineSpec { is_unattended: true, ..PipelineSpec::default() };
        let unconfirmed = PipelineSpec { keeps_event_forms: true, ..PipelineSpec::default() };
        let plain = webhook(&[]);
        let released = webhook(&[FILTER]);
        let current = webhook(&[FILTER, (VERSION, KEEPS_UPDATES)]);

        assert_eq!(completed(&applied, Some(&released), &released), current);
        assert_eq!(completed(&edit, Some(&released), &released), released);
        assert_eq!(completed(&unattended, Some(&released), &released), released);
        assert_eq!(completed(&unconfirmed, Some(&released), &released), released);
        assert_eq!(completed(&unattended, Some(&plain), &released), current);
        assert_eq!(completed(&unattended, None, &released), current);
        assert_eq!(completed(&applied, Some(&plain), &plain), plain);

        let mut exported = released.clone();
        export(&released, &mut exported);
        assert_eq!(completed(&applied, Some(&released), &exported), released);
    }

    #[test]
    fn only_a_change_of_form_can_be_left_out() {
        for (name, can_wait) in [(VERSION, true), ("tombstones.on.delete", true), (WHEN, false)] {
            let held = step(Effect::Stop, "bus", vec![name.to_owned()], String::new());
            assert_eq!(kept_form_warning(&held).is_some(), can_wait, "{name}");
        }
    }

    #[test]
    fn a_filter_without_old_values_gives_events_no_invented_delete() {
        let released = polled_filter_warning("hook", &webhook(&[FILTER])).unwrap();
        assert!(released.contains("gets a delete"), "{released}");

        let current = webhook(&[FILTER, (VERSION, KEEPS_UPDATES)]);
        let current = polled_filter_warning("hook", &current).unwrap();
        assert!(current.contains("gets each update or delete"), "{current}");

        assert_eq!(polled_filter_warning("hook", &webhook(&[])), None);
    }

    #[test]
    fn only_a_new_webhook_gets_the_current_rows() {
        let spec = PipelineSpec::default();
        let wanted = webhook(&[(BEGIN, "snapshot")]);
        assert!(completed(&spec, None, &wanted).contains_key(SENDS_SNAPSHOT));
        assert!(!completed(&spec, Some(&wanted), &wanted).contains_key(SENDS_SNAPSHOT));
    }
}
