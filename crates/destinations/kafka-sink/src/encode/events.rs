//! Encodes the changes of topics that are a log, as with `mode: events`, in Debezium's envelope or
//! as plain rows (the format `row`).
//!
//! A `where` is a destination's row filter. An update that enters or leaves it has a header that
//! names this *transition*, and lacks the row that fails the condition. Consumers of events must
//! see an update:
//!
//! | The update has | It arrives here as | Its `u` comes from |
//! |---|---|---|
//! | a new row, as when it enters | `Op::Update` | the ordinary encoding, in JSON and in Avro |
//! | no new row, as when it leaves | `Op::Delete` | `as_update` in JSON, `envelope_without_new_row` in Avro |
//!
//! A plain row has no operation, so a header carries it.

use bytes::Bytes;
use highwater_cdc::encode::Encoder as _;
use highwater_cdc::rules::events::FilterTransition;
use highwater_cdc::{Cell, Op};
use highwater_connect_data::{Converter, DataError};
use highwater_connector::{ColumnStates, LogRecord, Struct, Value};
use highwater_kafka_client::OutgoingRecord;

use super::{EncodeResult, RowChange, TopicEncoder, TopicLayout, unfit};

/// The header with the operation of a plain row: Debezium's letter.
const OPERATION_HEADER: &str = "hw.op";
/// Marks an insert that the source has read from a new table. The trail's record has it too.
const LATE_HEADER: &str = "hw.late";
const UPDATE: &str = "u";

/// Returns Debezium's letter for an operation.
pub(super) const fn letter_of(op: &Op<'_, &[Cell<'_>]>) -> &'static str {
    match op {
        Op::Create(_) => "c",
        Op::Read(_) => "r",
        Op::Delete(_) => "d",
        Op::Truncate => "t",
        _ => UPDATE,
    }
}

/// Sets the `op` of a JSON envelope to `u`, and adds the transition as the next member. Returns
/// `None` if the envelope has no `op`.
fn as_update(envelope: &[u8], transition: Option<FilterTransition>) -> Option<Bytes> {
    const MEMBER: &[u8] = br#""op":""#;

    // A column may be named `op` too. The envelope's member is the last one, because it follows the
    // rows.
    let letter = memchr::memmem::rfind(envelope, MEMBER)? + MEMBER.len();
    // The field closes the letter's string, and reuses its closing quote:
    // `"op":"u","filter":"left"`.
    let field = transition.map(|it| format!(r#"","{}":"{}"#, FilterTransition::FIELD, it.name()));
    let field = field.unwrap_or_default();
    let parts =
        [&envelope[..letter], UPDATE.as_bytes(), field.as_bytes(), envelope.get(letter + 1..)?];
    Some(parts.concat().into())
}

impl TopicEncoder {
    /// Appends the records of an event that keeps its key. `change` is a delete if an update leaves
    /// a `where`. The earlier elements of `records` stay as they are.
    pub(super) async fn append_event(
        &mut self,
        layout: &TopicLayout,
        change: &RowChange<'_>,
        record: &LogRecord,
        records: &mut Vec<OutgoingRecord>,
    ) -> EncodeResult<()> {
        let transition = FilterTransition::of(&record.headers);
        // Only Debezium's envelope has modes. The other format here is `row`.
        let is_envelope = self.format.modes.is_some();
        let first = records.len();
        match change.op {
            // A plain row cannot express a truncate, so the record has only the header.
            Op::Truncate if !is_envelope => records.push(self.record(layout, None, None)),
            // The row still exists, so no tombstone follows.
            Op::Delete(old) if is_envelope && transition.is_some() => {
                let key = self.key(layout, old).await?;
                let value = self.envelope_without_new_row(layout, change).await?;
                records.push(self.record(layout, key, value));
            }
            _ => self.append(layout, change, records).await?,
        }

        let appended = &mut records[first..];
        if let Some((_, mark)) = record.headers.iter().find(|(name, _)| name == LATE_HEADER) {
            for insert in &mut *appended {
                insert.headers.push((LATE_HEADER.into(), mark.clone()));
            }
        }
        let Some(transition) = transition else {
            self.state_operation(appended, letter_of(&change.op));
            return Ok(());
        };

        // Each record gets the transition. A JSON envelope also gets the operation `u`, which
        // Avro's has by now. A value with a schema must have only Debezium's fields, so only the
        // header has its transition.
        let in_value = (!layout.content.has_value_schema).then_some(transition);
        for record in &mut *appended {
            if is_envelope && self.avro_values.is_none() {
                let update = record.value.as_deref().and_then(|json| as_update(json, in_value));
                record.value = Some(update.ok_or_else(|| DataError::unfit("it has no operation"))?);
            }
            let name = Bytes::from_static(transition.name().as_bytes());
            record.headers.push((FilterTransition::HEADER.into(), name));
        }
        self.state_operation(appended, UPDATE);
        Ok(())
    }

    /// Adds the header [`OPERATION_HEADER`] to the events of the format `row`, whose values do not
    /// show the operation. Does nothing for any other topic or format.
    pub(super) fn state_operation(&self, records: &mut [OutgoingRecord], letter: &'static str) {
        if self.settings.is_log() && self.format.modes.is_none() {
            for record in records {
                record
                    .headers
                    .push((OPERATION_HEADER.into(), Bytes::from_static(letter.as_bytes())));
            }
        }
    }

    /// Encodes an update that leaves a `where`, which arrives as a delete. The caller changes the
    /// operation in JSON. Avro's bytes cannot be edited, so its operation is changed here.
    async fn envelope_without_new_row(
        &mut self,
        layout: &TopicLayout,
        change: &RowChange<'_>,
    ) -> EncodeResult<Option<Bytes>> {
        let mut states = ColumnStates::default();
        let Some(Converter::Avro(avro)) = &self.avro_values else {
            return self.envelope(layout, change, &mut states).await;
        };

        let deleted = self.values.value(change, &mut states).map_err(unfit)?;
        let Value::Struct(envelope) = &deleted.value else {
            return Err(DataError::unfit("it has no row"));
        };
        let mut envelope = Struct::clone(envelope);
        envelope.put("op", Value::text(UPDATE))?;
        let update = Value::Struct(envelope.into());
        avro.from_connect(&layout.target, deleted.schema.as_ref(), &update).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_envelope_gets_another_operation() {
        let deleted = br#"{"before":{"op":"d"},"after":null,"op":"d","ts_ms":1}"#;
        let update = as_update(deleted, Some(FilterTransition::Left)).unwrap();
        assert_eq!(
            update,
            r#"{"before":{"op":"d"},"after":null,"op":"u","filter":"left","ts_ms":1}"#
        );

        let update = as_update(deleted, None).unwrap();
        assert_eq!(update, r#"{"before":{"op":"d"},"after":null,"op":"u","ts_ms":1}"#);
    }
}
