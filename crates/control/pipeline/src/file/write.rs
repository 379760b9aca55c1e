//! Formats a pipeline as a file.

use highwater_pipeline_traits::kind::DOCUMENTS;
use highwater_pipeline_traits::text::is_hidden;
use serde_json::{Value, json};

use super::fields::{KEEP, KEEP_CHOICES};
use super::store_keys::KEYS;
use super::{
    DestinationSpec, MASK, PartSpec, PipelineSpec, Text, WrittenBatch, acknowledge, documents,
};

/// The words that YAML does not read as text.
const RESERVED: [&str; 7] = ["null", "true", "false", "yes", "no", "on", "off"];

impl PipelineSpec {
    /// Returns the file's text.
    pub(crate) fn to_yaml(&self) -> String {
        let mut lines = vec![format!("name: {}", scalar(self.name())), "source:".to_owned()];
        lines.extend(indented(1, part(&self.source, Vec::new())));

        if !self.destinations.is_empty() {
            lines.push("destinations:".to_owned());
        }
        for destination in &self.destinations {
            lines.push(format!("  {}:", scalar(&destination.key)));
            lines.extend(indented(2, destination_lines(destination)));
        }

        lines.extend(acknowledge::to_lines(self));

        if lines.iter().any(|line| line.contains(MASK)) {
            let note =
                "keeps a stored secret. For another server, write a reference such as ${env:NAME}.";
            lines.insert(0, format!("# {MASK} {note}"));
        }
        lines.join("\n") + "\n"
    }
}

fn indented(levels: usize, lines: Vec<String>) -> impl Iterator<Item = String> {
    lines.into_iter().map(move |line| "  ".repeat(levels) + &line)
}

fn member(key: &str, text: &Option<Text>) -> Option<String> {
    text.as_ref().map(|text| format!("{key}: {}", scalar(&text.value)))
}

/// Returns the lines of a destination. Its setting `keep` is written as a member.
fn destination_lines(destination: &DestinationSpec) -> Vec<String> {
    let mut common = destination.part.clone();
    let mut members = members(destination);
    if common.settings.get(KEEP).is_some_and(|keep| KEEP_CHOICES.contains(&keep.value.as_str())) {
        members.extend(member(KEEP, &common.settings.remove(KEEP)));
    }
    part(&common, members)
}

fn members(destination: &DestinationSpec) -> Vec<String> {
    let DestinationSpec { name, schema, overwrite, audit, mode, secret, stream, .. } = destination;
    let all = [
        stream.as_ref().map(|attributes| format!("stream: {}", flow(&json!(attributes)))),
        member("name", name),
        schema.map(|level| format!("schema: {}", level.name())),
        overwrite.then(|| "overwrite: true".to_owned()),
        audit.map(|is_on| format!("audit: {is_on}")),
        member("mode", mode),
        member("secret", secret),
        destination.batch.as_ref().map(WrittenBatch::to_line),
    ];
    let of_kind = destination.of_kind.iter().flat_map(|(key, it)| member_of_kind(key, &it.value));
    all.into_iter().flatten().chain(of_kind).chain(destination.events.to_lines()).collect()
}

fn member_of_kind(key: &str, value: &str) -> Vec<String> {
    match serde_json::from_str::<Value>(value) {
        _ if key == DOCUMENTS => documents::to_lines(value).unwrap_or_default(),
        Ok(templates) if key == KEYS => vec![format!("{key}: {}", flow(&templates))],
        _ => vec![format!("{key}: {}", scalar(value))],
    }
}

/// Returns the lines of a source or a destination, with its `extra_members` after its login.
fn part(part: &PartSpec, extra_members: Vec<String>) -> Vec<String> {
    let mut lines = Vec::from_iter(member("url", &part.url));
    lines.extend(member("password", &part.password));
    lines.extend(extra_members);

    for (key, list) in part.selection.lists().into_iter().filter(|(_, list)| !list.is_empty()) {
        let names: Vec<_> = list.iter().map(|name| scalar(&name.value)).collect();
        lines.push(format!("{key}: [{}]", names.join(", ")));
    }

    lines.extend(part.shape.to_lines());
    lines.extend(member("mask_key", &part.mask_key));

    if !part.settings.is_empty() {
        lines.push("settings:".to_owned());
    }
    let setting = |(key, text): (&String, &Text)| match text.value.as_str() {
        value @ ("true" | "false") => format!("  {}: {value}", scalar(key)),
        value => format!("  {}: {}", scalar(key), scalar(value)),
    };
    lines.extend(part.settings.iter().map(setting));
    lines
}

/// Formats JSON as YAML on one line.
pub(super) fn flow(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(flow).collect::<Vec<_>>().join(", "))
        }
        Value::Object(members) => {
            let members = members.iter().map(|(key, it)| format!("{}: {}", scalar(key), flow(it)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

/// Formats a text as a YAML scalar, with quotes unless it is a simple word.
pub(super) fn scalar(text: &str) -> String {
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "_-./".contains(it))
        && !RESERVED.contains(&text.to_lowercase().as_str());
    if is_plain { text.to_owned() } else { quoted(text) }
}

pub(super) fn quoted(text: &str) -> String {
    // YAML folds or rejects these characters unless they are escaped.
    let needs_escape = |it: char| {
        is_hidden(it)
            || matches!(it, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
    };
    if !text.contains(needs_escape) {
        return format!("'{}'", text.replace('\'', "''"));
    }

    let escaped = text.chars().map(|letter| match letter {
        '"' | '\\' => format!("\\{letter}"),
        _ if needs_escape(letter) => format!("\\u{:04x}", u32::from(letter)),
        _ => letter.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
