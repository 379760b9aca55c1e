//! Binds the existing tables to the source's ids before the first record is applied.
//!
//! A record can affect tables that have had no record yet: a rename takes another table's name, and
//! a default partition's rows depend on the bounds of the others.

use std::sync::Arc;

use highwater_connector::schema_topic;

use crate::error::Result;
use crate::evolve::{Mapping, Member};
use crate::record::{Action, Partition, SOURCE_PARTITION, Shape};
use crate::sql::{Dialect as _, ValueList};
use crate::target::is_own_table;
use crate::write::Entry;
use crate::write::apply::Applier;
use crate::write::tables::check_names;

/// Returns the shape and the generation of a record that comes from a trail.
fn trail_shape(entry: &Entry) -> Option<(&Shape, String)> {
    let change = entry.change.as_ref()?;
    let is_trail = match &change.shape.identity {
        Some(identity) => identity.is_trail,
        // The empty snapshot of a table that has left has no ids.
        None => change.action == Action::SnapshotBegin,
    };
    is_trail.then_some((&*change.shape, entry.hw.as_ref()?.generation.to_string()))
}

impl Applier {
    /// Binds all tables in one transaction, unless the sink has a mapping already.
    pub(in crate::write) async fn bind_adopted(
        &mut self,
        batch: &[Entry],
        is_open: bool,
    ) -> Result<()> {
        if !self.settings.adopts_tables || !self.mappings.is_empty() {
            return Ok(());
        }

        let Some((first, generation)) = batch.iter().find_map(trail_shape) else { return Ok(()) };
        let Some((trail, _)) = &first.source else { return Ok(()) };

        let descriptions = self.context.table_descriptions(&schema_topic(trail)).await?;
        let mut shapes = first.first_versions(&self.settings, &generation, &descriptions)?;
        shapes.retain(|shape| {
            !is_own_table(&shape.table.table) && check_names(self.settings.engine(), shape).is_ok()
        });

        if !is_open {
            self.target.execute("BEGIN").await?;
        }
        for (sequence, shape) in (1..).zip(&shapes) {
            match shape.identity.as_ref().and_then(|identity| identity.root.as_ref()) {
                Some(root) => self.bind_partition(shape, root, sequence).await?,
                None => self.bind_table(shape).await?,
            }
        }
        if !is_open {
            self.target.execute("COMMIT").await?;
        }
        Ok(())
    }

    async fn bind_table(&mut self, shape: &Arc<Shape>) -> Result<()> {
        let Some(identity) = &shape.identity else { return Ok(()) };
        if self.mappings.contains_key(&identity.table_id) {
            return Ok(());
        }
        let Some(mut mapping) = self.adopt(&identity.table_id, shape, None).await? else {
            return Ok(());
        };

        mapping.mark_adopted();

        // No snapshot follows that would fill a column which only the source has.
        let ids = shape.columns.iter().filter_map(|column| column.id.clone());
        let missing = ids.filter(|id| id != SOURCE_PARTITION && mapping.column(id).is_none());
        mapping.unfilled = missing.collect();

        self.store(&mapping).await?;
        self.register(shape).await
    }

    async fn bind_partition(
        &mut self,
        shape: &Shape,
        root: &Arc<Shape>,
        sequence: u64,
    ) -> Result<()> {
        let Some(partition) = root.partition() else { return Ok(()) };
        let Some(table) = self.cached_table(&root.table).await? else { return Ok(()) };
        self.bind_table(&root.keyed_for(&table.keys)).await?;

        let mut mapping = Mapping::new(&partition.id, shape);
        mapping.member = Some(Member { partition: partition.clone(), sequence });
        mapping.mark_adopted();
        self.store(&mapping).await?;
        self.list_values(partition).await
    }

    /// Lists the keys of a partition whose bounds the sink cannot evaluate, as its snapshot would have.
    async fn list_values(&mut self, partition: &Partition) -> Result<()> {
        let Some(list) = ValueList::of(&self.settings.connector, partition) else { return Ok(()) };
        let Some(mut root) = self.mappings.get(&partition.root).cloned() else { return Ok(()) };

        let engine = self.settings.engine();
        let value = |id: &String| Some(format!("t.{}", engine.quoted(&root.column(id)?.name)));
        let values: Option<Vec<_>> = list.columns.iter().map(value).collect();
        let Some((values, table)) = values.zip(self.target.describe(&partition.name).await?) else {
            root.has_own_rows = true;
            return self.store(&root).await;
        };

        let rows = format!("{} t", engine.qualified(&table.name));
        self.target.execute(list.addition(engine, &values).join(&rows)).await.map(drop)
    }
}
