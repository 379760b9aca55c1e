//! Flattens JSON, YAML and properties into entries with dotted keys and line numbers.
//!
//! Values keep their text, so the password `007` does not become 7. No error quotes a value.

use std::fmt;

use highwater_kafka_client::properties;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, ScanError, Span};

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
    let event = |parsed: Result<(Event<'_>, Span), _>| {
        parsed.map(|(event, span)| (event.into_owned(), span.start.line()))
    };
    let events: Result<Vec<_>, _> = Parser::new_from_str(text).map(event).collect();
    let mut events = events
        .map_err(|error: ScanError| yaml_error(text, error.marker().line(), &error.info()))?;
    events.retain(|(event, _)| {
        event.is_node() || matches!(event, Event::MappingEnd { .. } | Event::SequenceEnd { .. })
    });
    let mut reader = YamlReader { events: events.into_iter(), entries: Vec::new() };
    match reader.events.next() {
        Some((Event::MappingStart { .. }, _)) => reader.mapping(&[])?,
        _ => {
            return Err(
                "the file must contain a YAML mapping, with lines such as name: shop".to_owned()
            );
        }
    }

    // Only empty documents may follow the first one.
    match reader.events.find(|(event, _)| event.scalar().is_none_or(|(text, _)| !is_null(text))) {
        Some((_, line)) => {
            Err(format!("line {line}: a second document begins; a file defines one connector"))
        }
        None => Ok(reader.entries),
    }
}

fn yaml_error(text: &str, line: usize, cause: &str) -> String {
    let source = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    let key = source.split_once(": ").map(|(key, _)| format!(", key {}", key.trim()));
    let hint = match source.contains('\\') {
        true => "; a value with a backslash needs single quotes",
        false => "; a value with special characters needs quotes",
    };
    format!("line {line}{}: {cause}{hint}", key.unwrap_or_default())
}

fn is_null(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

struct YamlReader {
    events: std::vec::IntoIter<(Event<'static>, usize)>,
    entries: Vec<Entry>,
}

impl YamlReader {
    /// Reads the members of a mapping, up to its end.
    fn mapping(&mut self, path: &[String]) -> Result<(), String> {
        while let Some((key, line)) =
            self.events.next().filter(|it| !matches!(it.0, Event::MappingEnd { .. }))
        {
            let (key, _) =
                key.scalar().ok_or_else(|| format!("line {line}: a key must be a string"))?;
            let path = child_path(path, key.to_owned(), line)?;
            let value = match self.events.next().map(|(event, _)| event) {
                Some(Event::MappingStart { .. }) => {
                    self.mapping(&path)?;
                    continue;
                }
                Some(Event::SequenceStart { .. }) => self.sequence(),
                value => value.as_ref().map_or(Err(NULL), yaml_scalar),
            };
            self.entries.push(entry(line, path, value));
        }
        Ok(())
    }

    /// Reads the items of a sequence, up to its end.
    fn sequence(&mut self) -> Result<String, &'static str> {
        let mut items = Vec::new();
        let mut depth = 1_usize;
        while depth > 0
            && let Some((event, _)) = self.events.next()
        {
            match event {
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => depth -= 1,
                Event::SequenceStart { .. } | Event::MappingStart { .. } => {
                    depth += 1;
                    items.push(Err(NESTED));
                }
                item => items.push(yaml_scalar(&item)),
            }
        }
        items.into_iter().collect::<Result<Vec<_>, _>>().map(|items| items.join(","))
    }
}

fn yaml_scalar(event: &Event<'_>) -> Result<String, &'static str> {
    match event.scalar() {
        Some(_) if event.tag().is_some() || event.anchor_id().is_some() => Err(SPECIAL),
        Some((text, ScalarStyle::Plain { .. })) if is_null(text) => Err(NULL),
        Some((text, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. })) => {
            Ok(text.trim_end().to_owned())
        }
        Some((text, _)) => Ok(text.to_owned()),
        None => Err(SPECIAL),
    }
}

const SPECIAL: &str =
    "begins with !, & or *, which YAML does not read as text; put the value in quotes";
