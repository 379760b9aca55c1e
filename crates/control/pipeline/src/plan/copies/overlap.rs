//! Rejects two copies that would write the same table. No I/O.
//!
//! Each applies the trail at its own pace, so the slower one would overwrite newer rows.

use std::collections::BTreeMap;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    DOCUMENTS, DocumentOutline, Kinds, Naming, names_table, setting,
};
use serde_json::json;

use crate::file::PipelineSpec;
use crate::file::shape::may_be_same_table;
use crate::model::pipeline::Kind;
use crate::model::selection::{Lists, names_of};
use crate::plan::changes::Changes;
use crate::plan::names::Catalog;
use crate::plan::shape::settings::{renamed_table, stored_shape};
use crate::plan::wanted::CLASS;

/// Stands for the tables that no list names, where the catalog is unknown.
const ANY_TABLE: &str = "schema.table";

/// Fails if a new or changed copy shares a table of its target with another one.
pub(crate) fn refuse_overlap(
    kinds: &Kinds,
    spec: &PipelineSpec,
    changes: &Changes<'_>,
    catalog: Option<&Catalog>,
) -> Result<(), CommandError> {
    let copies = changes.destinations.iter().filter(|it| it.wanted.kind == Kind::Copy);
    let copies: Vec<_> = copies.map(|it| (it, Lists::of(&it.change.after, None))).collect();
    let named = copies.iter().flat_map(|(_, lists)| names_of(&lists.tables));
    let named: Vec<_> = named.chain([ANY_TABLE.to_owned()]).collect();

    // The index of the first copy that writes each table, by target and table name.
    let mut writers = BTreeMap::new();
    for (index, (copy, lists)) in copies.iter().enumerate() {
        let tables: Vec<String> = match catalog {
            Some(catalog) => {
                let captured = changes
                    .present_lists(&changes.source.after, changes.form)
                    .choose(&catalog.tables)?;
                (&captured & &lists.choose(&catalog.tables)?)
                    .iter()
                    .map(ToString::to_string)
                    .collect()
            }
            None if lists.tables.is_empty() => named.clone(),
            None => names_of(&lists.tables),
        };

        let kind = kinds.target(&copy.wanted.url)?;
        let config = &copy.change.after;
        let mut place = kind.place(config);
        place.mode = None;
        // An address that comes from a reference is not shown.
        let place = if place.address.is_some() {
            json!(place).to_string()
        } else {
            copy.wanted.url.clone()
        };

        let naming = Naming::new(setting(config, CLASS), config, config);
        let shape = stored_shape(config);
        let documents = DocumentOutline::parse(setting(config, DOCUMENTS)).unwrap_or_default();
        for table in tables.into_iter().filter(|table| has_own_place(&documents, table)) {
            let rules = shape.0.iter().find(|(name, _)| may_be_same_table(name, &table));
            let table = match rules.and_then(|(_, it)| it.name.as_deref()) {
                Some(name) => renamed_table(&table, Some(name)),
                None => table,
            };
            let name = kind.copy_name(&naming, &table, setting(config, "topics")).unwrap_or(table);
            let first = *writers.entry((place.clone(), name.clone())).or_insert(index);
            let other = copies[first].0;
            if first != index && !(copy.is_empty() && other.is_empty()) {
                let key = &copy.wanted.spec.key;
                let other = &other.wanted.spec.key;
                return Err(spec.mistake(
                    copy.wanted.part.line,
                    format!("{key} and {other} would both write {name} in the same target"),
                    "give them different targets or tables",
                ));
            }
        }
    }
    Ok(())
}

/// Returns false for a table that is only nested in `documents`, whose names may lack their schemas.
fn has_own_place(documents: &DocumentOutline, table: &str) -> bool {
    documents.roots.keys().any(|root| names_table(root, table))
        || !documents.nested_tables().iter().any(|nested| names_table(nested, table))
}
