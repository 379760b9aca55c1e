//! The `hw` record header (rule P6), which holds a record's source position. Consumers use it to
//! order records and drop duplicates, whatever the source database.

use std::fmt;

use bytes::BufMut;
use serde::Deserialize;
#[cfg(test)]
use serde::Serialize;

use crate::{Generation, Json, JsonScanner, ValueFormat};

/// Name of the record header that holds an encoded [`Hw`].
pub const HW_HEADER: &str = "hw";

/// Version of the header's JSON that this crate writes.
const VERSION: u8 = 1;

/// The content of the `hw` record header: the position of a change in the source database's log,
/// and its transaction metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hw {
    /// The id that scopes duplicate detection for this record (rule P4). It changes, for example,
    /// when an operator moves the connector's offset.
    pub generation: Generation,
    /// The name of the ordered stream of changes to which the record belongs (rule P5). Positions
    /// are comparable only within one lane.
    ///
    /// `None` for snapshot rows, which are unordered and never dropped as duplicates.
    pub lane: Option<String>,
    /// The change's position in the source's log, such as an LSN. Within one `lane`, comparing
    /// these strings bytewise gives the source's order.
    pub position: String,
    /// Zero-based index of the event among those at the same position.
    pub index: u64,
    /// Zero-based index of this record among the records that one change event produced.
    pub part: u32,
    /// Commit time at the source, in microseconds since the Unix epoch.
    pub commit_time_us: Option<i64>,
    /// Version of the table description that applies to the row.
    pub table_version: Option<u32>,
    /// The source's transaction id, for display only.
    pub xid: Option<String>,
    /// Number of events in the transaction. Set only on its last record.
    pub count: Option<u64>,
    /// The earliest commit time of any change that the source may still deliver a second time, in
    /// microseconds since the Unix epoch.
    ///
    /// Only sources that reread overlapping time ranges set this field (rule P5).
    pub repeats_from_us: Option<i64>,
}

/// A record's identity (rule P4). A redelivered event has the same identity.
///
/// The text form is `generation:position:index:part`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct RecordId {
    /// The id that scopes duplicate detection. See [`Hw::generation`].
    pub generation: Generation,
    /// The change's position in the source's log. See [`Hw::position`].
    pub position: String,
    /// Zero-based index of the change event among those at the same position.
    pub index: u64,
    /// Zero-based index of the record among the records that one change event produced.
    pub part: u32,
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { generation, position, index, part } = self;
        write!(f, "{generation}:{position}:{index}:{part}")
    }
}

/// An error from decoding the `hw` header.
#[derive(Debug, thiserror::Error)]
pub enum HwError {
    /// The header is not JSON of the expected form.
    #[error("the hw header is not valid JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// The header was written by a later release.
    #[error("the hw header has version {0}; this release supports versions up to {VERSION}")]
    Version(u8),
}

/// The header's JSON form. Field names are short, because every record carries them.
#[derive(Deserialize)]
#[cfg_attr(test, derive(Serialize))]
struct Wire {
    v: u8,
    g: Generation,
    #[cfg_attr(test, serde(skip_serializing_if = "Option::is_none"))]
    lane: Option<String>,
    pos: String,
    i: u64,
    #[serde(default)]
    #[cfg_attr(test, serde(skip_serializing_if = "is_zero"))]
    part: u32,
    #[cfg_attr(test, serde(skip_serializing_if = "Option::is_none"))]
    ct: Option<i64>,
    #[cfg_attr(test, serde(skip_serializing_if = "Option::is_none"))]
    tv: Option<u32>,
    #[cfg_attr(test, serde(skip_serializing_if = "Option::is_none"))]
    xid: Option<String>,
    #[cfg_attr(test, serde(skip_serializing_if = "Option::is_none"))]
    n: Option<u64>,
    #[cfg_attr(test, serde(skip_serializing_if = "Option::is_none"))]
    rf: Option<i64>,
}

#[cfg(test)]
#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for a reference")]
fn is_zero(part: &u32) -> bool {
    *part == 0
}

#[inline(always)]
fn put_text(out: &mut impl BufMut, name: &str, text: Option<&str>) {
    let Some(text) = text else { return };
    out.put_slice(name.as_bytes());
    if Json::is_plain(text) {
        out.put_slice(b"\"");
        out.put_slice(text.as_bytes());
        out.put_slice(b"\"");
    } else {
        out.put_slice(serde_json::Value::from(text).to_string().as_bytes());
    }
}

