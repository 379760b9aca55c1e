//! Turns a table's columns into a stored description with ids, and announces the change (rules R4,
//! R9 and R10).

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::Op;
use highwater_cdc::columns::{ColumnName, ColumnRules, Followed, SourceTable};
use highwater_cdc::encode::json_type;
use highwater_cdc::schema::{
    At, Dialect, ObservedColumns, RemovalReason, Resolved, SchemaAction, SchemaChange,
};
use highwater_connector::{Bounds, ConnectorError, SourceItem, TableDescription};

use super::delivery::{Delivery, Stamp};
use crate::catalog::rows::{Layout, Target};
use crate::name::{TableName, rule_names};
use crate::offset::xid::{Commit, Visibility};
use crate::schema::column_type::has_same_text;
use crate::schema::identity::{column_id, dropped_ids, root_of, unproven_id};
use crate::schema::table_schema::{CatalogColumn, Definition, Table, TableFacts, restricting};

const HIDDEN_COLUMNS: &str = "hidden columns";

/// A table's name and columns as the stream or the catalog shows them, from which its description
/// is built.
#[derive(Debug)]
pub(crate) struct Shape<'a> {
    pub(crate) oid: u32,
    pub(crate) name: &'a TableName,
    /// The columns and the identity. [`Delivery::resolve`] sets the table's id and hidden columns.
    pub(crate) observed: ObservedColumns,
    /// The id of each column in `observed`, with the ids of the other columns whose values it may
    /// hold, such as the inputs of a generated column.
    pub(crate) origins: Vec<ColumnName>,
    pub(crate) facts: &'a TableFacts,
}

/// The table description that was found or created for a `Shape`.
#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) resolved: Resolved,
    /// The column exclusions and masks that apply to this description.
    pub(crate) rules: ColumnRules,
    /// The reason to read the table again, if the change leaves consumers with wrong values.
    pub(crate) doubt: Option<String>,
}

/// The point in the database's history that a table's newest description reflects: a streamed
/// commit, or the transaction snapshot of a query.
#[derive(Clone, Debug)]
pub(crate) enum Moment {
    Commit(Commit),
    Query(Visibility),
}

/// Remembers which tables were described after the last catalog check, so that an older read of the
/// catalog cannot undo their changes.
#[derive(Debug, Default)]
pub(crate) struct Described {
    /// The point in history that each such description reflects, by table OID. It is also recorded
    /// for the root of the table's partition tree.
    moments: HashMap<u32, Moment>,
}

impl Described {
    /// Notes that the table `oid`, in the partition tree of `root`, has a new description.
    pub(crate) fn note(&mut self, oid: u32, root: u32, moment: &Moment) {
        self.moments.extend([oid, root].map(|oid| (oid, moment.clone())));
    }

    /// Returns true if a table's description is newer than a query. Describing the table from that
    /// query would undo a change.
    pub(crate) fn is_after(&self, oid: u32, query: &Visibility) -> bool {
        self.moments.get(&oid).is_some_and(|moment| !moment.is_in(query))
    }

    /// Forgets the descriptions whose changes are visible in `check`, the transaction snapshot of a
    /// catalog check.
    pub(super) fn forget(&mut self, check: &Visibility) {
        self.moments.retain(|_, moment| !moment.is_in(check));
    }
}

impl Moment {
    fn is_in(&self, query: &Visibility) -> bool {
        match self {
            Self::Commit(commit) => query.sees(*commit),
            Self::Query(other) => query.includes(other),
        }
    }
}

impl Delivery {
    /// Returns the description of the table `oid` that consumers have just before `at`.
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

