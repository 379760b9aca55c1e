//! Writes JSON objects member by member. Values from the log are copied as text, so that numbers do
//! not lose precision in a conversion to floating point.

use highwater_connector::json_string::{self, Escapes};
use serde::Serialize;

/// A writer that appends one JSON object to a buffer, member by member.
#[derive(Debug)]
pub(crate) struct ObjectWriter<'a> {
    out: &'a mut Vec<u8>,
    empty: bool,
}

impl<'a> ObjectWriter<'a> {
    pub(crate) fn begin(out: &'a mut Vec<u8>) -> Self {
        out.push(b'{');
        Self { out, empty: true }
    }

    /// Writes a member whose value is raw JSON text.
    pub(super) fn raw(&mut self, name: &str, json: &str) {
        self.name(name).extend_from_slice(json.as_bytes());
    }

    /// Writes a member with a serializable value.
    pub(crate) fn value(&mut self, name: &str, value: &(impl Serialize + ?Sized)) {
        write_json(self.name(name), value);
    }

    /// Writes a member, unless its name or value is None.
    #[inline]
    pub(super) fn optional(
        &mut self,
        name: Option<&str>,
        value: Option<&(impl Serialize + ?Sized)>,
    ) {
        if let (Some(name), Some(value)) = (name, value) {
            self.value(name, value);
        }
    }

    /// Writes a member with a string value. Does nothing if `name` or `text` is `None`.
    pub(crate) fn text(&mut self, name: Option<&str>, text: Option<&str>) {
        if let (Some(name), Some(text)) = (name, text) {
            write_text(self.name(name), text);
        }
    }

    /// Writes a member whose name is already JSON-encoded, including the colon. Does nothing if the
    /// name or value is None.
    #[inline(always)]
    pub(super) fn encoded<T>(
        &mut self,
        member: Option<&str>,
        value: Option<T>,
        write: impl FnOnce(&mut Vec<u8>, T),
    ) {
        if let (Some(member), Some(value)) = (member, value) {
            self.separate();
            self.out.extend_from_slice(member.as_bytes());
            write(self.out, value);
        }
    }

    #[inline(always)]
    fn separate(&mut self) {
        if !std::mem::take(&mut self.empty) {
            self.out.push(b',');
        }
    }

    /// Writes a member name and returns the buffer for the caller to append the value.
    #[inline]
    pub(crate) fn name(&mut self, name: &str) -> &mut Vec<u8> {
        self.separate();
        write_text(self.out, name);
        self.out.push(b':');
        self.out
    }

    pub(crate) fn end(self) {
        self.out.push(b'}');
    }
}

#[inline]
pub(super) fn write_text(out: &mut Vec<u8>, text: &str) {
    json_string::write(out, text, Escapes::Serde);
}

/// Writes a string that is known to need no escaping.
#[inline]
pub(super) fn write_quoted(out: &mut Vec<u8>, text: &str) {
    json_string::write_plain(out, &[text]);
}

/// Serializes a value into `out`. This cannot fail for strings, numbers and booleans.
pub(super) fn write_json(out: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    let written = serde_json::to_writer(out, value);
    debug_assert!(written.is_ok(), "{written:?}");
}
