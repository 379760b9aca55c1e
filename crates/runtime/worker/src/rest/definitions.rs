//! Configuration key definitions in the format of Kafka Connect's API.

use highwater_connector::{ConfigKey, Importance, KeyType, Problem, mask_connection_string};

use super::bodies::{Definition, ValidatedKey, ValidatedValue};
use super::key_groups::{self, KeyPlacement};
use crate::config::{client_overrides, keys};
use crate::plugins::{Properties, kinds};
use crate::secrets::{MASK, is_reference};

/// A configuration key's definition, with its display properties.
pub(crate) struct KeyDefinition {
    pub(crate) name: String,
    /// Kafka Connect's name for the key's type.
    kind: &'static str,
    required: bool,
    default: Option<String>,
    importance: Importance,
    documentation: String,
    group: Option<String>,
    order: i32,
    width: &'static str,
    title: String,
    /// The recommended values. For a class key, all available classes.
    recommended: Vec<String>,
    visible: bool,
    /// The value that a validation response shows if the key is not set. The key's definition does
    /// not list this value as a default.
    implied: Option<String>,
}

impl KeyDefinition {
    /// Describes a connector key.
    pub(crate) fn of_connector(key: &ConfigKey) -> Self {
        let mut definition =
            Self::of(key, key_groups::of_connectors(key.name)).with_unprefixed_title();
        if key.name == keys::NAME {
            // In Kafka Connect, `name` has no default. Highwater's is empty, because a connector
            // file may omit the name.
            definition = definition.without_default(true);
        }
        definition
    }

    /// Describes a converter key, without its prefix.
    pub(crate) fn of_converter(key: &ConfigKey) -> Self {
        Self::of(key, key_groups::of_converters(key.name))
    }

    /// Describes a transform or predicate key, without its prefix.
    pub(crate) fn of_transform(key: &ConfigKey) -> Self {
        Self::of(key, None)
    }

    /// Describes a Kafka client override, as a string or a password.
    pub(crate) fn of_override(key: &str) -> Self {
        let secret = client_overrides::is_secret(key);
        let key_type = if secret { KeyType::Password } else { KeyType::String };
        let text = "A Kafka client setting. See the client overrides reference.";
        let unnamed = ConfigKey::new("", key_type, Some(""), Importance::Medium, text);
        Self { name: key.to_owned(), ..Self::of(&unnamed, None).without_default(false) }
            .with_unprefixed_title()
    }

    /// Sets the display name of a Kafka client override to the setting name, without a prefix such
    /// as `producer.override.`.
    fn with_unprefixed_title(self) -> Self {
        match client_overrides::setting(&self.name) {
            Some(setting) => Self { title: setting.to_owned(), ..self },
            None => self,
        }
    }

    fn of(key: &ConfigKey, placement: Option<&KeyPlacement>) -> Self {
        let definition = Self {
            name: key.name.to_owned(),
            kind: type_of(key),
            required: key.default.is_none() && !key.has_placeholder(),
            default: key.default.map(str::to_owned),
            importance: key.importance,
            documentation: key.documentation.to_owned(),
            group: placement.and_then(|placement| placement.group).map(str::to_owned),
            order: placement.map_or(-1, |placement| placement.order),
            width: placement.map_or("NONE", |placement| placement.width),
            title: placement.map_or(key.name, |placement| placement.title).to_owned(),
            recommended: Vec::new(),
            visible: true,
            implied: None,
        };
        if key.default.is_some() && key_groups::is_without_default(key.name) {
            return definition.without_default(false);
        }
        definition
    }

    fn without_default(self, required: bool) -> Self {
        Self { default: None, required, ..self }
    }

    /// Replaces the default value.
    pub(crate) fn with_default(self, default: Option<String>) -> Self {
        Self { default, ..self }
    }

    /// Sets the recommended values.
    pub(crate) fn recommending(self, recommended: Vec<String>) -> Self {
        Self { recommended, ..self }
    }

    /// Marks the key as not visible.
    pub(crate) fn hidden(self) -> Self {
        Self { visible: false, ..self }
    }

    /// Sets the value that is shown if the key is not set.
    pub(crate) fn implying(self, value: String) -> Self {
        Self { implied: Some(value), ..self }
    }

    /// Prepends a prefix to the key's name.
    pub(crate) fn with_prefix(self, prefix: &str) -> Self {
        Self { name: format!("{prefix}{}", self.name), ..self }
    }