    /// Applies the configured column exclusions and masks to a table. Uses the table's earlier
    /// descriptions, so that a hidden column stays hidden after a rename.
    pub(super) fn follow(&self, shape: &mut Shape<'_>, at: At<'_>) -> Followed {
        let rules = &self.output.settings.options.columns;
        let Shape { oid, name, observed, origins, facts } = shape;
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

    /// Finds or creates the description of a table at a position and event index.
    pub(crate) fn resolve(&mut self, mut shape: Shape<'_>, at: At<'_>) -> Version {
        let Followed { rules, hidden, warnings, revealed } = self.follow(&mut shape, at);
        let Shape { oid, name, mut observed, origins, facts } = shape;
        observed.identity.hidden = hidden;
        for (column, origin) in observed.columns.iter_mut().zip(origins) {
            column.id = origin.id;
            let known = facts.columns.get(&column.name);
            if let (Some(modes), Some(known)) = (&self.output.settings.modes, known) {
                column.json_type = json_type(&known.logical_type(), Some(modes)).to_owned();
                column.key = facts.key.contains(&column.name);
                observed.keys_certain = false;
            }
            column.key &= !facts.lacks_key;
        }
        rename_partition_keys(&mut observed, facts.root(oid), &facts.attributes);
        let mut resolved = self.output.shared.history.resolve(&name.to_string(), observed, at);
        pair_by_name_across_trees(&mut resolved);
        let doubt = revealed.first().map(|column| revealed_cause(column));
        let doubt = doubt.or_else(|| doubt_about(&resolved));
        self.warn_about_columns(oid, &warnings);
        Version { resolved, rules, doubt }
    }

    /// Replaces the warnings about a table's columns that are hidden although no configured
    /// exclusion or mask names them.
    pub(super) fn warn_about_columns(&mut self, oid: u32, warnings: &[String]) {
        match warnings.is_empty() {
            true => self.warnings.clear(HIDDEN_COLUMNS, oid),
            false => self.warnings.raise(HIDDEN_COLUMNS, oid, warnings.join("\n")),
        }
    }

    /// Returns the version of a table that a snapshot reads. If the version is new, appends its
    /// description and any `ddl` record to `items`. `replaces` is true if the snapshot is about to
    /// replace all rows that consumers have.
    ///
    /// # Errors
    /// When the table cannot have its topic or its key.
    pub(crate) fn describe(
        &mut self,
        target: &Target,
        layout: &Layout,
        stamp: &Stamp,
        replaces: bool,
        items: &mut Vec<SourceItem>,
    ) -> Result<Table, ConnectorError> {
        let Target { oid, name, .. } = target;
        let lineage = self.tracker.with_former_parents(&layout.facts.lineage);
        let facts = &TableFacts { lineage, ..layout.facts.clone() };
        let position = stamp.just_before();
        let at = if stamp.is_exported { (&*stamp.position, 0) } else { (&*position, self.index) };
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
        let Version { resolved, rules, doubt } =
            self.resolve(Shape { oid: *oid, name, observed, origins, facts }, at);
        let description = &resolved.description;
        let table = self.output.table(Definition {
            name,
            description,
            relation: None,
            facts,
            rules: &rules,
        })?;
        if let Some(cause) = doubt.filter(|_| !replaces) {
            self.tracker.note_doubt(*oid, None, cause);
        }
        self.announce(*oid, &resolved, stamp, items)?;
        Ok(table)
    }

    /// Returns true if a change is written as a `ddl` record. The first description of a table that
    /// existed at the first start is not a change.
    pub(crate) fn is_announced(&self, oid: u32, change: &SchemaChange) -> bool {
        let is_new = self.tracker.table(oid).is_some_and(|state| {
            // Consumers that keep partitions together learn of an empty root only from this record.
            state.is_announced
                || self.output.settings.follows_ids && state.is_partitioned && !state.is_output()
        });
        !self.output.is_per_table() && (is_new || !change.is_creation())
    }

    /// Appends the `ddl` record and the description of a version that begins between transactions.
    pub(super) fn announce(
        &mut self,
        oid: u32,
        resolved: &Resolved,
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let description = &resolved.description;
        // The `ddl` record goes first. After a crash it is then repeated, not lost.
        if let Some(change) = resolved.change.as_ref().filter(|it| self.is_announced(oid, it)) {
            let (table, statement) =
                (self.output.bare_table(description)?, &change.statement(Dialect::Postgres));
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

/// Gives the columns in a partition's bounds the names that they have in its description. The bounds
/// come from the catalog, which can show a rename that the stream has not reached.
fn rename_partition_keys(observed: &mut ObservedColumns, root: u32, catalog: &[CatalogColumn]) {
    let ObservedColumns { columns, identity, .. } = observed;
    let described = |name: &str| {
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
            if let Some(earlier) = described(name) {
                *name = earlier;
            }
        }
    }
}

/// Returns the reason text for reading a table again because `column` is no longer excluded or
/// masked.
pub(super) fn revealed_cause(column: &str) -> String {
    format!("changed: column {column} is no longer hidden")
}

/// Recomputes the schema change of a table that joined or left a partition tree, matching columns
/// by name. Column ids contain the root's OID, so they all change although the columns stay.
fn pair_by_name_across_trees(resolved: &mut Resolved) {
    let (after, Some(before)) = (&resolved.description, &resolved.before) else { return };
    if before.identity.id != after.identity.id || root_of(before) == root_of(after) {
        return;
    }
    let mut before = TableDescription::clone(before);
    before.columns.iter_mut().for_each(|column| column.id = None);
    resolved.change = SchemaChange::between(Some(&before), after);
}

/// Returns a reason to read the table again, if its schema change may leave consumers with values
/// that the source does not have.
fn doubt_about(resolved: &Resolved) -> Option<String> {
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
            (!types.is_some_and(|(from, to)| has_same_text(from, to)))
                .then(|| format!("changed: column {name} has a different type"))
        }
        _ => None,
    })
}

/// Returns the reason text for reading a table again because the catalog does not show whether
/// `column` was renamed or replaced.
pub(crate) fn unproven_cause(column: &str) -> String {
    format!("changed: the catalog does not prove whether column {column} was renamed or replaced")
}
