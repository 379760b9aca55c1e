//! Recognizes a record that differs from an earlier one only in its rows, times and log positions.
//! That is true of nearly all records of a trail.
//!
//! The part of an envelope after its rows is compared with a pattern instead of being parsed. Any
//! record that does not match is left to the general decoder, which reports the errors. Only the
//! numbers that sinks ignore are checked less: they may have a leading zero.

use std::sync::Arc;

use highwater_connector::{Hw, JsonScanner, LogRecord, STATES_HEADER};
use serde_json::value::RawValue;

use crate::decode::{ChangeEvent, Operation};

/// The maximum number of patterns. Each table and operation needs at least one.
const MAX_PATTERNS: usize = 32;

/// When misses exceed hits by this number, the topics have too many kinds of record. The next
/// `PAUSE_RECORDS` records are then not compared with any pattern.
const MAX_MISSES: u32 = 256;
const PAUSE_RECORDS: u32 = 10_000;

/// The number of bytes that are compared at a time.
const BLOCK: usize = 32;

const BEFORE: &str = r#"{"before":"#;
const AFTER: &str = r#","after":"#;

/// The members whose strings hold log positions, which sinks do not read.
const POSITIONS: [&str; 5] = ["sequence", "id", "gtid", "change_lsn", "commit_lsn"];

/// Flags for the kinds of byte that can replace a byte of a pattern.
const DIGIT: u8 = 1;
const HEX_LETTER: u8 = 2;

/// The patterns of recent records, each with what a reader concluded from the first such record.
pub struct EnvelopePatterns<T> {
    /// The most recently used pattern is first.
    recent: Vec<Pattern<T>>,
    misses: u32,
    /// The number of records that remain of a pause.
    paused_for: u32,
}

/// The text that follows the rows of a record.
struct Pattern<T> {
    topic: Arc<str>,
    table_version: Option<u32>,
    text: Vec<u8>,
    /// For each byte of `text`, the kinds of byte that can replace it.
    variable: Vec<u8>,
    conclusion: T,
}

/// The start of an envelope, up to the end of its `after` member. It has not been validated.
#[derive(Clone, Copy, Debug)]
pub struct EnvelopeRows<'a>(pub &'a str);