    /// Sets the key's group and its order in that group.
    pub(crate) fn within(self, group: &str, order: i32) -> Self {
        Self { group: Some(group.to_owned()), order, ..self }
    }

    /// Sets the key's display name, and sets its display width to `LONG`.
    pub(crate) fn titled(self, title: String) -> Self {
        Self { title, width: "LONG", ..self }
    }

    /// Returns Kafka Connect's sort key for ungrouped keys: required keys first, then by importance
    /// and name.
    pub(crate) fn rank(&self) -> (bool, u8, String) {
        let importance = match self.importance {
            Importance::High => 0,
            Importance::Medium => 1,
            Importance::Low => 2,
        };
        (!self.required, importance, self.name.clone())
    }

    /// Returns Kafka Connect's `definition` object for the key.
    pub(super) fn definition(&self) -> Definition {
        Definition {
            name: self.name.clone(),
            kind: self.kind,
            required: self.required,
            default_value: self.default.clone(),
            importance: importance(self.importance),
            documentation: self.documentation.clone(),
            group: self.group.clone(),
            order_in_group: self.order,
            width: self.width,
            display_name: self.title.clone(),
            dependents: Vec::new(),
        }
    }

    /// Returns the `value` object of a validation response for this key: the key's value,
    /// recommended values and validation errors.
    pub(super) fn value(&self, given: &Properties, problems: &[Problem]) -> ValidatedValue {
        let text = given.get(&self.name).or(self.implied.as_ref()).or(self.default.as_ref());
        ValidatedValue {
            name: self.name.clone(),
            value: text.and_then(|text| self.display_value(text)),
            recommended_values: self.recommended.clone(),
            errors: errors(&self.name, problems),
            visible: self.visible,
        }
    }

    /// Returns a value normalized for its type and with passwords masked, or `None` if it cannot be
    /// parsed.
    fn display_value(&self, text: &str) -> Option<String> {
        let trimmed = text.trim();
        match self.kind {
            "PASSWORD" if !text.is_empty() && !is_reference(text) => Some(MASK.to_owned()),
            "SHORT" => number_within(trimmed, i16::MIN.into(), i16::MAX.into()),
            "INT" => number_within(trimmed, i32::MIN.into(), i32::MAX.into()),
            "LONG" => number_within(trimmed, i64::MIN, i64::MAX),
            "BOOLEAN" => {
                Some(trimmed.to_ascii_lowercase()).filter(|text| text == "true" || text == "false")
            }
            "LIST" => Some(trimmed.split(',').map(str::trim).collect::<Vec<_>>().join(",")),
            "CLASS" => kinds::resolved(&self.recommended, trimmed).map(str::to_owned),
            _ => Some(mask_connection_string(trimmed)),
        }
    }
}

/// Returns the groups of these keys, in order of first appearance.
pub(crate) fn groups(keys: &[KeyDefinition]) -> Vec<&str> {
    let mut groups: Vec<&str> = Vec::new();
    for group in keys.iter().filter_map(|key| key.group.as_deref()) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    groups
}

/// Returns Kafka Connect's type name for a key. Class keys are strings in Highwater, so they are
/// recognized by name.
fn type_of(key: &ConfigKey) -> &'static str {
    match key.key_type {
        _ if key.name.ends_with(".converter") => "CLASS",
        KeyType::String if key.name == "type" => "CLASS",
        KeyType::String if key.name == "schema.version" => "INT",
        KeyType::String | KeyType::Path | KeyType::Choice(_) => "STRING",
        KeyType::Password => "PASSWORD",
        KeyType::Int { max, .. } if max <= i64::from(i16::MAX) && is_short(key.name) => "SHORT",
        KeyType::Int { max, .. } if max <= i64::from(i32::MAX) && !is_time(key.name) => "INT",
        KeyType::Int { .. } => "LONG",
        KeyType::Boolean => "BOOLEAN",
        KeyType::List => "LIST",
    }
}

fn number_within(text: &str, min: i64, max: i64) -> Option<String> {
    let number = text.parse::<i64>().ok()?;
    (min..=max).contains(&number).then(|| number.to_string())
}

/// Returns true for keys in milliseconds, which are `LONG` in Kafka Connect regardless of their
/// range.
fn is_time(key: &str) -> bool {
    key.ends_with(".ms")
}

/// Returns true for replication factors, which are `SHORT` in Kafka Connect.
fn is_short(key: &str) -> bool {
    key.ends_with(".replication.factor")
}

