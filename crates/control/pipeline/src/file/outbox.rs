//! Reads a destination's `outbox`, and checks it against the destination's other keys.
//!
//! An outbox is a table into which the application inserts its events, or a prefix of PostgreSQL's
//! logical decoding messages. The destination sends the events' payloads. It gets the changes of
//! another table only if `tables` lists that table.

use highwater_cdc::rules::events::outbox::{
    MEMBERS, Outbox, OutboxMembers, SETTING, TABLE, members_of, prefix_of,
};
use highwater_cdc::rules::events::{MessageKeys, WHEN, When, is_name_of};
use serde_json::json;

use super::fields::UnreadMembers;
use super::shape::literal;
use super::tree::{YamlContent, YamlNode};
use super::{DestinationSpec, Mistake, Text, message_key};
use crate::listing::listed;

type Result<T> = std::result::Result<T, Mistake>;

/// Returns the value of the setting, a JSON object with the members that the file has.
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

    /// Describes everything that the destination gets, for the plan. Returns `None` without an
    /// outbox.
    pub(crate) fn describe_outbox(&self) -> Option<String> {
        let table = self.outbox_table().map(|table| table.value);
        let events = if let Some(table) = &table {
            format!("the events in the table {table}")
        } else {
            format!("the messages with the prefix {}", prefix_of(&self.events.get(SETTING)?.value)?)
        };

        let names = self.part.selection.tables.iter().map(|it| &it.value);
        let others = Vec::from_iter(names.filter(|name| Some(*name) != table.as_ref()));
        if others.is_empty() {
            return Some(events);
        }
        Some(format!("{events} and the changes of {}", listed(&others)))
    }

    /// Rejects a `when` or `message_key` for the outbox's table. The first could drop all its events,
    /// and the second would be ignored.
    fn check_outbox_keys(&self, table: &str) -> Result<()> {
        // Either name may lack the schema.
        let is_outbox = |name: &str| is_name_of(name, table) || is_name_of(table, name);

        if let Some(Text { value, line }) = self.events.get(WHEN)
            && When::parse(value).is_ok_and(|when| when.tables().any(|(name, _)| is_outbox(name)))
        {
            let cause = "when does not apply to the outbox, whose events are its inserts";
            return Err(Mistake::new(
                *line,
                cause,
                "remove its entry, or select events with where",
            ));
        }

        if let Some(Text { value, line }) = self.events.get(message_key::KEY)
            && MessageKeys::parse(value).is_ok_and(|keys| keys.0.keys().any(|name| is_outbox(name)))
        {
            let cause = "message_key does not apply to the outbox, whose key is its aggregate";
            return Err(Mistake::new(*line, cause, "write aggregate_id: COLUMN in outbox"));
        }
        Ok(())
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
            self.check_outbox_keys(&table.value)?;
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
    fn the_plan_names_only_what_is_sent() {
        let spec = read("outbox: {messages: shop}\n    tables: [orders]").unwrap();
        assert_eq!(
            spec.destinations[0].describe_outbox().unwrap(),
            "the messages with the prefix shop and the changes of orders"
        );
    }

    #[test]
    fn a_mistake_has_its_line_and_cause() {
        for (members, expected) in [
            ("outbox: outbox", "line 7: outbox must have keys"),
            ("outbox: {tabel: outbox}", "line 7: outbox has no key tabel"),
            ("outbox:\n      table: a\n      topic: '{type}'", "line 9: the outbox's topic needs"),
            ("outbox: {table: a}\n    exclude_tables: [b]", "line 8: exclude_tables does not"),
            ("outbox: {table: a}\n    when: {public.a: delete}", "line 8: when does not apply"),
            ("outbox: {table: s.a}\n    message_key: {a: b}", "line 8: message_key does not"),
        ] {
            let error = read(members).err().unwrap();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
