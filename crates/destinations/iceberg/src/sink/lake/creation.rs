//! Creates a table with the partitions, the sort order and the properties that were chosen for it.

use highwater_cdc::batch::TableVersion;

use super::Lake;
use crate::catalog::LoadedTable;
use crate::error::{Error, Result};
use crate::format::{
    Design, FIRST_PARTITION_ID, PartitionField, Properties, Schema, SortField, Transform,
};
use crate::maintenance::FileNames;
use crate::settings::{TableChoice, table_key};
use crate::sink::checkpoint::{Checkpoint, Stored as _};
use crate::sink::evolve::{Mapping, Plan, Planner};
use crate::sink::mirror::Mirror;
use crate::sink::publication::Publication;

/// The choices from which a table is created.
pub(super) struct Blueprint {
    pub(super) plan: Plan,
    pub(super) choice: TableChoice,
    /// The value of [`Checkpoint::choice`].
    pub(super) origin: Option<(String, String)>,
    pub(super) is_copying: bool,
    pub(super) predecessor: Option<FileNames>,
}

/// A table as the catalog creates it.
pub(super) struct NewTable {
    pub(super) schema: Schema,
    pub(super) design: Design,
    pub(super) properties: Properties,
}

impl Lake {
    pub(super) fn create(&self, source: &str, layout: &TableVersion) -> Result<LoadedTable> {
        let settings = &*self.settings;
        // A renamed table keeps the types and the design of the copy that has its id.
        let former = self.copy_with_id(layout.description.identity.id.as_ref());
        let plan = match former {
            Some(former) => former.plan(layout),
            None => Planner::new(layout, &[], &Mapping::default(), settings).plan(),
        };
        let own = settings.choices.tables.get(source).filter(|choice| !choice.text.is_empty());
        let (choice, origin) = match (own, former) {
            (Some(own), _) => (own.clone(), Some((source.to_owned(), own.text.clone()))),
            (None, Some(former)) => {
                (self.inherited_choice(former, &plan)?, former.checkpoint.choice.clone())
            }
            (None, None) => (TableChoice::default(), None),
        };
        let is_copying =
            former.is_none_or(|former| former.checkpoint.is_copying || settings.is_history);

        let new =
            self.define(source, Blueprint { plan, choice, origin, is_copying, predecessor: None })?;
        self.catalog.create(&settings.table_name(source), &new.schema, &new.design, &new.properties)
    }

    /// Builds a new table's definition. Fails if the chosen partitions or sort order do not suit the columns.
    pub(super) fn define(&self, source: &str, blueprint: Blueprint) -> Result<NewTable> {
        let settings = &*self.settings;
        let Blueprint { mut plan, choice, origin, is_copying, predecessor } = blueprint;

        let schema = plan.schema.renumbered();
        (1..).zip(&mut plan.mapping.columns).for_each(|(field, column)| column.field = field);
        plan.mapping.last_field = schema.highest_field_id();
        plan.mapping.retired.clear();
        let design = design(source, &choice, &schema, &plan.mapping)?;

        let checkpoint = Checkpoint {
            connector: settings.connector.clone(),
            cluster: self.state.ledger.clusters.last().cloned(),
            source: source.to_owned(),
            is_history: settings.is_history,
            mapping: plan.mapping,
            is_copying,
            predecessor,
            // A table's changes can precede its first snapshot.
            doubt: Some(-1),
            choice: origin,
            ..Checkpoint::default()
        };
        let mut properties = settings.choices.properties.clone();
        properties.extend(choice.properties);
        properties.extend(checkpoint.properties()?);
        properties.extend(Publication::Incomplete.properties(None));
        Ok(NewTable { schema, design, properties })
    }

    fn copy_with_id(&self, id: Option<&String>) -> Option<&Mirror> {
        let copies = self
            .mirrors
            .values()
            .filter(|it| id.is_some() && it.checkpoint.mapping.table_id.as_ref() == id);
        copies.max_by_key(|mirror| mirror.checkpoint.has_rows)
    }

    /// Returns a copy's design, under the names that its columns have in `plan`.
    fn inherited_choice(&self, former: &Mirror, plan: &Plan) -> Result<TableChoice> {
        let metadata = former.writer.metadata();
        let name = |id| Some(plan.schema.field(id)?.name.clone());
        let partition = former.writer.partition_fields()?;
        let sort = metadata.sort_order().fields.into_iter().take_while(SortField::is_identity);
        let chosen = former
            .checkpoint
            .choice
            .as_ref()
            .and_then(|(table, _)| self.settings.choices.tables.get(table));
        Ok(TableChoice {
            partition: partition
                .iter()
                .filter_map(|it| Some((name(it.source_id)?, it.transform)))
                .collect(),
            sort: sort.filter_map(|it| Some((name(it.source_id)?, it.is_descending()))).collect(),
            ..chosen.cloned().unwrap_or_default()
        })
    }
}

fn design(
    source: &str,
    choice: &TableChoice,
    schema: &Schema,
    mapping: &Mapping,
) -> Result<Design> {
    let problem =
        |setting, why: String| Error::Rejected(format!("{} {why}", table_key(source, setting)));
    let column = |setting, name: &String| {
        let mapped = mapping.columns.iter().find(|column| column.name == *name);
        let field = mapped
            .and_then(|column| schema.field(column.field))
            .or_else(|| schema.field_named(name));
        field.ok_or_else(|| {
            problem(setting, format!("names column {name}, which the table's records lack"))
        })
    };
    let mut design = Design::default();
    for (field_id, (name, transform)) in (FIRST_PARTITION_ID..).zip(&choice.partition) {
        let field = column("partition.by", name)?;
        if transform.result(&field.kind).is_none() {
            let why = format!(
                "cannot apply {} to column {name} of type {}",
                transform.name(),
                field.kind
            );
            return Err(problem("partition.by", why));
        }

        let mut name = field.name.clone();
        // Only an identity field may have the name of a column.
        while *transform != Transform::Identity && schema.field_named(&name).is_some() {
            name = format!("{name}_{}", transform.name());
        }

        design.partition.push(PartitionField {
            source_id: field.id,
            field_id,
            name,
            transform: *transform,
        });
    }

    for (name, is_descending) in &choice.sort {
        design.sort.push(SortField::new(column("sort.by", name)?.id, *is_descending));
    }
    Ok(design)
}
