//! Takes over the definitions that an existing target shares with its source, so that they follow
//! the source as if Highwater had created them. Objects that only the target has are left alone.

use super::Copier;
use crate::definitions::changes::{CreatedObjects, DefinitionComparison, TableEditor};
use crate::definitions::model::{DefinedColumn, DefinedTable, DefinitionCatalog};
use crate::definitions::reader::CatalogSession;
use crate::definitions::runner::DdlRunner;
use crate::definitions::wanted::TableTranslator;
use crate::definitions::{Stage, read_only, shared_engine, target_catalog};
use crate::error::Result;
use crate::shared::record::target_table;
use crate::shared::target::Target;

impl Copier {
    /// Records the shared definitions, and changes none. Returns a warning for each table that is
    /// left out. It is safe to call again until the sink has started.
    pub(crate) async fn adopt(&self) -> Result<Vec<String>> {
        if !self.settings.adopts_tables || shared_engine(&self.settings).is_none() {
            return Ok(Vec::new());
        }

        let mut target = Target::connect(&self.settings).await?;
        let mut runner = DdlRunner::new(&mut target, &self.settings);
        runner.lock(true).await?;

        let warnings = self.adopt_tables(&mut runner).await?;
        if let Some(mut pass) = self.begin_pass(&mut runner, Stage::CaughtUp).await? {
            pass.adopt_shared();
            pass.end(&mut runner).await?;
            let mut session = read_only(&self.settings.address, "target").await?;
            runner.store().record_adopted(&mut session).await?;
        }

        runner.unlock().await?;
        Ok(warnings)
    }

    async fn adopt_tables(&self, runner: &mut DdlRunner<'_>) -> Result<Vec<String>> {
        let Self { settings, topic, selection, .. } = self;
        let mut session = read_only(&settings.address, "target").await?;
        let mut reader = CatalogSession::Separate(&mut session);
        let mut target = target_catalog(settings, &mut reader).await?;
        let names = self.copy_names(&target)?;
        reader.fill(&mut target, &Vec::from_iter(names.values().cloned())).await?;

        let source = self.source(&Vec::from_iter(names.keys().cloned())).await?.catalog;
        let translator =
            TableTranslator::new(settings, [&source, &target], &names, selection.has_column_rules);

        let mut warnings = Vec::new();
        for (name, copy) in &names {
            let Some((own, actual)) = source.table(name).zip(target.table(copy)) else { continue };
            let wanted = translator.wanted(own, actual).table;
            if let Some(part) = find_design_difference(own, &wanted, actual) {
                warnings.push(format!(
                    "the two databases differ in {part} of {copy}, so change that table's indexes, \
                     constraints and enum labels in both"
                ));
                continue;
            }

            let mut created =
                shared_parts(TableEditor { target: &target, table: actual }, own, &wanted);
            created.target =
                target_table(settings, topic, target.dialect(), &selection.database, name)?;
            runner.store().set_created(&created.target, &created).await?;
        }

        runner.store().claim(shared_enums(&source, &target)).await?;
        Ok(warnings)
    }
}

/// Names a part of `actual` that differs from the source by design, so that adoption would rewrite it.
fn find_design_difference(
    source: &DefinedTable,
    wanted: &DefinedTable,
    actual: &DefinedTable,
) -> Option<String> {
    let differs = |old: &&DefinedColumn| {
        let Some(new) = wanted.column(&old.name) else { return false };
        let has_more_labels = !old.labels.is_empty()
            && old.labels.len() < new.labels.len()
            && old.labels.iter().all(|label| new.labels.contains(label));

        (old.is_custom || new.is_custom) && old.declared != new.declared && !has_more_labels
            || old.collation != new.collation
            || old.generated.is_empty() != new.generated.is_empty()
    };
    if let Some(column) = actual.columns.iter().find(differs) {
        return Some(format!("column {}", column.name));
    }

    if actual.key != wanted.key {
        return Some("the primary key".to_owned());
    }

    let has_own_partitions = actual.partitioning == source.partitioning
        && actual.partitions.iter().any(|own| !source.partitions.contains(own));
    if has_own_partitions { Some("the partitions".to_owned()) } else { None }
}

/// Returns the record that claims the parts which the target table has in common with its source.
fn shared_parts(
    editor: TableEditor<'_>,
    source: &DefinedTable,
    wanted: &DefinedTable,
) -> CreatedObjects {
    let actual = editor.table;
    let mut created = CreatedObjects { source: source.name.clone(), ..CreatedObjects::default() };

    // Two servers can print one expression differently, which must not rewrite the table.
    for column in wanted.columns.iter().filter(|column| !column.generated.is_empty()) {
        created
            .generated
            .entry(column.name.clone())
            .or_default()
            .source
            .clone_from(&column.generated);
    }
    created = DefinitionComparison { editor, wanted, created: &created, delivered: &[] }.claimed();

    // A constraint rejects rows even if the sink's level would not have created it.
    for object in source.objects.iter().filter(|own| actual.object(&own.key()).is_some()) {
        created.objects.entry(object.key()).or_insert_with(|| object.definition.clone());
    }

    let stored = wanted.columns.iter().filter(|column| column.generated.is_empty());
    created.adopted_columns = stored.map(|column| column.name.clone()).collect();
    created
}

/// Returns the ledger's keys of the enum types that both databases have, with the same labels.
fn shared_enums(source: &DefinitionCatalog, target: &DefinitionCatalog) -> Vec<String> {
    let shared = target.prerequisites.iter().filter(|own| {
        !own.labels.is_empty()
            && source.prerequisites.iter().any(|it| it.is_same(own) && it.labels == own.labels)
    });
    shared.map(|own| format!("type {}", own.references.concat())).collect()
}
