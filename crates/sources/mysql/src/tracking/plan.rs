//! Combines the effects of one statement into one change for each table name. No I/O.

use super::known::{CheckedDefinition, Known};
use crate::binlog::statement::{Alteration, Effect};
use crate::name::TableName;
use crate::schema::Definition;

/// The outcome of a DDL statement for one table name, such as created, dropped or renamed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum DdlOutcome {
    /// After the statement, the name refers to a table that already existed. The field is that
    /// table's previous name, which differs only after a rename.
    Was(TableName),
    /// The name refers to a newly created table. `has_columns` is false if the statement does not
    /// list the columns.
    Created {
        has_columns: bool,
    },
    Sequence,
    Dropped,
    RenamedAway,
}

/// The combined effects of one DDL statement on one table name.
#[derive(Clone, Debug)]
pub(crate) struct TableChange {
    pub(crate) name: TableName,
    pub(crate) outcome: DdlOutcome,
    pub(crate) alteration: Alteration,
    pub(crate) is_truncated: bool,
    /// Whether rows were added, removed or changed without row events.
    pub(crate) replaces_rows: bool,
}

/// The changes that one statement makes, one for each table name. They are ordered so that a name
/// is freed before another table takes it.
#[derive(Debug, Default)]
pub(crate) struct DdlPlan(pub(crate) Vec<TableChange>);

impl DdlPlan {
    /// Adds one effect of the statement, on the table `name`, to this plan. `existing` lists the
    /// tables that are known to exist.
    pub(crate) fn add<'a>(
        &mut self,
        name: TableName,
        effect: Effect,
        mut existing: impl Iterator<Item = &'a TableName>,
    ) {
        match effect {
            Effect::Create { may_exist: true, .. } if existing.any(|other| *other == name) => {}
            Effect::Create { columns, .. } => {
                let change =
                    self.reset(name, DdlOutcome::Created { has_columns: columns.is_some() });
                change.alteration = columns.unwrap_or_default();
            }
            Effect::CreateSequence => drop(self.reset(name, DdlOutcome::Sequence)),
            Effect::Drop => drop(self.reset(name, DdlOutcome::Dropped)),
            Effect::DropDatabase => {
                for table in existing.filter(|table| table.database == name.database) {
                    self.reset(table.clone(), DdlOutcome::Dropped);
                }
            }
            Effect::RenameTo(to) => {
                let moved = TableChange { name: to.clone(), ..self.entry(name.clone()).clone() };
                self.reset(name, DdlOutcome::RenamedAway);
                // `reset` moves the new name's entry to the end. Its outcome is overwritten at once.
                *self.reset(to, DdlOutcome::RenamedAway) = moved;
            }
            Effect::Truncate => self.entry(name).is_truncated = true,
            Effect::ReplaceRows => self.entry(name).replaces_rows = true,
            Effect::Alter(alteration) => self.entry(name).alteration = alteration,
            Effect::Write | Effect::WriteColumn(_) | Effect::Call => {}
            Effect::CreateTemporary | Effect::AlterDatabase => {}
        }
    }

    /// Returns the name, after the statement, of the table that was called `name` before it.
    pub(crate) fn successor(&self, name: &TableName) -> Option<&TableName> {
        let change = self.0.iter().find(|change| change.source() == Some(name));
        change.map(|change| &change.name)
    }

    fn entry(&mut self, name: TableName) -> &mut TableChange {
        match self.0.iter().position(|change| change.name == name) {
            Some(index) => &mut self.0[index],
            None => self.reset(name.clone(), DdlOutcome::Was(name)),
        }
    }

    /// Replaces the entry for `name` with an empty one at the end of the list.
    fn reset(&mut self, name: TableName, outcome: DdlOutcome) -> &mut TableChange {
        self.0.retain(|change| change.name != name);
        let alteration = Alteration::default();
        let index = self.0.len();
        self.0.push(TableChange {
            name,
            outcome,
            alteration,
            is_truncated: false,
            replaces_rows: false,
        });
        &mut self.0[index]
    }
}

impl TableChange {
    /// Returns the name that the table had before the statement, unless the table is new or gone.
    pub(crate) const fn source(&self) -> Option<&TableName> {
        if let DdlOutcome::Was(name) = &self.outcome { Some(name) } else { None }
    }

