//! Stores table definitions, and publishes each new schema version as a table description record
//! before the first row that uses it (rules R4 and R9).

use std::sync::Arc;

use highwater_cdc::schema::{At, SchemaAction, SchemaChange, SchemaHistory};
use highwater_cdc::source::{NoRow, warning_code};
use highwater_cdc::task::now_us;
use highwater_cdc::{Op, Origin};
use highwater_connector::{Cascade, Position};

use super::stale::StaleFinding;
use super::{ComparisonPoint, Known, Tracker};
use crate::binlog::event::Event;
use crate::error::Result;
use crate::name::TableName;
use crate::offset::{Location, Start};
use crate::output::{Ddl, Described, OpenTransaction, SourceBlock, Table, TableShape};
use crate::schema::Definition;
use crate::source::Context;

/// A position string that sorts after every real position. It is used to select a table's newest
/// schema version.
const NEWEST: &str = "~~";

/// A counter that is prefixed to the binlog position of each schema version.
///
/// Binlog positions start over after a reset or a switch to another server. The counter is then
/// incremented, so that new schema versions still sort after old ones.
#[derive(Debug, Default)]
pub(crate) struct Era(u32);

impl Era {
    /// Returns the counter to prefix to the positions of new schema versions.
    ///
    /// It is taken from the newest version in `history`, and incremented if the server changed or
    /// its binary log was reset. `end` is the current end of the log.
    pub(crate) fn of(history: &SchemaHistory, end: &Location, is_other_server: bool) -> Self {
        let newest = history.tables().filter_map(|table| history.newest(table));
        let Some(newest) = newest.map(|table| table.from_position.clone()).max() else {
            return Self::default();
        };
        // In era 0 positions have no prefix. In later ones they begin with `~` and six digits.
        let era = Self(
            newest.strip_prefix('~').and_then(|rest| rest.get(..6)?.parse().ok()).unwrap_or(0),
        );
        // A version after the end of the log shows that the log was reset.
        let is_new_log = is_other_server || newest > era.position(&(end.sortable() + NEWEST));
        Self(era.0 + u32::from(is_new_log))
    }

    pub(super) fn position(&self, position: &str) -> String {
        match self.0 {
            0 => position.to_owned(),
            number => format!("~{number:06}/{position}"),
        }
    }
}

/// Returns the position that `next_point` would allocate, without allocating it. The position sorts
/// after the transaction that ends at `location`, and before the next transaction.
fn peek_point(cx: &Context, location: &Location) -> String {
    format!("{}s{:08}", location.sortable(), cx.state.header().own.steps + 1)
}

/// Allocates a unique position for records written between two transactions at `location`, such as
/// a snapshot chunk or a table description.
pub(crate) fn next_point(cx: &mut Context, location: &Location) -> String {
    let point = peek_point(cx, location);
    cx.state.header_mut().own.steps += 1;
    point
}

/// Returns the schema change to report in a `ddl` record, if any. A table's first schema version is
/// not reported as a change.
fn reportable_change(described: &Described) -> Option<&SchemaChange> {
    described.change.as_ref().filter(|change| !change.is_creation())
}

