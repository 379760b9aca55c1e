//! Reads a destination's `message_key`: by table, the columns that order and key its events.

use highwater_cdc::rules::events::MessageKeys;

use super::Mistake;
use super::fields::{mapping, shown};
use super::shape::literal;
use super::tree::{YamlContent, YamlNode};

/// The key in the file.
pub(crate) const KEY: &str = "message_key";

const EXAMPLE: &str = "write message_key: {order_lines: [order_id]}";

/// Returns the value of the sink's setting, a JSON object with a list of columns for each table.
pub(super) fn read(node: YamlNode) -> Result<String, Mistake> {
    if !matches!(&node.content, YamlContent::Map(entries) if !entries.is_empty()) {
        return Err(Mistake::new(node.line, "message_key names no table", EXAMPLE));
    }

    let mut keys = MessageKeys::default();
    for (table, YamlNode { line, content }) in mapping(node, KEY)? {
        let items = match content {
            YamlContent::List(items) => items,
            YamlContent::Null => Vec::new(),
            content => vec![YamlNode { line, content }],
        };

        let subject = format!("message_key of {}", shown(&table));
        let mut columns = Vec::new();
        for item in items {
            let text = literal(item, &subject)?.value;
            columns.extend(text.split(',').map(|name| name.trim().to_owned()));
        }

        // Each entry is checked as it is added, so that a mistake has its own line.
        keys.0.insert(table.trim().to_owned(), columns);
        MessageKeys::parse(&keys.to_setting())
            .map_err(|why| Mistake::new(line, format!("{KEY} {why}"), EXAMPLE))?;
    }
    Ok(keys.to_setting())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::tree;

    fn setting(yaml: &str) -> Result<String, (usize, String)> {
        tree::parse(yaml).and_then(read).map_err(|mistake| (mistake.line, mistake.cause))
    }

    #[test]
    fn a_column_needs_no_brackets_and_a_mistake_has_its_line() {
        assert_eq!(setting("a: x\nb: [y, z]"), Ok(r#"{"a":["x"],"b":["y","z"]}"#.to_owned()));
        for (yaml, line, cause) in [
            ("[order_id]", 1, "message_key names no table"),
            ("a: x\nb: []", 2, "message_key has no column for b"),
            ("a: x\nb: [y, y]", 2, "message_key repeats the column y of b"),
        ] {
            assert_eq!(setting(yaml), Err((line, cause.to_owned())));
        }
    }
}
