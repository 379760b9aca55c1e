//! Gives a Kafka destination the equivalents of its converters and of its source's Debezium settings, and
//! asks before its records change. No I/O.
//!
//! An equivalent is a setting of the destination that has the effect of one of Debezium's, such as a format for a
//! converter. It is stored with the destination, although the file does not have it. A stored destination may lack
//! one, and so have ignored Debezium's setting. It continues to do so, because adding the equivalent would
//! change the records.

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

    translate(source, &part.keys, change);
    Ok(())
}

/// Replaces the earlier equivalents in `change.after` with the present ones. The `written` settings
/// are the file's own, and stay. An equivalent that the stored destination has ignored is not added.
fn translate(source: &Change, written: &Settings, change: &mut Change) {
    let Change { before, after } = change;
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
        if ignored.get(&key) != Some(&value) {
            after.entry(key).or_insert(value);
        }
    }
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

    fn translated(source: [&Settings; 2], stored: &Settings) -> Settings {
        let source = Change { before: Some(source[0].clone()), after: source[1].clone() };
        let mut change = Change { before: Some(stored.clone()), after: stored.clone() };
        translate(&source, &Settings::new(), &mut change);
        change.after
    }

    #[test]
    fn an_ignored_setting_stays_ignored_and_a_removed_one_ends() {
        let plain = Settings::new();
        let without = Settings::from([(TOMBSTONES.to_owned(), "false".to_owned())]);

        assert_eq!(translated([&without, &without], &plain), plain);
        assert_eq!(translated([&without, &without], &without), without);
        assert_eq!(translated([&plain, &without], &plain), without);
        assert_eq!(translated([&without, &plain], &without), plain);
    }
}
