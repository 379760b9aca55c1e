//! Shows a file's lists as ticked tables and columns, and changes the lists by ticks. No I/O.
//!
//! Only the entries of the changed names are touched. Another entry may hide a renamed column, or
//! match tables that do not exist yet.

use highwater_api::pipeline_edits::{SelectableColumn, SelectableTable, SelectionEdit};
use highwater_api::pipelines::{OfferedColumn, OfferedTable};
use highwater_cdc::filter::Patterns;
use highwater_connector::patterns;

use super::names::compiled;
use crate::file::{Selection, Text};
use crate::source::spelling::{Spelling, is_optional, split_column};

pub(crate) struct Picker<'a> {
    pub(crate) spelling: &'a Spelling,
    pub(crate) tables: &'a [OfferedTable],
}

/// A table or a column.
struct PickerItem<'a> {
    /// The name that patterns match.
    name: String,
    /// The entry of a list that selects it.
    argument: &'a str,
}

#[derive(Clone, Copy, PartialEq)]
enum PickedList {
    Table,
    Column,
}

impl Picker<'_> {
    fn matcher(&self, kind: PickedList, entries: &[Text]) -> Patterns {
        let patterns_of = |entry: &Text| match kind {
            PickedList::Table => patterns(&self.spelling.table(&entry.value)),
            PickedList::Column => Vec::from_iter(self.spelling.column(&entry.value)),
        };
        compiled(&entries.iter().flat_map(patterns_of).collect::<Vec<_>>())
    }

    pub(crate) fn ticks(&self, selection: &Selection) -> Vec<SelectableTable> {
        let included = self.matcher(PickedList::Table, &selection.tables);
        let excluded = self.matcher(PickedList::Table, &selection.exclude_tables);
        let hidden = self.matcher(PickedList::Column, &selection.exclude_columns);
        let table = |OfferedTable { name, columns, .. }: &OfferedTable| {
            let column = |column: &OfferedColumn| SelectableColumn {
                name: column.name.clone(),
                type_name: column.type_name.clone(),
                is_key: column.is_key,
                is_selected: !hidden.matches(&format!("{name}.{}", column.name)),
            };
            SelectableTable {
                name: name.clone(),
                is_selected: (selection.tables.is_empty() || included.matches(name))
                    && !excluded.matches(name),
                columns: columns.iter().map(column).collect(),
            }
        };
        self.tables.iter().map(table).collect()
    }

    /// Changes the lists, or returns the reason why they cannot express the change.
    pub(crate) fn apply(&self, lists: &mut Selection, edit: &SelectionEdit) -> Result<(), String> {
        let added = &edit.add_tables;
        let removed = &edit.remove_tables;
        if lists.tables.is_empty() {
            self.change(PickedList::Table, &mut lists.exclude_tables, removed, added)?;
        } else {
            self.change(PickedList::Table, &mut lists.tables, added, removed)?;
            // An empty list would select every table.
            if lists.tables.is_empty() {
                return Err("at least one table must remain".to_owned());
            }
        }
        let [revealed, hidden] = [&edit.add_columns, &edit.remove_columns]
            .map(|columns| columns.iter().map(|parts| parts.join(".")).collect::<Vec<_>>());
        self.change(PickedList::Column, &mut lists.exclude_columns, &hidden, &revealed)
    }

    fn items(&self, kind: PickedList) -> Vec<PickerItem<'_>> {
        let tables = self.tables.iter();
        match kind {
            PickedList::Table => tables
                .map(|it| PickerItem { name: it.name.clone(), argument: &it.argument })
                .collect(),
            PickedList::Column => tables
                .flat_map(|table| table.columns.iter().map(move |column| (table, column)))
                .map(|(table, it)| PickerItem {
                    name: format!("{}.{}", table.name, it.name),
                    argument: &it.argument,
                })
                .collect(),
        }
    }

    /// Makes `list` match the names `joining`, and no longer those `leaving`.
    fn change(
        &self,
        kind: PickedList,
        list: &mut Vec<Text>,
        joining: &[String],
        leaving: &[String],
    ) -> Result<(), String> {
        let items = self.items(kind);
        let item = |name: &String| {
            let item = items.iter().find(|item| item.name == *name);
            item.ok_or_else(|| format!("the source no longer offers {name}"))
        };

        // Remove the entries of the leaving names. An entry that also covers other names is an error.
        let mut kept = Vec::new();
        for entry in list.drain(..) {
            let matcher_of_entry = self.matcher(kind, std::slice::from_ref(&entry));
            let Some(name) = leaving.iter().find(|name| matcher_of_entry.matches(name)) else {
                kept.push(entry);
                continue;
            };
            let is_general = entry.value.contains('*')
                || kind == PickedList::Column && split_column(&entry.value).0.is_none();
            let is_other = |item: &PickerItem<'_>| {
                matcher_of_entry.matches(&item.name) && !leaving.contains(&item.name)
            };
            if is_general && item(name)?.argument != entry.value || items.iter().any(is_other) {
                return Err(format!("the entry {} stands for more than {name}", entry.value));
            }
        }

        let known = self.matcher(kind, &kept);
        for name in joining.iter().filter(|name| !known.matches(name)) {
            if kind == PickedList::Column && is_optional(name) && item(name).is_err() {
                // Without a table, the entry applies to all of them.
                let entry = name.trim_start_matches('.');
                let pattern = self.spelling.column(entry);
                kept.retain(|other| self.spelling.column(&other.value) != pattern);
                kept.push(entry.into());
                continue;
            }

            let entry = Text::from(item(name)?.argument);
            let matcher_of_entry = self.matcher(kind, std::slice::from_ref(&entry));
            // A connector ignores case, and an entry has `*` for a character that it cannot express.
            let is_other = |it: &&PickerItem<'_>| {
                matcher_of_entry.matches(&it.name) && !joining.contains(&it.name)
            };
            if let Some(other) = items.iter().find(is_other) {
                return Err(format!("the source cannot tell {name} from {}", other.name));
            }
            kept.push(entry);
        }
        *list = kept;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(lists: [&[&str]; 3], edit: &SelectionEdit) -> Result<[Vec<String>; 3], String> {
        let url = "postgres://app@db/shop";
        let form = crate::source::tests::kinds().source(url).unwrap();
        let spelling = Spelling::new(form, "shop", url, &|_| None);
        let table = |name: &str| {
            let column = OfferedColumn {
                name: "card".to_owned(),
                argument: format!("public.{name}.card"),
                ..Default::default()
            };
            let name = format!("public.{name}");
            OfferedTable {
                argument: name.clone(),
                name,
                columns: vec![column],
                ..Default::default()
            }
        };
        let tables = ["a", "b", "c", "C"].map(table);
        let [tables_list, exclude_tables, exclude_columns] =
            lists.map(|list| list.iter().copied().map(Text::from).collect());
        let mut selection = Selection { tables: tables_list, exclude_tables, exclude_columns };
        Picker { spelling: &spelling, tables: &tables }.apply(&mut selection, edit)?;
        Ok(selection.lists().map(|(_, list)| list.iter().map(|it| it.value.clone()).collect()))
    }

    fn without(table: &str) -> SelectionEdit {
        SelectionEdit { remove_tables: vec![format!("public.{table}")], ..Default::default() }
    }

    #[test]
    fn a_tick_changes_only_its_own_entry() {
        let card = ["public.a".to_owned(), "card".to_owned()];
        let reveal = SelectionEdit { add_columns: vec![card], ..Default::default() };
        assert_eq!(
            edited([&[], &[], &["a.card", "a.renamed"]], &reveal).unwrap()[2],
            ["a.renamed"]
        );
        assert_eq!(edited([&[], &[], &[]], &without("a")).unwrap()[1], ["public.a"]);
        assert_eq!(edited([&["a", "b"], &[], &[]], &without("a")).unwrap()[0], ["b"]);
        for general in ["card", "a.c*", "*.card"] {
            assert!(edited([&[], &[], &[general]], &reveal).is_err(), "{general}");
        }
    }

    #[test]
    fn an_optional_column_is_added_by_name_and_revealed_by_its_tick() {
        let column = |name: &str| vec![["public.a".to_owned(), name.to_owned()]];
        let edit = SelectionEdit {
            add_columns: column("card"),
            remove_columns: column("pin?"),
            ..Default::default()
        };
        let lists = edited([&[], &[], &["a.card?", "b.later?"]], &edit).unwrap();
        assert_eq!(lists[2], ["b.later?", "public.a.pin?"]);
    }

    #[test]
    fn a_tick_never_selects_everything_or_a_similar_name() {
        assert!(edited([&["a"], &[], &[]], &without("a")).unwrap_err().contains("must remain"));
        assert!(edited([&[], &[], &[]], &without("c")).unwrap_err().contains("cannot tell"));
    }
}
