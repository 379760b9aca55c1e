//! Writing a JSON object member by member, so that a value read from the log goes out as the text
//! it was and no number passes through a float.

use highwater_connector::Json;
use serde::Serialize;

/// An object under construction at the end of a buffer.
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

    /// A member whose value is given as JSON text.
    pub(super) fn raw(&mut self, name: &str, json: &str) {
        self.name(name).extend_from_slice(json.as_bytes());
    }

    /// A member whose value serialises.
    pub(crate) fn value(&mut self, name: &str, value: &(impl Serialize + ?Sized)) {
        write_json(self.name(name), value);
    }

    /// A member that is left out without a value.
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

    /// As [`Self::optional`], of a text.
    pub(crate) fn text(&mut self, name: Option<&str>, text: Option<&str>) {
        if let (Some(name), Some(text)) = (name, text) {
            write_text(self.name(name), text);
        }
    }

    /// Writes a member whose name is given in JSON with its colon, unless the name or the value is missing.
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

    /// Writes a name; the value is to follow.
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
    if Json::is_plain(text) { write_quoted(out, text) } else { write_json(out, text) }
}

/// Writes a text that is known to need no escapes.
#[inline]
pub(super) fn write_quoted(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

/// Texts, numbers and flags always serialise into a buffer.
pub(super) fn write_json(out: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    let written = serde_json::to_writer(out, value);
    debug_assert!(written.is_ok(), "{written:?}");
}
