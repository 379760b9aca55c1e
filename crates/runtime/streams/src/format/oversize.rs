//! Enforces the `maxRecordSize` setting. A larger record is either truncated and marked as
//! truncated, or split into several `CHUNK` records.

use serde_json::{Value, json};

use super::batch::{Batch, Sent};
use super::close_reason::CloseReason;
use super::data_record::DataRecord;
use crate::resource::encoding::{Encoding, Oversize};
use crate::resource::metafields::Meta;

/// The number of bytes reserved for the JSON fields of a `CHUNK` record, which carries one piece of
/// an oversized record.
const CHUNK_OVERHEAD_BYTES: usize = 1 << 10;

/// Adds a record to `out`. A record larger than `max_bytes` bytes is truncated or split into pieces, as
/// the stream's encoding specifies.
pub(crate) fn add(
    mut record: DataRecord<'_>,
    max_bytes: usize,
    sent: Sent,
    out: &mut Batch,
) -> Result<(), CloseReason> {
    let mut text = Vec::new();
    record.write(&mut text, &sent.pos);
    if text.len() > max_bytes && record.encoding.truncate_or_chunk == Some(Oversize::Chunk) {
        for chunk in chunks(&String::from_utf8_lossy(&text), max_bytes, record.encoding) {
            out.add(&chunk);
        }
        return Ok(());
    }

    // Halve the limit on large values until the record fits. Give up once the limit is zero.
    while text.len() > max_bytes {
        record.max_value_bytes = match record.max_value_bytes {
            Some(0) => return Err(CloseReason::too_large(sent.offset, max_bytes)),
            max_value_bytes => Some(max_value_bytes.unwrap_or(max_bytes as u64) / 2),
        };
        text.clear();
        record.write(&mut text, &sent.pos);
    }
    out.add_change(&record.change.id, sent, |out, _| out.extend_from_slice(&text));
    Ok(())
}

/// Splits the JSON text of an oversized record into smaller records, which the client reassembles.
/// Only the reassembled record has a resume token (`pos`).
fn chunks(mut json: &str, max_bytes: usize, encoding: &Encoding) -> impl Iterator<Item = Value> {
    // Escaping JSON text inside a string at most doubles its size.
    let length = (max_bytes - CHUNK_OVERHEAD_BYTES) / 2;
    let op_type = encoding.meta_fields.name_or_default(Meta::OpType);
    (0_u64..).map_while(move |index| {
        let text;
        (text, json) = json.split_at(json.floor_char_boundary(length));
        (!text.is_empty()).then(
            || json!({op_type: "CHUNK", "index": index, "last": json.is_empty(), "text": text}),
        )
    })
}
