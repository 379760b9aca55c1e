//! Rejects the rules that cannot work, and finds the tables that a changed rule affects.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::SourceCatalog;
use highwater_cdc::rules::shape::{
    DestinationShape, ShapeError, ShapeFinding, ShapeRule, ShapeSpec,
};
use highwater_connector::definitions::Detail;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{SchemaLevel, Settings};
use highwater_pipeline_traits::selection::{versions, with_present_names};
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use super::binding::{DestinationView, KnownTables};
use super::constraints;
use super::samples::PassedChecks;
use crate::file::shape::{COLUMNS, MASK, NEW, RENAME, WHERE};
use crate::file::{PartSpec, Text};
use crate::model::pipeline::Kind;
use crate::model::selection::list_keys;
use crate::model::{listed, refused, settings_of};
use crate::observe::checks::Checks;
use crate::observe::row_rules::DESCRIPTION_TIMEOUT;
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::effects::keeps_rows;
use crate::plan::shape::constraints::{
    ConstrainedColumn, ConstraintKind, FilteredKey, MaskConflict,
};
use crate::plan::shape::dropped_masks::without_dropped_masks;
use crate::plan::shape::effects::ShapeDifference;
use crate::plan::shape::settings::{has_other_mask_key, stored_mask_key, stored_shape};
use crate::plan::shape::source_columns::{listed_columns, remove_lists, unlisted_patterns};
use crate::plan::unmet_needs::UnmetNeeds;
use crate::plan::wanted::resolved_secret;
use crate::source::plan::tables_of;
use crate::waiting::catch_up::barrier;

type Result<T> = std::result::Result<T, CommandError>;

/// Stands for a key that is not known, where no hash is computed.
pub(super) const ANY_KEY: &str = "any key of the right length";

pub(super) fn earlier_shape(change: &Change) -> ShapeSpec {
    change.before.as_ref().map(stored_shape).unwrap_or_default()
}

/// Returns the destinations whose rules a change can affect.
fn due_destinations<'c, 'a>(changes: &'c Changes<'a>) -> Vec<&'c DestinationChange<'a>> {
    let due = changes.destinations.iter().filter(|it| {
        let has_rules =
            !stored_shape(&it.change.after).is_empty() || !earlier_shape(&it.change).is_empty();
        has_rules && !(it.is_empty() && changes.source.is_empty())
    });
    due.collect()
}

/// Returns true if a finding is about a rule that the part already has. Such a rule follows its
/// table and column, whose names the catalog may no longer have.
fn is_stored_rule(error: &ShapeError, before: &ShapeSpec, after: &ShapeSpec) -> bool {
    let Some((old, new)) = before.0.get(&error.table).zip(after.0.get(&error.table)) else {
        return false;
    };

    match (&error.rule, &error.column) {
        (ShapeRule::Where, _) => old.condition == new.condition,
        (ShapeRule::Columns, Some(column)) if old.columns != new.columns => [old, new]
            .iter()
            .all(|it| it.columns.as_ref().is_some_and(|list| list.contains(column))),
        (ShapeRule::Columns, _) => old.columns == new.columns,
        (ShapeRule::Mask, Some(column)) if new.mask.contains_key(column) => {
            old.mask.get(column) == new.mask.get(column)
        }
        (ShapeRule::Mask, _) => old.mask == new.mask,
        _ => old.rename == new.rename && old.name == new.name,
    }
}