    pub(crate) fn is_renamed(&self) -> bool {
        self.source().is_some_and(|source| *source != self.name)
    }

    pub(crate) const fn is_gone(&self) -> bool {
        matches!(self.outcome, DdlOutcome::Dropped | DdlOutcome::RenamedAway)
    }

    /// Returns the text that tells the operator why this name now refers to a different table: it
    /// was recreated, or another table was renamed to it.
    pub(crate) const fn replacement_reason(&self) -> &'static str {
        match self.outcome {
            DdlOutcome::Created { .. } => "it was created again",
            _ => "another table took its name",
        }
    }

    /// Returns the table's definition after the statement, derived from the statement's text and
    /// the earlier definition `source`. Returns `None` if these do not determine it.
    pub(crate) fn predict(&self, source: Option<&Known>, origin: &str) -> Option<Definition> {
        match self.outcome {
            DdlOutcome::Created { has_columns: true } if self.alteration.template.is_none() => {
                let empty = Definition::default().adopt(&Definition::default(), origin);
                empty.altered(&self.alteration, origin)
            }
            _ => source?.traced()?.altered(&self.alteration, origin),
        }
    }

    /// Returns the names and values of the columns that the statement has added with a constant, if
    /// nothing else about the delivered rows is out of date.
    pub(crate) fn constant_defaults(
        &self,
        old: &Known,
        new: &CheckedDefinition,
        consumers: Consumers,
    ) -> Option<Vec<(String, String)>> {
        let mut definition = new.known.traced().filter(|_| !self.is_renamed())?.clone();
        let filled = old.traced()?.filled_columns(&definition, &self.alteration)?;
        // The statement is judged as if it had left the new columns NULL.
        for column in &mut definition.columns {
            column.is_nullable |= filled.iter().any(|(name, _)| *name == column.name);
        }
        let unfilled =
            CheckedDefinition { known: Known::of(definition), is_unproven: new.is_unproven };
        let rest = Self { replaces_rows: false, ..self.clone() };
        rest.stale_reason(old, &unfilled, consumers).is_none().then_some(filled)
    }

    /// Explains why rows already delivered to consumers are out of date after this DDL statement
    /// (rule R7). Returns `None` if the rows are still correct.
    pub(crate) fn stale_reason(
        &self,
        old: &Known,
        new: &CheckedDefinition,
        consumers: Consumers,
    ) -> Option<String> {
        const UNFOLLOWED: &str =
            "its columns changed in a way that the logged statements do not prove";
        if self.replaces_rows {
            return Some("a statement added or removed rows, or gave them values".to_owned());
        }
        let (Some(old), Some(definition)) = (old.traced(), new.known.traced()) else {
            return (!self.alteration.is_empty()).then(|| UNFOLLOWED.to_owned());
        };

        let reason = match consumers {
            _ if new.is_unproven => UNFOLLOWED,
            // Later tombstones would not match the keys with the old names.
            Consumers::OfTopics if old.key != definition.key => "its key changed",
            Consumers::OfTopics | Consumers::ByName if old.has_name_reused_by(definition) => {
                "a column took the name of another"
            }
            _ => return old.invalidated_by(definition, &self.alteration),
        };
        Some(reason.to_owned())
    }
}

/// The way in which consumers recognize tables and columns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Consumers {
    /// Consumers identify tables by topic, and rows by record key.
    OfTopics,
    /// Consumers of a trail identify tables and columns by name.
    ByName,
    /// Consumers of a trail identify tables and columns by id, so a rename needs no new snapshot.
    ById,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::binlog::statement::Query;

    #[test]
    fn the_renames_of_one_statement_are_combined() {
        for (renames, expected) in [
            ("a TO t, b TO a, t TO b", "a<b t< b<a"),
            ("b TO c, a TO b", "c<b a< b<a"),
            ("a TO t, t TO a", "t< a<a"),
        ] {
            let mut plan = DdlPlan::default();
            for (name, effect) in
                Query::default().effects(&format!("RENAME TABLE {renames}"), false)
            {
                plan.add(name, effect, [].iter());
            }
            let show = |change: &TableChange| {
                format!("{}<{}", change.name.table, change.source().map_or("", |name| &name.table))
            };
            assert_eq!(plan.0.iter().map(show).collect::<Vec<_>>().join(" "), expected);
        }
    }
}
