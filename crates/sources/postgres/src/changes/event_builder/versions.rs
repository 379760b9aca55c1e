//! Chooses the schema version for each streamed row, and emits a new version before the first row
//! that uses it.

use std::sync::Arc;

use highwater_cdc::Op;
use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::{At, Dialect, ObservedColumns, SchemaChange};
use highwater_connector::{ConnectorError, Parent, SourceItem, TableDescription};

use super::errors::undescribed;
use super::{EventBuilder, partial};
use crate::changes::relations::KnownRelation;
use crate::offset::lsn::Lsn;
use crate::offset::xid::{Commit, precedes};
use crate::output::delivery::Delivery;
use crate::output::describe::{SchemaMoment, TableObservation, VersionWithRules, unproven_cause};
use crate::pgoutput::{Cell, Relation, ReplicaIdentity, Tuple};
use crate::schema::identity::{dropped_ids, root_of};
use crate::schema::relation::{has_key_flags, lacks_generated_key, observed};
use crate::schema::table_schema::{Table, TableDefinition, TableFacts};
use crate::tracking::evidence::Evidence;
use crate::tracking::state::{TableState, UsedLabel};

/// The stored schema versions of a table that are relevant to one change event.
struct StoredVersions {
    /// The table schema that consumers last received before this change event.
    previous: Option<Arc<TableDescription>>,
    /// The schema version that starts at this change event, if the task stored one before a
    /// restart.
    begun: Option<Arc<TableDescription>>,
    /// Whether Highwater 0.2.0 stored a schema version that starts at this change event. That
    /// release stored no table or column ids.
    has_legacy_version: bool,
    /// Whether this change event was already delivered before a restart.
    ///
    /// If so, the table's stored schema is used instead of the current catalog. A different schema
    /// could add a `ddl` event, which would renumber the later events of the transaction.
    is_replayed: bool,
}

