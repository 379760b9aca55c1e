//! Keeps the ids of tables and columns when a cut-over hands a trail over to another database.
//!
//! A source that derives its ids from the catalog works with *local* ids, and consumers keep the
//! *published* ones. Descriptions are translated when they are loaded and when they are written. Each
//! one stores the pairs that it uses, so that they outlast an offset reset.

use std::collections::BTreeMap;

use highwater_connector::{Column, HiddenColumn, Parent, TableDescription};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{SchemaAction, SchemaChange};
use crate::generated::Inputs;

/// The setting with which a source starts in a database that equals its previous one. Each
/// cut-over uses another value.
pub const HANDOVER_KEY: &str = "cutover.handover";

/// The member of a description's notes.
const NOTES_MEMBER: &str = "handover";

/// The prefix of a local id whose table or column does not exist in the present database.
const FOREIGN_ID_PREFIX: char = '^';

/// The prefix of a position in an earlier database. It sorts before every digit.
const EARLIER_POSITION_PREFIX: char = '!';

/// The local position of a handover, which precedes the whole log of the present database.
const START: &str = "0";

#[derive(Serialize, Deserialize)]
struct HandoverNote {
    /// The number of handovers so far.
    era: u32,
    /// The value of [`HANDOVER_KEY`] at the last handover.
    token: String,
    /// The published id of each local one.
    ids: BTreeMap<String, String>,
}

impl HandoverNote {
    fn of(description: &TableDescription) -> Option<Self> {
        Self::deserialize(description.notes.as_ref()?.get(NOTES_MEMBER)?).ok()
    }
}

/// The translation between local and published ids. Before the first handover, it changes nothing.
#[derive(Clone, Debug, Default)]
pub struct PublishedIds {
    /// The number of handovers so far.
    era: u32,
    /// The value of [`HANDOVER_KEY`] at the last one.
    token: String,
    by_local: BTreeMap<String, String>,
    by_published: BTreeMap<String, String>,
}

impl PublishedIds {
    /// Reads the pairs of the last handover. A `token` that differs from the stored one begins a new handover.
    pub fn load(stored: &[TableDescription], token: Option<&str>) -> Self {
        let notes: Vec<_> = stored.iter().filter_map(HandoverNote::of).collect();
        let era = notes.iter().map(|note| note.era).max().unwrap_or(0);

        let mut ids = Self { era, ..Self::default() };
        for note in notes.into_iter().filter(|note| note.era == era) {
            ids.token = note.token;
            for (local, published) in note.ids {
                ids.pair(local, &published);
            }
        }

        match token {
            Some(token) if token != ids.token => {
                Self { era: era.saturating_add(1), token: token.to_owned(), ..Self::default() }
            }
            _ => ids,
        }
    }

    /// Declares that two ids mean the same table or column, unless one of them has a partner.
    pub fn pair(&mut self, local: String, published: &str) {
        if !self.by_local.contains_key(&local) && !self.by_published.contains_key(published) {
            self.by_published.insert(published.to_owned(), local.clone());
            self.by_local.insert(local, published.to_owned());
        }
    }

    /// Returns true if a published description is from before the last handover.
    pub fn is_earlier(&self, published: &TableDescription) -> bool {
        self.era > 0 && !published.from_position.starts_with(&self.position_prefix())
    }

    /// Returns the local description with which a table continues after the handover.
    pub fn successor(&self, published: TableDescription, version: u32) -> TableDescription {
        let mut next = self.localize(published);
        next.version = version;
        next.identity.revision = next.identity.revision.saturating_add(1);
        START.clone_into(&mut next.from_position);
        next.from_index = 0;
        next
    }

    /// Translates a stored description for the source.
    pub fn localize(&self, mut description: TableDescription) -> TableDescription {
        if self.era == 0 {
            return description;
        }

        replace_ids(&mut description, &mut |id| *id = self.local_id(id));
        let position = &description.from_position;
        description.from_position = match position.strip_prefix(&self.position_prefix()) {
            Some(own) => own.to_owned(),
            None => format!("{EARLIER_POSITION_PREFIX}{position}"),
        };
        description
    }

    /// Translates a new description for the schema topic.
    pub fn publish(&self, mut description: TableDescription) -> TableDescription {
        if self.era == 0 {
            return description;
        }

        let mut ids = BTreeMap::new();
        replace_ids(&mut description, &mut |id| {
            if let Some(published) = self.by_local.get(id) {
                ids.insert(id.clone(), published.clone());
            }
            *id = self.published_id(id);
        });

        let note = HandoverNote { era: self.era, token: self.token.clone(), ids };
        if let Some(notes) = description.notes.get_or_insert_with(|| json!({})).as_object_mut() {
            notes.insert(NOTES_MEMBER.to_owned(), json!(note));
        }
        description.from_position.insert_str(0, &self.position_prefix());
        description
    }

    /// Translates a schema change for its `ddl` record.
    pub fn publish_change(&self, mut change: SchemaChange) -> SchemaChange {
        let mut ids: Vec<_> = column_ids(&mut change.columns).collect();
        ids.extend(&mut change.table_id);
        ids.extend(parent_ids(&mut change.parents));
        ids.extend(&mut change.exposed_columns);
        ids.extend(change.actions.iter_mut().flat_map(action_ids));

        for id in ids {
            *id = self.published_id(id);
        }
        change
    }

