//! Debezium's value format settings, such as `decimal.handling.mode`, for pipelines migrated from
//! Debezium (rule R6).
//!
//! Without these settings, a value is the database's own text (rule R1). With them, keys and values
//! are what Kafka Connect's `JsonConverter` writes for Debezium's records.

use highwater_connector::Config;

use crate::schema::LogicalType;

/// The class name of Kafka Connect's JSON converter, whose output format sources can write
/// directly.
///
/// Before the worker passes a configuration to a source, it replaces every converter's class name
/// with this one.
pub const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";

/// The representation of decimal values, selected by `decimal.handling.mode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DecimalMode {
    /// Decimals use Kafka Connect's `Decimal` type, which stores the unscaled integer as bytes.
    #[default]
    Precise,
    /// The decimal's digits as a string.
    Text,
    /// A floating-point number.
    Double,
}

/// The representation of dates and times, selected by `time.precision.mode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TimeMode {
    /// Milliseconds, microseconds or nanoseconds, depending on the column's precision.
    #[default]
    Adaptive,
    /// Times of day are in microseconds. The unit of a timestamp depends on the column's precision.
    AdaptiveMicros,
    /// Kafka Connect's own date and time types, which have at most millisecond precision.
    Connect,
    /// Dates and times are ISO 8601 strings in UTC.
    Iso,
    /// Times and timestamps are in microseconds.
    Micros,
    /// Times and timestamps are in nanoseconds.
    Nanos,
}

/// The representation of binary values, selected by `binary.handling.mode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum BinaryMode {
    /// Binary values are raw bytes, which JSON encodes as base64.
    #[default]
    Bytes,
    /// Binary values are base64 strings.
    Base64,
    /// Base64 text in the URL-safe alphabet.
    Base64Url,
    /// Hexadecimal digits.
    Hex,
}

/// The representation of SQL intervals, selected by `interval.handling.mode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum IntervalMode {
    /// The interval's length in microseconds. A month counts as 30.4375 days.
    #[default]
    Micros,
    /// The interval as an ISO 8601 duration string.
    Iso,
}

/// The treatment of characters that Avro rejects in names, selected by
/// `schema.name.adjustment.mode` or `field.name.adjustment.mode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NameMode {
    /// Names are unchanged.
    #[default]
    None,
    /// A character that Avro rejects becomes `_`.
    Avro,
    /// Underscores and characters that Avro rejects are replaced with `_u` and four hexadecimal
    /// digits.
    AvroUnicode,
}

impl NameMode {
    /// Replaces the characters in `name` that Avro rejects, according to this mode. Dots are kept
    /// if `is_qualified` is true.
    pub(crate) fn adjust(self, name: &str, is_qualified: bool) -> String {
        let mut adjusted = String::with_capacity(name.len());
        let mut is_first = true;
        for letter in name.chars() {
            let is_dot = is_qualified && letter == '.';
            let is_valid =
                is_dot || letter.is_ascii_alphabetic() || letter.is_ascii_digit() && !is_first;
            match self {
                Self::Avro if letter.is_ascii_digit() && is_first => adjusted.extend(['_', letter]),
                Self::Avro if !is_valid => {
                    adjusted.extend(std::iter::repeat_n('_', letter.len_utf16()))
                }
                Self::AvroUnicode if !is_valid => {
                    adjusted.extend(
                        letter.encode_utf16(&mut [0; 2]).iter().map(|it| format!("_u{it:04x}")),
                    );
                }
                _ => adjusted.push(letter),
            }
            is_first = false;
        }
        adjusted
    }

    fn of(text: &str) -> Self {
        match text {
            "avro" => Self::Avro,
            "avro_unicode" => Self::AvroUnicode,
            _ => Self::None,
        }
    }
}

/// The unit of a date or time value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeUnit {
    Millis,
    Micros,
    Nanos,
    /// Kafka Connect's own types, which count days for dates and milliseconds for times.
    Connect,
    /// ISO 8601 text.
    Iso,
}

/// The configured Debezium representations of column values, such as decimals, times and binary
/// data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[expect(missing_docs, reason = "the types name their keys")]
pub struct ValueModes {
    pub decimal: DecimalMode,
    pub time: TimeMode,
    pub binary: BinaryMode,
    pub interval: IntervalMode,
    pub schema_names: NameMode,
    pub field_names: NameMode,
    /// Whether JSON keys include their schema (`key.converter.schemas.enable`).
    pub key_schema: bool,
    /// Whether JSON values include their schema (`value.converter.schemas.enable`).
    pub value_schema: bool,
}

/// The settings that must all be present when a converter is configured, each with its default in
/// Debezium or Kafka Connect.
const REQUIRED_FORMAT_KEYS: [(&str, &str); 5] = [
    ("key.converter", JSON_CONVERTER),
    ("value.converter", JSON_CONVERTER),
    ("decimal.handling.mode", "precise"),
    ("time.precision.mode", "adaptive"),
    ("binary.handling.mode", "bytes"),
];

