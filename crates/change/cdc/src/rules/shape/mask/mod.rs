//! Replaces a column's values with NULL, a constant or a keyed hash.
//!
//! `template` and `permutation` give a hash the form that an application expects, and `document` masks parts of JSON.

mod document;
mod permutation;
mod spec;
mod template;
#[cfg(test)]
mod tests;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connect_data::json_string::{self, Escapes};
use highwater_connector::{Column, Dialect};
use uuid::Uuid;

use self::document::DocumentMask;
use self::permutation::ShapePermutation;
pub use self::spec::{MaskError, MaskSpec};
use self::template::HashTemplate;
use super::rows::text_of;
use crate::apply::decode_binary;
use crate::rules::times::{clock, is_in_calendar, timestamp};
use crate::schema::described_types::DescribedType;
use crate::types::{DataType, TextKind};

/// Every column with enough room gets the same 128 bits, so that columns of different lengths join.
const HASH_BYTES: usize = 16;
const HASH_DIGITS: usize = 2 * HASH_BYTES;

/// A mask that fits its column's type.
#[derive(Clone, Debug)]
pub struct ColumnMask {
    spec: MaskSpec,
    described: DescribedType,
    replacement: MaskReplacement,
}

#[derive(Clone, Debug)]
enum MaskReplacement {
    /// The JSON of NULL or of a constant.
    Fixed(String),
    Hash(Box<hmac::Key>),
    Text(TextHash),
    Document(DocumentMask),
}

/// A hash from text to text.
#[derive(Clone, Debug)]
enum TextHash {
    Template(HashTemplate, Box<hmac::Key>),
    Shape(Box<ShapePermutation>),
}

impl TextHash {
    /// Returns `None` for an invalid template, and for a mask that is no hash.
    fn new(spec: &MaskSpec, key: &hmac::Key) -> Option<Self> {
        let template = match spec {
            MaskSpec::ShapeHash { keep_first } => {
                return Some(Self::Shape(Box::new(ShapePermutation::new(key, *keep_first))));
            }
            MaskSpec::Template(text) => HashTemplate::parse(text).ok()?,
            MaskSpec::Hash => HashTemplate::plain(),
            _ => return None,
        };
        Some(Self::Template(template, Box::new(key.clone())))
    }

    fn apply(&self, value: &str) -> String {
        match self {
            Self::Template(template, key) => template.fill(&hash_digits(key, value)),
            Self::Shape(permutation) => permutation.apply(value),
        }
    }
}

impl MaskReplacement {
    /// Fails with a remedy if the column cannot hold the mask's values.
    fn new(
        spec: &MaskSpec,
        column: &Column,
        described: &DescribedType,
        key: Option<&hmac::Key>,
    ) -> Result<Self, String> {
        use DataType::{Binary, Json, Text, Uuid};
        const SET_KEY: &str = "set mask_key";

        match (spec, &described.kind) {
            (MaskSpec::Null, _) => Ok(Self::Fixed("null".to_owned())),
            (MaskSpec::Constant(text), _) => {
                let json = constant_json(text, column, described);
                Ok(Self::Fixed(json.ok_or("write a constant that the type can hold")?))
            }
            (MaskSpec::Hash, Text(..) | Binary { .. } | Uuid) => {
                Ok(Self::Hash(Box::new(key.ok_or(SET_KEY)?.clone())))
            }
            (MaskSpec::Hash, _) => {
                Err("use null or a constant: hash needs a text, binary or UUID column".into())
            }
            (MaskSpec::ShapeHash { keep_first }, Text(..))
                if described.length.is_some_and(|length| length <= *keep_first) =>
            {
                Err("lower keep_first, which would keep every value whole".into())
            }
            (MaskSpec::Template(_) | MaskSpec::ShapeHash { .. }, Text(..)) => {
                let hash = key.and_then(|key| TextHash::new(spec, key)).ok_or(SET_KEY)?;
                if let (TextHash::Template(template, _), Some(limit)) = (&hash, described.length) {
                    template.check_length(limit)?;
                }
                Ok(Self::Text(hash))
            }
            (MaskSpec::Template(_) | MaskSpec::ShapeHash { .. }, _) => {
                Err("use null or a constant: this mask needs a text column".into())
            }
            // A masked document can be longer than the original.
            (MaskSpec::Fields(fields), Json | Text(..)) if described.length.is_none() => {
                Ok(Self::Document(DocumentMask::new(fields, key).ok_or(SET_KEY)?))
            }
            (MaskSpec::Fields(_), _) => {
                Err("mask the whole column: fields needs JSON, or text of unlimited length".into())
            }
        }
    }
}