#[inline(always)]
fn put_number(out: &mut impl BufMut, name: &str, number: Option<impl itoa::Integer>) {
    let Some(number) = number else { return };
    out.put_slice(name.as_bytes());
    out.put_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Parses a header quickly if it has exactly the format that [`Hw::write`] produces. Returns `None`
/// for any other JSON.
#[inline]
fn scan(mut input: JsonScanner<'_>) -> Option<Hw> {
    input.after("{\"v\":", JsonScanner::number::<u8>).filter(|version| *version == VERSION)?;
    let hw = Hw {
        generation: input.text_after(",\"g\":")?.parse().ok()?,
        lane: input.text_after(",\"lane\":").map(str::to_owned),
        position: input.text_after(",\"pos\":")?.to_owned(),
        index: input.after(",\"i\":", JsonScanner::number)?,
        part: input.after(",\"part\":", JsonScanner::number).unwrap_or(0),
        commit_time_us: input.after(",\"ct\":", JsonScanner::number),
        table_version: input.after(",\"tv\":", JsonScanner::number),
        xid: input.text_after(",\"xid\":").map(str::to_owned),
        count: input.after(",\"n\":", JsonScanner::number),
        repeats_from_us: input.after(",\"rf\":", JsonScanner::number),
    };
    // Skip the optional value format, which `ValueFormat::of_header` reads.
    input.text_after(",\"vf\":");
    (input.0 == "}").then_some(hw)
}

impl Hw {
    /// Encodes the header as JSON with the fields `v`, `g`, `lane`, `pos`, `i`, `part`, `ct`, `tv`,
    /// `xid`, `n` and `rf`.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(160);
        self.write(&mut out);
        out
    }

    /// Appends the header's bytes to `out`.
    pub fn write(&self, out: &mut impl BufMut) {
        self.write_with(None, out);
    }

    /// Appends the header's bytes to `out`, with the format of the record's values as the field `vf`.
    pub fn write_with(&self, format: Option<ValueFormat>, out: &mut impl BufMut) {
        put_number(out, "{\"v\":", Some(VERSION));
        out.put_slice(b",\"g\":\"");
        out.put_slice(&self.generation.digits());
        out.put_slice(b"\"");
        put_text(out, ",\"lane\":", self.lane.as_deref());
        put_text(out, ",\"pos\":", Some(&self.position));
        put_number(out, ",\"i\":", Some(self.index));
        put_number(out, ",\"part\":", Some(self.part).filter(|part| *part != 0));
        put_number(out, ",\"ct\":", self.commit_time_us);
        put_number(out, ",\"tv\":", self.table_version);
        put_text(out, ",\"xid\":", self.xid.as_deref());
        put_number(out, ",\"n\":", self.count);
        put_number(out, ",\"rf\":", self.repeats_from_us);
        out.put_slice(format.map_or("}", ValueFormat::header_end).as_bytes());
    }

    /// Decodes a header.
    ///
    /// # Errors
    /// Fails if the JSON is invalid or has a later version.
    #[inline]
    pub fn decode(bytes: &[u8]) -> Result<Self, HwError> {
        let scanned = str::from_utf8(bytes).ok().and_then(|text| scan(JsonScanner(text)));
        scanned.map_or_else(|| Self::parse(bytes), Ok)
    }

    #[cold]
    fn parse(bytes: &[u8]) -> Result<Self, HwError> {
        let wire: Wire = serde_json::from_slice(bytes)?;
        if wire.v > VERSION {
            return Err(HwError::Version(wire.v));
        }

        Ok(Self {
            generation: wire.g,
            lane: wire.lane,
            position: wire.pos,
            index: wire.i,
            part: wire.part,
            commit_time_us: wire.ct,
            table_version: wire.tv,
            xid: wire.xid,
            count: wire.n,
            repeats_from_us: wire.rf,
        })
    }

    /// Returns the text form of [`Self::record_id`], faster than formatting it.
    ///
    /// ```
    /// let header = br#"{"v":1,"g":"0123456789abcdef","pos":"0/1A","i":40,"part":2}"#;
    /// let hw = highwater_connector::Hw::decode(header)?;
    /// assert_eq!(hw.record_id_text(), hw.record_id().to_string());
    /// # Ok::<(), highwater_connector::HwError>(())
    /// ```
    pub fn record_id_text(&self) -> String {
        let mut text = String::with_capacity(self.position.len() + 48);
        let generation = self.generation.digits();
        let mut index = itoa::Buffer::new();
        let mut part = itoa::Buffer::new();
        text.extend([
            str::from_utf8(&generation).unwrap_or_default(),
            ":",
            &self.position,
            ":",
            index.format(self.index),
            ":",
            part.format(self.part),
        ]);
        text
    }

    /// Returns the record's identity.
    pub fn record_id(&self) -> RecordId {
        RecordId {
            generation: self.generation,
            position: self.position.clone(),
            index: self.index,
            part: self.part,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_hw() -> impl Strategy<Value = Hw> {
        let place =
            (any::<u64>(), prop::option::of(".{0,8}"), ".{0,24}", any::<u64>(), any::<u32>());
        let facts = (
            prop::option::of(any::<i64>()),
            prop::option::of(any::<u32>()),
            prop::option::of(".{0,8}"),
            prop::option::of(any::<u64>()),
        );
        (place, facts).prop_map(
            |((generation, lane, position, index, part), (time, version, xid, count))| Hw {
                generation: Generation::from_bits(generation),
                lane,
                position,
                index,
                part,
                commit_time_us: time,
                table_version: version,
                xid,
                count,
                repeats_from_us: None,
            },
        )
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn header_round_trips(hw in any_hw()) {
            prop_assert_eq!(Hw::decode(&hw.encode()).unwrap(), hw);
        }

        /// Checks that the header encoder, which avoids serde for speed, produces the same JSON as
        /// serde.
        #[test]
        fn encoder_output_matches_serde(hw in any_hw()) {
            let wire = Wire {
                v: VERSION,
                g: hw.generation,
                lane: hw.lane.clone(),
                pos: hw.position.clone(),
                i: hw.index,
                part: hw.part,
                ct: hw.commit_time_us,
                tv: hw.table_version,
                xid: hw.xid.clone(),
                n: hw.count,
                rf: hw.repeats_from_us,
            };
            prop_assert_eq!(hw.encode(), serde_json::to_vec(&wire).unwrap());
        }

        #[test]
        fn the_fast_reader_agrees_with_the_parser_on_damaged_headers(
            hw in any_hw(),
            at in any::<prop::sample::Index>(),
            removed in 0..3_usize,
            inserted in r#"[-0-9e.,:" }\\\n]{0,2}"#,
        ) {
            let mut bytes = hw.encode();
            let at = at.index(bytes.len());
            bytes.splice(at..bytes.len().min(at + removed), inserted.bytes());
            prop_assert_eq!(Hw::decode(&bytes).ok(), Hw::parse(&bytes).ok());
        }

        #[test]
        fn decode_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = Hw::decode(&bytes);
        }
    }

    #[test]
    fn absent_and_default_fields_are_omitted() {
        let hw = Hw {
            generation: Generation::from_bits(0xa1),
            lane: None,
            position: "p".to_owned(),
            index: 3,
            part: 0,
            commit_time_us: None,
            table_version: None,
            xid: None,
            count: None,
            repeats_from_us: None,
        };
        let text = String::from_utf8(hw.encode()).unwrap();
        assert_eq!(text, r#"{"v":1,"g":"00000000000000a1","pos":"p","i":3}"#);
    }

    #[test]
    fn typical_header_is_read_by_the_fast_scanner() {
        let text = r#"{"v":1,"g":"00000000000000a1","lane":"pg","pos":"0/1A","i":0,"part":2,"ct":17,"tv":1,"xid":"9","n":10,"rf":5,"vf":"source"}"#;
        assert_eq!(scan(JsonScanner(text)), Some(Hw::parse(text.as_bytes()).unwrap()));
    }

    #[test]
    fn later_version_is_rejected_with_its_number() {
        let error = Hw::decode(br#"{"v":9,"g":"0","pos":"p","i":0}"#).unwrap_err();
        assert!(error.to_string().contains("version 9"), "{error}");
    }
}
