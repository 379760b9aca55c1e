//! Reads the foreign keys of `CREATE TABLE` and `ALTER TABLE`.

use highwater_connector::KeyAction;
use serde::{Deserialize, Serialize};

use super::parser::Parser;
use crate::name::TableName;

/// A foreign key constraint. It is saved as JSON in the connector's state, so its serialized form
/// must stay compatible.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ForeignKey {
    /// The name of the constraint. Empty if the server generated the name and the connector has not
    /// looked it up.
    pub(crate) name: String,
    pub(crate) parent: TableName,
    /// The names of the child table's columns.
    pub(crate) columns: Vec<String>,
    pub(crate) parent_columns: Vec<String>,
    pub(crate) on_delete: KeyAction,
    pub(crate) on_update: KeyAction,
}

impl ForeignKey {
    /// Returns true if a change of a parent row can change child rows.
    pub(crate) fn has_action(&self) -> bool {
        self.on_delete != KeyAction::None || self.on_update != KeyAction::None
    }
}

impl Parser<'_> {
    /// Reads a foreign key after the word `FOREIGN`. `name` is the name that followed `CONSTRAINT`.
    pub(super) fn foreign_key(&mut self, name: Option<String>) -> Option<ForeignKey> {
        self.eat("KEY");
        self.eat_phrase("IF NOT EXISTS");
        let index = if self.is_next("(") { None } else { self.identifier() };
        let columns = self.key_columns()?;
        self.eat("REFERENCES").then_some(())?;
        let parent = self.table()?;
        // Without a list, the key refers to columns of the same names.
        let parent_columns = if self.is_next("(") { self.key_columns()? } else { columns.clone() };
        if self.eat("MATCH") {
            self.lexer.next();
        }

        let mut on_delete = KeyAction::None;
        let mut on_update = KeyAction::None;
        while self.eat("ON") {
            let event = if self.eat("DELETE") { &mut on_delete } else { &mut on_update };
            self.eat("UPDATE");
            if self.eat("CASCADE") {
                *event = KeyAction::Cascade;
            } else if self.eat_phrase("SET NULL") {
                *event = KeyAction::SetNull;
            }
            self.skip("RESTRICT NO ACTION SET DEFAULT");
        }
        let name = name.or(index).unwrap_or_default();
        Some(ForeignKey { name, parent, columns, parent_columns, on_delete, on_update })
    }
}
