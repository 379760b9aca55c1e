//! Reads a destination's key `outbox`.

use highwater_cdc::rules::events::outbox::{
    MEMBERS, Outbox, OutboxMembers, SETTING, TABLE, members_of,
};
use serde_json::json;

use super::fields::UnreadMembers;
use super::shape::literal;
use super::tree::{YamlContent, YamlNode};
use super::{DestinationSpec, Mistake, Text};

type Result<T> = std::result::Result<T, Mistake>;

/// Returns the value of the setting.
pub(super) fn read(node: YamlNode) -> Result<String> {
    let line = node.line;
    if !matches!(node.content, YamlContent::Map(_)) {
        let suggestion = "write outbox: {table: NAME}, or outbox: {messages: PREFIX}";
        return Err(Mistake::new(line, "outbox must have keys with values", suggestion));
    }

    let mut unread = UnreadMembers::of(node, SETTING, MEMBERS)?;
    let mut written = Vec::new();
    for member in MEMBERS.iter().copied() {
        if let Some(node) = unread.take(member) {
            written.push((member, literal(node, &format!("the outbox's {member}"))?));
        }
    }

    let members: OutboxMembers = written
        .iter()
        .map(|(member, text)| ((*member).to_owned(), text.value.trim().to_owned()))
        .collect();
    match Outbox::new(&members) {
        Ok(_) => Ok(json!(members).to_string()),
        Err(mistake) => {
            let at_fault = written.iter().find(|(member, _)| *member == mistake.member);
            let line = at_fault.map_or(line, |(_, text)| text.line);
            Err(Mistake::new(line, mistake.cause, mistake.suggestion))
        }
    }
}

impl DestinationSpec {
    /// Returns the outbox's table, with the line of the key `outbox`.
    pub(crate) fn outbox_table(&self) -> Option<Text> {
        let Text { value, line } = self.events.get(SETTING)?;
        Some(Text { value: members_of(value)?.remove(TABLE)?, line: *line })
    }

    /// Makes the outbox's table the last entry of `tables`, so that the destination gets no table
    /// that the file does not name.
    pub(super) fn select_outbox_table(&mut self) -> Result<()> {
        if self.events.get(SETTING).is_some()
            && let Some(excluded) = self.part.selection.exclude_tables.first()
        {
            let cause = "exclude_tables does not apply to a destination with an outbox";
            return Err(Mistake::new(excluded.line, cause, "list the other tables in tables"));
        }

        if let Some(table) = self.outbox_table() {
            let tables = &mut self.part.selection.tables;
            tables.retain(|other| other.value != table.value);
            tables.push(table);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::file::PipelineSpec;

    fn read(members: &str) -> Result<PipelineSpec, String> {
        let text = format!(
            "name: shop\nsource: {{url: 'postgres://a@db/shop'}}\ndestinations:\n  bus:\n    \
             url: kafka://broker\n    mode: events\n    {members}\n"
        );
        PipelineSpec::read(&text, "").map_err(|error| error.what.clone())
    }

    #[test]
    fn the_table_is_selected_once() {
        let spec = read("outbox: {table: outbox}\n    tables: [outbox, orders]").unwrap();
        let again = PipelineSpec::read(&spec.to_yaml(), "").unwrap();
        let tables = &again.destinations[0].part.selection.tables;
        assert_eq!(Vec::from_iter(tables.iter().map(|it| it.value.as_str())), ["orders", "outbox"]);
    }

    #[test]
    fn a_mistake_has_its_line_and_cause() {
        for (members, expected) in [
            ("outbox: outbox", "line 7: outbox must have keys"),
            ("outbox: {tabel: outbox}", "line 7: outbox has no key tabel"),
            ("outbox:\n      table: a\n      topic: '{type}'", "line 9: the outbox's topic needs"),
            ("outbox: {table: a}\n    exclude_tables: [b]", "line 8: exclude_tables does not"),
        ] {
            let error = read(members).err().unwrap();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