impl ColumnMask {
    /// Fails if the column cannot hold the mask's values, or is part of a key that they would break.
    pub(super) fn new(
        spec: &MaskSpec,
        column: &Column,
        described: DescribedType,
        key: Option<&hmac::Key>,
    ) -> Result<Self, MaskError> {
        let subject = format!("column {}, of type {:.60},", column.name, column.source_type);
        spec.check()?;
        let replacement = MaskReplacement::new(spec, column, &described, key)
            .map_err(|remedy| MaskError::new(format!("{subject} cannot have this mask"), remedy))?;

        let mask = Self { spec: spec.clone(), described, replacement };
        if column.key && !mask.keeps_distinct() {
            return Err(MaskError::new(
                format!("{subject} is part of the key, which the mask would break"),
                "a key allows only hash, with room for 32 characters or 16 bytes, a template with \
                 the whole {hash}, or {hash: shape}",
            ));
        }
        Ok(mask)
    }

    /// Returns the mask as it was written.
    pub const fn spec(&self) -> &MaskSpec {
        &self.spec
    }

    /// Returns true if different values stay different, as a key or a unique column requires.
    pub fn keeps_distinct(&self) -> bool {
        match &self.replacement {
            MaskReplacement::Fixed(_) | MaskReplacement::Document(_) => false,
            MaskReplacement::Hash(_) => {
                let is_text = matches!(self.described.kind, DataType::Text(..));
                let needed = if is_text { HASH_DIGITS } else { HASH_BYTES };
                self.described.length.is_none_or(|length| length >= needed)
            }
            MaskReplacement::Text(TextHash::Template(template, _)) => template.has_whole_hash(),
            MaskReplacement::Text(TextHash::Shape(_)) => true,
        }
    }

    /// Returns the paths of `fields` that none of these values has.
    pub fn absent_paths(&self, values: &[&str]) -> Vec<&str> {
        match &self.replacement {
            MaskReplacement::Document(document) => document.absent_paths(values),
            _ => Vec::new(),
        }
    }

    /// Masks a value that has the text form of records. NULL stays NULL.
    pub fn apply(&self, value: Option<&str>) -> Option<String> {
        let value = value?;
        // A comparison reads Oracle's bytes in hexadecimal, whereas records have them in base64.
        if self.described.dialect == Dialect::Oracle
            && matches!(self.described.kind, DataType::Binary { .. })
            && let Some(bytes) = decode_binary(None, value)
        {
            let masked = STANDARD.decode(self.apply(Some(&STANDARD.encode(bytes)))?).ok()?;
            return Some(format!("\\x{}", base16ct::lower::encode_string(&masked)));
        }

        self.replace(value)
    }

    /// Appends the JSON that replaces the JSON of a value.
    pub(super) fn write(&self, json: &str, out: &mut Vec<u8>) {
        match (&self.replacement, text_of(json)) {
            (MaskReplacement::Fixed(fixed), Some(_)) => out.extend_from_slice(fixed.as_bytes()),
            (_, value) => match value.and_then(|value| self.replace(&value)) {
                Some(text) => json_string::write(out, &text, Escapes::Record),
                None => out.extend_from_slice(b"null"),
            },
        }
    }

    fn replace(&self, value: &str) -> Option<String> {
        Some(match &self.replacement {
            MaskReplacement::Fixed(json) => text_of(json)?.into_owned(),
            MaskReplacement::Hash(key) => self.hash(key, value),
            MaskReplacement::Text(hash) => {
                padded_text(hash.apply(self.unpadded(value)), &self.described)
            }
            MaskReplacement::Document(document) => document.apply(value),
        })
    }

    fn unpadded<'a>(&self, value: &'a str) -> &'a str {
        match self.described.kind {
            DataType::Text(TextKind::Fixed, _) => value.trim_end_matches(' '),
            _ => value,
        }
    }

    fn hash(&self, key: &hmac::Key, value: &str) -> String {
        let DescribedType { dialect, kind, length, .. } = &self.described;
        let max_length = length.unwrap_or(usize::MAX);

        match kind {
            DataType::Uuid => {
                // Set the bits of a random UUID, because MariaDB rejects some combinations of version and variant.
                let bytes = digest(key, value.to_ascii_lowercase().as_bytes());
                uuid::Builder::from_random_bytes(bytes).into_uuid().to_string()
            }
            DataType::Binary { .. } => {
                let bytes = decode_binary(Some(*dialect), value);
                let hash = digest(key, bytes.as_deref().unwrap_or(value.as_bytes()));
                binary_text(hash[..max_length.min(HASH_BYTES)].to_vec(), &self.described)
            }
            _ => {
                let mut digits = hash_digits(key, self.unpadded(value));
                digits.truncate(max_length);
                padded_text(digits, &self.described)
            }
        }
    }
}

