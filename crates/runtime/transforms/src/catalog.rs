//! The transforms by class name.

use std::collections::BTreeMap;

use highwater_config::{Config, ConfigDef, ConfigKey};

use crate::builtin::{
    cast, drop_headers, extract_field, filter, flatten, header_from, hoist_field, insert_field,
    insert_header, mask_field, regex_router, replace_field, set_schema_metadata,
    timestamp_converter, timestamp_router, value_to_key,
};
use crate::debezium::{
    event_router, extract_changed_state, extract_document_state, extract_new_state,
    header_to_value, logical_table_router, partition_routing, timezone_converter,
};
use crate::options::{Problems, wrong};
use crate::record_part::RecordPart;
use crate::transform::Transform;

type Constructor = fn(RecordPart, &Config) -> Result<Box<dyn Transform>, Problems>;

/// A catalog entry for a transform: its simple name, whether it has `$Key` and `$Value` variants,
/// its configuration keys and its constructor.
#[derive(Debug)]
pub struct Kind {
    package: &'static str,
    name: &'static str,
    /// Whether the class has `$Key` and `$Value` variants.
    has_parts: bool,
    keys: fn() -> Vec<ConfigKey>,
    make: Constructor,
}

const fn with_parts(name: &'static str, keys: fn() -> Vec<ConfigKey>, make: Constructor) -> Kind {
    Kind { package: CONNECT, name, has_parts: true, keys, make }
}

const fn plain(name: &'static str, keys: fn() -> Vec<ConfigKey>, make: Constructor) -> Kind {
    Kind { package: CONNECT, name, has_parts: false, keys, make }
}

const fn debezium(
    package: &'static str,
    name: &'static str,
    keys: fn() -> Vec<ConfigKey>,
    make: Constructor,
) -> Kind {
    Kind { package, name, has_parts: false, keys, make }
}

/// Kafka Connect's transforms, then Debezium's, each in alphabetical order.
pub const TRANSFORMS: &[Kind] = &[
    with_parts("Cast", cast::keys, cast::make),
    plain("DropHeaders", drop_headers::keys, drop_headers::make),
    with_parts("ExtractField", extract_field::keys, extract_field::make),
    plain("Filter", Vec::new, filter::make),
    with_parts("Flatten", flatten::keys, flatten::make),
    with_parts("HeaderFrom", header_from::keys, header_from::make),
    with_parts("HoistField", hoist_field::keys, hoist_field::make),
    with_parts("InsertField", insert_field::keys, insert_field::make),
    plain("InsertHeader", insert_header::keys, insert_header::make),
    with_parts("MaskField", mask_field::keys, mask_field::make),
    plain("RegexRouter", regex_router::keys, regex_router::make),
    with_parts("ReplaceField", replace_field::keys, replace_field::make),
    with_parts("SetSchemaMetadata", set_schema_metadata::keys, set_schema_metadata::make),
    with_parts("TimestampConverter", timestamp_converter::keys, timestamp_converter::make),
    plain("TimestampRouter", timestamp_router::keys, timestamp_router::make),
    plain("ValueToKey", value_to_key::keys, value_to_key::make),
    debezium(
        DEBEZIUM,
        "ByLogicalTableRouter",
        logical_table_router::keys,
        logical_table_router::make,
    ),
    debezium(OUTBOX, "EventRouter", event_router::keys, event_router::make),
    debezium(
        DEBEZIUM,
        "ExtractChangedRecordState",
        extract_changed_state::keys,
        extract_changed_state::make,
    ),
    debezium(
        MONGODB,
        "ExtractNewDocumentState",
        extract_document_state::keys,
        extract_document_state::make,
    ),
    debezium(DEBEZIUM, "ExtractNewRecordState", extract_new_state::keys, extract_new_state::make),
    debezium(DEBEZIUM, "HeaderToValue", header_to_value::keys, header_to_value::make),
    debezium(PARTITIONS, "PartitionRouting", partition_routing::keys, partition_routing::make),
    debezium(DEBEZIUM, "TimezoneConverter", timezone_converter::keys, timezone_converter::make),
];

const CONNECT: &str = "org.apache.kafka.connect.transforms.";
const DEBEZIUM: &str = "io.debezium.transforms.";
const MONGODB: &str = "io.debezium.connector.mongodb.transforms.";
const OUTBOX: &str = "io.debezium.transforms.outbox.";
const PARTITIONS: &str = "io.debezium.transforms.partitions.";

impl Kind {
    /// Returns the transform's class name, or the names of its `$Key` and `$Value` variants.
    pub fn classes(&self) -> Vec<String> {
        let Self { package, name, has_parts, .. } = self;
        if *has_parts {
            vec![format!("{package}{name}$Key"), format!("{package}{name}$Value")]
        } else {
            vec![format!("{package}{name}")]
        }
    }
}

/// Looks up a transform by its qualified or simple class name.
fn find(class: &str) -> Option<(&'static Kind, RecordPart)> {
    let (name, part) = match class.split_once('$') {
        Some((name, "Key")) => (name, Some(RecordPart::Key)),
        Some((name, "Value")) => (name, Some(RecordPart::Value)),
        Some(_) => return None,
        None => (class, None),
    };
    let kind = TRANSFORMS
        .iter()
        .find(|kind| kind.name == name.strip_prefix(kind.package).unwrap_or(name))?;
    // The suffix is required if the class has variants, and not allowed otherwise.
    (kind.has_parts == part.is_some()).then_some((kind, part.unwrap_or(RecordPart::Value)))
}

/// Returns a transform class's simple name, and whether the class applies to the key or the value.
pub(crate) fn identify(class: &str) -> Option<(&'static str, RecordPart)> {
    find(class).map(|(kind, part)| (kind.name, part))
}

/// Returns a transform's configuration keys without their prefix, or `None` for an unknown class.
pub fn transform_keys(class: &str) -> Option<Vec<ConfigKey>> {
    find(class).map(|(kind, _)| (kind.keys)())
}

/// Creates a transform from its class name and its options, whose keys have no prefix. Unknown keys
/// are ignored here. The chain rejects them, because it knows the other keys under the same prefix.
///
/// # Errors
/// Fails if the class is unknown or an option is invalid.
pub fn new_transform(
    class: &str,
    options: &BTreeMap<String, String>,
) -> Result<Box<dyn Transform>, Problems> {
    let Some((kind, part)) = find(class) else {
        let classes: Vec<String> = TRANSFORMS.iter().flat_map(Kind::classes).collect();
        let known: Vec<&str> =
            classes.iter().filter_map(|class| class.rsplit('.').next()).collect();
        return Err(wrong(
            "type",
            format!("is not a known transform; valid transforms are {}", known.join(", ")),
        ));
    };
    (kind.make)(part, &ConfigDef::new((kind.keys)()).parse_known(options)?)
}
