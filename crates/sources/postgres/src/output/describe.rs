//! Creates the stored schema versions (descriptions) of tables, and emits `ddl` records for schema
//! changes.
//!
//! See rules R4, R9 and R10 in `internals/invariants.md`.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::Op;
use highwater_cdc::columns::{ColumnName, ColumnRules, Followed, SourceTable};
use highwater_cdc::encode::json_type;
use highwater_cdc::generated::Inputs;
use highwater_cdc::schema::{
    At, Dialect, ObservedColumns, RemovalReason, Resolved, SchemaAction, SchemaChange,
};
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::{Bounds, ConnectorError, SourceItem, TableDescription};

use super::delivery::{Delivery, SnapshotStamp};
use crate::catalog::rows::{Layout, Target};
use crate::name::{TableName, rule_names};
use crate::offset::xid::{Commit, Visibility};
use crate::schema::column_type::has_same_text;
use crate::schema::identity::{column_id, dropped_ids, root_of, unproven_id};
use crate::schema::table_schema::{CatalogColumn, Table, TableDefinition, TableFacts, restricting};

const HIDDEN_COLUMNS: &str = "hidden columns";

/// The inputs for building a stored schema version of a table: its name and columns, as seen in the
/// replication stream or the catalog.
#[derive(Debug)]
pub(crate) struct TableObservation<'a> {
    pub(crate) oid: u32,
    pub(crate) name: &'a TableName,
    /// The table's columns and replica identity. [`Delivery::resolve`] later adds the table id and
    /// the excluded or masked columns.
    pub(crate) observed: ObservedColumns,
    /// The id of each column in `observed`. Each entry also lists the columns whose values it could
    /// reveal, such as the inputs of a generated column.
    pub(crate) origins: Vec<ColumnName>,
    pub(crate) facts: &'a TableFacts,
}

/// A schema version of a table, with the column exclusions and masks that apply to it.
#[derive(Debug)]
pub(crate) struct VersionWithRules {
    pub(crate) resolved: Resolved,
    /// The column exclusions and masks that apply to this description.
    pub(crate) rules: ColumnRules,
    /// The reason that the table needs a new snapshot, if this schema change leaves consumers with
    /// wrong values.
    pub(crate) doubt: Option<String>,
}

/// The time at which a table's latest schema was observed: either a streamed commit, or the
/// transaction snapshot of a catalog query.
#[derive(Clone, Debug)]
pub(crate) enum SchemaMoment {
    Commit(Commit),
    Query(Visibility),
}

/// Records when each table's stored schema was last updated, so that the result of an older catalog
/// query cannot overwrite a newer schema.
#[derive(Debug, Default)]
pub(crate) struct SchemaMoments {
    /// The commit or query snapshot in which each table's schema was last observed, by table OID.
    ///
    /// A change to a partition is also recorded for the topmost partitioned table above it.
    moments: HashMap<u32, SchemaMoment>,
}

impl SchemaMoments {
    /// Records that the table `oid` got a new schema version at `moment`. `root` is the topmost
    /// partitioned table above it, or the table itself.
    pub(crate) fn note(&mut self, oid: u32, root: u32, moment: &SchemaMoment) {
        self.moments.extend([oid, root].map(|oid| (oid, moment.clone())));
    }

    /// Returns true if the stored schema of table `oid` is newer than the snapshot of a catalog
    /// query. The query's result must then not replace it.
    pub(crate) fn is_after(&self, oid: u32, query: &Visibility) -> bool {
        self.moments.get(&oid).is_some_and(|moment| !moment.is_visible_to(query))
    }

    /// Stops tracking the schema updates that are visible in `check`, the transaction snapshot of a
    /// catalog check.
    pub(super) fn forget(&mut self, check: &Visibility) {
        self.moments.retain(|_, moment| !moment.is_visible_to(check));
    }
}

impl SchemaMoment {
    fn is_visible_to(&self, query: &Visibility) -> bool {
        match self {
            Self::Commit(commit) => query.sees(*commit),
            Self::Query(other) => query.includes(other),
        }
    }
}

impl Delivery {
    /// Returns the schema version of the table `oid` that is in effect just before the stream
    /// position `at`.
    pub(crate) fn previous(
        &self,
        oid: u32,
        name: &TableName,
        at: At<'_>,
    ) -> Option<Arc<TableDescription>> {
        self.output.shared.history.previous(
            &name.to_string(),
            Some(&self.tracker.table_id(oid)),
            at,
        )
    }

    /// Determines which of a table's columns are excluded or masked.
    ///
    /// The table's earlier schema versions are consulted too, so that a column stays excluded or
    /// masked after it is renamed.
    pub(super) fn follow(&self, shape: &mut TableObservation<'_>, at: At<'_>) -> Followed {
        let rules = &self.output.settings.options.columns;
        let TableObservation { oid, name, observed, origins, facts } = shape;
        observed.identity.id = Some(self.tracker.table_id(*oid));
        let later_names = origins.iter().flat_map(|origin| &origin.later_names);
        let names = observed.columns.iter().map(|column| &column.name).chain(later_names);
        let column_names: Vec<&str> = names.map(String::as_str).collect();
        let table = SourceTable {
            table: &name.to_string(),
            names: &rule_names(name, &facts.lineage.ancestors),
            related: &restricting(rules, &facts.lineage, &column_names),
            identity: &observed.identity,
            columns: origins,
        };
        rules.follow(&self.output.shared.history, &table, at)
    }

