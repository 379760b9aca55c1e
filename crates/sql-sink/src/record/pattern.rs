//! Decodes a record quickly if it differs from an earlier one only in its rows, times and log
//! positions. That is true of nearly all records of a trail.
//!
//! The part of an envelope after its rows is compared with a pattern instead of being parsed. Any
//! record that does not match is left to the general decoder, which reports the errors. Only the
//! numbers that the sink ignores are checked less: they may have a leading zero.

use std::sync::Arc;

use highwater_cdc::apply::Cell;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_connector::{Hw, JsonScanner, LogRecord, STATES_HEADER};
use serde_json::value::RawValue;

use super::{Event, Row, Shape, Text};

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

/// The members whose strings hold log positions, which the sink does not read.
const POSITIONS: [&str; 5] = ["sequence", "id", "gtid", "change_lsn", "commit_lsn"];

/// Flags for the kinds of byte that can replace a byte of a pattern.
const DIGIT: u8 = 1;
const HEX_LETTER: u8 = 2;

/// The patterns of recent records.
#[derive(Default)]
pub(super) struct Patterns {
    /// The most recently used pattern is first.
    recent: Vec<Pattern>,
    misses: u32,
    /// The number of records that remain of a pause.
    paused_for: u32,
}

/// The text that follows the rows of a record, and what the general decoder concluded from it.
struct Pattern {
    topic: Arc<str>,
    table_version: Option<u32>,
    text: Vec<u8>,
    /// For each byte of `text`, the kinds of byte that can replace it.
    variable: Vec<u8>,
    shape: Arc<Shape>,
    operation: Operation,
    is_trail: bool,
}

impl Patterns {
    /// Decodes a record that matches a pattern.
    pub(super) fn decode(&mut self, record: &LogRecord, hw: &Hw) -> Option<Event> {
        if self.paused_for > 0 {
            self.paused_for -= 1;
            return None;
        }

        let Some(at) = self.find(record, hw) else {
            self.misses += 1;
            if self.misses > MAX_MISSES {
                (self.misses, self.paused_for) = (0, PAUSE_RECORDS);
            }
            return None;
        };

        self.misses = self.misses.saturating_sub(1);
        if at > 0 {
            self.recent[..=at].rotate_right(1);
        }

        let Pattern { text, shape, operation, is_trail, .. } = self.recent.first()?;
        let value = record.value.as_deref()?;
        let mut input = JsonScanner(str::from_utf8(&value[..value.len() - text.len()]).ok()?);
        let before = input.after(BEFORE, |input| input.nullable(|it| row(it, shape)))?;
        let after = input.after(AFTER, |input| input.nullable(|it| row(it, shape)))?;
        (input.0.is_empty() && (before.is_some() || after.is_some())).then(|| Event {
            shape: Arc::clone(shape),
            operation: *operation,
            before,
            after,
            is_trail: *is_trail,
            is_partial: false,
        })
    }

    /// Adds the pattern of a record that the general decoder has parsed as `parsed` and decoded as
    /// `event`. Ignores a record whose decoding depends on more than its pattern and its rows.
    pub(super) fn add(&mut self, record: &LogRecord, parsed: &ChangeEvent<'_>, event: &Event) {
        use Operation::{Delete, Insert, SnapshotRow, Update};
        let envelope = &parsed.envelope;
        let is_row = matches!(event.operation, Insert | Update | Delete | SnapshotRow)
            && envelope.before.or(envelope.after).is_some()
            && envelope.schema_change.is_none();
        if !is_row
            || self.paused_for > 0
            || event.shape.is_from_oracle()
            || !is_self_contained(record)
            || self.find(record, &parsed.hw).is_some()
        {
            return;
        }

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
            shape: Arc::clone(&event.shape),
            operation: event.operation,
            is_trail: event.is_trail,
        };
        self.recent.truncate(MAX_PATTERNS - 1);
        self.recent.insert(0, pattern);
    }

    fn find(&self, record: &LogRecord, hw: &Hw) -> Option<usize> {
        let value = record.value.as_deref().filter(|_| is_self_contained(record))?;
        self.recent.iter().position(|pattern| {
            pattern.table_version == hw.table_version
                && pattern.topic == record.from.topic
                && pattern.matches_suffix(value)
        })
    }
}

impl Pattern {
    fn matches_suffix(&self, value: &[u8]) -> bool {
        let Some(start) = value.len().checked_sub(self.text.len()) else { return false };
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
        u8::from(byte != text) & u8::from(kind_of(*byte) & variable == 0)
    });
    differences.fold(0, |any, differs| any | differs) == 0
}

/// Returns false if a header or the key adds to the rows of a record's value.
fn is_self_contained(record: &LogRecord) -> bool {
    !record.headers.iter().any(|(name, _)| name == STATES_HEADER)
        && !record.key.as_ref().is_some_and(|key| key.starts_with(br#"{"ROWID":"#))
}

const fn kind_of(byte: u8) -> u8 {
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
            variable[at - 1] = kind_of(*byte) & DIGIT;
            continue;
        }

        let is_position = json[..at].ends_with(br#"":""#)
            && POSITIONS.iter().any(|name| name.as_bytes() == last_string);
        let start = at;
        while let Some(byte) = json.get(at).filter(|byte| **byte != b'"') {
            if is_position && kind_of(*byte) != 0 {
                variable[at] = DIGIT | HEX_LETTER;
            }
            at += if *byte == b'\\' { 2 } else { 1 };
        }
        last_string = json.get(start..at).unwrap_or_default();
        at += 1;
    }
    variable
}

fn row(input: &mut JsonScanner<'_>, shape: &Shape) -> Option<Row> {
    let mut row = shape.empty_row();
    let mut guess = 0;
    input.object(|input, name| {
        let column = shape.column_of(name, guess).ok()?;
        let cell = Cell::read::<Text>(input)?;
        if let Some(at) = column {
            row[at] = cell;
        }
        guess += 1;
        Some(())
    })?;
    Some(row)
}

#[cfg(test)]
mod tests;