const fn importance(importance: Importance) -> &'static str {
    match importance {
        Importance::High => "HIGH",
        Importance::Medium => "MEDIUM",
        Importance::Low => "LOW",
    }
}

fn errors(key: &str, problems: &[Problem]) -> Vec<String> {
    let of_key = problems.iter().filter(|problem| problem.key == key);
    of_key.map(|problem| format!("{} {}", problem.key, problem.message)).collect()
}

/// Returns a separate validation entry for a problem whose key has no definition.
pub(super) fn stray(problem: &Problem, given: &Properties) -> ValidatedKey {
    let name = &problem.key;
    let definition = Definition {
        name: name.clone(),
        kind: "STRING",
        required: false,
        default_value: None,
        importance: "LOW",
        documentation: "Not a key of this connector.".to_owned(),
        group: None,
        order_in_group: -1,
        width: "NONE",
        display_name: name.clone(),
        dependents: Vec::new(),
    };
    let value = ValidatedValue {
        name: name.clone(),
        // The value may be a secret under a misspelt key.
        value: given.contains_key(name).then(|| MASK.to_owned()),
        recommended_values: Vec::new(),
        errors: errors(name, std::slice::from_ref(problem)),
        visible: true,
    };
    ValidatedKey { definition, value }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn key(name: &'static str, key_type: KeyType) -> ConfigKey {
        ConfigKey::new(name, key_type, Some("1"), Importance::Low, "")
    }

    fn number(name: &'static str, max: i64) -> KeyDefinition {
        KeyDefinition::of_connector(&key(name, KeyType::Int { min: 0, max }))
    }

    #[test]
    fn only_worker_keys_have_kafka_connects_display_properties() {
        let known = json!(number("tasks.max", 10).definition());
        assert_eq!((&known["group"], &known["order_in_group"]), (&json!("Common"), &json!(4)));
        assert_eq!(
            (&known["width"], &known["display_name"]),
            (&json!("SHORT"), &json!("Tasks max"))
        );
        assert_eq!((&known["type"], &known["required"]), (&json!("INT"), &json!(false)));
        let own = json!(number("batch.size", 10).definition());
        assert_eq!((&own["group"], &own["order_in_group"]), (&Value::Null, &json!(-1)));
        assert_eq!((&own["width"], &own["display_name"]), (&json!("NONE"), &json!("batch.size")));
        assert_eq!(json!(number("errors.retry.delay.max.ms", 10).definition())["type"], "LONG");
    }

    #[test]
    fn a_secret_is_never_shown_back() {
        let pin = KeyDefinition::of_connector(&key("pin", KeyType::Password));
        let given = Properties::from([("pin".to_owned(), "1234".to_owned())]);
        assert_eq!(json!(pin.value(&given, &[]))["value"], MASK);
        let mistyped = Problem { key: "pin".to_owned(), message: "is not known".to_owned() };
        let stray = json!(stray(&mistyped, &given));
        assert!(!stray.to_string().contains("1234"), "{stray}");
    }

    #[test]
    fn invalid_number_has_errors_and_no_value() {
        let given = Properties::from([("tasks.max".to_owned(), "x".to_owned())]);
        let problem = Problem { key: "tasks.max".to_owned(), message: "is odd".to_owned() };
        let value = json!(number("tasks.max", 10).value(&given, &[problem]));
        assert_eq!(value["value"], Value::Null);
        assert_eq!(value["errors"], json!(["tasks.max is odd"]));
    }

    #[test]
    fn values_are_normalized_for_their_type() {
        let shown = |name, key_type, text| {
            KeyDefinition::of_connector(&key(name, key_type)).display_value(text)
        };
        let read = |text: &str| Some(text.to_owned());
        assert_eq!(shown("a", KeyType::String, "  shop "), read("shop"));
        assert_eq!(shown("a", KeyType::List, " b ,c"), read("b,c"));
        assert_eq!(shown("a", KeyType::Boolean, "True"), read("true"));
        assert_eq!(shown("a", KeyType::Boolean, "maybe"), None);
        let replicas = KeyType::Int { min: -1, max: 32_767 };
        assert_eq!(shown("topic.replication.factor", replicas, "40000"), None);
        let classes = ["org.example.JsonConverter".to_owned()].to_vec();
        let converter = KeyDefinition::of_connector(&key("key.converter", KeyType::String));
        let converter = converter.recommending(classes);
        assert_eq!(converter.display_value("JsonConverter"), read("org.example.JsonConverter"));
        assert_eq!(converter.display_value("Nope"), None);
    }
}
