//! Flattens JSON, YAML and properties into entries with dotted keys and line numbers.
//!
//! Values keep their text, so the password `007` does not become 7. No error quotes a value.

use std::fmt;

use highwater_connector::yaml::{self, YamlContent, YamlError, YamlNode};
use highwater_kafka_client::properties;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

const MAX_DEPTH: usize = 8;
const MAX_KEY_BYTES: usize = 1024;

/// One value of a connector file, with its line number and the path of keys that leads to it.
pub(super) struct Entry {
    pub(super) line: usize,
    pub(super) path: Vec<String>,
    /// The value as text, or the reason why the value cannot be used as a setting.
    pub(super) value: Result<String, &'static str>,
    pub(super) lost_backslash: bool,
}

pub(super) const NULL: &str =
    "is null or has no value; remove the key, or write \"\" for an empty value";
const NESTED: &str = "must be a string or a list of strings";
const ANCHOR: &str = "begins with &, which YAML does not read as text; put the value in quotes";

fn entry(line: usize, path: Vec<String>, value: Result<String, &'static str>) -> Entry {
    Entry { line, path, value, lost_backslash: false }
}

/// Returns `path` extended by `key`. Fails if the path is too deep or too long, which keeps the
/// flattened keys of a file small.
fn child_path(path: &[String], key: String, line: usize) -> Result<Vec<String>, String> {
    if path.len() >= MAX_DEPTH || path.concat().len() + key.len() > MAX_KEY_BYTES {
        return Err(format!(
            "line {line}: a key has more than {MAX_DEPTH} levels or {MAX_KEY_BYTES} bytes"
        ));
    }
    Ok([path, &[key]].concat())
}

pub(super) fn of_properties(text: &str) -> Result<Vec<Entry>, String> {
    let entry = |properties::Entry { line, key, value, lost_backslash }| {
        // Kafka Connect trims values. A secret may end in a blank on purpose.
        let keeps_trailing_blanks =
            crate::config::masking::is_suspect(&key) || value.trim().is_empty();
        let value = if keeps_trailing_blanks {
            value
        } else {
            value.trim_end_matches([' ', '\t']).to_owned()
        };
        Entry { line, path: vec![key], value: Ok(value), lost_backslash }
    };
    Ok(properties::entries(text)?.into_iter().map(entry).collect())
}

pub(super) fn of_json(text: &str) -> Result<Vec<Entry>, String> {
    let text = &with_lower_case_booleans(text);
    let members: Members<'_> =
        serde_json::from_str(text).map_err(|error| json_error(text, &error))?;
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
    let line = |value: &RawValue| {
        // A raw value is a slice of `text`, so its address gives its position.
        let offset = value.get().as_ptr().addr() - text.as_ptr().addr();
        line_ends.partition_point(|end| *end < offset) + 1
    };
    let mut entries = Vec::new();
    flatten_json(&[], members, &line, &mut entries)?;
    Ok(entries)
}

fn flatten_json(
    path: &[String],
    Members(members): Members<'_>,
    line: &dyn Fn(&RawValue) -> usize,
    entries: &mut Vec<Entry>,
) -> Result<(), String> {
    let scalar = |value: &RawValue| match value.get().as_bytes().first() {
        Some(b'"') => serde_json::from_str(value.get()).map_err(|_| "has an invalid \\u escape"),
        Some(b'n') => Err(NULL),
        Some(b'[' | b'{') => Err(NESTED),
        _ => Ok(value.get().to_owned()),
    };
    for (key, value) in members {
        let path = child_path(path, key, line(value))?;
        if let Ok(members) = serde_json::from_str(value.get()) {
            flatten_json(&path, members, line, entries)?;
            continue;
        }
        // A list is joined with commas, and any other value counts as a list of one.
        let items = serde_json::from_str(value.get()).unwrap_or_else(|_| vec![value]);
        let items: Result<Vec<String>, _> = items.into_iter().map(scalar).collect();
        entries.push(entry(line(value), path, items.map(|items| items.join(","))));
    }
    Ok(())
}

