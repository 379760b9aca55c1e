//! Replaces a table for a rebuild, if a first copy would get another design than the table has.

use highwater_cdc::batch::TableVersion;

use super::Lake;
use super::creation::Blueprint;
use crate::format::{Schema, Type};
use crate::maintenance::FileNames;
use crate::sink::checkpoint::Checkpoint;
use crate::sink::errors::Result;
use crate::sink::evolve::Planner;
use crate::sink::ledger::LedgerEntry;

fn column_types(schema: &Schema) -> Vec<&Type> {
    schema.fields.iter().filter(|it| !it.is_placeholder()).map(|it| &it.kind).collect()
}

impl Lake {
    /// Returns the blueprint of a first copy. The settings for a renamed table or column still apply.
    fn first_copy(&self, source: &str, layout: &TableVersion, old: &Checkpoint) -> Blueprint {
        let plan = Planner::new(layout, &[], &old.mapping, &self.settings).plan();
        let former_name = old.choice.as_ref().map(|(table, _)| table.as_str());
        let chosen = [source].into_iter().chain(former_name).find_map(|table| {
            self.settings.choices.tables.get_key_value(table).filter(|(_, it)| !it.text.is_empty())
        });

        Blueprint {
            plan,
            choice: chosen.map(|(_, choice)| choice.clone()).unwrap_or_default(),
            origin: chosen.map(|(table, choice)| (table.clone(), choice.text.clone())),
            is_copying: true,
            predecessor: None,
        }
    }

    /// Returns true if reading the rows into the present table would not give a first copy's design.
    pub(in crate::sink) fn needs_replacement(
        &self,
        source: &str,
        layout: &TableVersion,
    ) -> Result<bool> {
        let Some(mirror) = self.mirrors.get(source) else {
            return Ok(self.set_aside.contains(source));
        };
        let wanted = self.first_copy(source, layout, &mirror.checkpoint);
        let evolved = mirror.plan(layout);
        let metadata = mirror.writer.metadata();

        // A table gets its next schema with a row, so an empty table would keep the present one.
        let schema =
            if mirror.writer.has_rows() { &evolved.schema } else { mirror.writer.schema() };

        // The stored text does not show whether a column is in partition.by or in sort.by.
        let spec = metadata.spec(metadata.default_spec_id, mirror.writer.schema())?;
        let has_choice = mirror.checkpoint.choice.as_ref().map(|(_, text)| text)
            == wanted.origin.as_ref().map(|(_, text)| text)
            && (wanted.origin.is_none() || spec.fields.len() == wanted.choice.partition.len());

        let mut properties = self.settings.choices.properties.clone();
        properties.extend(wanted.choice.properties);

        Ok(!has_choice
            || column_types(schema) != column_types(&wanted.plan.schema)
            || properties.iter().any(|(name, value)| metadata.properties.get(name) != Some(value))
            || evolved.loses_key
            || mirror.check_partitions(&evolved.schema, None).is_err())
    }

    /// Drops a table with its rows, and creates it as a first copy would.
    pub(in crate::sink) fn replace(&mut self, source: &str, layout: &TableVersion) -> Result<()> {
        self.set_aside.remove(source);
        let name = self.settings.table_name(source);
        let Some(old) = self.catalog.load(&name)? else {
            self.mirrors.remove(source);
            return Ok(());
        };

        // Run every check that can reject the new table before dropping the old one.
        let checkpoint = self.own_checkpoint(source, &old)?;
        let mut blueprint = self.first_copy(source, layout, &checkpoint);
        if old.metadata.allows_deletion() {
            blueprint.predecessor = Some(FileNames::new(&old.metadata, 0));
        }
        let new = self.define(source, blueprint)?;

        self.state.mark_incomplete(source)?;
        self.discard(source)?;
        self.catalog.create(&name, &new.schema, &new.design, &new.properties)?;
        tracing::info!(table = source, "the Iceberg table was created again for a rebuild");

        *self.state.ledger.entry(source) = LedgerEntry::default();
        Ok(())
    }

    /// Deletes the sink's files of the table that this one replaced, because the regular erasure does
    /// not cover them. After a failure, the next task tries again.
    pub(super) fn erase_predecessor(&self, checkpoint: &mut Checkpoint) {
        let Some(names) = &checkpoint.predecessor else { return };
        let storage = self.catalog.storage();
        let erase = |folder: &String| {
            let files = storage.list(folder)?;
            let mut own = files.iter().filter(|file| !names.is_foreign(&file.name));
            own.try_for_each(|file| storage.delete(&file.location))
        };

        match erase(&names.data_folder).and_then(|()| erase(&names.metadata_folder)) {
            Ok(()) => checkpoint.predecessor = None,
            Err(error) => {
                tracing::warn!(folder = names.data_folder, %error, "the files of a replaced table are not erased");
            }
        }
    }
}
