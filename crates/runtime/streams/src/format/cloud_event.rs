//! Wraps a record in a CloudEvent (version 1.0, JSON format).

use super::json_writer::ObjectWriter;

/// The CloudEvents `type` of a change record. Such an event uses the `record_id` as its `id`, so a
/// redelivered record has the same event ID.
pub(crate) const CHANGE: &str = "io.highwater.stream.change";
/// The CloudEvents `type` of metadata records, such as heartbeats and schemas. Each such event gets
/// a random `id`.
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
