//! Reads and writes a destination's `documents`, which nests other tables' rows in a table's rows.
//!
//! ```yaml
//! documents:
//!   orders: {customer: {one: customers}, lines: {many: order_lines, by: order_id}}
//! ```
//!
//! `orders` is a root, and `customer` and `lines` are its members. `with` gives a member its own
//! members. The tree becomes one JSON setting in `of_kind`, which has the keys that only some kinds
//! of destination accept. JSON has no line numbers, so `document_lines` keeps them for later
//! errors.

use std::collections::BTreeMap;

use highwater_pipeline_traits::kind::{DOCUMENTS, member_key, root_key};
use serde_json::{Map, Value};

use super::fields::{UnreadMembers, mapping, shown};
use super::tree::YamlNode;
use super::write::{flow, scalar};
use super::{DestinationSpec, Mistake, Text};

const MEMBER_KEYS: &[&str] = &["one", "many", "by", "with"];

type Result<T> = std::result::Result<T, Mistake>;

impl DestinationSpec {
    /// Takes `documents` from the destination's unread keys. `mode` and `expire` must have been
    /// read.
    pub(super) fn read_documents(&mut self, members: &mut UnreadMembers) -> Result<()> {
        let Some(node) = members.take(DOCUMENTS) else { return Ok(()) };
        let line = node.line;
        if self.invalidates() {
            let cause = "documents needs mode: copy, because mode: invalidate stores nothing";
            return Err(Mistake::new(line, cause, "remove mode, or remove documents"));
        }
        if let Some(expire) = self.of_kind.get("expire") {
            let cause = "documents cannot expire";
            return Err(Mistake::new(expire.line, cause, "remove expire, or remove documents"));
        }

        let mut roots = Map::new();
        for (table, node) in mapping(node, DOCUMENTS)? {
            let key = root_key(&table);
            self.document_lines.insert(key.clone(), node.line);
            let members = read_members(node, shown(&table), &key, &mut self.document_lines)?;
            roots.insert(table, members);
        }
        if roots.is_empty() {
            let suggestion = "write documents: {TABLE: {FIELD: {one: TABLE}}}";
            return Err(Mistake::new(line, "documents is empty", suggestion));
        }

        self.of_kind.insert(DOCUMENTS, Text { value: Value::Object(roots).to_string(), line });
        Ok(())
    }
}

/// Reads the members of a root or of a `with`, and adds the line of each to `lines`. `subject`
/// names the node in errors, and `outer_key` is its key in `lines`.
fn read_members(
    node: YamlNode,
    subject: &str,
    outer_key: &str,
    lines: &mut BTreeMap<String, usize>,
) -> Result<Value> {
    let line = node.line;
    let mut members = Map::new();
    for (name, node) in mapping(node, subject)? {
        let key = member_key(outer_key, &name);
        lines.insert(key.clone(), node.line);
        let member = read_member(node, &name, &key, lines)?;
        members.insert(name, member);
    }

    if members.is_empty() {
        let suggestion = "add FIELD: {one: TABLE} or FIELD: {many: TABLE} below it, or remove it";
        return Err(Mistake::new(line, format!("{subject} has no nested field"), suggestion));
    }
    Ok(Value::Object(members))
}

fn read_member(
    node: YamlNode,
    name: &str,
    key: &str,
    lines: &mut BTreeMap<String, usize>,
) -> Result<Value> {
    let line = node.line;
    let subject = format!("the field {}", shown(name));
    let mut unread = UnreadMembers::of(node, &subject, MEMBER_KEYS)?;

    let mut member = Map::new();
    match (unread.word("one")?, unread.word("many")?) {
        (Some(table), None) => member.insert("one".to_owned(), table.value.into()),
        (None, Some(table)) => member.insert("many".to_owned(), table.value.into()),
        _ => {
            let suggestion = "write one: TABLE for the row that it refers to, or many: TABLE for \
                              the rows that refer to it";
            return Err(Mistake::new(
                line,
                format!("{subject} needs either one or many"),
                suggestion,
            ));
        }
    };

    let by = unread.names("by")?;
    if !by.is_empty() {
        member.insert("by".to_owned(), by.into_iter().map(|column| column.value).collect());
    }
    if let Some(node) = unread.take("with") {
        member.insert("with".to_owned(), read_members(node, "with", key, lines)?);
    }
    Ok(Value::Object(member))
}

/// Formats the setting as the lines of a file. Returns `None` if it has another form.
pub(super) fn to_lines(setting: &str) -> Option<Vec<String>> {
    let roots: Map<String, Value> = serde_json::from_str(setting).ok()?;
    let mut lines = Vec::from_iter((!roots.is_empty()).then(|| format!("{DOCUMENTS}:")));
    for (table, members) in &roots {
        lines.push(format!("  {}:", scalar(table)));
        for (name, member) in members.as_object()? {
            lines.push(format!("    {}: {}", scalar(name), flow(member)));
        }
    }
    Some(lines)
}

#[cfg(test)]
mod tests {
    use crate::file::PipelineSpec;

    fn read(lines: &str) -> Result<PipelineSpec, String> {
        let start =
            "name: p\nsource: {url: 'postgres://u@h/d'}\ndestinations:\n  c:\n    url: redis://h\n";
        let lines: String = lines.lines().map(|line| format!("    {line}\n")).collect();
        PipelineSpec::read(&format!("{start}{lines}"), "p.yaml").map_err(|error| error.what)
    }

    #[test]
    fn documents_survive_an_export_in_their_order() {
        let written = "documents:\n  o:\n    z: {one: c}\n    a: {many: l, by: 'x, y', with: {p: {one: s.p, by: p}}}";
        let spec = read(written).unwrap();
        let exported = PipelineSpec::read(&spec.to_yaml(), "p.yaml").unwrap();

        let setting = r#"{"o":{"z":{"one":"c"},"a":{"many":"l","by":["x","y"],"with":{"p":{"one":"s.p","by":["p"]}}}}}"#;
        for spec in [spec, exported] {
            assert_eq!(spec.destinations[0].of_kind["documents"].value, setting);
        }
    }

    #[test]
    fn a_mistake_has_its_line_and_its_cause() {
        for (written, line, cause) in [
            ("documents: {}", 6, "documents is empty"),
            ("documents:\n  o:", 7, "o has no nested field"),
            ("documents:\n  o:\n    c: {by: x}", 8, "needs either one or many"),
            ("documents:\n  o:\n    c: {one: a, many: b}", 8, "needs either one or many"),
            ("documents:\n  o:\n    c:\n      one: a\n      on: x", 10, "has no key on"),
            ("documents:\n  o:\n    c: customers", 8, "must have keys with values"),
            ("mode: invalidate\ndocuments: {o: {c: {one: c}}}", 7, "needs mode: copy"),
            ("expire: 1h\ndocuments: {o: {c: {one: c}}}", 6, "cannot expire"),
        ] {
            let error = read(written).err().unwrap();
            assert!(error.contains(cause) && error.contains(&line.to_string()), "{error}");
        }
    }
}
