//! Parses the position to which an operator wants to move a connector's offsets. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{MoveTarget, SourceOffset, SourcePartition};
use serde_json::Value;

use crate::herder::Refusal;
use crate::storage::Move;

/// Maximum length of an offset move's target, in bytes. A GTID set of many servers is long.
const MAX_BYTES: usize = 64 << 10;

/// A request to plan an offset move.
#[derive(Clone, Debug)]
pub(crate) struct MoveRequest {
    /// The position to which the offsets are to be moved, as the operator wrote it.
    pub(crate) to: String,
    /// Fields that select the partitions to move.
    pub(crate) partition: BTreeMap<String, String>,
}

impl MoveRequest {
    pub(super) fn selects(&self, partition: &SourcePartition) -> bool {
        let field = |name: &str| partition.0.get(name).map(text);
        self.partition.iter().all(|(name, value)| field(name).as_ref() == Some(value))
    }
}

/// Returns a primitive value as text, without quotes.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The parsed destination of an offset move, before it is converted to an offset for each
/// partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Target {
    Previous,
    Fields(Vec<(String, String)>),
    Other(MoveTarget),
}

impl Target {
    pub(super) fn parse(text: &str) -> Result<Self, Refusal> {
        let text = text.trim();
        if text.is_empty() || text.len() > MAX_BYTES {
            return Err(Refusal::BadRequest(format!(
                "The target must be previous, snapshot, none, an RFC 3339 time, a source position or \
                 FIELD=VALUE pairs, of at most {MAX_BYTES} bytes"
            )));
        }
        Ok(match (text, text.parse::<jiff::Timestamp>()) {
            ("previous", _) => Self::Previous,
            ("snapshot", _) => Self::Other(MoveTarget::Snapshot),
            ("none", _) => Self::Other(MoveTarget::Delete),
            (_, Ok(time)) => Self::Other(MoveTarget::Time(time.as_microsecond())),
            _ if text.contains('=') => Self::Fields(fields(text)?),
            _ => Self::Other(MoveTarget::Position(text.to_owned())),
        })
    }

    /// Returns true if the destination is a specific position or a set of offset fields. Such a
    /// destination applies to a single partition.
    pub(super) const fn needs_one_partition(&self) -> bool {
        matches!(self, Self::Fields(_) | Self::Other(MoveTarget::Position(_)))
    }

    /// Returns the position to which one partition is moved, or `None` if the partition is not
    /// moved.
    ///
    /// `last` is the connector's previous offset move. `is_started` is true if a task has stored
    /// the partition's offset since that move.
    pub(super) fn of(
        &self,
        partition: &SourcePartition,
        current: Option<&SourceOffset>,
        (last, is_started): (Option<&Move>, bool),
    ) -> Option<MoveTarget> {
        Some(match self {
            Self::Other(target) => target.clone(),
            Self::Fields(fields) => MoveTarget::Offset(edit_fields(current, fields)),
            Self::Previous => {
                let change = last?.changes.iter().find(|it| it.partition == *partition)?;
                let is_intact = !is_started && change.after.as_ref() == current;
                let previous = |offset| MoveTarget::Previous { offset, is_intact };
                change.before.clone().map_or(MoveTarget::Delete, previous)
            }
        })
    }
}

/// Parses `FIELD=VALUE` pairs. A word without `=` continues the previous value, as in
/// `timestamp=2026-01-05 08:00:00`.
fn fields(text: &str) -> Result<Vec<(String, String)>, Refusal> {
    let mut fields: Vec<(String, String)> = Vec::new();
    for word in text.split_whitespace() {
        match (word.split_once('='), fields.last_mut()) {
            (Some((name, value)), _) if !name.is_empty() => {
                fields.push((name.into(), value.into()))
            }
            (None, Some((_, value))) => value.extend([" ", word]),
            _ => return Err(Refusal::BadRequest(format!("{word:.80?} is not FIELD=VALUE"))),
        }
    }
    Ok(fields)
}

/// Returns the `current` offset with the given fields set. The value `null` removes a field. A
/// field that is stored as a string remains a string.
fn edit_fields(current: Option<&SourceOffset>, fields: &[(String, String)]) -> SourceOffset {
    let mut offset = current.cloned().unwrap_or_default();
    for (name, value) in fields {
        match serde_json::from_str(value) {
            Ok(Value::Null) => drop(offset.0.shift_remove(name)),
            Ok(typed @ (Value::Number(_) | Value::Bool(_))) if offset.text(name).is_none() => {
                offset.set(name, typed);
            }
            _ => offset.set(name, value.as_str()),
        }
    }
    offset
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_keep_their_digits_spaces_and_types() {
        let stored = serde_json::from_str(r#"{"id":"1","scn":1,"gone":1}"#).unwrap();
        let target = Target::parse("id=2 scn=9007199254740993 gone=null at=2026-01-05 08:00:00");
        let moved = target.unwrap().of(&SourcePartition::default(), Some(&stored), (None, false));
        let Some(MoveTarget::Offset(offset)) = moved else { panic!("{moved:?}") };
        let expected = r#"{"id":"2","scn":9007199254740993,"at":"2026-01-05 08:00:00"}"#;
        assert_eq!(offset.to_string(), expected);
    }

    #[test]
    fn only_a_time_with_a_zone_is_a_time() {
        let parsed = |text| Target::parse(text).unwrap();
        assert_eq!(parsed("1970-01-01T01:00:01+01:00"), Target::Other(MoveTarget::Time(1_000_000)));
        assert!(parsed("2026-01-05 08:00:00").needs_one_partition());
        for wrong in ["", " ", "=1", "word a=1"] {
            assert!(Target::parse(wrong).is_err(), "{wrong}");
        }
    }
}
