//! Replaces an enum by text if a condition tests it and one of its labels fails. No I/O.
//!
//! A shorter list of labels would reject the writes of an application on the promoted copy. In
//! PostgreSQL, a domain keeps the type's name, which casts, routines and the application use.
//!
//! The condition is the destination's `where`. A label that fails it is a *hidden value*, because the
//! copy has no row with it, and the type's definition would reveal it.

use highwater_sink_task::selection::Selection;

use super::TableRules;
use crate::definitions::model::{DefinedColumn, DefinitionCatalog, Prerequisite};
use crate::shared::types::Engine;

impl TableRules {
    /// Returns true if the condition tests `column`, and one of the `labels` is a hidden value of it.
    pub(super) fn hides_label(&self, column: &DefinedColumn, labels: &[String]) -> bool {
        let name = column.name.to_lowercase();
        self.tested.iter().any(|it| it.name == name && labels.iter().any(|label| it.hides(label)))
    }
}

impl Prerequisite {
    /// Returns true for the enum of `column`, also if that is an array or has a domain over the enum.
    pub(super) fn is_enum_of(&self, column: &DefinedColumn) -> bool {
        // The column of a domain has the labels of its base type. That of an array has none.
        let element = column.declared.trim_end_matches("[]");
        !self.labels.is_empty()
            && (self.labels == column.labels || self.references.iter().any(|it| it == element))
    }

    /// Returns the statement that creates the domain which replaces this enum.
    pub(super) fn domain_sql(&self) -> String {
        // A type has only one reference, which is its name in SQL.
        format!("CREATE DOMAIN {} AS text", self.references.concat())
    }
}

/// Returns the type that replaces a MySQL enum or set.
pub(in crate::definitions) fn mysql_text_type(declared: &str) -> &'static str {
    // A set's value lists all its members.
    if declared.starts_with("set(") { "varchar(2000)" } else { "varchar(255)" }
}

impl DefinedColumn {
    /// Gives a MySQL enum or set a text type.
    pub(super) fn drop_mysql_labels(&mut self) {
        self.declared = mysql_text_type(&self.declared).to_owned();
        self.labels.clear();
        self.is_custom = false;
        self.line = self.definition(Engine::MySql);
    }
}

impl DefinitionCatalog {
    /// Lists the PostgreSQL enums that have a hidden label. The rules must not have been applied yet.
    pub(super) fn quoting_enums(&self, selection: &Selection) -> Vec<Prerequisite> {
        let mut enums = Vec::new();
        for table in self.tables.iter().filter(|it| it.columns.iter().any(|own| own.is_custom)) {
            let rules = TableRules::expected(table, selection);
            for column in &table.columns {
                let own = self.prerequisites.iter().filter(|it| it.is_enum_of(column));
                let quoting = own.filter(|it| rules.hides_label(column, &it.labels));
                enums.extend(quoting.cloned());
            }
        }
        enums
    }

    /// Turns the `enums` into domains over `text`.
    pub(super) fn replace_enums(&mut self, enums: &[Prerequisite]) {
        for prerequisite in self.prerequisites.iter_mut().filter(|it| enums.contains(it)) {
            prerequisite.sql = prerequisite.domain_sql();
            prerequisite.labels.clear();
        }

        for column in self.tables.iter_mut().flat_map(|table| &mut table.columns) {
            if enums.iter().any(|it| it.labels == column.labels) {
                column.labels.clear();
                "text".clone_into(&mut column.base);
            }
        }
    }
}
