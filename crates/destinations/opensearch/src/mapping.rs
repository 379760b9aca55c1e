//! Adds a table's fields to the mapping that the user has given an index. No I/O.
//!
//! The user's choices win: a field is added only if no mapping and no dynamic template covers it. `_meta`
//! records the added fields, so that a replacement of the index can map them again for their new types.
//! A *path* is a field's name with those of its parents, such as `lines.price`.

use std::collections::BTreeMap;

use highwater_keyed_sink::keyed::{Field, FieldType};
use highwater_keyed_sink::search::Ownership;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The `mappings` of an index.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Mapping {
    #[serde(rename = "_meta")]
    meta: Meta,
    properties: Map<String, Value>,
    /// All else, such as `dynamic`, `dynamic_templates` and `_source`.
    #[serde(flatten)]
    options: Map<String, Value>,
}

/// A stored format.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Meta {
    #[serde(skip_serializing_if = "Option::is_none")]
    highwater: Option<Ownership>,
    /// The mapping of each field that Highwater has added, by its path. The others are the user's.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    highwater_fields: BTreeMap<String, Value>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl Mapping {
    pub(crate) const fn owner(&self) -> Option<&Ownership> {
        self.meta.highwater.as_ref()
    }

    pub(crate) fn set_owner(&mut self, owner: Ownership) {
        self.meta.highwater = Some(owner);
    }

    /// Returns the body of a request that stores the changes of the other methods.
    pub(crate) fn update(&self) -> Value {
        json!({ "_meta": self.meta, "properties": self.properties })
    }

    /// Returns the reason why documents cannot be read back by their ids, if there is one.
    pub(crate) fn obstacle(&self) -> Option<&'static str> {
        let source = self.option("_source");
        if source["enabled"] == false
            || source["includes"][0].is_string()
            || source["excludes"][0].is_string()
        {
            return Some("does not keep whole documents in `_source`");
        }
        (self.option("_routing")["required"] == true).then_some("requires `_routing`")
    }

    /// Returns true if the server rebuilds `_source` from the indexed values.
    pub(crate) fn has_synthetic_source(&self) -> bool {
        self.option("_source")["mode"] == "synthetic"
    }

    /// Returns the paths of the fields that have one of Elasticsearch's vector types.
    pub(crate) fn vector_paths(&self) -> Vec<String> {
        vector_paths(&self.properties)
    }

    /// Returns true if it has anything that Highwater has not added.
    pub(crate) fn is_configured(&self) -> bool {
        let mut users = self.clone();
        users.remove_added_fields();
        users.meta.highwater = None;
        users != Self::default()
    }

    /// Returns true if Highwater has mapped one of the fields for another type.
    pub(crate) fn has_other_type(&self, fields: &[Field]) -> bool {
        let added = &self.meta.highwater_fields;
        leaves(fields)
            .into_iter()
            .any(|(path, kind)| added.get(&path).is_some_and(|it| *it != mapping_of(kind)))
    }

    /// Maps the fields about which the user's mapping says nothing.
    pub(crate) fn add_missing_fields(&mut self, fields: &[Field]) {
        if is_false(self.option("dynamic")) {
            return;
        }
        for (path, kind) in leaves(fields) {
            if self.has_template_for(&path, kind) {
                continue;
            }
            let mapping = mapping_of(kind);
            let was_added = insert(&mut self.properties, &path, &mapping);
            if was_added {
                self.meta.highwater_fields.insert(path, mapping);
            }
        }
    }

    /// Removes the fields that Highwater has added, unless the user has changed them since.
    pub(crate) fn remove_added_fields(&mut self) {
        for (path, mapping) in std::mem::take(&mut self.meta.highwater_fields) {
            remove(&mut self.properties, &path, &mapping);
        }
    }

    fn has_template_for(&self, path: &str, kind: FieldType) -> bool {
        let mut templates = self.option("dynamic_templates").as_array().into_iter().flatten();
        templates.any(|template| is_meant_for(template, path, kind))
    }

    fn option(&self, name: &str) -> &Value {
        self.options.get(name).unwrap_or(&Value::Null)
    }
}