/// The members of a JSON object, including repeated ones.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Lowercases JSON text outside string literals, so that `True` and `FALSE` parse as booleans.
/// Numbers are unaffected, because `1E3` and `1e3` are equal.
fn with_lower_case_booleans(text: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let convert = |char: char| {
        is_quoted ^= char == '"' && !is_escaped;
        is_escaped = char == '\\' && !is_escaped;
        if is_quoted { char } else { char.to_ascii_lowercase() }
    };
    text.chars().map(convert).collect()
}

fn json_error(text: &str, error: &serde_json::Error) -> String {
    if error.is_data() {
        return "the file must contain one JSON object".to_owned();
    }

    let start: usize =
        text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let (before, after) =
        text.split_at(text.floor_char_boundary((start + error.column()).saturating_sub(1)));
    let message = error.to_string();
    let cause = match (message.split(" at line").next().unwrap_or_default(), after.chars().next()) {
        _ if error.is_eof() => "the file ends before the JSON object does",
        ("invalid escape", _) => r"a single backslash is an invalid escape in JSON; write \\",
        (_, Some('}' | ']')) if before.trim_end().ends_with(',') => "remove the trailing comma",
        (_, Some('/' | '#')) => "JSON has no comments; remove it, or save the file as YAML",
        (_, Some('\'' | '“' | '”')) => "JSON needs straight double quotes",
        (_, Some('\u{a0}')) => "replace the no-break space with a space",
        ("expected `,` or `}`", _) => "a comma is missing, or a quote in the value is not escaped",
        (other, _) => other,
    };
    let key = before.rmatch_indices(':').find_map(|(at, _)| {
        let (_, key) = before[..at].trim_end().strip_suffix('"')?.rsplit_once('"')?;
        Some(format!(", after key {key}"))
    });
    format!("line {}{}: {cause}", error.line(), key.unwrap_or_default())
}

pub(super) fn of_yaml(text: &str) -> Result<Vec<Entry>, String> {
    let documents = yaml::documents(text, &[]).map_err(|error| yaml_error(text, &error))?;
    let mut entries = Vec::new();
    match documents.as_slice() {
        [YamlNode { content: YamlContent::Map(members), .. }] => {
            flatten_yaml(&[], members, &mut entries)?;
            Ok(entries)
        }
        [_, YamlNode { line, .. }, ..] => {
            Err(format!("line {line}: a second document begins; a file defines one connector"))
        }
        _ => Err("the file must contain a YAML mapping, with lines such as name: shop".to_owned()),
    }
}

fn yaml_error(text: &str, YamlError { line, cause, suggestion }: &YamlError) -> String {
    let source = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let key = source.split_once(": ").map(|(key, _)| format!(", key {}", key.trim()));
    format!("line {line}{}: {cause}; {suggestion}", key.unwrap_or_default())
}

fn flatten_yaml(
    path: &[String],
    members: &[(String, YamlNode)],
    entries: &mut Vec<Entry>,
) -> Result<(), String> {
    for (key, node) in members {
        let path = child_path(path, key.clone(), node.line)?;
        // A list is joined with commas, and any other value counts as a list of one.
        let items = match &node.content {
            YamlContent::Map(members) => {
                flatten_yaml(&path, members, entries)?;
                continue;
            }
            YamlContent::List(items) => items.as_slice(),
            _ => std::slice::from_ref(node),
        };
        let items: Result<Vec<&str>, _> = items.iter().map(yaml_scalar).collect();
        entries.push(entry(node.line, path, items.map(|items| items.join(","))));
    }
    Ok(())
}

fn yaml_scalar(node: &YamlNode) -> Result<&str, &'static str> {
    match &node.content {
        YamlContent::Text { has_anchor: true, .. } => Err(ANCHOR),
        YamlContent::Text { text, .. } => Ok(text),
        YamlContent::Null => Err(NULL),
        YamlContent::List(_) | YamlContent::Map(_) => Err(NESTED),
    }
}