impl Tracker {
    /// Applies the column exclusions and masks to `definition`. The full schema history is
    /// consulted, so that renamed columns stay hidden.
    pub(crate) fn newest_shape<'a>(
        cx: &Context,
        name: &'a TableName,
        definition: &'a Definition,
    ) -> TableShape<'a> {
        TableShape::new(&cx.settings, &cx.output.history, name, definition, (NEWEST, 0))
    }

    /// Sets or removes a table's definition. The defaults of hidden columns are not stored, because
    /// they are values of those columns (rule R10).
    pub(super) fn store(&mut self, cx: &mut Context, name: &TableName, mut known: Option<Known>) {
        if let Some(Known::Exact(definition) | Known::Later(definition)) = &mut known {
            let shape = Self::newest_shape(cx, name, definition);
            let is_hidden =
                |index: &usize| shape.columns[*index].is_excluded || shape.hides(*index);
            let hidden: Vec<usize> = (0..shape.columns.len()).filter(is_hidden).collect();
            definition.restricted.clear();
            for index in hidden {
                definition.columns[index].default = None;
                definition.restricted.extend(definition.columns[index].id.clone());
            }
        }

        let was_cascading = self.cascading.contains(name);
        self.note_foreign_keys(cx, name, known.as_mut());
        // The descriptions of other tables list this table's foreign keys.
        if was_cascading || self.cascading.contains(name) {
            self.maps = super::maps::Cache::default();
        }
        self.maps.forget(name);
        cx.state.set_table(name, known);
    }

    /// Returns the table's schema version at the current point in the transaction `open`. If the
    /// version is new, also writes a table description record.
    pub(super) fn describe_in(
        &mut self,
        cx: &mut Context,
        open: &OpenTransaction,
        name: &TableName,
        definition: &Definition,
    ) -> Result<Described> {
        let at = (&*self.era.position(open.position()), open.index);
        let shape = TableShape::new(&cx.settings, &cx.output.history, name, definition, at);
        self.check_hidden_columns(cx, name, &shape, &open.end)?;
        let cascades = self.cascades(cx, name);
        let position = open.after(open.index);
        self.describe_children(cx, name, &cascades, at, &position)?;
        shape.describe(cx, self.catalog.endpoint.flavor, cascades, at, position)
    }

    /// Publishes the first description of each table that the `cascades` of `parent` reach. Returns
    /// true if it has published any.
    ///
    /// A destination applies its rules to a foreign key when it reads the parent's description, and
    /// needs the child's columns for that. The child's first row can come much later.
    fn describe_children(
        &self,
        cx: &mut Context,
        parent: &TableName,
        cascades: &[Cascade],
        at: At<'_>,
        position: &Arc<dyn Position>,
    ) -> Result<bool> {
        if cascades.is_empty() || cx.shared().is_per_table {
            return Ok(false);
        }

        let mut children = Vec::new();
        for child in self.cascading.iter().filter(|child| *child != parent) {
            let name = child.to_string();
            let Some(key) = cascades.iter().find(|key| key.table == name) else { continue };
            // Any later version can be a schema change, which needs a `ddl` record.
            let history = &cx.output.history;
            if history.newest(&name).is_none()
                && history.by_id(&key.table_id).is_none()
                && let Some(definition) = cx.state.tables().get(child).and_then(Known::traced)
            {
                children.push((child, definition.clone(), self.cascades(cx, child)));
            }
        }
        // A table lists fewer foreign keys than its parents, so it comes before them.
        children.sort_by_key(|(.., own_cascades)| own_cascades.len());

        let mut has_published = false;
        for (child, definition, own_cascades) in children {
            let shape = TableShape::new(&cx.settings, &cx.output.history, child, &definition, at);
            // A hidden key column is reported at the child's first row.
            if shape.check().is_ok() {
                let position = Arc::clone(position);
                shape.describe(cx, self.catalog.endpoint.flavor, own_cascades, at, position)?;
                has_published = true;
            }
        }
        Ok(has_published)
    }

    /// Returns the schema version for encoding the rows of `event`. First writes a `ddl` record if
    /// the schema differs from the one that consumers last received.
    pub(crate) fn table_for_rows(
        &mut self,
        cx: &mut Context,
        open: &mut OpenTransaction,
        event: &Event,
        name: &TableName,
        definition: &Definition,
    ) -> Result<Table> {
        let described = self.describe_in(cx, open, name, definition)?;
        if let change @ Some(_) = reportable_change(&described) {
            open.emit_ddl(cx, &described.table, &Ddl { logged: None, change }, event)?;
        }
        Ok(described.table)
    }

    /// Returns the table's schema version at `location`, between two transactions. On a trail, also
    /// writes a `ddl` record if the schema differs from the one that consumers last received.
    pub(crate) fn table_at(
        &self,
        cx: &mut Context,
        location: &Location,
        name: &TableName,
        definition: &Definition,
    ) -> Result<Described> {
        let point = peek_point(cx, location);
        let position = cx.position();
        let at = (&*self.era.position(&point), 0);
        let shape = TableShape::new(&cx.settings, &cx.output.history, name, definition, at);
        show_warnings(cx, name, &shape);
        let cascades = self.cascades(cx, name);
        let has_new_children = self.describe_children(cx, name, &cascades, at, &position)?;
        let described =
            shape.describe(cx, self.catalog.endpoint.flavor, cascades, at, position.clone())?;
        // The point that was only peeked at is in use now, so it is allocated.
        if has_new_children || described.is_fresh || described.change.is_some() {
            next_point(cx, location);
        }

        if let Some(change) = reportable_change(&described).filter(|_| !cx.shared().is_per_table) {
            let statement = &Ddl { logged: None, change: Some(change) }.statement(name);
            let op: Op<'_, NoRow> = Op::Ddl { statement, is_inferred: true, change: Some(change) };
            let origin = Origin { position: &point, time_us: now_us(), ..Origin::default() };
            let source = SourceBlock::at(location);
            cx.output.change(&described.table.schema, op, origin, source, |_| position.clone())?;
            cx.end_batch();
        }
        Ok(described)
    }

    /// Publishes a new schema version for each table whose stored definition or column settings
    /// have changed.
    ///
    /// A table with excluded or masked columns is published even before its first row, so that
    /// those columns stay hidden after a rename.
    pub(crate) fn describe_all(&mut self, cx: &mut Context, location: &Location) -> Result<()> {
        // Without a snapshot, a copy that is already filled could not follow a table's first rename.
        let describes_every_table = cx.shared().follows_ids && !cx.shared().snapshot.reads_data();
        for (name, known) in cx.state.tables().clone() {
            let Some(definition) = known.traced() else { continue };
            let shape = self.shape_at(cx, location, &name, definition);
            let newest = cx.output.history.newest(&name.to_string());
            let lacks_ids = newest.as_ref().is_some_and(|newest| newest.identity.id.is_none());
            // If the table is described already, only an exact definition may replace that description,
            // which may have come from a table map.
            let is_due = match newest.is_some_and(|newest| newest.identity.id == definition.id) {
                true => matches!(known, Known::Exact(_)),
                false => describes_every_table || lacks_ids || !shape.followed.hidden.is_empty(),
            };
            if !is_due || shape.check().is_err() {
                continue;
            }

            let change = self.table_at(cx, location, &name, definition)?.change;
            if lacks_ids && change.is_some_and(|change| may_be_rename(&change)) {
                let reason = "a column may have been renamed before it had an id";
                self.handle_stale(
                    cx,
                    &name,
                    StaleFinding::changed(cx, &name, location, reason).lenient(),
                )?;
            }
        }
        Ok(())
    }

    /// Finds the tables in which a settings change has revealed an excluded or masked column, and
    /// marks their delivered rows as out of date.
    ///
    /// Save the state before publishing new schema versions, because those no longer show that the
    /// column was hidden.
    pub(super) async fn review_all(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
    ) -> Result<()> {
        let location = &vantage.location;
        for (name, known) in cx.state.tables().clone() {
            let Some(definition) = known.traced() else { continue };
            let shape = self.shape_at(cx, location, &name, definition);
            self.check_hidden_columns(cx, &name, &shape, location)?;
            let revealed = shape.followed.revealed;
            if !revealed.is_empty() && !self.is_final(&name, &known, &vantage.start).await? {
                let columns = definition.visible().filter(|column| revealed.contains(&column.name));
                let mut definition = definition.clone();
                definition.withheld.extend(columns.filter_map(|column| column.id.clone()));
                self.store(cx, &name, Some(Known::of(definition)));
            }
        }
        Ok(())
    }

    /// Reveals the columns that were kept hidden after their exclusion or mask was removed
    /// (`Definition::withheld`). Does nothing if the log has DDL for the table after `start`.
    pub(super) async fn release_withheld(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        start: &Start,
    ) -> Result<()> {
        let Some(known) = cx.state.tables().get(name) else { return Ok(()) };
        if let Some(definition) = known.definition().filter(|table| !table.withheld.is_empty())
            && let released = Known::of(Definition { withheld: Vec::new(), ..definition.clone() })
            && self.is_final(name, &released, start).await?
        {
            self.store(cx, name, Some(released));
        }
        Ok(())
    }

    /// Returns true if `known` is the table's current definition, and the binary log has no DDL for
    /// the table after `start`.
    ///
    /// Comparing with the data dictionary is not enough, because a newer table or column can reuse
    /// a name.
    async fn is_final(&mut self, name: &TableName, known: &Known, start: &Start) -> Result<bool> {
        let outlook = self.catalog.outlook(name, start).await?;
        Ok(outlook.is_some_and(|found| {
            found.name == *name && found.later.is_empty() && known.is_listed_as(&found.current)
        }))
    }

    fn shape_at<'a>(
        &self,
        cx: &Context,
        location: &Location,
        name: &'a TableName,
        definition: &'a Definition,
    ) -> TableShape<'a> {
        let at = (&*self.era.position(&peek_point(cx, location)), 0);
        TableShape::new(&cx.settings, &cx.output.history, name, definition, at)
    }

    /// Updates the warnings about a table's excluded or masked columns, and treats the table as
    /// stale if such a column is no longer hidden.
    fn check_hidden_columns(
        &mut self,
        cx: &mut Context,
        name: &TableName,
        shape: &TableShape<'_>,
        place: &Location,
    ) -> Result<()> {
        show_warnings(cx, name, shape);
        let Some(column) = shape.followed.revealed.first() else { return Ok(()) };
        let reason = format!("column {column} is no longer hidden");
        self.handle_stale(cx, name, StaleFinding::changed(cx, name, place, &reason).lenient())
    }
}