impl Checks<'_> {
    /// Fails at the first rule that cannot work, even after the statements for the `unmet` needs.
    /// Returns the tables that each sink must get again.
    pub(crate) async fn confirm_shapes(
        &self,
        changes: &mut Changes<'_>,
        unmet: &UnmetNeeds,
    ) -> Result<BTreeMap<String, Vec<String>>> {
        Box::pin(self.confirm_source_columns(&changes.source)).await?;

        let mut reshaped = BTreeMap::new();
        if due_destinations(changes).is_empty() {
            return Ok(reshaped);
        }

        let tables = Box::pin(self.known_tables(changes)).await?;
        self.review(changes, &tables)?;

        let changes = &*changes;
        for destination in due_destinations(changes) {
            let DestinationChange { wanted, change, .. } = destination;
            let view = self.view(&tables, destination)?;
            let rules = without_dropped_masks(view.shape.spec(), &tables.versions);
            let checked = DestinationShape::new(rules, Some(ANY_KEY))
                .map_err(|error| self.shape_mistake(&wanted.spec.part, &error))?;
            let mut findings = checked.check_selected(&tables.catalog, &view.selected());
            if unmet.concerns(&wanted.spec.key) {
                findings.retain(|finding| finding.sql.is_none());
            }
            self.confirm_findings(
                &wanted.spec.part,
                &earlier_shape(change),
                &view.shape,
                findings,
            )?;
            self.warn_of_withheld(&wanted.spec.key, &view);
            let level = self.schema_level(destination, changes);
            let passed =
                Box::pin(self.try_masks(wanted.spec, &changes.source.after, &view, level)).await?;
            self.confirm_constraints(destination, level, &view, &passed)?;

            if self.only_invalidates(destination) {
                continue;
            }
            let affected = self.affected_tables(destination, changes, &view)?;
            if !affected.is_empty() {
                reshaped.insert(wanted.part.name.clone(), affected);
            }
            self.warn_of_earlier_values(destination);
        }
        Ok(reshaped)
    }

    async fn confirm_source_columns(&self, source: &Change) -> Result<()> {
        let part = &self.wanted.spec.source;
        let Some(spelling) = &self.wanted.spelling else { return Ok(()) };
        let [.., key] = list_keys(Some(spelling.form));
        let stored = remove_lists(&mut source.before.clone().unwrap_or_default(), key);
        let wanted = unlisted_patterns(spelling, &part.shape.spec);
        if wanted.iter().all(|item| stored.contains(item)) {
            return Ok(());
        }

        let mut unlisted = source.after.clone();
        remove_lists(&mut unlisted, key);
        let catalog = self.shape_catalog(&unlisted).await?;

        // These are the names that the patterns match, which can have a default schema.
        let shape = DestinationShape::new(listed_columns(&wanted, tables_of), None);
        let shape = shape.map_err(|error| self.shape_mistake(part, &error))?;
        self.confirm_findings(
            part,
            &listed_columns(&stored, tables_of),
            &shape,
            shape.check(&catalog),
        )
    }

    async fn shape_catalog(&self, source: &Settings) -> Result<SourceCatalog> {
        let config =
            with_present_names(self.context.api, &self.pipeline.name, &json!(source)).await?;
        self.rule_catalog(&settings_of(&config)).await?.ok_or_else(|| {
            let cause = "this source cannot list its columns, so where, columns, mask and rename cannot be checked";
            self.wanted.spec.mistake(self.wanted.source.line, cause, "give the source a url, or remove those rules")
        })
    }

    pub(super) async fn known_tables(&self, changes: &Changes<'_>) -> Result<KnownTables> {
        let api = self.context.api;
        let catalog = self.shape_catalog(&changes.source.after).await?;
        let listed = match self.endpoint(&changes.source.after)? {
            Some(mut source) => {
                source.connect(api.operator(), STATEMENT_TIMEOUT).await?.tables().await?
            }
            None => Vec::new(),
        };

        let mut described = Vec::new();
        if changes.source.before.is_some() {
            // A rule often follows the migration that added its column. A source that cannot describe
            // that column now has not sent its values either.
            drop(
                tokio::time::timeout(
                    DESCRIPTION_TIMEOUT,
                    Box::pin(barrier(api, &self.pipeline.name)),
                )
                .await,
            );
            described = versions(api, &self.pipeline.name).await?;
        }

        let constraints = Box::pin(self.constraints(&changes.source.after)).await?;
        Ok(KnownTables::new(catalog, constraints, listed, described))
    }

    async fn constraints(&self, source: &Settings) -> Result<Vec<ConstrainedColumn>> {
        let operator = self.context.api.operator();
        if let Some(mut endpoint) = self.endpoint(source)? {
            return constraints::of_database(
                &mut endpoint.connect(operator, STATEMENT_TIMEOUT).await?,
            )
            .await;
        }

        let Some(reader) = self.listing(source)? else { return Ok(Vec::new()) };
        let has_definitions =
            self.wanted.spelling.iter().any(|it| it.form.kind().has_definitions());
        let detail = if has_definitions { Detail::Tables } else { Detail::Columns };
        Ok(constraints::of_definitions(&reader.read(operator, &json!(source), detail).await?))
    }

    /// Returns a destination's lists and rules after the change.
    pub(super) fn view<'t>(
        &self,
        tables: &'t KnownTables,
        destination: &DestinationChange<'_>,
    ) -> Result<DestinationView<'t>> {
        let part = &destination.wanted.spec.part;
        let config = &destination.change.after;
        let line = part.mask_key.as_ref().map_or(part.line, |it| it.line);

        let key = match stored_mask_key(config) {
            Some(value) => {
                Some(resolved_secret(self.context, self.wanted.spec, &Text { value, line })?)
            }
            None => None,
        };
        let shape = DestinationShape::new(stored_shape(config), key.as_deref());
        DestinationView::new(tables, config, shape.map_err(|it| self.shape_mistake(part, &it))?)
    }

    fn shape_mistake(&self, part: &PartSpec, error: &ShapeError) -> CommandError {
        let line_of = |member| part.shape.line_of(member, &error.table, error.column.as_deref());
        let line = match error.rule {
            ShapeRule::Where => line_of(WHERE),
            ShapeRule::Columns => line_of(COLUMNS),
            ShapeRule::Mask => line_of(MASK),
            ShapeRule::Rename => line_of(RENAME),
            ShapeRule::New => line_of(NEW),
            ShapeRule::MaskKey => part.mask_key.as_ref().map(|it| it.line).or(line_of(MASK)),
        };
        self.wanted.spec.mistake(line.unwrap_or(part.line), &error.what, &error.remedy)
    }

    fn confirm_findings(
        &self,
        part: &PartSpec,
        before: &ShapeSpec,
        shape: &DestinationShape,
        findings: Vec<ShapeFinding>,
    ) -> Result<()> {
        for ShapeFinding { error, is_warning, .. } in findings {
            let mistake = self.shape_mistake(part, &error);
            // Only an error in a new rule is fatal. A stored rule's error is a warning, and its warning is dropped.
            match (is_stored_rule(&error, before, shape.spec()), is_warning) {
                (false, false) => return Err(mistake),
                (true, true) => {}
                (true, false) => self.warn(format!(
                    "{}. After a rename the rule still applies; otherwise, {}",
                    mistake.what, mistake.remedy
                )),
                (false, true) => self.warn(format!("{}; {}", mistake.what, mistake.remedy)),
            }
        }
        Ok(())
    }

    fn warn_of_withheld(&self, key: &str, view: &DestinationView<'_>) {
        for table in view.selected() {
            let Ok(Some(shape)) = view.bind(table) else { continue };
            for warning in shape.warnings() {
                self.warn(format!("{key}: {warning}"));
            }

            for column in view.tables.derived_columns(table, &shape) {
                self.warn(format!(
                    "{key} does not get {table}.{column}, which is generated from a masked column"
                ));
            }
        }
    }

    fn is_database(&self, destination: &DestinationChange<'_>) -> bool {
        let kind = self.context.kinds.target(&destination.wanted.url);
        destination.wanted.kind == Kind::Copy && kind.is_ok_and(|it| it.form().is_database)
    }

    fn schema_level(
        &self,
        destination: &DestinationChange<'_>,
        changes: &Changes<'_>,
    ) -> SchemaLevel {
        if !self.is_database(destination) {
            return SchemaLevel::None;
        }

        let DestinationChange { wanted, change, .. } = destination;
        let stored = || self.context.kinds.target(&wanted.url).ok()?.url_of(&change.after)?.schema;
        wanted.spec.schema.or_else(stored).unwrap_or(changes.default_schema())
    }

    fn confirm_constraints(
        &self,
        destination: &DestinationChange<'_>,
        level: SchemaLevel,
        view: &DestinationView<'_>,
        passed: &PassedChecks,
    ) -> Result<()> {
        let constraints = &view.tables.constraints;
        let spec = destination.wanted.spec;
        let sent = view.sent_tables(level);
        let mut unproven = constraints.iter().filter(|it| {
            it.kind != ConstraintKind::Check
                || !passed.contains(&(it.table.clone(), it.constraint.clone()))
        });

        if let Some(MaskConflict { table, column, cause, remedy }) =
            unproven.find_map(|it| sent.conflict(it))
        {
            let line = spec.part.shape.line_of(MASK, table, Some(column)).unwrap_or(spec.part.line);
            return Err(self.wanted.spec.mistake(line, cause, remedy));
        }

        if destination.wanted.kind != Kind::Copy {
            return Ok(());
        }

        let mut kept = BTreeSet::new();
        let mut lost = BTreeSet::new();
        for key in constraints {
            let names = match sent.filtered_key(key) {
                Some(FilteredKey::Kept) => &mut kept,
                Some(FilteredKey::Lost) => &mut lost,
                None => continue,
            };
            names.insert(format!("{} of {}", key.constraint, key.table));
        }

        if !lost.is_empty() {
            self.warn(format!(
                "{} cannot keep these foreign keys, because where leaves out rows to which they refer: {}",
                spec.key,
                listed(&Vec::from_iter(lost))
            ));
        }
        if !kept.is_empty() && level == SchemaLevel::Full {
            self.context.api.operator().note(&safe(format!(
                "{} keeps these foreign keys, whose tables have the same condition: {}. A row whose \
                 parent fails it is copied without that parent, and a promotion names its key.",
                spec.key,
                listed(&Vec::from_iter(kept))
            )));
        }
        Ok(())
    }

    /// Returns true if a destination has no rows that a changed rule could outdate.
    /// That includes a webhook with documents, whose sink sends them all again by itself.
    fn only_invalidates(&self, destination: &DestinationChange<'_>) -> bool {
        let DestinationChange { wanted, change, .. } = destination;
        let kind = self.context.kinds.target(&wanted.url);
        wanted.kind == Kind::Copy
            && kind.is_ok_and(|kind| kind.comparison_obstacle(&change.after).is_some())
    }

    /// Returns the tables whose rows an existing destination has in another shape.
    fn affected_tables(
        &self,
        destination: &DestinationChange<'_>,
        changes: &Changes<'_>,
        view: &DestinationView<'_>,
    ) -> Result<Vec<String>> {
        let DestinationChange { wanted, change, .. } = destination;
        let has_rows = matches!(wanted.kind, Kind::Copy | Kind::Webhook) && keeps_rows(destination);
        let Some(before) = change.before.as_ref().filter(|_| has_rows) else {
            return Ok(Vec::new());
        };

        let view_with_any_key = |config: &Settings| {
            let shape = DestinationShape::new(stored_shape(config), Some(ANY_KEY));
            DestinationView::new(view.tables, config, shape.unwrap_or_default())
        };
        let earlier = view_with_any_key(before)?;
        let later = view_with_any_key(&change.after)?;
        let is_rekeyed = has_other_mask_key(before, &change.after);

        let mut tables = view.selected();
        let received = earlier.selected();
        tables.retain(|table| received.contains(table) && view.tables.is_described(table));
        self.confirm_table_names(destination, &earlier, view, &tables)?;
        // A copy knows its rules by their text, and would report one that is only spelled differently.
        let is_respelled = |table: &str| {
            wanted.kind == Kind::Copy && earlier.fingerprint(table) != later.fingerprint(table)
        };
        tables.retain(|table| view.reshapes(&earlier, table, is_rekeyed) || is_respelled(table));

        let is_comparable = changes.form.is_some_and(|form| form.kind().is_comparable());
        // A released table continues from its position, unless an earlier release has passed its changes.
        // If this source cannot read it again, the destination reports that it needs a snapshot.
        if earlier.shape.spec().is_labelled() || !is_comparable {
            tables.retain(|table| !destination.released.contains(*table));
        }

        if !tables.is_empty() && !is_comparable {
            let what = format!(
                "the changed rules need {} again, but this source cannot read a table for only one destination",
                listed(&tables)
            );
            let remedy =
                "restore the rules; or give the destination another name and an empty target";
            return Err(self.located(&wanted.part, refused(what, remedy)));
        }

        Ok(tables.into_iter().cloned().collect())
    }

    /// Checks the new names of `tables` that a destination already has. Only a database moves their rows.
    fn confirm_table_names(
        &self,
        destination: &DestinationChange<'_>,
        earlier: &DestinationView<'_>,
        view: &DestinationView<'_>,
        tables: &[&String],
    ) -> Result<()> {
        let spec = destination.wanted.spec;
        let key = &spec.key;
        let tables: BTreeSet<_> = tables.iter().flat_map(|it| view.tables.names_of(it)).collect();
        let taken: BTreeSet<_> = tables.iter().map(|it| earlier.sent_name(it)).collect();

        for table in &tables {
            let old = earlier.sent_name(table);
            let new = view.sent_name(table);
            if old == new {
                continue;
            }

            let line = spec.part.shape.line_of(RENAME, table, None).unwrap_or(spec.part.line);
            if destination.wanted.kind == Kind::Copy && taken.contains(&new) {
                let cause = format!("{key} already has another table under the name {new}");
                return Err(self.wanted.spec.mistake(line, cause, "choose another name"));
            }

            if !self.is_database(destination) {
                self.warn(format!(
                    "whatever {key} keeps under the name {old} is no longer updated"
                ));
            }
        }
        Ok(())
    }

    fn warn_of_earlier_values(&self, destination: &DestinationChange<'_>) {
        let DestinationChange { wanted, change, .. } = destination;
        let has_values = change.before.is_some() || wanted.spec.overwrite;
        if !has_values || !ShapeDifference::of(change).hides_anything() {
            return;
        }

        let places = match wanted.kind {
            Kind::Copy if self.is_database(destination) => {
                "the database's backups, logs and materialized views, in tables and columns that are no \
                 longer updated, and in earlier dead letters"
            }
            Kind::Copy => {
                "a lake's old snapshots and files until they expire, in a topic's old records until they \
                 are compacted, in the backups of a cache or an index, and in earlier dead letters"
            }
            Kind::Stream => "whatever its clients have stored",
            Kind::Webhook | Kind::Sink => {
                "whatever the receiver has stored, and in earlier dead letters"
            }
        };
        self.warn(format!(
            "earlier values of {} remain in {places}. The trail keeps the original values",
            wanted.spec.key
        ));
    }

    pub(super) fn warn(&self, warning: String) {
        self.context.api.operator().warn(&safe(warning));
    }
}
