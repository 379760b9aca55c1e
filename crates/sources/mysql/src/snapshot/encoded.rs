//! The rows of a direct copy, which stay as the server has encoded them unless they change. No I/O.

use bytes::Bytes;
use highwater_cdc::{Cell, Row, Scratch};
use highwater_database::mysql::fields;
use highwater_database::mysql::reader::{Malformed, Parsed};

use super::KeyOrdering;
use super::boundary::Boundary;
use super::chunk::{Fetched, FetchedRow};
use super::query::selected_row;
use crate::changes::{OwnedRow, Window, sort_key};
use crate::schema::{Layout, RowError};
use crate::tracking::Reach;

impl FetchedRow for Bytes {
    fn of(_: &Layout, encoded: &Bytes) -> Parsed<Self> {
        Ok(encoded.clone())
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.len()
    }
}

/// The fields of a row of a query. They are converted on demand, without allocations.
#[derive(Clone, Copy)]
pub(super) struct SelectedRow<'a> {
    pub(super) layout: &'a Layout,
    pub(super) fields: &'a [Option<&'a [u8]>],
}

impl Row for SelectedRow<'_> {
    type Error = RowError;

    #[inline]
    fn cell<'s>(&'s self, index: usize, scratch: &'s mut Scratch) -> Result<Cell<'s>, RowError> {
        match self.fields.get(index) {
            Some(Some(bytes)) => {
                let text = self.layout.selected_text(index, bytes, &mut scratch.text);
                text.map(Cell::Text).map_err(|Malformed(why)| RowError(why.to_owned()))
            }
            Some(None) => Ok(Cell::Null),
            None => Ok(Cell::Unavailable),
        }
    }
}

/// One chunk of a direct copy, as of the end of its window. Its rows have no order.
pub(super) struct DirectChunk {
    pub(super) unchanged: Vec<Bytes>,
    pub(super) changed: Vec<OwnedRow>,
    /// The key after which the next chunk begins. `None` for the last chunk.
    pub(super) next: Option<Boundary>,
    /// The range of keys whose changes are delivered after this chunk.
    pub(super) reach: Reach,
}

impl DirectChunk {
    /// Applies the changes in `window` to the rows that were fetched after the key `after`.
    pub(super) fn merge(
        fetched: Fetched<Bytes>,
        window: Window,
        layout: &Layout,
        after: Option<&Boundary>,
    ) -> Parsed<Self> {
        let definition = &layout.definition;
        let is_exact = KeyOrdering::of(definition) == KeyOrdering::Known;
        let next = if fetched.is_last { None } else { fetched.last };

        let mut unchanged = fetched.rows;
        let mut changed = Vec::new();
        let keys = window.changed_keys(layout);
        if !keys.is_empty() {
            let indexes = definition.key_indexes();
            let is_changed = |row: &mut Bytes| {
                keys.contains(&selected_key(layout, &indexes, row).unwrap_or_default())
            };
            for row in unchanged.extract_if(.., is_changed) {
                changed.push(selected_row(layout, &row)?);
            }
        }

        let in_range = |key: &[String]| {
            let key = sort_key(definition, key);
            after.is_none_or(|after| key > sort_key(definition, &after.key))
                && next.as_ref().is_none_or(|last| key <= sort_key(definition, &last.key))
        };
        let changed = window.apply(layout, changed, is_exact.then_some(&in_range));

        let reach = match &next {
            Some(last) if is_exact => Reach::UpTo(last.key.clone()),
            _ => Reach::All,
        };
        Ok(Self { unchanged, changed, next, reach })
    }
}

/// Returns the text of the columns at `indexes`, or `None` if one cannot be decoded.
fn selected_key(layout: &Layout, indexes: &[usize], row: &[u8]) -> Option<Vec<String>> {
    let text = |index: &usize| layout.selected(*index, fields(row).nth(*index)?.ok()??).ok();
    indexes.iter().map(text).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::binlog::rows::Field;
    use crate::name::TableName;
    use crate::schema::{Column, Definition, Kind};

    fn row((id, value): (&i8, &usize)) -> OwnedRow {
        vec![Field::Text(id.to_string()), Field::Text(value.to_string())]
    }

    fn encoded((id, value): (&i8, &usize)) -> Bytes {
        let mut bytes = Vec::new();
        for text in [id.to_string(), value.to_string()] {
            bytes.push(u8::try_from(text.len()).unwrap());
            bytes.extend(text.into_bytes());
        }
        bytes.into()
    }

    fn boundary(id: i8) -> Boundary {
        Boundary { key: vec![id.to_string()], bytes: Vec::new() }
    }

    fn sorted(rows: impl Iterator<Item = OwnedRow>) -> Vec<String> {
        let mut rows: Vec<_> = rows.map(|row| format!("{row:?}")).collect();
        rows.sort();
        rows
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn a_chunk_has_each_row_of_its_range_once_as_of_the_end_of_its_window(
            moves in prop::collection::vec((-12..12_i8, prop::option::of(-12..12_i8)), 0..30),
            read_at in any::<prop::sample::Index>(),
            limit in 1..12_usize,
        ) {
            let columns = ["id", "v"].map(|name| Column::new(name, Kind::Int { bytes: 1, is_unsigned: false }));
            let definition = Definition { columns: columns.into(), key: vec!["id".into()], ..Definition::default() };
            let mut window = Window::new(&TableName::new("d", "t"), &definition);
            let layout = Layout::new(definition, Vec::new(), &Default::default());

            let mut table: BTreeMap<i8, usize> = (-12..12).step_by(2).map(|id| (id, 0)).collect();
            let mut states = vec![table.clone()];
            for (value, (from, to)) in (1..).zip(moves) {
                let before = table.remove(&from).map(|old| row((&from, &old)));
                let to = to.map(|to| if table.contains_key(&to) { from } else { to });
                table.extend(to.map(|to| (to, value)));
                window.add(&layout, [before.as_deref(), to.map(|to| row((&to, &value))).as_deref()]);
                states.push(table.clone());
            }

            let read: Vec<_> = read_at.get(&states).range(-5..).take(limit).collect();
            let last = read.last().map(|(id, _)| **id);
            let is_last = read.len() < limit;
            let rows = read.into_iter().map(encoded).collect();
            let fetched = Fetched { rows, bytes: 0, last: last.map(boundary), is_last };
            let chunk = DirectChunk::merge(fetched, window, &layout, Some(&boundary(-6))).unwrap();

            let end = if is_last { i8::MAX } else { last.unwrap() };
            let reach = if is_last { Reach::All } else { Reach::UpTo(vec![end.to_string()]) };
            let unchanged = chunk.unchanged.iter().map(|row| selected_row(&layout, row).unwrap());
            prop_assert_eq!(sorted(unchanged.chain(chunk.changed)), sorted(table.range(-5..=end).map(row)));
            prop_assert_eq!(chunk.reach, reach);
        }
    }
}
