//! A record inside of a CloudEvent (version 1.0, JSON format).

use super::json_writer::ObjectWriter;

/// `type` of a record of the trail; its `id` is the `record_id`, so that a repeat is the same event.
pub(crate) const CHANGE: &str = "io.highwater.stream.change";
/// `type` of all others, each with an `id` of its own.
pub(crate) const METADATA: &str = "io.highwater.stream.metadata";

/// Appends an event whose data `write` appends.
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
