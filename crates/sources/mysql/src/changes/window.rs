//! Updates the rows of a snapshot chunk to a known position in the binary log.
//!
//! A query has no exact position in MySQL's log. The connector therefore collects the table's
//! changes in a window of the log around the query. The query sees every transaction before the
//! window and none after it. Applying all changes in the window gives the rows as of the window's
//! end, whether or not the query saw those changes.

use std::collections::{HashMap, HashSet};

use crate::binlog::rows::Field;
use crate::name::TableName;
use crate::schema::{Definition, Kind, Layout};

/// Maximum size of the changes buffered while a chunk is read. Above it, they are discarded and the
/// chunk is read again.
const MAX_BYTES: usize = 24 << 20;

/// A row whose fields own their data instead of borrowing it from a binlog event.
pub(crate) type OwnedRow = Vec<Field<'static>>;

/// The value of one key column, in a form that sorts as it does on the server. The order is
/// reliable only for the column types that the connector compares itself.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum KeyPart<'a> {
    Number(i128),
    Text(&'a str),
}

pub(crate) fn sort_key<'a>(definition: &Definition, key: &'a [String]) -> Vec<KeyPart<'a>> {
    let part = |(index, text): (usize, &'a String)| match definition.columns[index].kind {
        Kind::Int { .. } | Kind::Year => KeyPart::Number(text.parse().unwrap_or_default()),
        _ => KeyPart::Text(text),
    };
    definition.key_indexes().into_iter().zip(key).map(part).collect()
}

/// Returns the values of a row's key columns as text, or `None` if any of the values is
/// unavailable.
pub(crate) fn key_of(layout: &Layout, row: &[Field<'_>]) -> Option<Vec<String>> {
    let text = |index: usize| match layout.owned(index, row.get(index)?) {
        Field::Text(text) => Some(text),
        _ => None,
    };
    layout.definition.key_indexes().into_iter().map(text).collect()
}

/// A buffer for the row changes that are logged for a table while a snapshot query reads a chunk of
/// that table.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) table: TableName,
    /// Whether the collected changes are unusable, so that the chunk must be read again.
    pub(crate) is_void: bool,
    /// Whether a foreign key action may have changed rows of the table without row events.
    pub(crate) has_cascades: bool,
    /// The table's column names when the window opened. A change with other columns voids the window.
    names: Vec<String>,
    changes: Vec<[Option<OwnedRow>; 2]>,
    bytes: usize,
}

impl Window {
    pub(crate) fn new(table: &TableName, definition: &Definition) -> Self {
        let names = definition.columns.iter().map(|column| column.name.clone()).collect();
        Self {
            table: table.clone(),
            is_void: false,
            has_cascades: false,
            names,
            changes: Vec::new(),
            bytes: 0,
        }
    }

    pub(crate) const fn is_quiet(&self) -> bool {
        !self.is_void && !self.has_cascades && self.changes.is_empty()
    }

