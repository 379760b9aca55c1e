//! Replaces the positions and stored bytes in a statement with names and literals.

use std::collections::BTreeMap;

use super::renames::PastColumn;
use super::stored_value;
use crate::schema::{ColumnType, is_system_column, keeps_values};
use crate::statement::{Literal, Quoting, read_row};
use crate::{ColumnLayout, TableStorage, Verb};

/// The columns of the version with which rows are delivered, by their stored positions.
#[derive(Debug)]
pub(super) struct ColumnPositions(BTreeMap<u32, ColumnLayout>);

impl ColumnPositions {
    /// Finds the `known` columns of a version by name. Returns `None` if one has been converted.
    pub(super) fn new(known: &[ColumnLayout], stored: &[PastColumn]) -> Option<Self> {
        let known = BTreeMap::from_iter(known.iter().map(|column| (&column.name, column)));
        let mut columns = BTreeMap::new();
        for PastColumn { layout, position, .. } in stored {
            let Some(own) = known.get(&layout.name).copied() else { continue };
            // A TIMESTAMP keeps the seven bytes of a DATE.
            let gains_fraction = own.column_type() == ColumnType::Date
                && matches!(layout.column_type(), ColumnType::Timestamp { .. });
            if !keeps_values(own, layout) && !gains_fraction {
                return None;
            }
            columns.extend(position.map(|position| (position, own.clone())));
        }
        Some(Self(columns))
    }

    /// Returns `None` unless every value can be read.
    pub(super) fn rewrite(&self, sql: &str, storage: &TableStorage) -> Option<String> {
        let mut row = read_row(sql, Quoting::Strict).ok()?;
        for (label, value) in row.before.iter_mut().chain(&mut row.after) {
            let position = label.strip_prefix("COL ")?.parse().ok()?;
            let (name, literal) = self.cell(position, value, storage)?;
            *label = name.into();
            *value = literal;
        }

        if row.verb == Verb::Insert {
            // Oracle stores no trailing NULL.
            for column in self.0.values().filter(|it| it.is_nullable && !it.has_pieces()) {
                if row.after.iter().all(|(given, _)| *given != column.name) {
                    row.after.push((column.name.clone().into(), Literal::Null));
                }
            }
        }
        Some(row.to_sql())
    }

    fn cell(
        &self,
        position: u32,
        stored: &Literal<'_>,
        storage: &TableStorage,
    ) -> Option<(String, Literal<'static>)> {
        let Some(column) = self.0.get(&position) else {
            // An unused column may hold the values of an excluded one.
            let name = storage.positions.get(&position).filter(|name| is_system_column(name))?;
            return Some((name.clone(), Literal::Unsupported));
        };

        let literal = match stored {
            // Delivery supplies a default that only the dictionary has.
            Literal::Null => Literal::Null,
            Literal::Raw(hex) => {
                let bytes = base16ct::mixed::decode_vec(hex.as_bytes()).ok()?;
                stored_value::literal(column, &bytes, storage)?
            }
            _ => return None,
        };
        Some((column.name.clone(), literal))
    }
}
