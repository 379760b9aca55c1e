//! The shapes and names that a selector has derived, for the parts of a sink that have only its settings.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::rules::shape::{ShapeError, ShapeRule, TableShape};
use highwater_connector::{name_part, name_parts, qualified_name};

use super::selector::TableDecision;

/// The rules of one table, or the reason why they cannot be applied.
pub(super) type BoundShape = Result<Arc<TableShape>, ShapeError>;

#[derive(Debug, Default)]
pub(super) struct PublishedShapes {
    /// The names of renamed copies, by every name that their source tables have had.
    pub(super) names: HashMap<String, String>,
    /// The shapes of the present tables, including the partitioned ones.
    pub(super) shapes: HashMap<String, Option<BoundShape>>,
}

impl PublishedShapes {
    pub(super) fn add_name(&mut self, table: &str, written: &str) {
        for table in lookup_names(table) {
            let name = completed_name(&table, written);
            self.names.insert(table, name);
        }
    }

    pub(super) fn set_shapes<'a>(&mut self, current: impl Iterator<Item = &'a Arc<TableDecision>>) {
        self.shapes.clear();
        let mut first_partitions = HashMap::new();

        for decision in current.filter(|it| it.is_selected && !it.table.columns.is_empty()) {
            for name in lookup_names(&decision.table.table) {
                self.shapes.entry(name).or_insert_with(|| decision.shape.clone());
            }

            // A partitioned table may have no description of its own.
            for parent in &decision.table.identity.parents {
                let first = first_partitions.entry(&parent.table).or_insert(decision);
                let shape = self.shapes.entry(parent.table.clone());
                let shape = shape.or_insert_with(|| decision.shape.clone());
                if first.fingerprint() != decision.fingerprint() {
                    *shape = Some(Err(differing_partitions_error(&parent.table)));
                }
            }
        }
    }
}

fn differing_partitions_error(table: &str) -> ShapeError {
    ShapeError {
        table: table.to_owned(),
        rule: ShapeRule::Where,
        column: None,
        what: format!("the partitions of {table} have different conditions or masks"),
        remedy: "write the rules for the whole partitioned table".to_owned(),
    }
}

/// Returns a qualified name, and for Oracle also the name without its pluggable database.
fn lookup_names(table: &str) -> Vec<String> {
    match &name_parts(table)[..] {
        [_, schema, own] => vec![table.to_owned(), qualified_name(schema, own)],
        _ => vec![table.to_owned()],
    }
}

/// Gives a new name the leading parts of `table` that it leaves out.
pub(super) fn completed_name(table: &str, written: &str) -> String {
    let written = name_parts(written);
    let mut parts = name_parts(table);
    parts.truncate(parts.len().saturating_sub(written.len()));
    parts.extend(written);

    parts.iter().map(|part| name_part(part)).collect::<Vec<_>>().join(".")
}
