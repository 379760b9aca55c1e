//! Decodes a record quickly if it differs from an earlier one only in its rows, times and log
//! positions.
//!
//! The sink copies every value, so this reads the cells straight into its rows. The shared decoder
//! first splits them for a later conversion, which costs the sink about a sixth more CPU.

use std::fmt;
use std::sync::Arc;

use highwater_cdc::apply::{Cell, EnvelopePatterns};
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_connector::{Hw, JsonScanner, LogRecord};

use super::{DecodedEvent, Row, Shape, Text};

/// The initial capacity for a string with escape sequences, in bytes.
const UNESCAPED_BYTES: usize = 64;

/// The patterns of recent records.
#[derive(Default)]
pub(super) struct RecentPatterns(EnvelopePatterns<KnownEnvelope>);

/// The shared decoder's result for the text that follows the rows of a record.
struct KnownEnvelope {
    shape: Arc<Shape>,
    operation: Operation,
    is_trail: bool,
}

/// The buffer in which a string with escape sequences, such as a JSON document, is assembled. Short
/// appends cost much less here than in a [`Text`], which then takes over the memory.
struct Unescaped(String);

impl Default for Unescaped {
    fn default() -> Self {
        Self(String::with_capacity(UNESCAPED_BYTES))
    }
}

impl fmt::Write for Unescaped {
    #[inline]
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.push_str(text);
        Ok(())
    }

    #[inline]
    fn write_char(&mut self, letter: char) -> fmt::Result {
        self.0.push(letter);
        Ok(())
    }
}

impl From<Unescaped> for Text {
    fn from(buffer: Unescaped) -> Self {
        buffer.0.into()
    }
}

impl RecentPatterns {
    /// Decodes a record that matches a pattern.
    pub(super) fn decode(&mut self, record: &LogRecord, hw: &Hw) -> Option<DecodedEvent> {
        let (KnownEnvelope { shape, operation, is_trail }, rows) = self.0.find(record, hw)?;
        let (before, after) = rows.read(|input| read_row(input, shape))?;
        Some(DecodedEvent {
            shape: Arc::clone(shape),
            operation: *operation,
            before,
            after,
            is_trail: *is_trail,
            is_partial: false,
        })
    }

    /// Adds the pattern of a record that the shared decoder has decoded as `event`. Oracle's rows are
    /// left to that decoder, after which their binary values are converted.
    pub(super) fn add(&mut self, record: &LogRecord, event: &DecodedEvent) {
        let has_row = event.before.is_some() || event.after.is_some();
        if !has_row || event.is_partial || event.shape.is_from_oracle() {
            return;
        }

        let LogRecord { offset, key, value, headers, .. } = record;
        let Ok(parsed) = ChangeEvent::decode(*offset, key.as_deref(), value.as_deref(), headers)
        else {
            return;
        };
        self.0.add(record, &parsed, || {
            let shape = Arc::clone(&event.shape);
            KnownEnvelope { shape, operation: event.operation, is_trail: event.is_trail }
        });
    }
}

fn read_row(input: &mut JsonScanner<'_>, shape: &Shape) -> Option<Row> {
    let mut row = shape.empty_row();
    let mut likely_index = 0;
    input.object(|input, name| {
        let column = shape.column_of(name, likely_index).ok()?;
        let cell = Cell::read::<Unescaped>(input)?;
        if let Some(at) = column {
            row[at] = cell;
        }
        likely_index += 1;
        Some(())
    })?;
    Some(row)
}

#[cfg(test)]
mod tests;
