//! Plans the PostgreSQL schemas, extensions, types, functions and sequences that tables need.

use std::collections::{BTreeMap, BTreeSet};

use super::changes::Change;
use super::model::{Catalog, Prerequisite};
use super::text::{mentions, replace_name};
use super::wanted::Wanted;
use crate::record::TableName;
use crate::types::Engine;

const ENGINE: Engine = Engine::Postgres;

/// The source's prerequisites under the names that they get in the target. They move with the
/// tables of their schema. Extensions do not move.
#[derive(Default)]
pub(super) struct Relocation {
    /// The new reference for each reference that changes.
    moved: BTreeMap<String, String>,
    prerequisites: Vec<Prerequisite>,
}

impl Relocation {
    /// Builds the relocation that matches `names`, which has the target table of each source table.
    pub(super) fn new(
        source: &Catalog,
        target: &Catalog,
        names: &BTreeMap<TableName, TableName>,
    ) -> Self {
        let mut relocation = Self::default();
        if target.engine != Engine::Postgres {
            return relocation;
        }
        let schemas: BTreeMap<_, _> = names
            .iter()
            .filter_map(|(from, to)| from.schema.as_ref().zip(to.schema.as_ref()))
            .collect();
        for mut own in source.prerequisites.iter().cloned() {
            if let Some(schema) = schemas
                .get(&own.schema)
                .filter(|schema| ***schema != own.schema && own.kind != "extension")
            {
                own.schema.clone_from(schema);
                let reference = match target.prerequisites.iter().find(|known| known.is_same(&own))
                {
                    Some(known) => known.references.concat(),
                    None => format!("{}.{}", ENGINE.quoted(schema), ENGINE.quoted(&own.name)),
                };
                relocation.moved.insert(own.references.concat(), reference.clone());
                own.references = vec![reference];
            }
            relocation.prerequisites.push(own);
        }
        let moved =
            |own: &Prerequisite| Prerequisite { sql: relocation.apply(&own.sql), ..own.clone() };
        let prerequisites = relocation.prerequisites.iter().map(moved).collect();
        Self { prerequisites, ..relocation }
    }

    /// Returns a definition of the source with the target's names for the prerequisites.
    pub(super) fn apply(&self, definition: &str) -> String {
        self.moved
            .iter()
            .fold(definition.to_owned(), |text, (from, to)| replace_name(&text, from, to))
    }

    /// Returns the prerequisites that the tables need, each after those that it needs itself.
    pub(super) fn needed<'a>(&'a self, tables: &[&'a Wanted]) -> Vec<&'a Prerequisite> {
        let mut texts = BTreeSet::new();
        for Wanted { table, .. } in tables {
            for column in &table.columns {
                texts.extend([
                    &column.declared,
                    &column.collation,
                    &column.generated,
                    &column.default,
                ]);
            }
            texts.extend(table.objects.iter().map(|object| &object.definition));
        }
        let text = texts.into_iter().map(String::as_str).collect::<Vec<_>>().join("\n");
        let mut needed = Vec::new();
        self.visit(&text, &mut vec![false; self.prerequisites.len()], &mut needed);
        needed.extend(tables.iter().flat_map(|wanted| &wanted.prerequisites));
        needed
    }

    fn visit<'a>(&'a self, text: &str, seen: &mut [bool], needed: &mut Vec<&'a Prerequisite>) {
        for (at, own) in self.prerequisites.iter().enumerate() {
            if !seen[at] && own.references.iter().any(|reference| mentions(text, reference)) {
                seen[at] = true;
                self.visit(&own.sql, seen, needed);
                needed.push(own);
            }
        }
    }
}

/// Returns the statements that create the missing prerequisites, their schemas and `schemas`.
pub(super) fn creations(
    target: &Catalog,
    needed: &[&Prerequisite],
    schemas: &[&str],
) -> Vec<Change> {
    let exists = |own: &Prerequisite| target.prerequisites.iter().any(|known| known.is_same(own));
    let missing: Vec<_> = needed.iter().filter(|own| !exists(own)).collect();
    let mut schemas: BTreeSet<_> =
        missing.iter().map(|own| own.schema.as_str()).chain(schemas.iter().copied()).collect();
    schemas.retain(|name| match target.engine {
        Engine::Postgres => {
            *name != "pg_catalog"
                && !target
                    .prerequisites
                    .iter()
                    .any(|known| known.kind == "schema" && known.name == *name)
        }
        Engine::MySql => *name != target.default_schema,
    });
    let schema = |name: &str| {
        Change::new(
            "schema",
            name,
            format!("CREATE SCHEMA IF NOT EXISTS {}", target.engine.quoted(name)),
        )
    };
    let objects =
        missing.iter().map(|own| Change::new(&own.kind, &own.name, own.sql.trim().to_owned()));
    schemas.into_iter().map(schema).chain(objects).collect()
}

/// Returns the statements that add the source's new enum labels, each at its place.
pub(super) fn new_labels(target: &Catalog, needed: &[&Prerequisite]) -> Vec<Change> {
    let mut changes = Vec::new();
    for own in needed.iter().filter(|own| !own.labels.is_empty()) {
        let Some(known) = target.prerequisites.iter().find(|known| known.is_same(own)) else {
            continue;
        };
        for (at, label) in
            own.labels.iter().enumerate().filter(|(_, label)| !known.labels.contains(label))
        {
            let next = own.labels[at..].iter().find(|later| known.labels.contains(later));
            let place =
                next.map(|next| format!(" BEFORE {}", ENGINE.literal(next))).unwrap_or_default();
            let sql = format!(
                "ALTER TYPE {} ADD VALUE IF NOT EXISTS {}{place}",
                known.references.concat(),
                ENGINE.literal(label)
            );
            changes.push(Change::new("label of type", &own.name, sql));
        }
    }
    changes
}