fn show_warnings(cx: &mut Context, name: &TableName, shape: &TableShape<'_>) {
    const KIND: &str = "hidden columns";
    match &shape.warnings()[..] {
        [] => cx.warnings.clear(KIND, name),
        warnings => cx.warnings.warn(KIND, warning_code::RULE_OUTDATED, name, warnings.join("; ")),
    }
}

/// Returns true if `change` removes a column and then adds one, which could be a rename.
fn may_be_rename(change: &SchemaChange) -> bool {
    let mut actions = change.actions.iter();
    actions.any(|action| matches!(action, SchemaAction::ColumnRemoved { .. }))
        && actions.any(|action| matches!(action, SchemaAction::ColumnAdded { .. }))
}

#[cfg(test)]
mod tests {
    use highwater_connector::TableDescription;

    use super::*;

    #[test]
    fn descriptions_of_a_new_log_sort_after_all_earlier_ones() {
        let early = Location::new("b.1", 900);
        let late = Location::new("b.7", 4);
        let next = |stored: &str, end: &Location, is_other_server| {
            let table = TableDescription {
                from_position: stored.to_owned(),
                ..TableDescription::default()
            };
            Era::of(&SchemaHistory::new(vec![table]), end, is_other_server)
                .position(&end.sortable())
        };
        let stored = late.sortable() + "s00000001";
        assert_eq!(next(&stored, &late, false), late.sortable());
        let after_reset = next(&stored, &early, false);
        assert!(after_reset > stored && next(&after_reset, &early, false) == after_reset);
        assert!(next(&after_reset, &early, true) > next(&after_reset, &late, false));
    }
}