/// The format settings, such as `decimal.handling.mode`, each with the only value allowed when no
/// converter is configured.
///
/// Without a converter, column values are delivered as the database's text.
const TEXT_FORMAT_KEYS: [(&str, &str); 6] = [
    ("schema.name.adjustment.mode", "none"),
    ("field.name.adjustment.mode", "none"),
    ("decimal.handling.mode", "string"),
    ("time.precision.mode", "isostring"),
    ("binary.handling.mode", "hex"),
    ("interval.handling.mode", ""),
];

impl ValueModes {
    /// Reads `decimal.handling.mode` and the other format settings. Returns `None` if neither
    /// `key.converter` nor `value.converter` is set.
    ///
    /// # Errors
    /// When only some of the required settings are present, or the connector does not use one topic
    /// per table.
    pub fn read(config: &Config, is_per_table: bool) -> Result<Option<Self>, String> {
        let converters = ["key.converter", "value.converter"];
        if converters.iter().all(|key| config.text(key).is_empty()) {
            return check_text_formats(config).map(|()| None);
        }

        let missing: Vec<String> = REQUIRED_FORMAT_KEYS
            .iter()
            .filter(|(key, _)| config.text(key).is_empty())
            .map(|(key, default)| format!("{key} (Debezium's default: {default})"))
            .collect();
        if !missing.is_empty() {
            return Err(format!(
                "a pipeline migrated from Debezium must set debezium.defaults=true or all format keys; \
                 missing: {}",
                missing.join(", ")
            ));
        }

        if !is_per_table {
            let what =
                "debezium.defaults, key.converter and value.converter require topic.routing=table";
            return Err(what.to_owned());
        }
        Ok(Some(Self::of(config)))
    }

    /// Returns true if values of this type are converted to Debezium's representation. Values of
    /// other types are delivered as the database's text.
    pub fn covers(&self, kind: &LogicalType) -> bool {
        match kind {
            LogicalType::Other => false,
            // The unscaled value would need a different scale than the text has.
            LogicalType::Decimal { scale, .. } => {
                *scale >= 0 || self.decimal != DecimalMode::Precise
            }
            _ => true,
        }
    }

    pub(super) const fn time_unit(&self, kind: &LogicalType) -> TimeUnit {
        use LogicalType::{Time, Timestamp};
        match (self.time, kind) {
            (TimeMode::Iso, _) => TimeUnit::Iso,
            (TimeMode::Connect, _) => TimeUnit::Connect,
            (TimeMode::Nanos, _)
            | (TimeMode::Adaptive, Time { precision: 7.. })
            | (TimeMode::Adaptive | TimeMode::AdaptiveMicros, Timestamp { precision: 7.. }) => {
                TimeUnit::Nanos
            }
            (TimeMode::Adaptive, Time { precision: ..=3 })
            | (TimeMode::Adaptive | TimeMode::AdaptiveMicros, Timestamp { precision: ..=3 }) => {
                TimeUnit::Millis
            }
            _ => TimeUnit::Micros,
        }
    }

    fn of(config: &Config) -> Self {
        Self {
            decimal: match config.text("decimal.handling.mode") {
                "string" => DecimalMode::Text,
                "double" => DecimalMode::Double,
                _ => DecimalMode::Precise,
            },
            time: match config.text("time.precision.mode") {
                "adaptive_time_microseconds" => TimeMode::AdaptiveMicros,
                "connect" => TimeMode::Connect,
                "isostring" => TimeMode::Iso,
                "microseconds" => TimeMode::Micros,
                "nanoseconds" => TimeMode::Nanos,
                _ => TimeMode::Adaptive,
            },
            binary: match config.text("binary.handling.mode") {
                "base64" => BinaryMode::Base64,
                "base64-url-safe" => BinaryMode::Base64Url,
                "hex" => BinaryMode::Hex,
                _ => BinaryMode::Bytes,
            },
            interval: match config.text("interval.handling.mode") {
                "string" => IntervalMode::Iso,
                _ => IntervalMode::Micros,
            },
            schema_names: NameMode::of(config.text("schema.name.adjustment.mode")),
            field_names: NameMode::of(config.text("field.name.adjustment.mode")),
            key_schema: config.flag("key.converter.schemas.enable"),
            value_schema: config.flag("value.converter.schemas.enable"),
        }
    }
}

fn check_text_formats(config: &Config) -> Result<(), String> {
    let other = TEXT_FORMAT_KEYS.iter().find(|(key, text)| !["", text].contains(&config.text(key)));
    match other {
        None => Ok(()),
        Some((key, _)) => Err(format!(
            "{key}={} is a Debezium format and requires debezium.defaults=true, or key.converter and \
             value.converter",
            config.text(key)
        )),
    }
}