    /// Returns the table's schema version at the stream position `at`. Adds a new version to the
    /// schema history if `shape` differs from the version in effect there.
    pub(crate) fn resolve(
        &mut self,
        mut shape: TableObservation<'_>,
        at: At<'_>,
    ) -> VersionWithRules {
        let Followed { rules, hidden, warnings, revealed } = self.follow(&mut shape, at);
        let TableObservation { oid, name, mut observed, origins, facts } = shape;
        observed.identity.hidden = hidden;

        let mut inputs = Inputs::default();
        inputs.inherit_from(facts.lineage.inherited.values().map(TableName::to_string));
        for (column, origin) in observed.columns.iter_mut().zip(origins) {
            inputs.add(origin.id.as_ref(), &origin.computed_from);
            column.id = origin.id;
            let known = facts.columns.get(&column.name);
            if let Some(modes) = &self.output.settings.modes
                && let Some(known) = known
            {
                column.json_type = json_type(&known.logical_type(), Some(modes)).to_owned();
                column.key = facts.key.contains(&column.name);
                observed.keys_certain = false;
            }
            column.key &= !facts.lacks_key;
        }

        rename_partition_keys(&mut observed, facts.root(oid), &facts.attributes);
        let types = facts.described_types(&observed.columns);
        let mut resolved = self.output.shared.history.resolve_typed(
            &name.to_string(),
            observed,
            inputs,
            types,
            at,
        );
        pair_by_name_across_trees(&mut resolved);

        let doubt = revealed.first().map(|column| revealed_cause(column));
        let doubt = doubt.or_else(|| snapshot_reason(&resolved));
        self.warn_about_columns(oid, &warnings);
        VersionWithRules { resolved, rules, doubt }
    }

    /// Sets or clears the status warning about a table's columns that are withheld from records
    /// although the configuration does not name them.
    pub(super) fn warn_about_columns(&mut self, oid: u32, warnings: &[String]) {
        let warnings = warnings.iter().cloned();
        let coded = warnings.map(|text| CodedWarning::general(warning_code::RULE_OUTDATED, text));
        self.warnings.put(HIDDEN_COLUMNS, oid, coded);
    }

    /// Returns the schema version for a table that a snapshot is reading.
    ///
    /// If the version is new, appends its schema record and any `ddl` record to `items`. `replaces`
    /// is true if the snapshot replaces all of the table's rows downstream.
    ///
    /// # Errors
    /// When the table's topic name or key is unusable.
    pub(crate) fn describe(
        &mut self,
        target: &Target,
        layout: &Layout,
        stamp: &SnapshotStamp,
        replaces: bool,
        items: &mut Vec<SourceItem>,
    ) -> Result<Table, ConnectorError> {
        let Target { oid, name, .. } = target;
        let lineage = self.tracker.with_former_parents(&layout.facts.lineage);
        let facts = &TableFacts { lineage, ..layout.facts.clone() };
        let position = stamp.just_before();
        let at = if stamp.is_exported { (&*stamp.position, 0) } else { (&*position, self.index) };

        // Column ids use the root's column numbers, so that all partitions of a table share them.
        let root = facts.root(*oid);
        let id = |column: &CatalogColumn| match column.root_number {
            Some(number) => column_id(root, number),
            None => unproven_id(root, &column.name, at),
        };
        let origin = |name: &String| {
            let column = facts.attributes.iter().find(|column| column.name == *name);
            let sources = column.map_or(&[][..], |column| &column.computed_from);
            let sources = facts.attributes.iter().filter(|other| sources.contains(&other.number));
            ColumnName {
                id: column.map(id),
                name: name.clone(),
                computed_from: sources.map(id).collect(),
                ..ColumnName::default()
            }
        };
        let origins: Vec<_> = layout.columns.iter().map(|column| origin(&column.name)).collect();

        let mut observed = ObservedColumns {
            columns: layout.columns.clone(),
            keys_certain: true,
            nulls_certain: true,
            ..ObservedColumns::default()
        };
        let previous = self.previous(*oid, name, at);
        observed.identity.parents =
            self.tracker.header().id_prefix.parents(&facts.lineage.ancestors, &facts.places);
        observed.identity.dropped_columns =
            dropped_ids(root, &facts.dropped, previous.as_deref(), &origins);

        let VersionWithRules { resolved, rules, doubt } =
            self.resolve(TableObservation { oid: *oid, name, observed, origins, facts }, at);
        let description = &resolved.description;
        let table = self.output.table(TableDefinition {
            name,
            description,
            relation: None,
            facts,
            rules: &rules,
        })?;

        if let Some(cause) = doubt
            && !replaces
        {
            self.tracker.note_doubt(*oid, None, cause);
        }
        self.announce(*oid, &resolved, stamp, items)?;
        Ok(table)
    }

