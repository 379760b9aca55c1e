//! Applies a sink's own lists of tables and columns outside the sink, with the sink's own code.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::WithheldPart;
use highwater_cdc::rules::shape::{self, ShapeError, ShapeSpec, TableShape};
use highwater_connector::{Config, Problem, TableDescription, name_parts};
use highwater_sink_task::selection::{KEYS, Selection, Selector};
use highwater_verify::{CopyOptions, CopyShapes, Listed, ShapeLookup, TableName, TargetNames};
use serde::Deserialize;
use serde_json::Value;

use super::qualified;
use crate::connector::Pipeline;
use crate::documents::DocumentOutline;
use crate::error::{CommandError, Exit};
use crate::server::{Server, decode, existing, own_path};
use crate::text::safe;

const VERSIONS_PATH: &str = "/tables?versions=true";

/// The part of a source's tables and columns that one sink receives. The default is all of them.
#[derive(Clone, Default)]
pub struct Narrowing(pub(crate) Arc<Selector>);

fn selection_of(sink: &Value) -> Result<Selection, CommandError> {
    let lists = KEYS.iter().chain(shape::KEYS).fold(Config::default(), |config, key| {
        config.with(key.name, sink[key.name].as_str().unwrap_or_default())
    });
    Selection::read(&lists).map_err(|Problem { key, message }| {
        CommandError::unchanged(
            Exit::Refused,
            "CONFIG_INVALID",
            format!("the sink's {key} {message}"),
        )
        .remedy(format!("correct {key}"))
    })
}

/// Reads every version of a source's tables. A source that does not exist yet has none.
pub async fn versions(
    api: &dyn Server,
    source: &str,
) -> Result<Vec<TableDescription>, CommandError> {
    let answer = existing(api.get(&own_path(source, VERSIONS_PATH)).await)?;
    answer.as_ref().map_or(Ok(Vec::new()), decode_versions)
}

/// Reads every version of a source's tables. Fails if the source does not exist.
pub async fn versions_of_existing(
    api: &dyn Server,
    source: &str,
) -> Result<Vec<TableDescription>, CommandError> {
    decode_versions(&api.get(&own_path(source, VERSIONS_PATH)).await?)
}

fn decode_versions(answer: &Value) -> Result<Vec<TableDescription>, CommandError> {
    /// The part of `SourceTables` that is needed. Its untyped versions would be another large copy.
    #[derive(Deserialize)]
    struct Answer {
        versions: Option<Vec<TableDescription>>,
    }

    Ok(decode::<Answer>(answer)?.versions.unwrap_or_default())
}

impl Narrowing {
    /// Applies a sink's configuration to all descriptions in its source's schema topic. Without
    /// descriptions, present names decide.
    pub fn new(sink: &Value, versions: &[TableDescription]) -> Result<Self, CommandError> {
        let selection = selection_of(sink)?;
        let versions = if selection.is_empty() { &[] } else { versions };
        Ok(Self::of(selection, versions))
    }

    fn of(selection: Selection, versions: &[TableDescription]) -> Self {
        let mut selector = Selector::new(selection);
        selector.update(versions);
        Self(Arc::new(selector))
    }

    /// Applies a sink's configuration to the tables of the connector `source`, following their
    /// renames. Calls the server only if the sink has a list.
    pub async fn load(api: &dyn Server, source: &str, sink: &Value) -> Result<Self, CommandError> {
        let selection = selection_of(sink)?;
        if selection.is_empty() {
            return Ok(Self::default());
        }
        Ok(Self::of(selection, &versions(api, source).await?))
    }

    /// Returns the selected tables that need a snapshot, because an earlier selection left out rows
    /// or values. `omissions` are those that the sink has stored in its target.
    pub async fn unfilled(
        api: &dyn Server,
        source: &str,
        sink: &Value,
        omissions: &[String],
    ) -> Result<BTreeSet<String>, CommandError> {
        if omissions.is_empty() {
            return Ok(BTreeSet::new());
        }
        let narrowing = Self::of(selection_of(sink)?, &versions(api, source).await?);
        Ok(narrowing.0.unfilled_tables(omissions))
    }

    /// Names each table that the new destination `reader` gets only by a name that it once had.
    pub fn warn_of_former_names(&self, api: &dyn Server, reader: &str) {
        for table in self.0.selected_by_former_names() {
            api.operator().warn(&format!(
                "{reader} also gets table {}, because it once had one of the listed names",
                safe(table)
            ));
        }
    }

    /// Returns true if the sink receives everything.
    pub fn is_empty(&self) -> bool {
        self.0.selection().is_empty()
    }

    /// Returns true if the sink receives the table with this qualified name.
    pub fn selects(&self, table: &str) -> bool {
        self.0.selects(table, &[])
    }

    /// Returns the present names of the columns that the sink hides in a described table.
    pub fn hidden_columns(&self, table: &str) -> Vec<String> {
        self.0.hidden_columns(table).map(str::to_owned).collect()
    }

    /// Returns the tables and columns that the sink does not receive, in every version.
    pub fn withheld(&self) -> BTreeSet<WithheldPart> {
        self.0.withheld()
    }