    /// Returns the id that consumers know. A new object's id ends with the handover's number, because an
    /// earlier database may have used the same local id.
    pub fn published_id(&self, local: &str) -> String {
        if self.era == 0 {
            return local.to_owned();
        }

        let paired = self.by_local.get(local).map(String::as_str);
        match paired.or_else(|| local.strip_prefix(FOREIGN_ID_PREFIX)) {
            Some(published) => published.to_owned(),
            None => local.to_owned() + &self.id_suffix(),
        }
    }

    fn local_id(&self, published: &str) -> String {
        let paired = self.by_published.get(published).map(String::as_str);
        match paired.or_else(|| published.strip_suffix(&self.id_suffix())) {
            Some(local) => local.to_owned(),
            None => format!("{FOREIGN_ID_PREFIX}{published}"),
        }
    }

    fn id_suffix(&self) -> String {
        format!("+{}", self.era)
    }

    /// Returns a prefix that sorts after all positions of earlier databases. Consumers sort descriptions by
    /// position, and the new log may be shorter than the old one.
    fn position_prefix(&self) -> String {
        format!("~{:06}/", self.era)
    }
}

fn replace_ids(description: &mut TableDescription, replace: &mut impl FnMut(&mut String)) {
    Inputs::replace_ids(description, replace);

    let identity = &mut description.identity;
    let mut ids: Vec<_> = column_ids(&mut description.columns).collect();
    ids.extend(&mut identity.id);
    ids.extend(parent_ids(&mut identity.parents));
    ids.extend(&mut identity.dropped_columns);
    ids.extend(identity.hidden.iter_mut().flat_map(hidden_ids));
    ids.into_iter().for_each(replace);
}

fn column_ids(columns: &mut [Column]) -> impl Iterator<Item = &mut String> {
    columns.iter_mut().filter_map(|column| column.id.as_mut())
}

fn parent_ids(parents: &mut [Parent]) -> impl Iterator<Item = &mut String> {
    parents.iter_mut().filter_map(|parent| parent.id.as_mut())
}

fn hidden_ids(column: &mut HiddenColumn) -> Vec<&mut String> {
    column.suspected.iter_mut().flat_map(hidden_ids).chain(&mut column.id).collect()
}

fn action_ids(action: &mut SchemaAction) -> Vec<&mut String> {
    match action {
        SchemaAction::TableReplaced { id }
        | SchemaAction::ParentRenamed { id, .. }
        | SchemaAction::ColumnDropped { id, .. }
        | SchemaAction::ColumnRemoved { id, .. }
        | SchemaAction::ColumnRenamed { id, .. }
        | SchemaAction::ColumnRetyped { id, .. }
        | SchemaAction::NullabilityChanged { id, .. }
        | SchemaAction::ColumnAdded { id, .. } => id.iter_mut().collect(),
        SchemaAction::PartitionDetached { parents } => parent_ids(parents).collect(),
        SchemaAction::TableCreated
        | SchemaAction::TableRenamed { .. }
        | SchemaAction::TableDropped
        | SchemaAction::PartitionAttached
        | SchemaAction::KeyChanged { .. }
        | SchemaAction::ColumnsReordered
        | SchemaAction::Unknown => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A table whose column 1 was dropped, late in a long log.
    fn original() -> TableDescription {
        let mut table = TableDescription { from_position: "F0".into(), ..Default::default() };
        table.columns.push(Column { id: Some("7.2".into()), ..Column::default() });
        table.identity.id = Some("old.7".into());
        table.identity.dropped_columns.push("7.1".into());
        table.identity.hidden.push(HiddenColumn { id: Some("7.2".into()), ..Default::default() });
        table
    }

    /// Hands the table over to a database that has the same OID, and no dropped column.
    fn handed_over() -> [TableDescription; 2] {
        let mut ids = PublishedIds::load(&[original()], Some("a"));
        ids.pair("new.7".into(), "old.7");
        ids.pair("7.1".into(), "7.2");
        [original(), ids.publish(ids.successor(original(), 2))]
    }

    #[test]
    fn consumers_keep_their_ids_and_a_new_column_reuses_none() {
        let stored = handed_over();
        assert_eq!(SchemaChange::between(Some(&stored[0]), &stored[1]), None);
        assert_eq!(stored[1].identity.dropped_columns, ["7.1"]);

        let ids = PublishedIds::load(&stored, None);
        let local = ids.localize(stored[1].clone());
        assert_eq!(local.identity.hidden[0].id.as_deref(), Some("7.1"));
        assert_eq!(local.identity.dropped_columns, ["^7.1"]);
        assert_eq!(ids.publish(local), stored[1]);
        assert_eq!(ids.published_id("7.2"), "7.2+1");
        assert_eq!(ids.local_id("7.2+1"), "7.2");
    }

    #[test]
    fn a_shorter_log_sorts_after_the_earlier_one_on_both_sides() {
        let stored = handed_over();
        assert!(stored[0].from_position < stored[1].from_position);

        let ids = PublishedIds::load(&stored, None);
        let [earlier, successor] = stored.map(|it| ids.localize(it).from_position);
        assert!(earlier < successor && successor.as_str() < "00");
    }

    #[test]
    fn the_stored_note_continues_its_own_handover_only() {
        let stored = handed_over();
        let note = json!({ "era": 1, "token": "a", "ids": { "7.1": "7.2", "new.7": "old.7" } });
        assert_eq!(stored[1].notes, Some(json!({ "handover": note })));

        assert!(!PublishedIds::load(&stored, Some("a")).is_earlier(&stored[1]));
        assert!(PublishedIds::load(&stored, Some("b")).is_earlier(&stored[1]));
        assert_eq!(PublishedIds::load(&stored[..1], None).publish(original()), original());
    }
}
