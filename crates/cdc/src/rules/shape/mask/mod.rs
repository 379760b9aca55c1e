//! Replaces a column's values with NULL, a constant or a keyed hash.

mod spec;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::{Column, Dialect};
use highwater_data::json_string::{self, Escapes};
use ring::hmac;
use uuid::Uuid;

pub use self::spec::MaskSpec;
use super::rows::text_of;
use crate::apply::decode_binary;
use crate::rules::times::{clock, is_in_calendar, timestamp};
use crate::schema::LogicalType;
use crate::schema::described_types::DescribedType;

/// Every column with enough room gets the same 128 bits, so that columns of different lengths join.
const HASH_BYTES: usize = 16;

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
}

/// The reason why a column cannot have a mask.
pub(super) struct MaskMisfit {
    pub(super) what: String,
    pub(super) remedy: String,
}

impl ColumnMask {
    /// Fails if the column cannot hold the mask's values, or is part of a key that they would break.
    pub(super) fn new(
        spec: &MaskSpec,
        column: &Column,
        described: DescribedType,
        key: Option<&hmac::Key>,
    ) -> Result<Self, MaskMisfit> {
        let misfit = |what: &str, remedy: &str| MaskMisfit {
            what: format!("column {}, of type {:.60}, {what}", column.name, column.source_type),
            remedy: remedy.to_owned(),
        };

        let mask = Self::of_type(spec, column, described, key)
            .map_err(|remedy| misfit("cannot have this mask", remedy))?;
        if column.key && !mask.keeps_distinct() {
            let remedy = "a key allows only hash, with room for 32 characters or 16 bytes";
            return Err(misfit("is part of the key, which the mask would break", remedy));
        }
        Ok(mask)
    }

    /// Fails with a remedy if the column cannot hold the mask's values.
    fn of_type(
        spec: &MaskSpec,
        column: &Column,
        described: DescribedType,
        key: Option<&hmac::Key>,
    ) -> Result<Self, &'static str> {
        use LogicalType::{Binary, Text, Uuid};

        let replacement = match (spec, key) {
            (MaskSpec::Null, _) => MaskReplacement::Fixed("null".to_owned()),
            (MaskSpec::Constant(text), _) => {
                let json = constant_json(text, column, &described);
                MaskReplacement::Fixed(json.ok_or("write a constant that the type can hold")?)
            }
            (MaskSpec::Hash, Some(key)) if matches!(described.logical, Text | Binary | Uuid) => {
                MaskReplacement::Hash(Box::new(key.clone()))
            }
            (MaskSpec::Hash, _) => {
                return Err("use null or a constant: hash needs a text, binary or UUID column");
            }
        };
        Ok(Self { spec: spec.clone(), described, replacement })
    }

    /// Returns the mask as it was written.
    pub const fn spec(&self) -> &MaskSpec {
        &self.spec
    }

    /// Returns true if different values stay different, as a key or a unique column requires.
    pub fn keeps_distinct(&self) -> bool {
        let is_text = self.described.logical == LogicalType::Text;
        let needed = if is_text { 2 * HASH_BYTES } else { HASH_BYTES };
        self.spec == MaskSpec::Hash && self.described.length.is_none_or(|length| length >= needed)
    }

    /// Masks a value that has the text form of records. NULL stays NULL.
    pub fn apply(&self, value: Option<&str>) -> Option<String> {
        let value = value?;
        // A comparison reads Oracle's bytes in hexadecimal, whereas records have them in base64.
        if self.described.dialect == Dialect::Oracle
            && self.described.logical == LogicalType::Binary
            && let Some(bytes) = decode_binary(None, value)
        {
            let masked = STANDARD.decode(self.apply(Some(&STANDARD.encode(bytes)))?).ok()?;
            return Some(format!("\\x{}", base16ct::lower::encode_string(&masked)));
        }

        match &self.replacement {
            MaskReplacement::Fixed(json) => text_of(json).map(String::from),
            MaskReplacement::Hash(key) => Some(self.hash(key, value)),
        }
    }

    /// Appends the JSON that replaces the JSON of a value.
    pub(super) fn write(&self, json: &str, out: &mut Vec<u8>) {
        match (&self.replacement, text_of(json)) {
            (_, None) => out.extend_from_slice(b"null"),
            (MaskReplacement::Fixed(fixed), _) => out.extend_from_slice(fixed.as_bytes()),
            (MaskReplacement::Hash(key), Some(value)) => {
                json_string::write(out, &self.hash(key, &value), Escapes::Record);
            }
        }
    }

    fn hash(&self, key: &hmac::Key, value: &str) -> String {
        let DescribedType { dialect, logical, length, .. } = &self.described;
        let max_length = length.unwrap_or(usize::MAX);
        let digest = |bytes: &[u8]| -> [u8; HASH_BYTES] {
            hmac::sign(key, bytes).as_ref().first_chunk().copied().unwrap_or_default()
        };

        match logical {
            LogicalType::Uuid => {
                // Set the bits of a random UUID, because MariaDB rejects some combinations of version and variant.
                let bytes = digest(value.to_ascii_lowercase().as_bytes());
                uuid::Builder::from_random_bytes(bytes).into_uuid().to_string()
            }
            LogicalType::Binary => {
                let bytes = decode_binary(Some(*dialect), value);
                let hash = digest(bytes.as_deref().unwrap_or(value.as_bytes()));
                binary_text(hash[..max_length.min(HASH_BYTES)].to_vec(), &self.described)
            }
            _ => {
                let is_fixed = self.described.is_fixed_text();
                let value = if is_fixed { value.trim_end_matches(' ') } else { value };
                let mut digits = base16ct::lower::encode_string(&digest(value.as_bytes()));
                digits.truncate(max_length);
                padded_text(digits, &self.described)
            }
        }
    }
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
    use LogicalType as T;

    let fits = |length: usize| described.length.is_none_or(|limit| length <= limit);

    let checked = |is_valid: bool| is_valid.then(|| text.to_owned());
    match &described.logical {
        _ if text.contains('\0') => None,
        T::Text => checked(fits(text.chars().count())).map(|text| padded_text(text, described)),
        T::Binary => {
            let bytes = decode_binary(None, text).unwrap_or_else(|| text.into());
            fits(bytes.len()).then(|| binary_text(bytes, described))
        }
        T::Boolean => checked(text.parse::<bool>().is_ok()),
        T::Int8 => Some(text.parse::<i8>().ok()?.to_string()),
        T::Int16 => Some(text.parse::<i16>().ok()?.to_string()),
        T::Int32 => Some(text.parse::<i32>().ok()?.to_string()),
        T::Int64 => Some(text.parse::<i64>().ok()?.to_string()),
        T::Float32 | T::Float64 | T::VariableDecimal => checked(is_decimal(text)),
        T::Decimal { precision, scale } => pad_to_scale(text, *precision, *scale),
        T::Date => checked(text.len() == "2000-01-01".len() && is_in_calendar(text)),
        T::Time { .. } | T::SignedTime { .. } => checked(clock(text).is_some()),
        T::Timestamp { .. } => whole_seconds(text),
        T::ZonedTimestamp { .. } => Some(whole_seconds(text.trim_end_matches("+00"))? + "+00"),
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
fn pad_to_scale(text: &str, precision: i32, scale: i32) -> Option<String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let max_whole_digits = usize::try_from(precision - scale).ok()?;
    let zeros = usize::try_from(scale).ok()?.checked_sub(fraction.len())?;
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
