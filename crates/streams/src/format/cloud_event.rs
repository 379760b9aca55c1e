//! Wraps a record in a CloudEvent (version 1.0, JSON format).

use super::json_writer::ObjectWriter;

/// The event `type` of a data record. Its `id` is the `record_id`, so a redelivery is the same
/// event.
pub(crate) const CHANGE: &str = "io.highwater.stream.change";
/// The event `type` of all other records. Each gets a random `id`.
pub(crate) const METADATA: &str = "io.highwater.stream.metadata";

/// Appends a CloudEvent to `out`. `write` appends the event's data.
pub(crate) fn write(
    out: &mut Vec<u8>,
    source: &str,
    kind: &str,
    id: &str,
    write: impl FnOnce(&mut Vec<u8>),
) {
    let mut event = ObjectWriter::begin(out);
    event.value("specversion", "1.0");
    event.value("type", kind);
    event.value("source", source);
    event.value("id", id);
    event.value("datacontenttype", "application/json");
    write(event.name("data"));
    event.end();
}
