//! Derives the names that a table's columns had before later statements renamed them.

use std::collections::BTreeMap;

use crate::{ColumnLayout, Scn, TableLayout, TableStorage};

/// A statement that renames a column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Rename {
    pub(super) scn: Scn,
    pub(super) from: String,
    pub(super) to: String,
}

/// A column that exists now, under the name that it had at some earlier time.
#[derive(Clone, Debug)]
pub(super) struct PastColumn {
    pub(super) layout: ColumnLayout,
    /// `SEGMENT_COLUMN_ID`, which an XMLTYPE column lacks.
    pub(super) position: Option<u32>,
    present_name: String,
}

/// Returns the columns of `present` as they were named before `renames`, which are in the order of
/// the redo.
///
/// Columns that were added later are included, up to the first that has reused a name. That one
/// would duplicate the name.
pub(super) fn columns_before(
    renames: &[Rename],
    present: &TableLayout,
    storage: &TableStorage,
) -> Vec<PastColumn> {
    let positions = BTreeMap::from_iter(storage.positions.iter().map(|(at, name)| (name, *at)));
    let mut columns = Vec::from_iter(present.columns.iter().map(|column| PastColumn {
        layout: column.clone(),
        position: positions.get(&column.name).copied(),
        present_name: column.name.clone(),
    }));

    // The lowest position of a column that reused a name. Columns are appended, so every column
    // from there on was added later too. An empty name marks a column for removal.
    let mut first_reuse = None;
    for Rename { from, to, .. } in renames.iter().rev() {
        // Without such a column, a virtual one was renamed.
        let Some(renamed) = columns.iter().position(|it| it.layout.name == *to) else { continue };
        // The name was free after the rename, so a column that has it was added later.
        if let Some(later) = columns.iter().position(|it| it.layout.name == *from) {
            let position = columns[later].position.unwrap_or(u32::MAX);
            first_reuse = Some(first_reuse.map_or(position, |first: u32| first.min(position)));
            columns[later].layout.name.clear();
        }
        columns[renamed].layout.name.clone_from(from);
    }

    columns.retain(|column| {
        let is_later = column.position.zip(first_reuse).is_some_and(|(own, first)| own >= first);
        !is_later && !column.layout.name.is_empty()
    });
    columns
}

/// Returns `present` with the `past` columns, and with their names in its keys. Drops a unique
/// index on a column that `past` lacks. Returns `None` if the primary key has such a column.
pub(super) fn past_layout(present: &TableLayout, past: &[PastColumn]) -> Option<TableLayout> {
    let mut layout = present.clone();
    layout.columns = past.iter().map(|column| column.layout.clone()).collect();
    layout.primary_key = past_names(&present.primary_key, past)?;
    layout.unique_indexes.retain_mut(|index| {
        index.columns = past_names(&index.columns, past).unwrap_or_default();
        !index.columns.is_empty()
    });
    Some(layout)
}

fn past_names(names: &[String], past: &[PastColumn]) -> Option<Vec<String>> {
    let columns = names.iter().map(|name| past.iter().find(|it| it.present_name == *name));
    columns.map(|column| Some(column?.layout.name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SupplementalLogging;
    use crate::mining::fake::table;

    /// Returns the columns and the key, which is the second column, before renames such as `A>B`.
    fn before(renames: &str, present: &str) -> (String, String) {
        let names = Vec::from_iter(present.split(' ').map(str::to_owned));
        let columns = names.iter().map(|name| ColumnLayout {
            name: name.clone(),
            type_name: "DATE".to_owned(),
            length: None,
            precision: None,
            scale: None,
            is_nullable: true,
        });
        let present = TableLayout {
            name: table("T"),
            columns: columns.collect(),
            primary_key: vec![names[1].clone()],
            unique_indexes: Vec::new(),
            logging: SupplementalLogging::All,
            last_ddl_us: 0,
        };
        let storage =
            TableStorage { positions: (1..).zip(names).collect(), ..TableStorage::default() };
        let renames = renames.split(' ').filter_map(|it| it.split_once('>'));
        let renames = Vec::from_iter(renames.map(|(from, to)| Rename {
            scn: Scn(1),
            from: from.into(),
            to: to.into(),
        }));

        let past = past_layout(&present, &columns_before(&renames, &present, &storage)).unwrap();
        let columns = Vec::from_iter(past.columns.into_iter().map(|column| column.name));
        (columns.join(" "), past.primary_key.join(" "))
    }

    #[test]
    fn renames_are_undone_in_reverse() {
        for (renames, present, columns, key) in [
            ("A>X X>Y", "ID Y B", "ID A B", "A"),
            ("A>T B>A T>B", "ID B A", "ID A B", "A"),
            ("A>OLD", "ID OLD B A C", "ID A B", "A"),
            ("A>OLD A>NEW", "ID OLD NEW", "ID A", "A"),
            ("VIRTUAL>V", "ID A", "ID A", "A"),
        ] {
            assert_eq!(before(renames, present), (columns.into(), key.into()), "{renames}");
        }
    }
}
