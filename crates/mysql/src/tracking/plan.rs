//! Combines the effects of one statement into one change for each table name. No I/O.

use super::known::{Known, Settled};
use crate::binlog::statement::{Alteration, Effect};
use crate::name::TableName;
use crate::schema::Definition;

/// The meaning of a name after a statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    /// The table that had this name before the statement. It may be the same name.
    Was(TableName),
    /// A new table. The flag is false if the statement does not list its columns.
    Created {
        has_columns: bool,
    },
    Sequence,
    Dropped,
    RenamedAway,
}

/// The combined effects of one statement on a name.
#[derive(Clone, Debug)]
pub(crate) struct TableChange {
    pub(crate) name: TableName,
    pub(crate) fate: Fate,
    pub(crate) alteration: Alteration,
    pub(crate) is_truncated: bool,
    /// Whether rows were added, removed or changed without row events.
    pub(crate) replaces_rows: bool,
}

/// The changes of one statement, in an order in which a name is free before a table takes it.
#[derive(Debug, Default)]
pub(crate) struct Plan(pub(crate) Vec<TableChange>);

impl Plan {
    /// Adds the next effect. `existing` lists the tables that are known to exist.
    pub(crate) fn add<'a>(
        &mut self,
        name: TableName,
        effect: Effect,
        mut existing: impl Iterator<Item = &'a TableName>,
    ) {
        match effect {
            Effect::Create { may_exist: true, .. } if existing.any(|other| *other == name) => {}
            Effect::Create { may_exist, columns } => {
                // With IF NOT EXISTS, the columns may be those of a table that was not created.
                let columns = columns.filter(|_| !may_exist);
                let change = self.reset(name, Fate::Created { has_columns: columns.is_some() });
                change.alteration = columns.unwrap_or_default();
            }
            Effect::CreateSequence => drop(self.reset(name, Fate::Sequence)),
            Effect::Drop => drop(self.reset(name, Fate::Dropped)),
            Effect::DropDatabase => {
                for table in existing.filter(|table| table.database == name.database) {
                    self.reset(table.clone(), Fate::Dropped);
                }
            }
            Effect::RenameTo(to) => {
                let moved = TableChange { name: to.clone(), ..self.entry(name.clone()).clone() };
                self.reset(name, Fate::RenamedAway);
                *self.reset(to, Fate::RenamedAway) = moved;
            }
            Effect::Truncate => self.entry(name).is_truncated = true,
            Effect::ReplaceRows => self.entry(name).replaces_rows = true,
            Effect::Alter(alteration) => self.entry(name).alteration = alteration,
            Effect::Write | Effect::Call => {}
        }
    }

    /// Returns the new name of the table that had this name.
    pub(crate) fn successor(&self, name: &TableName) -> Option<&TableName> {
        let change = self.0.iter().find(|change| change.source() == Some(name));
        change.map(|change| &change.name)
    }

    fn entry(&mut self, name: TableName) -> &mut TableChange {
        match self.0.iter().position(|change| change.name == name) {
            Some(index) => &mut self.0[index],
            None => self.reset(name.clone(), Fate::Was(name)),
        }
    }

    fn reset(&mut self, name: TableName, fate: Fate) -> &mut TableChange {
        self.0.retain(|change| change.name != name);
        let (alteration, index) = (Alteration::default(), self.0.len());
        self.0.push(TableChange {
            name,
            fate,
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
        if let Fate::Was(name) = &self.fate { Some(name) } else { None }
    }

    pub(crate) fn is_renamed(&self) -> bool {
        self.source().is_some_and(|source| *source != self.name)
    }

    pub(crate) const fn is_gone(&self) -> bool {
        matches!(self.fate, Fate::Dropped | Fate::RenamedAway)
    }

    /// Returns the reason for which consumers' rows under this name belong to another table.
    pub(crate) const fn replacement_reason(&self) -> &'static str {
        match self.fate {
            Fate::Created { .. } => "it was created again",
            _ => "another table took its name",
        }
    }

    /// Returns the definition that the statement gives the table, as far as its text tells.
    pub(crate) fn predict(&self, source: Option<&Known>, origin: &str) -> Option<Definition> {
        match self.fate {
            Fate::Created { has_columns: true } => {
                let empty = Definition::default().adopt(&Definition::default(), origin);
                empty.altered(&self.alteration, origin)
            }
            _ => source?.traced()?.altered(&self.alteration, origin),
        }
    }

    /// Returns the reason for which consumers' rows of an existing table are wrong after the
    /// statement, if they are (rule R7).
    pub(crate) fn stale_reason(
        &self,
        old: &Known,
        new: &Settled,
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
    /// By topic and record key.
    OfTopics,
    /// By the names in a trail.
    ByName,
    /// By the ids in a trail, so that a rename needs no second read.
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
            let mut plan = Plan::default();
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
