//! Builds an error response from a list of steps, which read the request and write the response.

use super::apis::Api;

/// Maximum size in bytes of an error response. The limit is needed because a response entry can be
/// much larger than the request entry that causes it.
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// An instruction for building an error response: it reads from the request, writes to the
/// response, or both. A request is read only as far as its response needs.
#[derive(Clone, Copy)]
pub(super) enum Step {
    /// Writes the error code.
    Code,
    /// Writes the error message.
    Message,
    /// Writes the given number of zero bytes to the response.
    Zero(usize),
    /// Writes the given bytes to the response.
    Literal(&'static [u8]),
    EmptyString,
    NullString,
    /// Writes an empty array or byte string.
    EmptyArray,
    /// Skips the given number of bytes in the request.
    Skip(usize),
    /// Skips a string in the request. In flexible versions, this step can also skip a byte string.
    SkipString,
    /// Copies the given number of bytes from the request to the response.
    Echo(usize),
    EchoString,
    /// Reads an array of structures from the request, and runs the nested steps for each element.
    ForEach(&'static [Step]),
    /// Reads an array of primitive values from the request, and runs the nested steps for each
    /// element.
    ForEachValue(&'static [Step]),
    /// Writes an array to the response. Each nested `Entry` step that runs adds one element.
    Array(&'static [Step]),
    /// Runs the nested steps to write one element of the enclosing response array.
    Entry(&'static [Step]),
    /// Runs the nested steps only if the request's API version is at least the given version.
    Since(i16, &'static [Step]),
    /// Runs the nested steps only if the request's API version is below the given version.
    Before(i16, &'static [Step]),
}

/// Builds the error response frame for an unsupported API. `request` holds the request bytes from
/// the correlation id onwards.
///
/// Returns `None` if the request is malformed or the response would be too large.
pub(super) fn respond(api: &Api, version: i16, request: &[u8]) -> Option<Vec<u8>> {
    let mut builder =
        ResponseBuilder { api, version, flexible: false, request, out: Vec::new(), entries: 0 };
    // Copy the correlation id and skip the client id, which is never a compact string.
    builder.run(&[Step::Echo(4), Step::SkipString])?;
    builder.flexible = version >= api.flexible_from;
    builder.skip_tags()?;
    builder.put_tags();
    builder.run(api.steps)?;
    builder.put_tags();
    let length = i32::try_from(builder.out.len()).ok()?;
    Some([&length.to_be_bytes()[..], &builder.out].concat())
}

struct ResponseBuilder<'a> {
    api: &'a Api,
    version: i16,
    flexible: bool,
    request: &'a [u8],
    out: Vec<u8>,
    /// The number of entries written so far to the innermost response array.
    entries: usize,
}

impl<'a> ResponseBuilder<'a> {
    fn run(&mut self, steps: &[Step]) -> Option<()> {
        steps.iter().try_for_each(|step| self.step(*step))?;
        (self.out.len() <= MAX_RESPONSE_BYTES).then_some(())
    }

    fn step(&mut self, step: Step) -> Option<()> {
        match step {
            Step::Code => self.out.extend(self.api.error.code.to_be_bytes()),
            Step::Message => self.put_string(self.api.error.message.as_bytes())?,
            Step::Zero(count) => self.out.resize(self.out.len() + count, 0),
            Step::Literal(bytes) => self.out.extend(bytes),
            Step::EmptyString => self.put_string(b"")?,
            Step::NullString if self.flexible => self.out.push(0),
            Step::NullString => self.out.extend((-1_i16).to_be_bytes()),
            Step::EmptyArray => self.put_length(0, 4)?,
            Step::Skip(count) => _ = self.take(count)?,
            Step::SkipString => {
                let length = self.length(2)?;
                self.take(length)?;
            }
            Step::Echo(count) => {
                let bytes = self.take(count)?;
                self.out.extend(bytes);
            }
            Step::EchoString => {
                let start = self.request;
                self.step(Step::SkipString)?;
                self.out.extend(start.get(..start.len() - self.request.len())?);
            }
            Step::ForEach(steps) => {
                for _ in 0..self.length(4)? {
                    self.run(steps)?;
                    self.skip_tags()?;
                }
            }
            Step::ForEachValue(steps) => (0..self.length(4)?).try_for_each(|_| self.run(steps))?,
            Step::Array(steps) => {
                // The count precedes the entries but is known only afterwards, so it is inserted before them.
                let start = self.out.len();
                let outer_entries = std::mem::take(&mut self.entries);
                self.run(steps)?;
                let entries = self.out.split_off(start);
                self.put_length(self.entries, 4)?;
                self.out.extend(entries);
                self.entries = outer_entries;
            }
            Step::Entry(steps) => {
                self.run(steps)?;
                self.put_tags();
                self.entries += 1;
            }
            Step::Since(version, steps) if self.version >= version => self.run(steps)?,
            Step::Before(version, steps) if self.version < version => self.run(steps)?,
            Step::Since(..) | Step::Before(..) => {}
        }
        Some(())
    }

    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.request.split_at_checked(count)?;
        self.request = rest;
        Some(taken)
    }

    /// Reads a length prefix: a varint in flexible versions, and otherwise `width` bytes. Null
    /// counts as length 0.
    fn length(&mut self, width: usize) -> Option<usize> {
        let length = if self.flexible {
            self.varint()?.saturating_sub(1)
        } else {
            let bytes = self.take(width)?;
            let is_null = bytes.iter().all(|byte| *byte == 0xff);
            if is_null {
                0
            } else {
                bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte))
            }
        };
        (length <= self.request.len()).then_some(length)
    }

    fn varint(&mut self) -> Option<usize> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = *self.take(1)?.first()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn skip_tags(&mut self) -> Option<()> {
        let count = if self.flexible { self.varint()? } else { 0 };
        for _ in 0..count {
            self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
        }
        Some(())
    }

    fn put_length(&mut self, length: usize, width: usize) -> Option<()> {
        let length = u32::try_from(length).ok()?;
        if !self.flexible {
            self.out.extend(length.to_be_bytes().get(4 - width..)?);
            return Some(());
        }

        // A compact length is a varint of the length plus 1, because 0 means null.
        let mut rest = length + 1;
        while rest >= 0x80 {
            self.out.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        self.out.push(rest.to_le_bytes()[0]);
        Some(())
    }

    fn put_string(&mut self, text: &[u8]) -> Option<()> {
        self.put_length(text.len(), 2)?;
        self.out.extend(text);
        Some(())
    }

    /// Writes an empty list of tagged fields, in flexible versions.
    fn put_tags(&mut self) {
        if self.flexible {
            self.out.push(0);
        }
    }
}
