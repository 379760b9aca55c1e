//! Gives a Kafka destination the equivalents of its converters and of its source's Debezium settings, and
//! asks before its records change. No I/O.
//!
//! An equivalent is a setting of the destination that has the effect of one of Debezium's, such as a format for a
//! converter. It is stored with the destination, although the file does not have it. A stored destination may lack
//! one, and so have ignored Debezium's setting. Adding it changes the records, which needs consent.

use highwater_api::lifecycle::{Effect, PlanStep};
use highwater_cdc::debezium::destination::{
    HEARTBEAT_INTERVAL, KEY_FORMAT, PLACEHOLDER, TOMBSTONES, Translation, VALUE_FORMAT,
};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};

use super::changes::{Change, DestinationChange};
use super::effects::step;
use super::wanted::WantedPart;
use crate::file::PipelineSpec;

/// The scheme of a Kafka destination's URL.
pub(super) const KAFKA_SCHEME: &str = "kafka:";

const TRANSFORMS: &str = "transforms";
const CLEANUP_POLICY: &str = "kafka.topic.config.cleanup.policy";

/// The settings that belong in a Kafka destination. A pipeline's source writes a trail, a topic
/// whose records have one fixed form. The listed values match that form, so a source may have them.
const DESTINATION_ONLY: [(&str, &[&str]); 11] = [
    ("key.converter", &[""]),
    ("value.converter", &[""]),
    ("decimal.handling.mode", &["", "string"]),
    ("time.precision.mode", &["", "isostring"]),
    ("binary.handling.mode", &["", "hex"]),
    ("interval.handling.mode", &[""]),
    ("schema.name.adjustment.mode", &["", "none"]),
    ("field.name.adjustment.mode", &["", "none"]),
    (TOMBSTONES, &["", "false"]),
    ("message.key.columns", &[""]),
    ("provide.transaction.metadata", &["", "false"]),
];

/// The settings that change what a destination's consumers get.
const RECORD_KEYS: [&str; 13] = [
    "decimal.handling.mode",
    "time.precision.mode",
    "binary.handling.mode",
    KEY_FORMAT,
    VALUE_FORMAT,
    "kafka.key.schemas.enable",
    "kafka.value.schemas.enable",
    TOMBSTONES,
    PLACEHOLDER,
    HEARTBEAT_INTERVAL,
    "skipped.operations",
    "message.key.columns",
    "delete.tombstone.handling.mode",
];

/// Returns true if a change sets `key` to a value that it did not have.
fn is_new_value(change: &Change, key: &str) -> bool {
    change.before.as_ref().is_none_or(|before| before.get(key) != change.after.get(key))
}

/// Returns the advice for a transform whose effect a Kafka destination has.
pub(crate) fn equivalent_of_transform(class: &str) -> Option<&'static str> {
    Some(match class.rsplit('.').next()? {
        "ExtractNewRecordState" => {
            "give the destination format: row and delete.tombstone.handling.mode; its decimals and times \
             are the source's text"
        }
        "EventRouter" => "use the destination's outbox",
        "RegexRouter" => {
            "give the destination kafka.route.regex and kafka.route.replacement, and keep the keys with \
             kafka.route.key.field: ''"
        }
        "ByLogicalTableRouter" => {
            "give the destination kafka.route.regex and kafka.route.replacement; key.field.name is \
             kafka.route.key.field"
        }
        _ => return None,
    })
}

/// Rejects a new transform that has an equivalent, which the server's own rejection would not name.
fn check_transforms(
    spec: &PipelineSpec,
    part: &WantedPart,
    change: &Change,
) -> Result<(), CommandError> {
    if !is_new_value(change, TRANSFORMS) {
        return Ok(());
    }

    for name in setting(&change.after, TRANSFORMS).split(',').map(str::trim) {
        let class = setting(&change.after, &format!("{TRANSFORMS}.{name}.type"));
        if let Some(advice) = equivalent_of_transform(class) {
            return Err(spec.mistake(
                part.lines.get(TRANSFORMS).copied().unwrap_or(part.line),
                format!("transform {name} cannot run in a pipeline with a Kafka destination"),
                format!("remove it, and {advice}"),
            ));
        }
    }
    Ok(())
}

/// Rejects a setting of the source that works only in a destination.
pub(super) fn check_source(
    spec: &PipelineSpec,
    part: &WantedPart,
    source: &Change,
) -> Result<(), CommandError> {
    for (key, harmless) in DESTINATION_ONLY {
        let value = setting(&source.after, key).trim().to_ascii_lowercase();
        if !harmless.contains(&value.as_str()) && is_new_value(source, key) {
            return Err(spec.mistake(
                part.lines.get(key).copied().unwrap_or(part.line),
                format!("{key} does not apply to a source that writes a trail"),
                "move it to the settings of the Kafka destination",
            ));
        }
    }
    check_transforms(spec, part, source)
}

