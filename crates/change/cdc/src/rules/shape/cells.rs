//! Applies a table's rules to the batches of a direct copy, as `rows` does to a snapshot's records.

use bytes::Bytes;

use super::error::ShapeError;
use super::table::TableShape;
use crate::direct::cells::rows_of;

impl TableShape {
    /// Returns the destination's names of those `offered` columns that it receives.
    pub fn cell_names(&self, offered: &[String]) -> Vec<String> {
        let target = |name: &String| self.columns[self.position(name)?].target.clone();
        offered.iter().filter_map(target).collect()
    }

    /// Returns the matching rows of a batch, with the columns of [`Self::cell_names`]. A column that
    /// the description lacks is dropped, because no rule has seen it.
    ///
    /// # Errors
    /// If the rules cannot be applied to a row.
    pub fn apply_to_cells(&self, offered: &[String], batch: &[u8]) -> Result<Bytes, ShapeError> {
        // For each offered column, its index in the table's description.
        let positions: Vec<_> = offered.iter().map(|name| self.position(name)).collect();
        let mut shaped = Vec::with_capacity(batch.len());
        let mut cells = vec![None; self.columns.len()];

        for row in rows_of(batch).map_err(|_| self.unreadable_error())? {
            cells.fill(None);
            for (json, position) in row.zip(&positions) {
                if let Some(at) = position {
                    cells[*at] = Some(json);
                }
            }
            if !self.test_row(&cells)?.ok_or_else(|| self.missing_value_error("a tested value"))? {
                continue;
            }

            for at in positions.iter().flatten() {
                let column = &self.columns[*at];
                if column.target.is_none() {
                    continue;
                }

                let json = cells[*at].ok_or_else(|| self.unreadable_error())?;
                match &column.mask {
                    Some(mask) => mask.write(json, &mut shaped),
                    None => shaped.extend_from_slice(json.as_bytes()),
                }
                shaped.push(b'\t');
            }
            shaped.push(b'\n');
        }
        Ok(shaped.into())
    }
}
