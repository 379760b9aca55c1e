//! Refuses changes that an existing trail or sink would ignore, and describes those that an operator can
//! make in place. A copy's target checks its own settings. No I/O.

use std::collections::BTreeMap;

use highwater_connector::UrlForm;
use highwater_pipeline_traits::InPlaceChange;
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::shell_word;

use super::changes::{Change, Changes};
use super::url_references::USER;
use super::wanted::{Wanted, WantedPart};
use crate::model::pipeline::Kind;
use crate::model::refused;

/// The options that a trail gets at its creation, with their defaults.
const TRAIL_OPTIONS: [(&str, &str); 2] = [("retention.ms", "604800000"), ("retention.bytes", "-1")];

const BEGIN: &str = "begin";
const SLOT: &str = "slot.name";

pub(super) const RENAME_PIPELINE: &str = "give the new pipeline another name";
pub(crate) const RENAME_TARGET: &str = "give the new target another name in destinations";

/// Describes the move of a source whose address differs in `keys`.
pub(super) fn moved_source(
    name: &str,
    form: &dyn UrlForm,
    change: &Change,
    keys: &[&str],
) -> InPlaceChange {
    InPlaceChange {
        advice: format!("{RENAME_PIPELINE}; or, if the database has moved with its data,"),
        prerequisite: None,
        connector: name.to_owned(),
        settings: values_after(change, keys),
        // The stored login may fail at the new address, and lock the account (rule R8).
        login: values_after(change, &[form.key(USER), form.key(PASSWORD)]),
    }
}

/// Describes the move of a copy's target to `address`.
pub(super) fn moved_target(sink: &str, address: Settings) -> InPlaceChange {
    let values = address.into_iter().map(|(key, it)| (key, (!it.is_empty()).then_some(it)));
    InPlaceChange {
        advice: format!("{RENAME_TARGET}; or, if it has moved with its data,"),
        connector: sink.to_owned(),
        settings: values.collect(),
        ..InPlaceChange::default()
    }
}

fn values_after(change: &Change, keys: &[&str]) -> BTreeMap<String, Option<String>> {
    keys.iter().map(|key| ((*key).to_owned(), change.after.get(*key).cloned())).collect()
}

/// Returns a refusal at the line of a setting. The caller adds the remedy.
fn refusal(wanted: &Wanted<'_>, part: &WantedPart, key: &str, what: String) -> CommandError {
    let line = part.lines.get(key).copied().unwrap_or(part.line);
    wanted.spec.locate(line, refused(what, String::new()))
}

/// Describes the retention of a trail on Apache Kafka, given the settings of its `source`.
pub(crate) fn kafka_retention(source: &Settings) -> String {
    let [time, size] = TRAIL_OPTIONS.map(|(option, default)| {
        let value = source.get(&format!("trail.{option}")).map_or(default, String::as_str);
        value.trim().parse::<u64>().ok()
    });
    let time = time.map(|ms| format!("after {} hours", (ms as f64 / 36_000.0).round() / 100.0));
    let size = size.map(|bytes| format!("beyond {bytes} bytes"));

    let limits = Vec::from_iter(time.into_iter().chain(size));
    if limits.is_empty() {
        return "Apache Kafka keeps the trail's records without limit".to_owned();
    }
    format!(
        "Apache Kafka deletes the trail's records {}, also if a destination has not received them, whatever \
         its keep says; to keep them longer, set the source's trail.retention.ms or trail.retention.bytes",
        limits.join(" or ")
    )
}

pub(crate) fn check(
    operator: &dyn Operator,
    wanted: &Wanted<'_>,
    changes: &Changes<'_>,
) -> Result<(), CommandError> {
    let changed = changes.source.keys();
    for (option, default) in TRAIL_OPTIONS {
        let key = format!("trail.{option}");
        if let Some(trail) = &changes.trail
            && changed.contains(&key)
        {
            let value = changes.source.after.get(&key).map_or(default, String::as_str);
            let topic_set =
                format!("highwater topic set {} {option}={}", shell_word(trail), shell_word(value));
            let change = InPlaceChange {
                advice: "to change the existing trail,".to_owned(),
                prerequisite: Some(topic_set),
                connector: wanted.source.name.clone(),
                settings: values_after(&changes.source, &[key.as_str()]),
                ..InPlaceChange::default()
            };
            let what = format!("{key} applies only when the trail is created");
            return Err(change.offer(refusal(wanted, &wanted.source, &key, what)));
        }
    }

    if changed.iter().any(|key| key == SLOT)
        && let Some(slot) = changes.source.before.as_ref().and_then(|stored| stored.get(SLOT))
    {
        let change = InPlaceChange {
            advice: format!(
                "put {SLOT}: {slot} in the source's settings; or, if you have copied the slot,"
            ),
            connector: wanted.source.name.clone(),
            settings: values_after(&changes.source, &[SLOT]),
            ..InPlaceChange::default()
        };
        let what = format!("{SLOT} cannot change, because the position is in the slot {slot}");
        return Err(change.offer(refusal(wanted, &wanted.source, SLOT, what)));
    }

    if changed.iter().any(|key| key.starts_with("topic.creation.")) {
        operator.warn("topic.creation settings apply to later topics; change the others with highwater topic set");
    }

    let sinks = changes
        .destinations
        .iter()
        .filter(|it| matches!(it.wanted.kind, Kind::Webhook | Kind::Sink));
    for sink in sinks {
        let part = &sink.wanted.part;
        if part.keys.contains_key(BEGIN) && sink.change.keys().iter().any(|key| key == BEGIN) {
            let what = format!("{BEGIN} applies only to a new destination");
            let change = InPlaceChange {
                advice: format!(
                    "remove {BEGIN}; or, to begin again, give the destination another name; or, if it \
                     has not begun or should keep its position,"
                ),
                connector: part.name.clone(),
                settings: values_after(&sink.change, &[BEGIN]),
                ..InPlaceChange::default()
            };
            return Err(change.offer(refusal(wanted, part, BEGIN, what)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retention_on_kafka_names_each_limit() {
        for (key, value, expected) in [
            ("name", "shop", "records after 168 hours, also"),
            ("trail.retention.ms", "5400000", "records after 1.5 hours, also"),
            ("trail.retention.bytes", "1000", "after 168 hours or beyond 1000 bytes"),
            ("trail.retention.ms", "-1", "without limit"),
        ] {
            let sentence = kafka_retention(&[(key.to_owned(), value.to_owned())].into());
            assert!(sentence.contains(expected), "{sentence}");
        }
    }
}
