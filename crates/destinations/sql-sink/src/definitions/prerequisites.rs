//! Plans the PostgreSQL schemas, extensions, types, functions and sequences that tables need.

use std::collections::{BTreeMap, BTreeSet};

use super::changes::DdlChange;
use super::model::{DefinitionCatalog, Prerequisite};
use super::text::{mentions, replace_name};
use super::wanted::WantedDefinition;
use crate::shared::record::TableName;
use crate::shared::types::Engine;

const ENGINE: Engine = Engine::Postgres;

/// Maps the source's types, functions and sequences to their names in the target.
///
/// If a schema's tables are written to a different target schema, these objects move there too.
/// Extensions do not move.
#[derive(Default)]
pub(super) struct SchemaRelocation {
    /// A map from an object's name in the source to its name in the target. It has only the names
    /// that differ.
    moved: BTreeMap<String, String>,
    prerequisites: Vec<Prerequisite>,
    /// Whether the target also gets the objects that no table mentions.
    pub(super) needs_all: bool,
}

impl SchemaRelocation {
    /// Computes the target names of the source's types, functions and sequences. `names` maps each
    /// source table to its target table.
    pub(super) fn new(
        source: &DefinitionCatalog,
        target: &DefinitionCatalog,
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
        for mut prerequisite in source.prerequisites.iter().cloned() {
            if let Some(schema) = schemas.get(&prerequisite.schema).filter(|schema| {
                ***schema != prerequisite.schema && prerequisite.kind != "extension"
            }) {
                prerequisite.schema.clone_from(schema);
                let reference = match target
                    .prerequisites
                    .iter()
                    .find(|existing| existing.has_name_of(&prerequisite))
                {
                    Some(existing) => existing.references.concat(),
                    None => {
                        format!("{}.{}", ENGINE.quoted(schema), ENGINE.quoted(&prerequisite.name))
                    }
                };
                relocation.moved.insert(prerequisite.references.concat(), reference.clone());
                prerequisite.references = vec![reference];
            }
            relocation.prerequisites.push(prerequisite);
        }

        // The objects' own SQL can refer to moved objects too.
        let moved = |prerequisite: &Prerequisite| Prerequisite {
            sql: relocation.apply(&prerequisite.sql),
            arguments: relocation.apply(&prerequisite.arguments),
            ..prerequisite.clone()
        };
        let prerequisites = relocation.prerequisites.iter().map(moved).collect();
        Self { prerequisites, ..relocation }
    }

    /// Rewrites an SQL definition from the source so that it refers to types, functions and
    /// sequences by their target names.
    pub(super) fn apply(&self, definition: &str) -> String {
        self.moved
            .iter()
            .fold(definition.to_owned(), |text, (from, to)| replace_name(&text, from, to))
    }

    /// Returns the types, functions and other objects that `tables` depend on, with dependencies
    /// listed before their dependents.
    pub(super) fn needed<'a>(&'a self, tables: &[&'a WantedDefinition]) -> Vec<&'a Prerequisite> {
        let mut texts = BTreeSet::new();
        for WantedDefinition { table, .. } in tables {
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

    /// Adds the objects that `text` mentions, each after those that its own SQL mentions.
    fn visit<'a>(&'a self, text: &str, seen: &mut [bool], needed: &mut Vec<&'a Prerequisite>) {
        for (at, prerequisite) in self.prerequisites.iter().enumerate() {
            let is_mentioned =
                || prerequisite.references.iter().any(|reference| mentions(text, reference));
            if !seen[at] && self.needs_all {
                needed.push(prerequisite);
            } else if !seen[at] && is_mentioned() {
                seen[at] = true;
                self.visit(&prerequisite.sql, seen, needed);
                needed.push(prerequisite);
            }
        }
    }
}

/// Returns the statements that create the `needed` objects that the target lacks. They also create
/// the schemas of those objects, and the schemas listed in `schemas`.
pub(super) fn creations(
    target: &DefinitionCatalog,
    needed: &[&Prerequisite],
    schemas: &[&str],
) -> Vec<DdlChange> {
    let exists = |prerequisite: &Prerequisite| {
        target.prerequisites.iter().any(|existing| existing.is_same(prerequisite))
    };
    let missing: Vec<_> = needed.iter().filter(|prerequisite| !exists(prerequisite)).collect();
    let mut schemas: BTreeSet<_> = missing
        .iter()
        .map(|prerequisite| prerequisite.schema.as_str())
        .chain(schemas.iter().copied())
        .collect();
    schemas.retain(|name| match target.engine {
        Engine::Postgres => {
            *name != "pg_catalog"
                && !target
                    .prerequisites
                    .iter()
                    .any(|existing| existing.kind == "schema" && existing.name == *name)
        }
        Engine::MySql => *name != target.default_schema,
    });

    let schema = |name: &str| {
        DdlChange::new(
            "schema",
            name,
            format!("CREATE SCHEMA IF NOT EXISTS {}", target.engine.quoted(name)),
        )
    };
    let objects = missing.iter().map(|prerequisite| {
        DdlChange::new(&prerequisite.kind, &prerequisite.name, prerequisite.sql.trim().to_owned())
    });
    schemas.into_iter().map(schema).chain(objects).collect()
}

/// Returns the ledger's keys for the `needed` objects that the target lacks.
pub(super) fn claims(target: &DefinitionCatalog, needed: &[&Prerequisite]) -> Vec<String> {
    let exists = |prerequisite: &Prerequisite| {
        target.prerequisites.iter().any(|existing| existing.is_same(prerequisite))
    };
    let key = |prerequisite: &&Prerequisite| match prerequisite.kind.as_str() {
        "extension" => format!("extension {}", prerequisite.name),
        "function" => {
            format!("function {}({})", prerequisite.references.concat(), prerequisite.arguments)
        }
        kind => format!("{kind} {}", prerequisite.references.concat()),
    };
    needed.iter().filter(|prerequisite| !exists(prerequisite)).map(key).collect()
}

/// Returns the statements that add the source's new enum labels to the target's enum types, in the
/// source's order.
pub(super) fn new_labels(target: &DefinitionCatalog, needed: &[&Prerequisite]) -> Vec<DdlChange> {
    let mut changes = Vec::new();
    for prerequisite in needed.iter().filter(|prerequisite| !prerequisite.labels.is_empty()) {
        let Some(existing) =
            target.prerequisites.iter().find(|existing| existing.is_same(prerequisite))
        else {
            continue;
        };

        for (at, label) in prerequisite
            .labels
            .iter()
            .enumerate()
            .filter(|(_, label)| !existing.labels.contains(label))
        {
            // The label goes before the next one that the target already has, or else last.
            let next =
                prerequisite.labels[at..].iter().find(|later| existing.labels.contains(later));
            let place =
                next.map(|next| format!(" BEFORE {}", ENGINE.literal(next))).unwrap_or_default();
            let sql = format!(
                "ALTER TYPE {} ADD VALUE IF NOT EXISTS {}{place}",
                existing.references.concat(),
                ENGINE.literal(label)
            );
            changes.push(DdlChange::new("label of type", &prerequisite.name, sql));
        }
    }
    changes
}