    /// Returns true if a schema change must be emitted as a `ddl` record.
    ///
    /// Per-table topics have no `ddl` records. No record announces the creation of a table that
    /// already existed at the connector's first start.
    pub(crate) fn is_announced(&self, oid: u32, change: &SchemaChange) -> bool {
        let is_new = self.tracker.table(oid).is_some_and(|state| {
            // Consumers that keep partitions together learn of an empty root only from this record.
            state.is_announced
                || self.output.settings.follows_ids && state.is_partitioned && !state.is_output()
        });
        !self.output.is_per_table() && (is_new || !change.is_creation())
    }

    /// Appends the `ddl` record and the schema record for a schema change that was detected outside
    /// a streamed transaction.
    pub(super) fn announce(
        &mut self,
        oid: u32,
        resolved: &Resolved,
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let description = &resolved.description;
        // The `ddl` record goes first. After a crash it is then repeated, not lost.
        if let Some(change) = resolved.change.as_ref().filter(|it| self.is_announced(oid, it)) {
            let table = self.output.bare_table(description)?;
            let change = &self.output.published_ids.publish_change(change.clone());
            let statement = &change.statement(Dialect::Postgres);
            let op = Op::Ddl { statement, is_inferred: true, change: Some(change) };
            self.mark(&table, op, stamp, items)?;
        }

        if resolved.fresh {
            let position = self.tracker.position(self.at);
            items.push(SourceItem::Record(self.output.description(description, position)));
        }
        Ok(())
    }
}

/// Replaces the column names in a partition's bounds with the names that those columns have in
/// `observed`.
///
/// The bounds come from the current catalog, which may already show a column rename that the stream
/// has not reached.
fn rename_partition_keys(observed: &mut ObservedColumns, root: u32, catalog: &[CatalogColumn]) {
    let ObservedColumns { columns, identity, .. } = observed;
    let observed_name = |name: &str| {
        let column = catalog.iter().find(|column| !column.is_dropped && column.name == name)?;
        let id = column_id(root, column.root_number?);
        columns
            .iter()
            .find(|column| column.id.as_ref() == Some(&id))
            .map(|column| column.name.clone())
    };

    for bounds in identity.parents.iter_mut().filter_map(|parent| parent.bounds.as_mut()) {
        let names = match bounds {
            Bounds::List { column, .. } => std::slice::from_mut(column),
            Bounds::Range { columns, .. }
            | Bounds::Hash { columns, .. }
            | Bounds::Default { columns } => columns.as_mut_slice(),
        };
        for name in names {
            if let Some(earlier) = observed_name(name) {
                *name = earlier;
            }
        }
    }
}

/// Returns the message that explains that a table needs a new snapshot because `column` is no
/// longer excluded or masked.
pub(super) fn revealed_cause(column: &str) -> String {
    format!("changed: column {column} is no longer hidden")
}

/// Recomputes the schema change of a table that was attached or detached as a partition, matching
/// old and new columns by name instead of by id.
///
/// A column id contains the OID of the topmost partitioned table. Attaching or detaching therefore
/// changes every column id, although the columns are the same.
fn pair_by_name_across_trees(resolved: &mut Resolved) {
    let Some(before) = &resolved.before else { return };
    let after = &resolved.description;
    if before.identity.id != after.identity.id || root_of(before) == root_of(after) {
        return;
    }

    let mut before = TableDescription::clone(before);
    for column in &mut before.columns {
        column.id = None;
    }
    resolved.change = SchemaChange::between(Some(&before), after);
}

/// Returns the reason that a table needs a new snapshot after a schema change, if it needs one.
///
/// That is the case if a column's new type may change its values, or if it is unknown whether a
/// column was renamed or replaced.
fn snapshot_reason(resolved: &Resolved) -> Option<String> {
    let before = resolved.before.as_ref()?;
    let type_oid = |description: &TableDescription, id: &Option<String>| {
        let column = description.columns.iter().find(|column| column.id == *id)?;
        column.type_id.split(':').next()?.parse::<u32>().ok()
    };

    resolved.change.as_ref()?.actions.iter().find_map(|action| match action {
        SchemaAction::ColumnRemoved { name, reason: RemovalReason::Unproven, .. } => {
            Some(unproven_cause(name))
        }
        SchemaAction::ColumnRetyped { id, name, .. } => {
            let types = type_oid(before, id).zip(type_oid(&resolved.description, id));
            if types.is_some_and(|(from, to)| has_same_text(from, to)) {
                return None;
            }
            Some(format!("changed: column {name} has a different type"))
        }
        _ => None,
    })
}

/// Returns the message that explains that a table needs a new snapshot because the catalog does not
/// show whether `column` was renamed or replaced.
pub(crate) fn unproven_cause(column: &str) -> String {
    format!("changed: the catalog does not prove whether column {column} was renamed or replaced")
}
