//! Limits the check of foreign keys to the references that changed rows can have broken.

use std::collections::BTreeMap;

use super::foreign_keys::{ForeignKey, Reference};
use crate::changes::{ChangedRows, Changes, Extent, RowEffect};
use crate::column::Kind;
use crate::read::LOOKUP_KEYS;
use crate::{Database, Error, TableName, TargetNames};

impl Database {
    /// Returns the foreign keys from or to `tables` that the source's `changes` may have broken in
    /// this target, given that no row violated them before.
    ///
    /// # Errors
    /// If a query fails.
    pub async fn suspect_foreign_keys(
        &mut self,
        tables: &[TableName],
        changes: &Changes,
        names: &TargetNames,
    ) -> Result<Vec<ForeignKey>, Error> {
        let mut extents = BTreeMap::new();
        for (table, extent) in &changes.tables {
            // If several source tables share one target table, all of its rows count as changed.
            extents.entry(names.of(table)).and_modify(|it| *it = &Extent::Whole).or_insert(extent);
        }
        let mut suspects = Vec::new();
        for reference in self.references(tables).await? {
            let ends = [&reference.key.table, &reference.key.parent];
            let is_intact = match ends.map(|table| extents.get(table).copied()) {
                [Some(Extent::Whole), _] | [_, Some(Extent::Whole)] => false,
                ends => self.is_intact(&reference, ends, names).await?,
            };
            suspects.extend((!is_intact).then_some(reference.key));
        }
        Ok(suspects)
    }

    /// Returns true if the changed rows are proven to have kept a foreign key.
    async fn is_intact(
        &mut self,
        reference: &Reference,
        [child, parent]: [Option<&Extent>; 2],
        names: &TargetNames,
    ) -> Result<bool, Error> {
        if let Some(Extent::Rows(rows)) = child
            && !self.have_parents(&reference.key, rows, names).await?
        {
            return Ok(false);
        }

        // Only the removal of a parent can orphan a row. Look up the rows that refer to its key.
        let Some(Extent::Rows(rows)) = parent else { return Ok(true) };
        let referring = rows.columns.iter().map(|name| reference.referring.get(name).cloned());
        let columns: Option<Vec<_>> = referring.collect();
        let Some(columns) = columns.filter(|it| it.len() == reference.referring.len()) else {
            // The former values of another unique key are not known.
            return Ok(rows.keys.values().all(|effect| *effect == RowEffect::Inserted));
        };
        let mut keys = rows.keys.clone();
        keys.retain(|_, effect| *effect == RowEffect::Removed);
        self.have_parents(&reference.key, &ChangedRows { columns, keys }, names).await
    }

    /// Returns true if the referring table's rows with these values are proven to have parents.
    async fn have_parents(
        &mut self,
        key: &ForeignKey,
        rows: &ChangedRows,
        names: &TargetNames,
    ) -> Result<bool, Error> {
        let Some(table) = self.describe(&key.table).await? else { return Ok(false) };
        let column = |name: &String| {
            let column = table.columns.iter().find(|column| column.name == *name)?;
            // Another engine may print a time with a zone.
            let is_foreign_time =
                names.engines[0] != column.engine && matches!(column.kind, Kind::Temporal { .. });
            (column.is_found_by_printed_text(names.engines[0]) && !is_foreign_time)
                .then_some(column)
        };
        let Some(columns) = rows.columns.iter().map(column).collect::<Option<Vec<_>>>() else {
            return Ok(rows.keys.is_empty());
        };

        let fields: Vec<_> =
            columns.iter().map(|it| format!("c.{}", it.engine.quoted(&it.name))).collect();
        for keys in Vec::from_iter(rows.keys.keys()).chunks(LOOKUP_KEYS) {
            let tuples = keys.iter().map(|key| {
                let values = columns.iter().zip(*key).map(|(column, text)| column.literal(text));
                format!("({})", values.collect::<Vec<_>>().join(", "))
            });
            let tuples = tuples.collect::<Vec<_>>().join(", ");
            let sql = format!("{} AND ({}) IN ({tuples})", key.violations, fields.join(", "));
            // With LIMIT 1, the planner may prefer a scan that it expects to end early.
            if self.value(&format!("SELECT COUNT(*) FROM ({sql}) v")).await? != "0" {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
