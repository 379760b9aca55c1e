//! Refuses changes that an existing trail or sink would ignore. A copy's target checks its own
//! settings. No I/O.

use highwater_control::error::CommandError;
use highwater_control::kind::setting;
use highwater_control::operator::Operator;
use highwater_control::text::shell_word;

use super::changes::Changes;
use super::wanted::{Wanted, WantedPart};
use crate::model::pipeline::Kind;
use crate::model::refused;

/// The options that a trail gets at its creation, with their defaults.
const TRAIL_OPTIONS: [(&str, &str); 2] = [("retention.ms", "604800000"), ("retention.bytes", "-1")];

const BEGIN: &str = "begin";
const SLOT: &str = "slot.name";

pub(crate) fn check(
    operator: &dyn Operator,
    wanted: &Wanted<'_>,
    changes: &Changes<'_>,
) -> Result<(), CommandError> {
    let refusal = |part: &WantedPart, key: &str, what: String, remedy: String| {
        let line = part.lines.get(key).copied().unwrap_or(part.line);
        Err(wanted.spec.locate(line, refused(what, remedy)))
    };

    let changed = changes.source.keys();
    for (option, default) in TRAIL_OPTIONS {
        let key = format!("trail.{option}");
        if let Some(trail) = &changes.trail
            && changed.contains(&key)
        {
            let (value, patch) = match setting(&changes.source.after, &key) {
                "" => (default.to_owned(), format!("--unset {key}")),
                value => (shell_word(value), format!("{key}={}", shell_word(value))),
            };
            let what = format!("{key} applies only when the trail is created");
            let remedy = format!(
                "first run: highwater topic set {} {option}={value} && highwater connector patch {} {patch}",
                shell_word(trail),
                shell_word(&wanted.source.name)
            );
            return refusal(&wanted.source, &key, what, remedy);
        }
    }

    if changed.iter().any(|key| key == SLOT)
        && let Some(slot) = changes.source.before.as_ref().and_then(|stored| stored.get(SLOT))
    {
        let what = format!("{SLOT} cannot change, because the position is in the slot {slot}");
        let remedy = format!(
            "put {SLOT}: {slot} in the source's settings; or, if you have copied the slot, first run: \
             highwater connector patch {} {SLOT}={}",
            shell_word(&wanted.source.name),
            shell_word(setting(&changes.source.after, SLOT))
        );
        return refusal(&wanted.source, SLOT, what, remedy);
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
            let remedy =
                format!("remove {BEGIN}; or, to begin again, give the destination another name");
            return refusal(part, BEGIN, what, remedy);
        }
    }
    Ok(())
}