impl EventBuilder {
    /// Returns the table's schema version for the current change.
    ///
    /// If the schema has changed, appends a record that stores the new version. If all tables share
    /// one topic (the trail), also appends a `ddl` record.
    pub(super) fn resolve(
        &mut self,
        oid: u32,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<Arc<Table>, ConnectorError> {
        let (Some(open), Some(known)) = (&self.open, self.relations.get(&oid)) else {
            return Err(undescribed(oid));
        };

        let commit = open.commit();
        let at = (&*open.position, open.index);
        let delivery = &mut self.delivery;
        let KnownRelation { relation, name, facts, .. } = known;
        // A table that cannot have its topic must leave no description, which a restart would trust.
        delivery.output.topic(name)?;
        let stored = StoredVersions::find(delivery, known, at, open.index < open.skip);

        let Key { columns: key, pending: key_pending } = key(delivery, known, &stored, commit);
        let mut table_facts = facts.table.clone();
        table_facts.key =
            key.clone().filter(|_| !has_key_flags(relation)).unwrap_or(table_facts.key);
        table_facts.lineage = known.lineage.clone();
        table_facts.lacks_key = match facts.exists {
            true => lacks_generated_key(relation, facts),
            false => delivery.tracker.table(oid).is_some_and(TableState::lacks_key),
        };
        let columns = observed(relation, facts, key.as_deref(), &self.domains);
        let (shape, unproven) = identify(delivery, known, &stored, columns, &table_facts, at);
        let VersionWithRules { resolved, rules, doubt } = delivery.resolve(shape, at);
        let description = &resolved.description;
        let definition = TableDefinition {
            name,
            description,
            relation: Some(relation),
            facts: &table_facts,
            rules: &rules,
        };
        let mut table = delivery.output.table(definition)?;
        table.has_narrow_partition = known.has_narrow_partition;
        table.enums = table.enum_columns(relation, &facts.enums);

        // A doubt is a reason for a new snapshot, such as a column whose identity is unproven.
        let doubt = doubt.or(unproven.map(|column| unproven_cause(&column)));
        // The columns of a dropped partition are only a guess. Consumers that store partitions together
        // would apply that guess to all of them.
        let root = root_of(description).unwrap_or(oid);
        if !facts.exists && root != oid && resolved.change.is_some() && resolved.before.is_some() {
            delivery.tracker.doubt_partitions(root, commit);
        }
        if let Some(cause) = doubt.filter(|_| facts.exists || facts.is_being_altered) {
            delivery.tracker.note_doubt(oid, Some(commit), cause);
            self.wants_survey = true;
        }
        if resolved.fresh || resolved.before.is_some() {
            delivery.described.note(oid, root, &SchemaMoment::Commit(commit));
        }

        let change = resolved.change.as_ref().filter(|change| {
            delivery.is_announced(oid, change) && stored.needs_ddl_event(relation, change)
        });
        let values = &facts.missing_values;
        let defaults = change.filter(|_| !values.is_empty()).and_then(|_| {
            delivery.announce_defaults(oid, &resolved, &table, values, open.commit_lsn)
        });
        let position = partial(open.commit_lsn, open.index.max(open.skip));
        if resolved.fresh {
            // The held record goes first. Otherwise the description's position would cover an unwritten record.
            self.release(out);
            self.open.iter_mut().for_each(|open| open.has_records = true);
            let position = self.delivery.tracker.position((self.floor(), position));
            out.push(SourceItem::Record(self.delivery.output.description(description, position)));
        }

        let table = Arc::new(table);
        if let Some(known) = self.relations.get_mut(&oid) {
            (known.table, known.key_pending) = (Some(Arc::clone(&table)), key_pending);
        }

        if let Some(change) = change {
            let change = &self.delivery.output.published_ids.publish_change(change.clone());
            let statement = &change.statement(Dialect::Postgres);
            let op = Op::Ddl { statement, is_inferred: true, change: Some(change) };
            self.emit(&table, Ok(op), lsn, out)?;
            if let Some(ddl) = &mut self.pending {
                ddl.headers.extend(defaults);
            }
        }
        Ok(table)
    }

    /// Records the enum labels that `row` uses for the first time in this table, so that a later
    /// catalog check can detect renamed labels.
    pub(super) fn note_labels(&mut self, oid: u32, table: &Table, row: &Tuple, commit: Commit) {
        for (index, enum_type) in &table.enums {
            let Some(Cell::Text(text)) = row.0.get(*index) else { continue };
            let noted = self.labels.entry((oid, enum_type.oid)).or_default();
            enum_type.labels(&String::from_utf8_lossy(text), |label| {
                if !noted.contains(label) {
                    noted.insert(label.to_owned());
                    let used =
                        UsedLabel { type_oid: enum_type.oid, label: label.to_owned(), commit };
                    self.delivery.tracker.note_label(oid, used);
                }
            });
        }
    }
}

impl StoredVersions {
    fn find(delivery: &Delivery, known: &KnownRelation, at: At<'_>, is_covered: bool) -> Self {
        let history = &delivery.output.shared.history;
        let id = delivery.tracker.table_id(known.relation.oid);
        let versions_at_event: Vec<_> = history.beginning(&known.name.to_string(), at).collect();
        let begun =
            versions_at_event.iter().rfind(|stored| stored.identity.id.as_ref() == Some(&id));
        let is_before_end = delivery
            .trail_end
            .as_ref()
            .is_some_and(|(position, index)| at < (position.as_str(), *index));
        let has_later =
            history.by_id(&id).is_some_and(|it| at < (&*it.from_position, it.from_index));
        Self {
            previous: delivery.previous(known.relation.oid, &known.name, at),
            begun: begun.map(|stored| Arc::clone(stored)),
            has_legacy_version: versions_at_event.iter().any(|stored| stored.identity.id.is_none()),
            is_replayed: is_covered || is_before_end || has_later,
        }
    }

    /// Returns the schema version that this change event used when it was first delivered, before a
    /// restart.
    ///
    /// Returns `None` if that version has no table id, or if its table name or column names differ
    /// from those in the Relation message.
    fn repeated(&self, known: &KnownRelation) -> Option<&TableDescription> {
        let used =
            self.begun.as_deref().or(self.previous.as_deref().filter(|_| self.is_replayed))?;
        let names = known.relation.columns.iter().map(|column| &column.name);
        let is_same = used.table == known.name.to_string()
            && used.columns.iter().map(|column| &column.name).eq(names);
        Some(used).filter(|used| is_same && used.identity.id.is_some())
    }

