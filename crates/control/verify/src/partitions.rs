//! Decides whether a partitioned source table is compared as a whole or partition by partition.
//!
//! The target has either one table for all partitions or a table for each, depending on the
//! publication and the sink's settings.

use std::collections::BTreeSet;

use crate::catalog::Table;
use crate::{Database, Engine, Error, Listed, TableName, TargetNames};

/// A source table to compare with its target table, optionally limited to some of its partitions.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Subject {
    pub(crate) name: TableName,
    /// The source partitions whose rows the target table should have. Empty if it should have all
    /// rows of the source table.
    partitions: Vec<TableName>,
}

impl Subject {
    pub(crate) const fn whole(name: TableName) -> Self {
        Self { name, partitions: Vec::new() }
    }

    /// Reads the table's definition from the source.
    pub(crate) async fn describe(&self, source: &mut Database) -> Result<Table, Error> {
        let table = source.describe(&self.name).await?;
        let table = table.ok_or_else(|| source.session.unusable("the table no longer exists"))?;
        Ok(Table { from: self.narrowed(table.from), ..table })
    }

    /// Narrows the table reference of a `FROM` clause to the compared partitions.
    fn narrowed(&self, from: String) -> String {
        if self.partitions.is_empty() {
            return from;
        }
        let engine = Engine::Postgres;
        let oid = |name: &TableName| format!("{}::regclass", engine.literal(&name.quoted(engine)));
        let oids: Vec<_> = self.partitions.iter().map(oid).collect();
        format!("(SELECT * FROM {from} WHERE tableoid IN ({}))", oids.join(", "))
    }
}

/// Returns the source tables to compare for the selected `tables`. Partitions are compared through
/// their partitioned table if the target has that table.
pub(crate) async fn subjects(
    target: &mut Database,
    names: &TargetNames,
    tables: &[Listed],
) -> Result<Vec<Subject>, Error> {
    let existing: BTreeSet<_> =
        target.tables().await?.into_iter().map(|table| table.name).collect();
    let mut copied: BTreeSet<_> = tables
        .iter()
        .map(|table| &table.name)
        .filter(|name| existing.contains(&names.of(name)))
        .collect();
    let partitioned = tables.iter().filter(|table| table.is_partitioned).map(|table| &table.name);
    let parents: BTreeSet<_> =
        tables.iter().flat_map(|table| &table.ancestors).chain(partitioned).collect();
    for parent in parents {
        // A copy may be a view, or unreadable, which its report then shows.
        if !matches!(target.describe(&names.of(parent)).await, Ok(None)) {
            copied.insert(parent);
        }
    }
    Ok(choose(tables, &copied))
}

/// Chooses which partitioned tables, partitions and plain tables to compare. `copied` contains the
/// source tables that have a target table.
pub(crate) fn choose(tables: &[Listed], copied: &BTreeSet<&TableName>) -> Vec<Subject> {
    let compared_whole: BTreeSet<_> =
        tables.iter().map(|table| &table.name).filter(|name| copied.contains(name)).collect();
    let mut subjects: Vec<Subject> = Vec::new();
    for table in tables {
        let name = table.name.clone();
        let is_copied = copied.contains(&table.name);
        // Skip a table that an ancestor covers, and a partitioned table that is copied only as its
        // partitions.
        if table.ancestors.iter().any(|parent| compared_whole.contains(parent))
            || table.is_partitioned && !is_copied
        {
            continue;
        }

        // A selected partition without a copy of its own is compared as part of its ancestor's copy.
        let Some(parent) =
            table.ancestors.iter().find(|parent| !is_copied && copied.contains(parent))
        else {
            subjects.push(Subject { name, partitions: Vec::new() });
            continue;
        };

        match subjects.iter_mut().find(|subject| subject.name == *parent) {
            Some(subject) => subject.partitions.push(name),
            None => subjects.push(Subject { name: parent.clone(), partitions: vec![name] }),
        }
    }
    subjects
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_compared_in_the_form_that_the_target_has() {
        let name = |table: &str| TableName { schema: "s".to_owned(), table: table.to_owned() };
        let listed = |table: &str| Listed {
            name: name(table),
            is_partitioned: table == "root",
            ancestors: (table != "root").then(|| name("root")).into_iter().collect(),
        };
        for (selected, copied, expected) in [
            ("root a b", "root", "root"),
            ("root a b", "root a b", "root"),
            ("root a b", "a", "a b"),
            ("root a b", "", "a b"),
            ("a b", "root", "root:a:b"),
            ("a", "root a", "a"),
        ] {
            let tables: Vec<_> = selected.split(' ').map(listed).collect();
            let copied: Vec<_> = copied.split(' ').map(name).collect();
            let text = |subject: &Subject| {
                let names = [&subject.name].into_iter().chain(&subject.partitions);
                names.map(|name| name.table.as_str()).collect::<Vec<_>>().join(":")
            };
            let chosen: Vec<_> =
                choose(&tables, &copied.iter().collect()).iter().map(text).collect();
            assert_eq!(chosen.join(" "), expected, "{selected} with {copied:?}");
        }
    }
}
