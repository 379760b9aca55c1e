//! Finds out what the ingest pipelines of an index do to its documents.
//!
//! A pipeline runs on every write, and `_source` has its result. A value that it changes must not be
//! written back, because the pipeline would get its own output instead of the row. When in doubt, a
//! field counts as changed.

use std::collections::BTreeMap;

use highwater_keyed_sink::search::{ACCESS_DENIED, Api, ERRORS, path_segment};
use serde_json::{Map, Value};

use crate::Result;
use crate::definition::Index;

/// The options that a processor only reads, or that have other processors.
const INPUT_OPTIONS: &[&str] = &[
    "copy_from",
    "description",
    "if",
    "input_field",
    "message",
    "on_failure",
    "processor",
    "tag",
    "value",
];

/// The processors and the options that can change a field without naming it.
const OPAQUE_PROCESSORS: &[&str] = &["dot_expander", "kv", "pipeline", "remove_by_pattern"];
const OPAQUE_OPTIONS: &[&str] = &["add_to_root", "exclude_field", "keep"];

/// The pipelines of one index.
pub(crate) enum Pipelines {
    /// Their processors, including the nested ones.
    Known(Vec<Processor>),
    /// The login may not read them.
    Hidden,
}

pub(crate) struct Processor {
    kind: String,
    options: Map<String, Value>,
}

impl Pipelines {
    /// Reads the pipelines of an index. A missing one is an error, as it is for a write.
    pub(crate) async fn of(api: &Api, index: &Index) -> Result<Self> {
        let mut processors = Vec::new();
        for name in index.pipelines() {
            let reply = match api.get(&format!("/_ingest/pipeline/{}", path_segment(name))).await {
                Err(error) if error.code == ACCESS_DENIED => return Ok(Self::Hidden),
                reply => reply?,
            };
            let Some(found) = reply.parse_if_found::<BTreeMap<String, Value>>()? else {
                return Err(ERRORS.interrupted(format!("ingest pipeline {name} does not exist")));
            };
            for pipeline in found.values().filter_map(Value::as_object) {
                add_processors(pipeline, &mut processors);
            }
        }
        Ok(Self::Known(processors))
    }

    /// Returns true if the mapping gets each document as it was sent.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Known(processors) if processors.is_empty())
    }

    /// Returns true if each `fail` processor has a condition, and so selects documents.
    pub(crate) fn fail_only_by_condition(&self) -> bool {
        let Self::Known(processors) = self else { return false };
        processors.iter().all(|it| match it.kind.as_str() {
            "fail" => it.options.contains_key("if"),
            "pipeline" => false,
            _ => true,
        })
    }

    pub(crate) fn may_change(&self, field: &str) -> bool {
        let Self::Known(processors) = self else { return true };
        processors.iter().any(|processor| processor.may_change(field))
    }
}

/// Adds the processors of a pipeline, or those within another processor.
fn add_processors(parent: &Map<String, Value>, found: &mut Vec<Processor>) {
    let lists = ["processors", "on_failure"].iter().filter_map(|it| parent.get(*it)?.as_array());
    let entries = lists.flatten().chain(parent.get("processor"));
    for (kind, options) in entries.filter_map(Value::as_object).flatten() {
        let options = options.as_object().cloned().unwrap_or_default();
        add_processors(&options, found);
        found.push(Processor { kind: kind.clone(), options });
    }
}

impl Processor {
    fn may_change(&self, field: &str) -> bool {
        if self.kind == "script" {
            let source = self.options.get("source").and_then(Value::as_str);
            return source.is_none_or(|code| has_word(code, field) || !names_its_fields(code));
        }
        if OPAQUE_PROCESSORS.contains(&self.kind.as_str())
            || OPAQUE_OPTIONS.iter().any(|option| self.options.contains_key(*option))
        {
            return true;
        }

        let mut outputs = self.options.iter().filter(|(option, _)| match option.as_str() {
            "field" => !self.only_reads_field(),
            option => !INPUT_OPTIONS.contains(&option),
        });
        outputs.any(|(_, value)| may_name(value, field))
    }

    /// Returns true if the result goes to another field, and the option `field` stays as it is.
    fn only_reads_field(&self) -> bool {
        let has_target = matches!(self.kind.as_str(), "csv" | "dissect" | "grok")
            || self.options.contains_key("target_field");
        let removes_input = self.kind == "rename"
            || self.options.iter().any(|(option, it)| option.starts_with("remove") && *it != false);
        has_target && !removes_input
    }
}

/// Returns true if an option has a field's name, or a template that could give it. The keys of an
/// object are inputs, as in `field_map`.
fn may_name(option: &Value, field: &str) -> bool {
    match option {
        Value::String(text) => text.contains("{{") || has_word(text, field),
        Value::Array(items) => items.iter().any(|item| may_name(item, field)),
        Value::Object(members) => members
            .iter()
            .any(|(key, item)| !INPUT_OPTIONS.contains(&key.as_str()) && may_name(item, field)),
        _ => false,
    }
}

/// Returns true if a script uses the document only as `ctx.NAME`, and calls no method of it.
fn names_its_fields(script: &str) -> bool {
    script.split("ctx").skip(1).all(|rest| {
        let member = rest.trim_start_matches('?').strip_prefix('.');
        member.is_some_and(|it| !it.trim_start_matches(is_in_word).trim_start().starts_with('('))
    })
}

fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(at, _)| {
        !text[..at].ends_with(is_in_word) && !text[at + word.len()..].starts_with(is_in_word)
    })
}

fn is_in_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

#[cfg(test)]
impl Pipelines {
    pub(crate) fn with(processors: &[Value]) -> Self {
        let mut found = Vec::new();
        let pipeline = Map::from_iter([("processors".to_owned(), processors.into())]);
        add_processors(&pipeline, &mut found);
        Self::Known(found)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_processor_that_only_reads_a_field_keeps_it() {
        for processor in [
            json!({ "set": { "field": "body_seen", "value": "{{body}}", "if": "ctx.body != null" } }),
            json!({ "lowercase": { "field": "body", "target_field": "lower" } }),
            json!({ "grok": { "field": "body", "patterns": ["%{WORD:first}"] } }),
            json!({ "text_embedding": { "model_id": "m", "field_map": { "body": "vector" } } }),
            json!({ "inference": { "input_output": [{ "input_field": "body", "output_field": "v" }] } }),
            json!({ "script": { "source": "ctx.size = ctx?.title.length()" } }),
        ] {
            assert!(
                !Pipelines::with(std::slice::from_ref(&processor)).may_change("body"),
                "{processor}"
            );
        }
    }

    #[test]
    fn any_other_processor_may_change_it() {
        for processor in [
            json!({ "html_strip": { "field": "body" } }),
            json!({ "remove": { "field": ["title", "body.draft"] } }),
            json!({ "remove": { "keep": "title" } }),
            json!({ "rename": { "field": "body", "target_field": "text" } }),
            json!({ "attachment": { "field": "body", "target_field": "a", "remove_binary": true } }),
            json!({ "set": { "field": "{{name}}", "value": 1 } }),
            json!({ "trim": { "field": "a", "on_failure": [{ "remove": { "field": "body" } }] } }),
            json!({ "script": { "source": "ctx.body += '!'" } }),
            json!({ "script": { "source": "ctx.remove(params.name)" } }),
            json!({ "script": { "id": "stored" } }),
            json!({ "pipeline": { "name": "other" } }),
        ] {
            assert!(
                Pipelines::with(std::slice::from_ref(&processor)).may_change("body"),
                "{processor}"
            );
        }
    }
}
