//! The members of a destination that is a cache or a search index: `keys`, `expire` and `indexes`.
//!
//! They are kept in `of_kind`, which has the members that only some kinds of destination accept.

use serde_json::{Map, Value};

use super::fields::{UnreadMembers, mapping, text};
use super::tree::YamlNode;
use super::{DestinationSpec, Mistake, Text};

/// The member that maps tables to the templates of their keys. Its setting is a JSON object.
pub(super) const KEYS: &str = "keys";

/// The mode in which a cache's keys are only deleted.
pub(crate) const INVALIDATE: &str = "invalidate";

type Result<T> = std::result::Result<T, Mistake>;

impl DestinationSpec {
    /// Returns true if the destination only deletes a cache's keys.
    pub(crate) fn invalidates(&self) -> bool {
        self.mode.as_ref().is_some_and(|mode| mode.value == INVALIDATE)
    }

    /// Reads the members. The destination's `mode` and `tables` must have been read.
    pub(super) fn read_store_keys(&mut self, members: &mut UnreadMembers) -> Result<()> {
        for key in ["expire", "indexes"] {
            self.of_kind.extend(members.word(key)?.map(|text| (key, text)));
        }

        let Some(node) = members.take(KEYS) else { return Ok(()) };
        let line = node.line;
        let templates = read_templates(node)?;

        // Invalidation deletes the application's own keys, which have no default form. Without
        // `tables`, it therefore selects the tables that have a template.
        if self.invalidates() && self.part.selection.tables.is_empty() {
            let tables = templates.keys().map(|table| Text { value: table.clone(), line });
            self.part.selection.tables.extend(tables);
        }

        self.of_kind.insert(KEYS, Text { value: Value::Object(templates).to_string(), line });
        Ok(())
    }
}

fn read_templates(node: YamlNode) -> Result<Map<String, Value>> {
    let line = node.line;
    let mut templates = Map::new();
    for (table, template) in mapping(node, KEYS)? {
        templates.insert(table, text(template, "a template of keys")?.value.into());
    }

    if templates.is_empty() {
        return Err(Mistake::new(line, "keys is empty", r#"write keys: {TABLE: "PREFIX:{id}"}"#));
    }
    // Their order must not count as a change of the setting.
    templates.sort_keys();
    Ok(templates)
}

#[cfg(test)]
mod tests {
    use crate::file::PipelineSpec;

    fn read(members: &str) -> Result<PipelineSpec, String> {
        let text = format!(
            "name: p\nsource: {{url: 'postgres://u@h/d'}}\ndestinations:\n  c: {{url: 'redis://h', {members}}}"
        );
        PipelineSpec::read(&text, "p.yaml").map_err(|error| error.what)
    }

    #[test]
    fn members_survive_an_export() {
        let spec = read(r#"keys: {s.b: "b:{id}", a: "a:{x}"}, expire: 1h"#).unwrap();
        let text = spec.to_yaml();

        assert!(text.contains("keys: {a: 'a:{x}', s.b: 'b:{id}'}"), "{text}");
        assert_eq!(PipelineSpec::read(&text, "p.yaml").unwrap().to_yaml(), text);
    }

    #[test]
    fn only_an_invalidation_selects_the_tables_of_its_keys() {
        for (members, expected) in [
            ("mode: invalidate", vec!["a"]),
            ("mode: invalidate, tables: [b]", vec!["b"]),
            ("mode: copy", vec![]),
        ] {
            let spec = read(&format!("keys: {{a: 'a:{{id}}'}}, {members}")).unwrap();
            let tables = &spec.destinations[0].part.selection.tables;
            assert_eq!(Vec::from_iter(tables.iter().map(|it| it.value.as_str())), expected);
        }
    }

    #[test]
    fn keys_must_map_tables_to_texts() {
        for members in ["keys: {}", "keys: 'a:{id}'", "keys: {a: {id}}"] {
            assert!(read(members).is_err(), "{members}");
        }
    }
}