/// Checks that no field is below another, because the server reads a dot in a name as a path.
pub(crate) fn check_names(fields: &[Field]) -> Result<(), String> {
    for field in fields {
        for (at, _) in field.name.match_indices('.') {
            if let Some(parent) = fields.iter().find(|it| it.name == field.name[..at]) {
                return Err(format!(
                    "an index cannot have both {:?} and {:?}; `rename` one of these columns",
                    parent.name, field.name
                ));
            }
        }
    }
    Ok(())
}

/// Returns a mapping that accepts every value of the type. One that it cannot index, such as
/// `infinity`, is only stored.
fn mapping_of(kind: FieldType) -> Value {
    let keyword = json!({ "type": "keyword", "ignore_above": 256 });
    match kind {
        FieldType::Boolean => json!({ "type": "boolean" }),
        FieldType::Integer | FieldType::BigInteger => {
            json!({ "type": "long", "ignore_malformed": true })
        }
        FieldType::Float | FieldType::Decimal => {
            json!({ "type": "double", "ignore_malformed": true })
        }
        FieldType::Date | FieldType::Timestamp => {
            json!({ "type": "date", "ignore_malformed": true })
        }
        FieldType::Uuid => keyword,
        FieldType::Binary => json!({ "type": "binary" }),
        FieldType::Text => json!({ "type": "text", "fields": { "keyword": keyword } }),
        // A mapping that is guessed from one JSON value rejects the rows with another shape.
        _ => json!({ "type": "object", "enabled": false }),
    }
}

/// Returns the path and type of each field, with a nested object's members in its place.
fn leaves(fields: &[Field]) -> Vec<(String, FieldType)> {
    let mut found = Vec::new();
    for field in fields {
        if field.members.is_empty() {
            found.push((field.name.clone(), field.kind));
        }
        for (path, kind) in leaves(&field.members) {
            found.push((format!("{}.{path}", field.name), kind));
        }
    }
    found
}

fn vector_paths(properties: &Map<String, Value>) -> Vec<String> {
    let mut paths = Vec::new();
    for (name, field) in properties {
        if matches!(field["type"].as_str(), Some("dense_vector" | "sparse_vector" | "rank_vectors"))
        {
            paths.push(name.clone());
        }
        if let Some(members) = field["properties"].as_object() {
            paths.extend(vector_paths(members).iter().map(|path| format!("{name}.{path}")));
        }
    }
    paths
}

/// The server returns `dynamic` as a string, and `enabled` as a boolean.
fn is_false(option: &Value) -> bool {
    *option == false || *option == "false"
}

/// Adds a field, and returns true. Returns false if it is mapped already, or if a parent is not an object or
/// has `enabled` or `dynamic` turned off.
fn insert(properties: &mut Map<String, Value>, path: &str, mapping: &Value) -> bool {
    let Some((parent, rest)) = path.split_once('.') else {
        let is_missing = !properties.contains_key(path);
        properties.entry(path).or_insert_with(|| mapping.clone());
        return is_missing;
    };

    let parent = properties.entry(parent).or_insert_with(|| json!({}));
    let is_object =
        matches!(parent.get("type").and_then(Value::as_str), None | Some("object" | "nested"));
    if !is_object || ["enabled", "dynamic"].iter().any(|it| parent.get(it).is_some_and(is_false)) {
        return false;
    }
    let members = parent.as_object_mut().map(|it| it.entry("properties").or_insert(json!({})));
    members.and_then(Value::as_object_mut).is_some_and(|members| insert(members, rest, mapping))
}

/// Removes a field that has this mapping, and the parents that existed only for it.
fn remove(properties: &mut Map<String, Value>, path: &str, mapping: &Value) {
    let Some((name, rest)) = path.split_once('.') else {
        if properties.get(path) == Some(mapping) {
            properties.remove(path);
        }
        return;
    };

    let Some(parent) = properties.get_mut(name) else { return };
    if let Some(members) = parent.get_mut("properties").and_then(Value::as_object_mut) {
        remove(members, rest, mapping);
    }
    if *parent == json!({ "properties": {} }) {
        properties.remove(name);
    }
}