    /// Adds the before and the after image of a change.
    pub(crate) fn add(&mut self, layout: &Layout, images: [Option<&[Field<'_>]>; 2]) {
        self.is_void |= self.bytes > MAX_BYTES
            || !layout.definition.columns.iter().map(|column| &column.name).eq(&self.names);
        if self.is_void {
            return self.changes.clear();
        }
        let owned = |row: &[Field<'_>]| {
            row.iter().enumerate().map(|(at, field)| layout.owned(at, field)).collect()
        };
        let change: [Option<OwnedRow>; 2] = images.map(|row| row.map(owned));
        self.bytes += change.iter().flatten().flatten().map(Field::size).sum::<usize>();
        self.changes.push(change);
    }

    /// Returns the keys of all rows that [`Self::apply`] may replace or remove.
    pub(crate) fn changed_keys(&self, layout: &Layout) -> HashSet<Vec<String>> {
        let images = self.changes.iter().flatten().flatten();
        images.map(|row| key_of(layout, row).unwrap_or_default()).collect()
    }

    /// Applies the collected row changes to the rows of a snapshot chunk, preserving row order.
    ///
    /// A row with a new key is added if `in_range` accepts the key. If `in_range` is `None`, no
    /// rows are added, because inserts are delivered as change events.
    pub(crate) fn apply(
        self,
        layout: &Layout,
        rows: Vec<OwnedRow>,
        in_range: Option<&impl Fn(&[String]) -> bool>,
    ) -> Vec<OwnedRow> {
        if self.changes.is_empty() {
            return rows;
        }

        let key = |row: &OwnedRow| key_of(layout, row).unwrap_or_default();
        let mut places: HashMap<Vec<String>, usize> = rows.iter().map(key).zip(0..).collect();
        let mut rows: Vec<Option<OwnedRow>> = rows.into_iter().map(Some).collect();
        for [before, after] in self.changes {
            // Remove the row under the old key, then put the new image in the place of the new key.
            let old = before.as_ref().and_then(|row| rows[*places.get(&key(row))?].take());
            let Some(mut new) = after else { continue };
            let new_key = key(&new);
            let mut replaced = None;
            if let Some(place) = places.get(&new_key) {
                replaced = rows[*place].take();
            } else if in_range.is_some_and(|test| test(&new_key)) {
                places.insert(new_key.clone(), rows.len());
                rows.push(None);
            }

            // A minimal image lacks columns, which the query's row may have.
            for (field, earlier) in new.iter_mut().zip(old.or(replaced).into_iter().flatten()) {
                if *field == Field::Absent {
                    *field = earlier;
                }
            }

            if let Some(place) =
                places.get(&new_key).filter(|_| in_range.is_some() || before.is_some())
            {
                rows[*place] = Some(new);
            }
        }

        let mut rows: Vec<(Vec<String>, OwnedRow)> =
            rows.into_iter().flatten().map(|row| (key(&row), row)).collect();
        if in_range.is_some() {
            rows.sort_by(|(one, _), (other, _)| {
                sort_key(&layout.definition, one).cmp(&sort_key(&layout.definition, other))
            });
        }
        rows.into_iter().map(|(_, row)| row).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::schema::Column;

    fn row((id, value): (&i8, &usize)) -> OwnedRow {
        vec![Field::Text(id.to_string()), Field::Text(value.to_string())]
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn a_chunk_read_anywhere_in_its_window_becomes_the_rows_at_its_end(
            moves in prop::collection::vec((-12..12_i8, prop::option::of(-12..12_i8)), 0..30),
            read_at in any::<prop::sample::Index>(),
        ) {
            let columns = ["id", "v"].map(|name| Column::new(name, Kind::Int { bytes: 1, is_unsigned: false }));
            let definition = Definition { columns: columns.into(), key: vec!["id".into()], ..Definition::default() };
            let mut window = Window::new(&TableName::new("d", "t"), &definition);
            let layout = Layout::new(definition, Vec::new(), &Default::default());
            let mut table: BTreeMap<i8, usize> = (-12..12).step_by(2).map(|id| (id, 0)).collect();
            let chunk = |table: &BTreeMap<i8, usize>| table.range(-5..=10).map(row).collect::<Vec<_>>();
            let mut states = vec![chunk(&table)];
            for (value, (from, to)) in (1..).zip(moves) {
                let before = table.remove(&from).map(|old| row((&from, &old)));
                let to = to.map(|to| if table.contains_key(&to) { from } else { to });
                table.extend(to.map(|to| (to, value)));
                window.add(&layout, [before.as_deref(), to.map(|to| row((&to, &value))).as_deref()]);
                states.push(chunk(&table));
            }
            let in_range = |key: &[String]| (-5..=10).contains(&key[0].parse::<i8>().unwrap());
            prop_assert_eq!(window.apply(&layout, read_at.get(&states).clone(), Some(&in_range)), chunk(&table));
        }
    }
}