    /// Returns true if a schema change must be emitted as a `ddl` event. Such an event is numbered
    /// together with the row events of its transaction.
    fn needs_ddl_event(&self, relation: &Relation, change: &SchemaChange) -> bool {
        let previous = self.previous.as_ref().filter(|previous| previous.table == change.table);
        let has_same_columns = previous.is_some_and(|previous| {
            let [old, new] = [&previous.columns, &change.columns]
                .map(|columns| columns.iter().map(|column| (&column.name, &column.type_id)));
            old.eq(new)
        });
        // A key from the current catalog may differ after a restart, so it must not produce an event.
        let is_catalog_key = !has_key_flags(relation)
            && matches!(
                change.actions[..],
                [highwater_cdc::schema::SchemaAction::KeyChanged { .. }]
            );
        match self.has_legacy_version {
            // Release 0.2.0 announced only changed columns and keys.
            true => previous.is_some() && (has_key_flags(relation) || !has_same_columns),
            false => !is_catalog_key && (self.begun.is_some() || !self.is_replayed),
        }
    }
}

/// The record key of a table whose Relation message does not identify the key, as under `REPLICA
/// IDENTITY FULL`.
struct Key {
    columns: Option<Vec<String>>,
    /// The id of the transaction that changed the table's key. Set while the stream is still
    /// delivering older changes, which use the previous key.
    pending: Option<u32>,
}

/// Chooses the key columns for the rows that the transaction `commit` changed in a table.
///
/// Under `REPLICA IDENTITY FULL` the key is taken from the current catalog. If the key was changed
/// after this transaction, the previous key is used instead.
fn key(delivery: &Delivery, known: &KnownRelation, stored: &StoredVersions, commit: Commit) -> Key {
    let KnownRelation { relation, facts, .. } = known;
    let has_new_key = delivery.tracker.checked(relation.oid).is_some_and(|state| {
        let mut key = state.key_names();
        key.clone().count() != facts.key.len() || !key.all(|name| facts.key.contains(name))
    });
    let pending = facts
        .key_version
        .filter(|xid| !has_key_flags(relation) && has_new_key && precedes(commit.xid, *xid));
    let is_usable = facts.exists
        && facts.key.iter().all(|key| relation.columns.iter().any(|column| column.name == *key));
    let old_key =
        |previous: &Arc<TableDescription>| previous.key_columns().map(str::to_owned).collect();
    let columns = match is_usable && pending.is_none() {
        true => Some(facts.key.clone()),
        false => stored.begun.as_ref().or(stored.previous.as_ref()).map(old_key),
    };
    Key { columns, pending }
}

/// Returns the partitioned tables that contain a streamed partition.
///
/// The parents' names come from the previous schema version. The stream does not report the rename
/// of a parent, and the cached catalog data may be out of date.
fn parents(delivery: &Delivery, known: &KnownRelation, stored: &StoredVersions) -> Vec<Parent> {
    let prefix = &delivery.tracker.header().id_prefix;
    let facts = &known.facts.table;
    let previous = stored.previous.as_ref().map(|previous| &previous.identity.parents);
    if !known.facts.exists {
        let state = delivery.tracker.table(known.relation.oid).filter(|state| state.is_output());
        let checked = state.map(|state| prefix.parents(&state.ancestor_names(), &state.places));
        return previous.cloned().or(checked).unwrap_or_default();
    }
    let mut parents = prefix.parents(&facts.lineage.ancestors, &facts.places);
    for parent in &mut parents {
        if let Some(described) = previous.into_iter().flatten().find(|it| it.id == parent.id) {
            parent.table.clone_from(&described.table);
        }
    }
    parents
}

/// Assigns ids to a relation's columns. Also returns the name of the first column that could not be
/// matched with certainty to a catalog column.
fn identify<'a>(
    delivery: &Delivery,
    known: &'a KnownRelation,
    stored: &StoredVersions,
    mut observed: ObservedColumns,
    table_facts: &'a TableFacts,
    at: At<'_>,
) -> (TableObservation<'a>, Option<String>) {
    let KnownRelation { relation, name, facts, .. } = known;
    let tracker = &delivery.tracker;
    let oid = relation.oid;
    let previous = stored.previous.as_deref();
    observed.identity.parents = parents(delivery, known, stored);
    let top = observed.identity.parents.last().and_then(|root| root.id.as_deref());
    let root = tracker.header().id_prefix.oid(top).unwrap_or(oid);
    let is_key_settled = relation.identity == ReplicaIdentity::Default
        && relation.columns.iter().any(|column| column.key)
        && facts.key_version.is_some_and(|xid| tracker.precedes_check(xid));
    let evidence = Evidence {
        relation,
        facts,
        root,
        checked: tracker.checked(oid),
        previous,
        is_previous_proved: tracker.table(oid).is_none_or(|state| state.doubt.is_none()),
        is_key_settled,
        publishes_generated: tracker.header().publication.generated,
        has_column_rules: !delivery.output.settings.options.columns.is_empty(),
        at,
    };
    let identified = evidence.identify();
    let mut origins: Vec<ColumnName> = identified.columns;
    observed.identity.dropped_columns = dropped_ids(root, &identified.dropped, previous, &origins);
    if let Some(used) = stored.repeated(known) {
        observed.identity = used.identity.clone();
        origins.iter_mut().zip(&used.columns).for_each(|(origin, it)| origin.id.clone_from(&it.id));
    }
    (TableObservation { oid, name, observed, origins, facts: table_facts }, identified.unproven)
}
