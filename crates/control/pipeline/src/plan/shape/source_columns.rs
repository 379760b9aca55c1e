//! Converts between a source's `columns` and the items of its list of excluded columns.
//!
//! A "list" here is a [`ColumnList`]: one such item, which excludes all but the named columns of a table.

use highwater_cdc::filter::ColumnList;
use highwater_cdc::rules::shape::ShapeSpec;
use highwater_connector::{name_parts, patterns};
use highwater_pipeline_traits::kind::{Settings, setting};

use crate::file::WrittenShape;
use crate::model::selection::names_of;
use crate::source::plan::tables_of;
use crate::source::spelling::Spelling;

/// Returns the items that exclude every unlisted column.
pub(crate) fn unlisted_patterns(spelling: &Spelling, spec: &ShapeSpec) -> Vec<String> {
    let mut items = Vec::new();
    for (name, rules) in &spec.0 {
        let Some(columns) = &rules.columns else { continue };
        for table in patterns(&spelling.table(&name_parts(name).join("."))) {
            items.push(ColumnList { table, columns: columns.clone() }.pattern());
        }
    }
    items
}

/// Returns the lists among a source's exclusions. `name_of` spells a table's pattern.
pub(crate) fn listed_columns(items: &[String], name_of: impl Fn(&str) -> String) -> ShapeSpec {
    let mut spec = ShapeSpec::default();
    for ColumnList { table, columns } in items.iter().filter_map(|it| ColumnList::parse(it)) {
        spec.0.entry(name_of(&table)).or_default().columns = Some(columns);
    }
    spec
}

/// Removes the lists from the exclusions under `key`, and returns them.
pub(crate) fn remove_lists(config: &mut Settings, key: &str) -> Vec<String> {
    let mut items = patterns(setting(config, key));
    let lists: Vec<_> = items.extract_if(.., |it| ColumnList::parse(it).is_some()).collect();

    if items.is_empty() {
        config.remove(key);
    } else {
        config.insert(key.to_owned(), items.join(","));
    }
    lists
}

/// Moves the lists out of `rest`, if a file's `columns` stands for exactly them.
pub(crate) fn take_columns(rest: &mut Settings, key: &str, spelling: &Spelling) -> WrittenShape {
    let mut others = rest.clone();
    let lists = remove_lists(&mut others, key);
    let spec = listed_columns(&lists, |pattern| {
        let full = tables_of(pattern);
        let short = full.split_once('.').map(|(_, table)| table.to_owned());
        short.filter(|it| spelling.table(it) == pattern).unwrap_or(full)
    });

    let written = unlisted_patterns(spelling, &spec);
    match WrittenShape::of_stored(spec) {
        Some(shape) if !lists.is_empty() && lists.iter().all(|it| written.contains(it)) => {
            *rest = others;
            shape
        }
        _ => WrittenShape::default(),
    }
}

/// Returns true if `item` is a list, and one among `others` leaves out at least the same columns.
pub(crate) fn is_covered(item: &str, others: &[String]) -> bool {
    let Some(list) = ColumnList::parse(item) else { return false };
    let mut others = others.iter().filter_map(|it| ColumnList::parse(it));
    others.any(|it| {
        it.table == list.table && it.columns.iter().all(|name| list.columns.contains(name))
    })
}

/// Names the columns that the removal of an exclusion reveals, given those that are `kept`.
pub(crate) fn revealed_names(item: &str, kept: &[String]) -> Vec<String> {
    let mut lists = kept.iter().filter_map(|it| ColumnList::parse(it));
    if let Some(old) = ColumnList::parse(item)
        && let Some(new) = lists.find(|it| it.table == old.table)
    {
        let added = new.columns.iter().filter(|name| !old.columns.contains(name));
        return added.map(|name| format!("{}.{name}", tables_of(&old.table))).collect();
    }
    names_of(&[item.to_owned()])
}
