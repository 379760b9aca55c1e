//! The keys with which OSO's connector selects the formats of values and names.

use highwater_cdc::encode::{DecimalMode, NameMode, TimeMode, ValueModes};
use highwater_connector::{
    Config, ConfigKey, DEBEZIUM_DEFAULTS, Importance, KeyType, Problem, keys,
};

use super::CLASS;
use crate::settings::routing_name;

const DECIMAL: &str = "cdc.decimal.mode";
const TEMPORAL: &str = "cdc.temporal.mode";
const FIELD_NAMES: &str = "cdc.field.name.adjustment.mode";
const SCHEMA_NAMES: &str = "cdc.schema.name.adjustment.mode";

/// The keys that cannot be combined with Debezium's value formats.
pub(crate) const KEYS: [&str; 3] = [DECIMAL, TEMPORAL, FIELD_NAMES];

/// The keys that select Debezium's value formats.
const DEBEZIUM_KEYS: [&str; 4] = [
    "decimal.handling.mode",
    "time.precision.mode",
    "binary.handling.mode",
    "interval.handling.mode",
];

pub(super) fn keys() -> Vec<ConfigKey> {
    use Importance::Low;
    use KeyType::String;
    keys! {
        /// Format of decimals in OSO's formats: precise (the default with OSO's class), string or
        /// double. Without OSO's formats, decimals are the database's digits, and only string is
        /// accepted.
        "cdc.decimal.mode": String, Some(""), Low;
        /// Format of times and intervals. adaptive (the default with OSO's class) and iso_string
        /// select OSO's formats, which require topic.routing=table. text selects Highwater's own
        /// formats, which are the default with other class names.
        "cdc.temporal.mode": String, Some(""), Low;
        /// With OSO's formats: how characters that Avro rejects are replaced in column names. none,
        /// avro or avro_unicode.
        "cdc.field.name.adjustment.mode": String, Some(""), Low;
        /// The same as cdc.field.name.adjustment.mode, for the names of schemas. Ignored without
        /// OSO's formats.
        "cdc.schema.name.adjustment.mode": String, Some(""), Low;
    }
    .into()
}

/// Returns OSO's value formats, or `None` if the configuration selects Highwater's or Debezium's.
///
/// # Errors
/// Fails if a value is unknown, or the keys contradict each other.
pub(crate) fn modes(config: &Config) -> Result<Option<ValueModes>, Problem> {
    let text = |key| config.text(key).trim().to_ascii_lowercase();
    let must_be = |key, known: &str| Problem::new(key, format!("must be {known}"));
    let is_oso_class = config.class() == CLASS;
    let decimal = match &*text(DECIMAL) {
        "" => None,
        "precise" => Some(DecimalMode::Precise),
        "string" => Some(DecimalMode::Text),
        "double" => Some(DecimalMode::Double),
        _ => return Err(must_be(DECIMAL, "precise, string or double")),
    };
    let has_debezium_formats = config.flag(DEBEZIUM_DEFAULTS)
        || DEBEZIUM_KEYS.iter().any(|key| config.given(key).is_some());
    let time = match &*text(TEMPORAL) {
        "" if is_oso_class && !has_debezium_formats => Some(TimeMode::Adaptive),
        "" | "text" => None,
        "adaptive" => Some(TimeMode::Adaptive),
        "iso_string" => Some(TimeMode::Iso),
        _ => return Err(must_be(TEMPORAL, "adaptive, iso_string or text")),
    };
    let names = |key| match &*text(key) {
        "" | "none" => Ok(NameMode::None),
        "avro" => Ok(NameMode::Avro),
        "avro_unicode" => Ok(NameMode::AvroUnicode),
        _ => Err(must_be(key, "none, avro or avro_unicode")),
    };
    let field_names = names(FIELD_NAMES)?;

    // Without a time mode, OSO's formats are off, and the other keys must not ask for them.
    let Some(time) = time else {
        let only = |key, value: &str| {
            must_be(key, &format!("{value} unless {TEMPORAL} is adaptive or iso_string"))
        };
        // Consumers of OSO's connector expect precise decimals unless the key says otherwise.
        let decimal =
            decimal.or((is_oso_class && !has_debezium_formats).then_some(DecimalMode::Precise));
        return match decimal {
            Some(DecimalMode::Precise | DecimalMode::Double) => Err(only(DECIMAL, "string")),
            _ if field_names != NameMode::None => Err(only(FIELD_NAMES, "none")),
            _ => Ok(None),
        };
    };

    if has_debezium_formats {
        return Err(Problem::new(TEMPORAL, "cannot be combined with Debezium's value formats"));
    }

    if routing_name(config) != "table" {
        let what = format!(
            "selects OSO's formats, which require topic.routing=table; for a trail, set {TEMPORAL}=text \
             and {DECIMAL}=string"
        );
        return Err(Problem::new(TEMPORAL, what));
    }

    let has_schema = |converter| {
        config.given(converter).is_some() && config.flag(&format!("{converter}.schemas.enable"))
    };
    Ok(Some(ValueModes {
        decimal: decimal.unwrap_or_default(),
        time,
        schema_names: names(SCHEMA_NAMES)?,
        field_names,
        key_schema: has_schema("key.converter"),
        value_schema: has_schema("value.converter"),
        ..ValueModes::default()
    }))
}