/// Completes the settings of a new or stored destination. Fails for a new setting without an equivalent.
pub(super) fn complete(
    spec: &PipelineSpec,
    part: &WantedPart,
    source: &Change,
    change: &mut Change,
) -> Result<(), CommandError> {
    check_transforms(spec, part, change)?;
    let problems = Translation::of(&source.after, &change.after).problems;
    if let Some(problem) = problems.iter().find(|it| is_new_value(change, &it.key)) {
        return Err(spec.mistake(
            part.lines.get(&problem.key).copied().unwrap_or(part.line),
            format!("{} {}", problem.key, problem.message),
            "remove it",
        ));
    }

    // Only somebody who applies a file can consent to a setting that was ignored so far.
    let can_ask = !spec.is_edit && !spec.is_unattended && !spec.keeps_event_forms;
    translate(source, &part.keys, can_ask, change);
    Ok(())
}

/// Replaces the earlier equivalents in `change.after` with the present ones. The `written` settings
/// are the file's own, and stay. An equivalent that the stored destination has ignored is added
/// only if the plan `can_ask` for consent.
fn translate(source: &Change, written: &Settings, can_ask: bool, change: &mut Change) {
    let Change { before, after } = change;
    // The equivalents that the stored destination lacks. Adding one changes its records, which needs consent.
    let mut ignored = Settings::new();
    if let Some((source_before, before)) = source.before.as_ref().zip(before.as_ref()) {
        let earlier = Translation::of(source_before, before);
        let present = Translation::of(&source.after, after);
        // Remove an equivalent whose original has changed or is gone.
        after.retain(|key, value| {
            let was_translated = earlier.settings.get(key) == Some(&*value);
            let is_still_wanted = present.settings.get(key) == Some(&*value);
            written.contains_key(key) || !was_translated || is_still_wanted
        });
        ignored = earlier.missing_in(before);
    }

    for (key, value) in Translation::of(&source.after, after).missing_in(after) {
        let was_ignored = ignored.get(&key) == Some(&value);
        // A compacted copy would reject this setting, and with it an unchanged file.
        let is_rejected = key == TOMBSTONES && is_compacted_copy(after);
        if !was_ignored || (can_ask && !is_rejected) {
            after.entry(key).or_insert(value);
        }
    }
}

/// Returns true if the destination keeps the latest row of each key in compacted topics. That is
/// the default of every `kafka.mode` but `events`.
fn is_compacted_copy(config: &Settings) -> bool {
    let policy = setting(config, CLEANUP_POLICY);
    !setting(config, "kafka.mode").eq_ignore_ascii_case("events")
        && (policy.is_empty() || policy.contains("compact"))
}

/// Returns true for a step of [`consent_step`].
pub(super) fn changes_records(step: &PlanStep) -> bool {
    !step.names.is_empty() && step.names.iter().all(|name| RECORD_KEYS.contains(&name.as_str()))
}

/// Returns the step that changes the records of a stored destination, and so needs consent. A new
/// destination has no changed keys, and gets no step.
pub(super) fn consent_step(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Option<PlanStep> {
    let mut keys = change.keys();
    keys.retain(|key| RECORD_KEYS.contains(&key.as_str()));
    if keys.is_empty() || !wanted.url.starts_with(KAFKA_SCHEME) {
        return None;
    }

    let mut values = Vec::new();
    for key in &keys {
        values.push(match change.after.get(key) {
            Some(value) => format!("{key}={value}"),
            None => format!("the default of {key}"),
        });
    }
    let sentence = format!(
        "Stop sending {} its records in their present form. Its consumers must be ready for {}.",
        wanted.spec.key,
        values.join(", ")
    );
    Some(step(Effect::Stop, &wanted.part.name, keys, sentence))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(source: [&Settings; 2], stored: &Settings, can_ask: bool) -> Settings {
        let source = Change { before: Some(source[0].clone()), after: source[1].clone() };
        let mut change = Change { before: Some(stored.clone()), after: stored.clone() };
        translate(&source, &Settings::new(), can_ask, &mut change);
        change.after
    }

    #[test]
    fn an_ignored_setting_waits_for_consent_and_a_removed_one_ends() {
        let plain = Settings::new();
        let without = Settings::from([(TOMBSTONES.to_owned(), "false".to_owned())]);

        let log = Settings::from([(CLEANUP_POLICY.to_owned(), "delete".to_owned())]);
        assert_eq!(translated([&without, &without], &log, false), log);
        assert!(translated([&without, &without], &log, true).contains_key(TOMBSTONES));
        assert_eq!(translated([&without, &without], &without, true), without);
        assert_eq!(translated([&plain, &without], &plain, false), without);
        assert_eq!(translated([&without, &plain], &without, false), plain);
    }

    #[test]
    fn a_stored_compacted_copy_keeps_its_tombstones() {
        let plain = Settings::new();
        let without = Settings::from([(TOMBSTONES.to_owned(), "false".to_owned())]);
        assert_eq!(translated([&without, &without], &plain, true), plain);
    }
}