    pub(crate) fn selects_listed(&self, table: &Listed) -> bool {
        let parents: Vec<_> = table.ancestors.iter().map(qualified).collect();
        self.0.selects(&qualified(&table.name), &parents)
    }

    /// Keeps the tables that the sink receives.
    pub fn tables(&self, mut tables: Vec<Listed>) -> Vec<Listed> {
        // A table that waits for a review is left out too.
        let selection = self.0.selection();
        if !selection.lists_tables() && !selection.shape().needs_review() {
            return tables;
        }

        // A partitioned table may have no description, but its partitions know its former names.
        let mut parents_of_selected = BTreeSet::new();
        let mut parents_of_unselected = BTreeSet::new();
        for table in tables.iter().filter(|table| !table.is_partitioned) {
            let parents = if self.selects_listed(table) {
                &mut parents_of_selected
            } else {
                &mut parents_of_unselected
            };
            parents.extend(table.ancestors.iter().cloned());
        }

        // A partitioned table follows its partitions if they agree. Otherwise its own name decides.
        tables.retain(|table| {
            match (
                parents_of_selected.contains(&table.name),
                parents_of_unselected.contains(&table.name),
            ) {
                (true, false) => true,
                (false, true) => false,
                _ => self.selects_listed(table),
            }
        });
        tables
    }
}

/// The shaping rules, for Highwater's other crates. These methods can change in any release.
impl Narrowing {
    /// Returns the destination's selection of tables and columns.
    pub fn selection(&self) -> &Selection {
        self.0.selection()
    }

    /// Returns true if the sink receives a table that has these partitioned `parents`.
    pub fn selects_partition(&self, table: &str, parents: &[String]) -> bool {
        self.0.selects(table, parents)
    }

    /// Returns the shape of a described table, if a rule applies to it.
    pub fn shape_of(&self, table: &str) -> Option<&Result<Arc<TableShape>, ShapeError>> {
        self.0.shape_of(table)
    }

    /// Returns the qualified name that `rename` gives a source table.
    pub fn copy_name(&self, table: &str) -> Option<String> {
        self.selection().copy_name(table)
    }

    /// Returns the qualified name that a sink's `rename` gives a table, or else the table's own.
    pub fn renamed_table(sink: &BTreeMap<String, String>, table: &str) -> String {
        let renamed = sink.get(shape::SETTING).and_then(|rules| {
            // A plan calls this for every table, so the other tables' conditions are not parsed.
            let mut spec = ShapeSpec::parse(rules).ok()?;
            spec.0.retain(|_, entry| entry.name.is_some());
            Selection::read(&Config::default().with(shape::SETTING, spec.to_setting().as_str()))
                .ok()?
                .copy_name(table)
        });
        renamed.unwrap_or_else(|| table.to_owned())
    }

    /// Applies `rename` to the names of a target's tables.
    pub fn rename(&self, names: TargetNames) -> TargetNames {
        names.shaped(&self.shapes())
    }

    /// Returns the rules in the form that a comparison applies.
    pub fn shapes(&self) -> CopyShapes {
        CopyShapes::new(SinkShapes(self.selection().clone()))
    }
}

#[derive(Debug)]
struct SinkShapes(Selection);

impl ShapeLookup for SinkShapes {
    fn copy_name(&self, table: &TableName) -> Option<String> {
        self.0.copy_name(&qualified(table))
    }

    fn shape_of(&self, table: &TableName) -> Option<Result<Arc<TableShape>, ShapeError>> {
        self.0.shape_of(&qualified(table))
    }

    fn lacks_mask_key(&self) -> bool {
        self.0.lacks_mask_key()
    }
}

/// Limits a comparison to the tables and columns that a pipeline's sink selects, and adds its shaping
/// rules.
pub async fn narrow_comparison(
    api: &dyn Server,
    pipeline: &Pipeline,
    tables: &mut Vec<Listed>,
    options: &mut CopyOptions,
) -> Result<(), CommandError> {
    let narrowing = Narrowing::load(api, &pipeline.source.name, &pipeline.sink.config).await?;
    options.shapes = narrowing.shapes();

    let listed = tables.len();
    *tables = narrowing.tables(std::mem::take(tables));
    if tables.len() < listed {
        api.operator().note(&format!(
            "Not compared: {} of {listed} tables, which pipeline {} does not select.",
            listed - tables.len(),
            safe(&pipeline.sink.name)
        ));
    }

    for table in tables.iter() {
        for column in narrowing.hidden_columns(&qualified(&table.name)) {
            // A partition may be compared as a part of its partitioned table.
            let names = table.ancestors.iter().chain([&table.name]);
            options.base.ignored_columns.extend(names.map(|name| format!("{name}.{column}")));
        }
    }

    // A document is compared with its nested tables, even if only its root is listed.
    for table in DocumentOutline::of_sink(&pipeline.sink.config).nested_tables() {
        let name = name_parts(table).join(".");
        let hidden = narrowing.hidden_columns(table);
        options.base.ignored_columns.extend(hidden.iter().map(|column| format!("{name}.{column}")));
    }
    Ok(())
}
