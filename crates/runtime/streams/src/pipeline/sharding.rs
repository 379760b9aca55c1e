//! Decides which part of a change one shard receives.

use std::borrow::Cow;

use highwater_cdc::decode::{ChangeEvent, Image, Operation, key_columns};
use highwater_cdc::rules::Aliases;
use highwater_cdc::schema::SchemaAction;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::format::redaction::Redaction;
use crate::position::shard::Shard;

/// The key of a table that has only the database's row id. It is not a column of the images.
const ROW_ID: &str = "ROWID";

/// A shard's part of a change.
pub(super) enum Share {
    Nothing,
    Whole,
    Half(Half),
}

/// One side of an update that moves a key between shards.
pub(super) struct Half {
    /// `Delete` in the old key's shard, or `Insert` in the new key's.
    operation: Operation,
    other_key: String,
    /// The new row, with the unchanged values that the old row supplies.
    completed: Option<Box<RawValue>>,
}

struct KeyColumn<'a> {
    name: Cow<'a, str>,
    old: &'a str,
    new: &'a str,
}

/// Returns the part of `change` that `shard` receives. Records without a row reach every shard.
pub(super) fn share(
    shard: Shard,
    change: &ChangeEvent<'_>,
    redaction: &Redaction,
    aliases: Option<&Aliases>,
) -> Share {
    let [before, after] =
        [change.envelope.before, change.envelope.after].map(|row| Image::parse(row?));
    if before.is_none() && after.is_none() {
        return Share::Whole;
    }

    let key = key(change, before.as_ref(), after.as_ref(), aliases);
    // The shard would reveal a hash of a hidden value.
    let visible = || {
        key.iter()
            .filter(|column| !redaction.hides(change.qualified_table(), aliases, &column.name))
    };
    // An update can change the key, so the old and the new key may be in different shards.
    let owns_new = shard.owns(visible().map(|column| column.new));
    let has_key_changed = key.iter().any(|column| column.old != column.new);
    let owns_old =
        if has_key_changed { shard.owns(visible().map(|column| column.old)) } else { owns_new };
    if owns_old == owns_new {
        return if owns_new { Share::Whole } else { Share::Nothing };
    }

    let other_key =
        key.iter().map(|column| (&*column.name, if owns_new { column.old } else { column.new }));
    Share::Half(Half {
        operation: if owns_new { Operation::Insert } else { Operation::Delete },
        other_key: object(other_key),
        completed: before
            .zip(after)
            .and_then(|(before, after)| complete_new_row(change, &before, &after)),
    })
}

/// Returns the key columns with their old and new values. The values are read from the images,
/// because a record's key ignores the connector's masks.
fn key<'a>(
    change: &ChangeEvent<'a>,
    before: Option<&Image<'a>>,
    after: Option<&Image<'a>>,
    aliases: Option<&'a Aliases>,
) -> Vec<KeyColumn<'a>> {
    let recorded = change.key.and_then(key_columns).and_then(Image::parse);
    let description = aliases.and_then(|aliases| aliases.description.as_ref());
    let names: Vec<Cow<'a, str>> = match &recorded {
        Some(key) => key.0.iter().map(|(name, _)| name.clone()).collect(),
        None => {
            description.into_iter().flat_map(|table| table.key_columns()).map(Cow::from).collect()
        }
    };
    let column = |name: Cow<'a, str>| {
        let old = before.and_then(|row| row.value(&name));
        let new = after.filter(|_| !change.lacks(&name)).and_then(|row| row.value(&name));
        // Use the record's key only for a value that the images cannot supply.
        let fallback = recorded.as_ref().filter(|_| name == ROW_ID || change.lacks(&name));
        let new = new.or(old).or_else(|| fallback?.value(&name))?;
        Some(KeyColumn { name, old: old.unwrap_or(new), new })
    };
    names.into_iter().filter_map(column).collect()
}

/// Returns the new row, with its unchanged values filled in from the old row.
fn complete_new_row(
    change: &ChangeEvent<'_>,
    before: &Image<'_>,
    after: &Image<'_>,
) -> Option<Box<RawValue>> {
    let sent = after.0.iter().map(|(name, value)| (&**name, *value));
    let unchanged = change.states.unchanged.iter().filter_map(|name| {
        // Equal values are placeholders.
        let old = before.value(name).filter(|old| after.value(name) != Some(old))?;
        Some((name.as_str(), old))
    });
    RawValue::from_string(object(sent.filter(|(name, _)| !change.lacks(name)).chain(unchanged)))
        .ok()
}

fn object<'a>(columns: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let members = columns.map(|(name, json)| format!("{}:{json}", Value::from(name)));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

impl Half {
    /// Returns the delete or insert that replaces `update`.
    pub(super) fn of<'a>(&'a self, update: &ChangeEvent<'a>) -> ChangeEvent<'a> {
        let other_key = Some(self.other_key.as_bytes());
        let mut half = ChangeEvent { operation: self.operation, other_key, ..update.clone() };
        let completed = self.completed.as_deref();
        match self.operation {
            Operation::Insert => (half.envelope.before, half.envelope.after) = (None, completed),
            _ => half.envelope.after = None,
        }
        if let Some(row) = completed.and_then(Image::parse) {
            half.states.unchanged.retain(|name| row.value(name).is_none());
        }
        half
    }
}

/// Returns true for DDL that gives a table another key, or renames a key column so that it becomes
/// hidden or granted. Either assigns the table's rows to other shards.
pub(super) fn changes_key(change: &ChangeEvent<'_>, redaction: &Redaction) -> bool {
    let Ok(Some(ddl)) = change.schema_change() else { return false };
    let table = change.qualified_table();
    ddl.actions.iter().any(|action| match action {
        SchemaAction::KeyChanged { .. } => true,
        // A mask stays with a renamed column, but a grant does not.
        SchemaAction::ColumnRenamed { from, to, .. } => {
            ddl.columns.iter().any(|column| column.key && column.name == *to)
                && redaction.masks.find(table, None, from).is_none()
                && redaction.hides(table, None, from) != redaction.hides(table, None, to)
        }
        _ => false,
    })
}
