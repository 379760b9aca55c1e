//! Decides what a changed setting means for the tables that a sink has already created. No I/O.

use std::collections::BTreeSet;

use highwater_connector::patterns;
use highwater_pipeline_traits::connector::is_history;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Draft, SettingChanges};

use super::table_settings::TableSettings;
use crate::settings::{
    DEFAULT_DECIMAL, KeySubject, NAME_MAPPING, NAMESPACE, PROPERTIES, STATE_NAMESPACE,
    STRING_COLUMNS, TRUNCATE_TIMES, UNFIT_VALUES, WRITE_MODE,
};

pub(super) const OLD_NAMES: &str = "its rows would stay under the old names";

/// Rejects the changes that cannot be carried out, and lists in `draft` those of the `copied` tables
/// that must be built again. `catalog` is `None` if the source's columns are unknown.
pub(super) fn check(
    changes: &SettingChanges<'_>,
    copied: &BTreeSet<String>,
    catalog: Option<&TableSettings<'_>>,
    draft: &mut Draft,
) -> Result<(), CommandError> {
    changes.refuse_other_start()?;

    for key in changes.keys() {
        let Some([old, new]) = changes.of(key) else { continue };
        match key {
            NAMESPACE | NAME_MAPPING => changes.refuse(key, OLD_NAMES)?,
            STATE_NAMESPACE => changes.refuse(key, "the earlier namespace holds its position")?,
            WRITE_MODE => changes.refuse(key, "its tables have the columns of the earlier mode")?,
            PROPERTIES if !property_names(old).is_subset(&property_names(new)) => {
                changes.refuse_partial(key, "its tables would keep the removed properties")?;
            }
            _ => {}
        }

        let is_affected = |table: &&String| match key {
            DEFAULT_DECIMAL => catalog.is_none_or(|it| it.uses_default_decimal(table)),
            _ => affects(key, old, new, table),
        };
        let tables: Vec<_> = copied.iter().filter(is_affected).cloned().collect();
        if !tables.is_empty() && is_history(changes.after) {
            changes.refuse_partial(key, "a history cannot be read again")?;
        } else {
            changes.rebuild(draft, key, tables);
        }
    }
    Ok(())
}

/// Returns true if a first copy of `table` could differ between two values of a setting.
fn affects(key: &str, old: &str, new: &str, table: &str) -> bool {
    let is_table_column =
        |column: &str| column.strip_prefix(table).is_some_and(|it| it.starts_with('.'));
    let [old_items, new_items] = [old, new].map(|list| BTreeSet::from_iter(patterns(list)));
    let [old_text, new_text] = [old, new].map(|it| String::from_iter(it.split_whitespace()));

    match (key, KeySubject::of(key)) {
        (PROPERTIES, _) => old_items != new_items,
        (STRING_COLUMNS, _) => {
            old_items.symmetric_difference(&new_items).any(|it| is_table_column(it))
        }
        // Only an old value other than the default can have converted a stored value.
        (UNFIT_VALUES, _) => old.eq_ignore_ascii_case("null"),
        (TRUNCATE_TIMES, _) => old.eq_ignore_ascii_case("true"),
        (_, Some(KeySubject::Design(own))) => own == table && old_text != new_text,
        (_, Some(KeySubject::Column(column))) => is_table_column(column) && old_text != new_text,
        _ => false,
    }
}

fn property_names(list: &str) -> BTreeSet<&str> {
    list.split(',').filter_map(|entry| Some(entry.split_once('=')?.0.trim())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_affects_only_the_tables_whose_first_copy_would_differ() {
        for (key, old, new, expected) in [
            ("iceberg.table.s.t.partition.by", "day(a)", "", true),
            ("iceberg.table.s.t.sort.by", "a,b", "a, b", false),
            ("iceberg.table.s.t2.sort.by", "", "a", false),
            ("iceberg.column.s.t.a.type", "", "decimal(9,2)", true),
            (STRING_COLUMNS, "s.t.a", "s.t2.a, s.t.a", false),
            (STRING_COLUMNS, "s.t.a", "", true),
            (UNFIT_VALUES, "error", "null", false),
            (UNFIT_VALUES, "null", "error", true),
            ("iceberg.commit.interval.ms", "1", "2", false),
        ] {
            assert_eq!(affects(key, old, new, "s.t"), expected, "{key}: {old} to {new}");
        }
    }
}