/// Returns true if a dynamic template names a field, or is the user's rule for all text.
fn is_meant_for(named_template: &Value, path: &str, kind: FieldType) -> bool {
    let Some(rule) = named_template.as_object().and_then(|it| it.values().next()) else {
        return false;
    };
    let name = path.rsplit('.').next().unwrap_or(path);
    if matches_any(&rule["unmatch"], name) || matches_any(&rule["path_unmatch"], path) {
        return false;
    }

    let patterns = [(&rule["match"], name), (&rule["path_match"], path)];
    let is_general = patterns.iter().all(|(pattern, _)| pattern.is_null() || **pattern == "*");
    // A rule for all names is taken to mean only text. Decimals and times are JSON strings too, and would
    // lose their types under it. A regular expression is not evaluated, and counts as such a rule.
    if is_general || rule["match_pattern"] == "regex" {
        let types = &rule["match_mapping_type"];
        return kind == FieldType::Text && (types.is_null() || matches_any(types, "string"));
    }
    patterns.iter().all(|(pattern, text)| pattern.is_null() || matches_any(pattern, text))
}

/// Tests a text against one pattern or a list of them.
fn matches_any(patterns: &Value, text: &str) -> bool {
    match patterns {
        Value::String(pattern) => matches_wildcards(pattern, text),
        Value::Array(patterns) => patterns.iter().any(|pattern| matches_any(pattern, text)),
        _ => false,
    }
}

fn matches_wildcards(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(inner) = text.strip_prefix(start).and_then(|it| it.strip_suffix(end)) else {
        return false;
    };
    // Each part between two stars must occur in what the previous part has left.
    middle.split('*').try_fold(inner, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(users: Value, fields: &[Field]) -> Mapping {
        let mut mapping: Mapping = serde_json::from_value(users).unwrap();
        mapping.add_missing_fields(fields);
        mapping
    }

    fn added(mapping: &Mapping) -> Vec<&str> {
        mapping.meta.highwater_fields.keys().map(String::as_str).collect()
    }

    fn columns() -> Vec<Field> {
        let mut lines = Field::new("lines", FieldType::Json);
        lines.members = vec![Field::new("price", FieldType::Decimal)];
        vec![
            Field::new("note", FieldType::Text),
            Field::new("paid_at", FieldType::Timestamp),
            lines,
        ]
    }

    #[test]
    fn only_the_fields_that_the_user_has_left_open_are_added() {
        let cases = [
            (json!({}), vec!["lines.price", "note", "paid_at"]),
            (json!({ "dynamic": "false" }), vec![]),
            (
                json!({ "properties": { "note": {}, "lines": { "type": "nested" } } }),
                vec!["lines.price", "paid_at"],
            ),
            (
                json!({ "properties": { "lines": { "type": "flat_object" } } }),
                vec!["note", "paid_at"],
            ),
            (
                json!({ "dynamic_templates": [{ "a": { "match_mapping_type": "string" } }] }),
                vec!["lines.price", "paid_at"],
            ),
            (
                json!({ "dynamic_templates": [{ "a": { "match": "p*", "unmatch": "*_at" } }] }),
                vec!["note", "paid_at"],
            ),
        ];
        for (users, expected) in cases {
            assert_eq!(added(&completed(users.clone(), &columns())), expected, "{users}");
        }
    }

    #[test]
    fn a_replacement_keeps_exactly_the_users_fields() {
        let users =
            json!({ "_meta": { "team": "a" }, "properties": { "note": { "type": "keyword" } } });
        let mut mapping = completed(users, &columns());
        mapping.properties["paid_at"]["format"] = "date".into();

        mapping.remove_added_fields();
        let mut kept: Vec<_> = mapping.properties.keys().collect();
        kept.sort();
        assert_eq!(kept, ["note", "paid_at"]);
        assert_eq!(json!(mapping.meta), json!({ "team": "a" }));
    }

    #[test]
    fn a_field_below_another_is_rejected() {
        let fields = ["x.y", "x"].map(|name| Field::new(name, FieldType::Text));
        assert!(check_names(&fields).is_err());
        assert!(check_names(&fields[..1]).is_ok());
    }
}
