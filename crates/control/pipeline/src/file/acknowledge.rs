//! The member `acknowledge` of a pipeline file, which lists the warnings that are intended.
//!
//! An entry's `part` is the connector that has the warning: a destination's sink, or else the
//! source, which has the pipeline's name.

use highwater_api::warnings::{ACCEPTABLE_CODES, Acknowledgement, is_acceptable};
use highwater_connector::nearest;

use super::fields::{UnreadMembers, shown, text};
use super::tree::{YamlContent, YamlNode};
use super::write::scalar;
use super::{Mistake, PipelineSpec};

pub(super) const ENTRY_KEYS: &[&str] = &["code", "subject", "destination"];

pub(super) const MAX_ENTRIES: usize = 1_000;
const EXAMPLE: &str = "write each entry as - {code: CODE, subject: SUBJECT}";

/// Returns the advice for a code that cannot be acknowledged.
pub(crate) fn advice_for_code(code: &str) -> String {
    match nearest(code, ACCEPTABLE_CODES.iter().copied()) {
        Some(intended) => format!("did you mean {intended}?"),
        None => format!(
            "fix the warning's cause; only these are accepted: {}",
            ACCEPTABLE_CODES.join(", ")
        ),
    }
}

/// Reads the list. `spec` has the file's other members.
pub(super) fn read(node: YamlNode, spec: &PipelineSpec) -> Result<Vec<Acknowledgement>, Mistake> {
    let entries = match node.content {
        YamlContent::Null => Vec::new(),
        YamlContent::List(entries) if entries.len() <= MAX_ENTRIES => entries,
        _ => {
            let cause = format!("acknowledge must be a list of at most {MAX_ENTRIES} entries");
            return Err(Mistake::new(node.line, cause, EXAMPLE));
        }
    };

    let mut all = Vec::new();
    for node in entries {
        let acknowledgement = entry(node, spec)?;
        if !all.contains(&acknowledgement) {
            all.push(acknowledgement);
        }
    }
    Ok(all)
}

fn entry(node: YamlNode, spec: &PipelineSpec) -> Result<Acknowledgement, Mistake> {
    let line = node.line;
    let mut members = UnreadMembers::of(node, "an entry of acknowledge", ENTRY_KEYS)?;

    let code = required(&mut members, "code", line)?;
    if !is_acceptable(&code) {
        let cause = format!("a warning with the code {} cannot be acknowledged", shown(&code));
        return Err(Mistake::new(line, cause, advice_for_code(&code)));
    }

    let subject = required(&mut members, "subject", line)?;
    let part = match members.take("destination") {
        Some(node) => connector_of(spec, &text(node, "destination")?.value, line)?,
        None => spec.name().to_owned(),
    };
    Ok(Acknowledgement { part, code, subject, in_file: true })
}

fn required(members: &mut UnreadMembers, key: &str, line: usize) -> Result<String, Mistake> {
    match members.take(key).map(|node| text(node, key)).transpose()? {
        Some(text) if !text.value.is_empty() => Ok(text.value),
        _ => Err(Mistake::new(line, format!("an entry of acknowledge has no {key}"), EXAMPLE)),
    }
}

fn connector_of(spec: &PipelineSpec, key: &str, line: usize) -> Result<String, Mistake> {
    match spec.destinations.iter().find(|it| it.key == key) {
        Some(destination) => Ok(spec.part_name(destination)),
        None => Err(Mistake::new(
            line,
            format!("the file has no destination {}", shown(key)),
            "name one of its destinations, or remove the entry",
        )),
    }
}

/// Returns the member's lines. Omits the entries of destinations that `spec` lacks, and those that
/// declare a destination repaired, because a file cannot have their codes.
pub(super) fn to_lines(spec: &PipelineSpec) -> Vec<String> {
    let mut lines = Vec::new();
    let accepted = spec.acknowledged.iter().filter(|it| is_acceptable(&it.code));
    for Acknowledgement { part, code, subject, .. } in accepted {
        let destination = match spec.destinations.iter().find(|it| spec.part_name(it) == *part) {
            Some(destination) => format!(", destination: {}", scalar(&destination.key)),
            None if part == spec.name() => String::new(),
            None => continue,
        };
        lines.push(format!(
            "  - {{code: {}, subject: {}{destination}}}",
            scalar(code),
            scalar(subject)
        ));
    }

    if !lines.is_empty() {
        lines.insert(0, "acknowledge:".to_owned());
    }
    lines
}
