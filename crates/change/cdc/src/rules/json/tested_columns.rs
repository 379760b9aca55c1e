//! Finds the record of a trail at which a tested name begins to mean another column.

use std::collections::{BTreeMap, BTreeSet};

use super::filter::Rules;
use crate::decode::ChangeEvent;
use crate::rules::lineage::Aliases;
use crate::schema::SchemaAction;

/// The columns by which one reader of a trail has tested rows.
#[derive(Default)]
pub struct TestedColumns {
    /// By table id and tested name, the ids of the columns. `None` stands for an untested row.
    used: BTreeMap<(Option<String>, String), BTreeSet<Option<String>>>,
}

impl TestedColumns {
    /// Examines the next record. Returns a tested name if the record gives it to another column than
    /// the one that selected the earlier rows. `is_resumed` is true if those rows are not all known.
    pub fn note(
        &mut self,
        rules: &Rules,
        change: &ChangeEvent<'_>,
        aliases: &Aliases,
        is_resumed: bool,
    ) -> Option<String> {
        let (table, description) = change.qualified_table().zip(aliases.description.as_ref())?;
        let key = |name: &String| (description.identity.id.clone(), name.clone());
        let tested = || {
            let filters = rules.filters_of(table, aliases).map(|(_, filter)| filter);
            filters.flat_map(|filter| filter.value_columns().map(move |name| (filter, name)))
        };

        // A row shows which column each tested name meant for it.
        if change.envelope.after.is_some() {
            for (filter, name) in tested() {
                let current_name = aliases.current_name(name);
                if !(aliases.is_added_later(current_name) && filter.assumes_null(change)) {
                    let id = aliases.column(current_name).and_then(|column| column.id.clone());
                    self.used.entry(key(name)).or_default().insert(id);
                }
            }
        }

        // A schema change can give a tested name to another column.
        let actions = change.schema_change().ok()??.actions;
        let mut newly_named = actions.into_iter().filter_map(|action| match action {
            SchemaAction::ColumnAdded { name, id, .. }
            | SchemaAction::ColumnRenamed { to: name, id, .. } => Some((name, id)),
            _ => None,
        });
        let (reassigned_name, _) = newly_named.find(|(name, id)| {
            let mut used = self.used.get(&key(name)).into_iter().flatten();
            tested().any(|(_, it)| it == name) && (is_resumed || used.any(|it| it != id))
        })?;
        if rules.selects_table(table, Some(aliases)) { Some(reassigned_name) } else { None }
    }
}