impl<'a> EnvelopeRows<'a> {
    /// Reads the old and the new row with `row`. Returns `None` for any other text, or if both are null.
    #[inline(always)]
    pub fn read<R>(
        self,
        row: impl Fn(&mut JsonScanner<'a>) -> Option<R>,
    ) -> Option<(Option<R>, Option<R>)> {
        self.read_sides(|_, input| row(input))
    }

    /// Does what [`Self::read`] does, and also passes `row` whether it reads the new row.
    #[inline(always)]
    pub(crate) fn read_sides<R>(
        self,
        mut row: impl FnMut(bool, &mut JsonScanner<'a>) -> Option<R>,
    ) -> Option<(Option<R>, Option<R>)> {
        let mut input = JsonScanner(self.0);
        let before = input.after(BEFORE, |input| input.nullable(|input| row(false, input)))?;
        let after = input.after(AFTER, |input| input.nullable(|input| row(true, input)))?;
        (input.0.is_empty() && (before.is_some() || after.is_some())).then_some((before, after))
    }
}

impl<T> Default for EnvelopePatterns<T> {
    fn default() -> Self {
        Self { recent: Vec::new(), misses: 0, paused_for: 0 }
    }
}

impl<T> EnvelopePatterns<T> {
    /// Returns the conclusion of the pattern that a record matches, and the record's rows.
    #[inline]
    pub fn find<'a>(&mut self, record: &'a LogRecord, hw: &Hw) -> Option<(&T, EnvelopeRows<'a>)> {
        if self.paused_for > 0 {
            self.paused_for -= 1;
            return None;
        }

        let Some(at) = self.position(record, hw) else {
            self.misses += 1;
            if self.misses > MAX_MISSES {
                self.misses = 0;
                self.paused_for = PAUSE_RECORDS;
            }
            return None;
        };

        self.misses = self.misses.saturating_sub(1);
        if at > 0 {
            self.recent[..=at].rotate_right(1);
        }

        // The rotation has moved the matching pattern to the front.
        let Pattern { text, conclusion, .. } = self.recent.first()?;
        let value = record.value.as_deref()?;
        let rows = str::from_utf8(&value[..value.len() - text.len()]).ok()?;
        Some((conclusion, EnvelopeRows(rows)))
    }

    /// Adds the pattern of a row's record, which the general decoder has parsed as `parsed`.
    /// The result of `conclude` must depend on nothing but the pattern.
    pub fn add(
        &mut self,
        record: &LogRecord,
        parsed: &ChangeEvent<'_>,
        conclude: impl FnOnce() -> T,
    ) {
        use Operation::{Delete, Insert, SnapshotRow, Update};

        let envelope = &parsed.envelope;
        let is_row = matches!(parsed.operation, Insert | Update | Delete | SnapshotRow)
            && envelope.before.or(envelope.after).is_some()
            && envelope.schema_change.is_none();
        if !is_row
            || self.paused_for > 0
            || !is_self_contained(record)
            || self.position(record, &parsed.hw).is_some()
        {
            return;
        }

        // The pattern is the text that remains after the two rows.
        let [before, after] =
            [envelope.before, envelope.after].map(|image| image.map_or("null", RawValue::get));
        let rest = record.value.as_deref().and_then(|value| {
            let rows = [BEFORE, before, AFTER, after];
            rows.iter().try_fold(value, |rest, part| rest.strip_prefix(part.as_bytes()))
        });
        let Some(text) = rest else { return };

        let pattern = Pattern {
            topic: Arc::clone(&record.from.topic),
            table_version: parsed.hw.table_version,
            text: text.to_vec(),
            variable: variable_bytes(text),
            conclusion: conclude(),
        };
        self.recent.truncate(MAX_PATTERNS - 1);
        self.recent.insert(0, pattern);
    }

    /// Returns the index in `recent` of the first pattern that the record matches.
    fn position(&self, record: &LogRecord, hw: &Hw) -> Option<usize> {
        let value = record.value.as_deref().filter(|_| is_self_contained(record))?;
        self.recent.iter().position(|pattern| {
            pattern.table_version == hw.table_version
                && pattern.topic == record.from.topic
                && pattern.matches_suffix(value)
        })
    }
}

impl<T> Pattern<T> {
    fn matches_suffix(&self, value: &[u8]) -> bool {
        let Some(start) = value.len().checked_sub(self.text.len()) else { return false };

        // Split each of the three slices into whole blocks and a shorter remainder.
        let [(blocks, rest), (texts, text), (variables, variable)] =
            [&value[start..], &self.text, &self.variable].map(<[u8]>::as_chunks::<BLOCK>);
        let expected = texts.iter().zip(variables);
        blocks.iter().zip(expected).all(|(block, (text, variable))| matches(block, text, variable))
            && matches(rest, text, variable)
    }
}

/// Returns true if `bytes` differs from `text` only as `variable` allows. It has no branches, so
/// that the compiler checks a block at a time.
#[inline(always)]
fn matches(bytes: &[u8], text: &[u8], variable: &[u8]) -> bool {
    let differences = bytes.iter().zip(text).zip(variable).map(|((byte, text), variable)| {
        u8::from(byte != text) & u8::from(byte_kind(*byte) & variable == 0)
    });
    differences.fold(0, |any, differs| any | differs) == 0
}

/// Returns false if a header or the key adds to the rows of a record's value.
#[inline]
fn is_self_contained(record: &LogRecord) -> bool {
    !record.headers.iter().any(|(name, _)| name == STATES_HEADER)
        && !record.key.as_ref().is_some_and(|key| key.starts_with(br#"{"ROWID":"#))
}

#[inline(always)]
const fn byte_kind(byte: u8) -> u8 {
    // Setting bit 0x20 converts an ASCII letter to lower case.
    let is_hex_letter = (byte | 0x20).wrapping_sub(b'a') < 6;
    (byte.is_ascii_digit() as u8 * DIGIT) | (is_hex_letter as u8 * HEX_LETTER)
}

/// Finds the digits of numbers and log positions in valid JSON. Returns, for each byte, the kinds of
/// byte that can replace it.
fn variable_bytes(json: &[u8]) -> Vec<u8> {
    let mut variable = vec![0; json.len()];
    let mut at = 0;
    let mut last_string = &json[..0];
    while let Some(byte) = json.get(at) {
        at += 1;
        if *byte != b'"' {
            variable[at - 1] = byte_kind(*byte) & DIGIT;
            continue;
        }

        // A string starts here. If it is a member's value, `last_string` is the member's name.
        let is_position = json[..at].ends_with(br#"":""#)
            && POSITIONS.iter().any(|name| name.as_bytes() == last_string);
        let start = at;
        while let Some(byte) = json.get(at).filter(|byte| **byte != b'"') {
            if is_position && byte_kind(*byte) != 0 {
                variable[at] = DIGIT | HEX_LETTER;
            }
            at += if *byte == b'\\' { 2 } else { 1 };
        }
        last_string = json.get(start..at).unwrap_or_default();
        at += 1;
    }
    variable
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;

    use super::*;

    fn offer(patterns: &mut EnvelopePatterns<()>, table: u32) {
        let value =
            format!(r#"{{"before":null,"after":{{}},"source":{{"table":"t{table}"}},"op":"c"}}"#);
        let record = LogRecord {
            from: TopicPartition::new("n", 0),
            offset: 0,
            timestamp: 0,
            key: None,
            value: Some(value.into()),
            headers: vec![("hw".into(), r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#.into())],
        };

        let event = ChangeEvent::decode(0, None, record.value.as_deref(), &record.headers).unwrap();
        patterns.find(&record, &event.hw);
        patterns.add(&record, &event, || ());
    }

    #[test]
    fn like_records_share_a_pattern() {
        let mut patterns = EnvelopePatterns::default();
        [1, 2, 1].into_iter().for_each(|table| offer(&mut patterns, table));
        assert_eq!(patterns.recent.len(), 2);
    }

    #[test]
    fn patterns_pause_while_most_records_miss() {
        let mut patterns = EnvelopePatterns::default();
        (0..MAX_MISSES).for_each(|table| offer(&mut patterns, table));
        assert_eq!((patterns.recent.len(), patterns.paused_for), (MAX_PATTERNS, 0));

        offer(&mut patterns, MAX_MISSES);
        assert_eq!(patterns.paused_for, PAUSE_RECORDS);
    }
}