fn digest(key: &hmac::Key, bytes: &[u8]) -> [u8; HASH_BYTES] {
    hmac::sign(key, bytes).as_ref().first_chunk().copied().unwrap_or_default()
}

fn hash_digits(key: &hmac::Key, value: &str) -> String {
    base16ct::lower::encode_string(&digest(key, value.as_bytes()))
}

fn padded_text(mut text: String, described: &DescribedType) -> String {
    if described.is_padded
        && let Some(length) = described.length
    {
        text += &" ".repeat(length.saturating_sub(text.chars().count()));
    }
    text
}

fn binary_text(mut bytes: Vec<u8>, described: &DescribedType) -> String {
    if described.is_padded
        && let Some(length) = described.length
    {
        bytes.resize(length, 0);
    }

    match described.dialect {
        Dialect::Oracle => STANDARD.encode(bytes),
        _ => format!("\\x{}", base16ct::lower::encode_string(&bytes)),
    }
}

fn constant_json(text: &str, column: &Column, described: &DescribedType) -> Option<String> {
    let text = constant_text(text, described)?;
    match column.json_type.as_str() {
        "number" => text.parse::<serde_json::Number>().is_ok().then_some(text),
        "boolean" => text.parse::<bool>().is_ok().then_some(text),
        _ => serde_json::to_string(&text).ok(),
    }
}

/// Returns a constant as the source would print it, or `None` if the type cannot hold it.
fn constant_text(text: &str, described: &DescribedType) -> Option<String> {
    use DataType as T;

    let fits = |length: usize| described.length.is_none_or(|limit| length <= limit);

    let checked = |is_valid: bool| is_valid.then(|| text.to_owned());
    match described.kind {
        _ if text.contains('\0') => None,
        T::Text(..) => checked(fits(text.chars().count())).map(|text| padded_text(text, described)),
        T::Binary { .. } => {
            let bytes = decode_binary(None, text).unwrap_or_else(|| text.into());
            fits(bytes.len()).then(|| binary_text(bytes, described))
        }
        T::Boolean => checked(text.parse::<bool>().is_ok()),
        T::Integer(..=8) => Some(text.parse::<i8>().ok()?.to_string()),
        T::Integer(9..=16) | T::Year => Some(text.parse::<i16>().ok()?.to_string()),
        T::Integer(17..=32) => Some(text.parse::<i32>().ok()?.to_string()),
        T::Integer(_) => Some(text.parse::<i64>().ok()?.to_string()),
        T::Float32 | T::Float64 | T::Decimal(None) => checked(is_decimal(text)),
        T::Decimal(Some((precision, scale))) => pad_to_scale(text, precision, scale),
        T::WideInteger => pad_to_scale(text, u64::MAX.ilog10() + 1, 0),
        T::Date => checked(text.len() == "2000-01-01".len() && is_in_calendar(text)),
        T::Time(_) | T::SignedTime(_) => checked(clock(text).is_some()),
        T::Timestamp(_) => whole_seconds(text),
        T::ZonedTimestamp(_) => Some(whole_seconds(text.trim_end_matches("+00"))? + "+00"),
        T::Uuid => Some(Uuid::try_parse(text).ok()?.to_string()),
        T::Json => checked(serde_json::from_str::<serde_json::Value>(text).is_ok()),
        // Only the destination can check the other types.
        _ => Some(text.to_owned()),
    }
}

fn is_decimal(text: &str) -> bool {
    !text.contains(['e', 'E']) && text.parse::<serde_json::Number>().is_ok()
}

/// Pads a decimal's fraction with zeros to `scale` digits. Returns `None` if the number does not fit the type.
fn pad_to_scale(text: &str, precision: u32, scale: u32) -> Option<String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let max_whole_digits = precision.checked_sub(scale)? as usize;
    let zeros = (scale as usize).checked_sub(fraction.len())?;
    let point = if scale == 0 { "" } else { "." };

    if is_decimal(text) && whole.trim_start_matches(['-', '0']).len() <= max_whole_digits {
        Some(format!("{whole}{point}{fraction}{}", "0".repeat(zeros)))
    } else {
        None
    }
}

/// Normalizes a date or timestamp to `YYYY-MM-DD HH:MM:SS`. Returns `None` if it is invalid or has a fraction.
fn whole_seconds(text: &str) -> Option<String> {
    let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, "00:00:00"));
    let text = format!("{date} {time}");
    let is_valid = is_in_calendar(&text) && timestamp(&text).is_some();
    if is_valid && text.len() == "2000-01-01 00:00:00".len() { Some(text) } else { None }
}
