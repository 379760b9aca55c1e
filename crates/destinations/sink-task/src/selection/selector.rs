//! Decides which tables and columns a destination receives, in every version of each table. No I/O.
//!
//! Nothing is stored. The schema topic keeps all versions, so every task and every command derives
//! the same decisions from it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::columns::{ColumnName, ColumnRedaction, SourceTable};
use highwater_cdc::decode::JournalField;
use highwater_cdc::generated::Inputs;
use highwater_cdc::rules::shape::{ShapeError, TableShape};
use highwater_cdc::rules::{Lineage, sort_by_history};
use highwater_cdc::schema::{ObservedColumns, SchemaChange, SchemaHistory};
use highwater_cdc::{WithheldPart, excluded_column};
use highwater_connector::{Column, HiddenColumn, TableDescription, TableIdentity, TableKey};

use super::published::BoundShape;
use super::{EXCLUDED_COLUMNS, EXCLUDED_TABLES, INCLUDED_TABLES, Omission, Selection, spellings};

/// The selection's decision about one version of a table.
#[derive(Debug)]
pub(super) struct TableDecision {
    /// The source's description.
    pub(super) table: Arc<TableDescription>,
    pub(super) is_selected: bool,
    /// The reason why a listed table is not selected until somebody has reviewed it.
    waiting: Option<ShapeError>,
    /// The columns that this destination must not receive.
    pub(super) hidden: Vec<HiddenColumn>,
    /// `None` if no shaping rule applies to the table.
    pub(super) shape: Option<BoundShape>,
    /// The ids of the hidden columns that only the shaping rules leave out.
    unlisted: Vec<String>,
    /// The names of the table and its parents up to this version.
    former_names: BTreeSet<String>,
    warnings: Vec<String>,
}

impl TableDecision {
    /// Returns the table's id, or its name if the source has no ids.
    pub(super) fn id(&self) -> &str {
        self.table.identity.id.as_ref().unwrap_or(&self.table.table)
    }

    /// Returns true if the shaping rules do not suit this version.
    pub(super) const fn is_unbound(&self) -> bool {
        matches!(self.shape, Some(Err(_)))
    }

    pub(super) fn bound_shape(&self) -> Option<&TableShape> {
        self.shape.as_ref()?.as_deref().ok()
    }

    /// Returns a digest of the table's condition and masks, which is empty if it has none.
    pub(super) fn fingerprint(&self) -> &str {
        self.bound_shape().map_or("", TableShape::fingerprint)
    }

    pub(super) fn hides(&self, column: &str) -> bool {
        self.hidden.iter().any(|hidden| hidden.name == column)
    }

    /// Returns the description that the sink receives, unless the table's rules fail.
    fn description(&self) -> Option<TableDescription> {
        if let Some(shape) = &self.shape {
            let mut table = shape.as_ref().ok()?.description().clone();
            // A copy must not keep the earlier values of a column that has left its list.
            table.identity.dropped_columns.extend_from_slice(&self.unlisted);
            return Some(table);
        }

        let mut table = TableDescription::clone(&self.table);
        table.columns.retain(|column| !self.hides(&column.name));
        let TableIdentity { hidden, parents, .. } = &mut table.identity;
        hidden.retain(|column| column.position.is_none() || !self.hides(&column.name));
        hidden.extend(self.hidden.iter().cloned());
        ColumnRedaction { excludes: &|name| self.hides(name), masks: &[] }.conceal_bounds(parents);
        Some(table)
    }
}

/// The names that each column has in later versions, by the ids of its table and of itself.
type LaterNames = HashMap<(String, String), BTreeSet<String>>;

/// Applies a [`Selection`] to the table descriptions of one trail.
#[derive(Default)]
pub struct Selector {
    selection: Selection,
    lineage: Lineage,
    /// The descriptions as a source with this selection would have stored them.
    history: SchemaHistory,
    versions: HashMap<TableKey, Arc<TableDecision>>,
    by_id: HashMap<String, Arc<TableDecision>>,
    by_name: BTreeMap<String, Arc<TableDecision>>,
    /// The settings and patterns that have matched no name so far.
    unmatched: Vec<(&'static str, String)>,
    /// The number of decisions so far, which orders `history`.
    pub(super) steps: u64,
}

impl Selector {
    /// Creates a selector that knows no description, and so decides by names alone.
    pub fn new(selection: Selection) -> Self {
        let mut unmatched = Vec::new();
        for (key, list) in [
            (INCLUDED_TABLES, &selection.tables.include),
            (EXCLUDED_TABLES, &selection.tables.exclude),
            (EXCLUDED_COLUMNS, &selection.columns),
        ] {
            unmatched.extend(list.unmatched(&[]).into_iter().map(|item| (key, item.to_owned())));
        }
        Self { selection, unmatched, ..Self::default() }
    }

    /// Returns the lists that the selector applies.
    pub const fn selection(&self) -> &Selection {
        &self.selection
    }

    pub(super) const fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Takes all descriptions of the schema topic, in any order, and decides about the new ones.
    pub fn update(&mut self, all: &[TableDescription]) {
        let is_known = |table: &&TableDescription| {
            self.versions.get(&table.key()).is_some_and(|known| *known.table == **table)
        };
        // A known version has changed or vanished, as in a new generation, so all decisions are discarded.
        if all.iter().filter(is_known).count() < self.versions.len() {
            *self = Self { steps: self.steps, ..Self::new(self.selection.clone()) };
        }

        let fresh = all.iter().filter(|table| !self.versions.contains_key(&table.key()));
        let fresh = sort_by_history(fresh.cloned().map(Arc::new).collect());

        // A rule that was written after a rename must also cover the records from before it.
        let mut later = LaterNames::new();
        for table in &fresh {
            self.lineage.add(Arc::clone(table));
            for column in &table.columns {
                if let Some(ids) = table.identity.id.clone().zip(column.id.clone()) {
                    later.entry(ids).or_default().insert(column.name.clone());
                }
            }
        }

        let has_new_versions = !fresh.is_empty();
        for table in fresh {
            let mut aliases = self.lineage.aliases(&table.key()).unwrap_or_default();
            // The lists of tables do not select a table by the names of its originals.
            for original in self.lineage.originals(&table.key()).all() {
                aliases.tables.remove(original);
            }
            let decision = self.decide(table, aliases.former_tables, aliases.tables, &later);
            self.versions.insert(decision.table.key(), decision);
        }

        if has_new_versions && self.selection.is_shaped {
            self.selection.published().set_shapes(self.current());
        }
    }

    /// Decides about the version that a `ddl` record announces before the source has described it.
    pub(super) fn announce(&mut self, change: &SchemaChange) -> Arc<TableDecision> {
        let mut table = change.description();
        table.identity.is_displaced = change.is_displaced;
        let own = change.table_id.as_ref().and_then(|id| self.by_id.get(id));
        if let Some(own) = own {
            table.identity.hidden.clone_from(&own.table.identity.hidden);
            table.identity.dropped_columns.extend(own.table.identity.dropped_columns.clone());
        }
        let earlier = own.into_iter().chain(self.by_name.get(&change.table));
        let mut names: BTreeSet<_> = earlier.flat_map(|it| it.former_names.clone()).collect();
        names.extend(table_and_parent_names(&table));
        // A guess must not shape the decisions about later versions, which a restart would not repeat.
        let history = self.history.clone();
        let decision = self.decide(Arc::new(table), names.clone(), names, &LaterNames::new());
        self.history = history;
        decision
    }

    fn decide(
        &mut self,
        table: Arc<TableDescription>,
        former_names: BTreeSet<String>,
        aliases: BTreeSet<String>,
        later: &LaterNames,
    ) -> Arc<TableDecision> {
        self.steps += 1;
        let own = table_and_parent_names(&table);
        let others = aliases.into_iter().filter(|name| !own.contains(name));
        let names: Vec<_> = own.iter().cloned().chain(others).collect();
        let columns = all_columns(&table);
        self.note_names(&names, columns.iter().map(|column| column.name.as_str()));
        let is_listed = self.selection.selects(&names) && !self.selection.dropped.has_table(&table);
        let waiting =
            if is_listed { self.selection.shape.waiting(&self.lineage, &table) } else { None };
        let is_selected = is_listed && waiting.is_none();
        let (mut hidden, mut warnings) = self.follow_columns(&table, &names, columns, later);
        let mut dropped = self.selection.dropped.columns_of(&table);
        dropped.retain(|column| hidden.iter().all(|other| other.name != column.name));
        hidden.extend(dropped);

        let shape = if is_selected { self.bind(&table, &hidden) } else { None };
        let mut unlisted = Vec::new();
        if let Some(Ok(shape)) = &shape {
            let columns = columns_left_out(&table, shape, &hidden);
            unlisted.extend(columns.iter().filter_map(|column| column.id.clone()));
            hidden.extend(columns);
            warnings.extend_from_slice(shape.warnings());
        }

        if !is_selected {
            warnings = Vec::from_iter(waiting.as_ref().map(ToString::to_string));
            let is_excluded = |name: &&String| self.selection.tables.exclude.matches(name);
            if self.selection.selects(&own)
                && let Some(former) = spellings(&names).iter().find(is_excluded)
            {
                warnings.push(format!(
                    "table {} stays excluded, because it was {former}; to write it, remove the item of \
                     {EXCLUDED_TABLES} that matches {former}, or else add its new name",
                    table.table
                ));
            }
        }

        let decision = Arc::new(TableDecision {
            table,
            is_selected,
            waiting,
            hidden,
            shape,
            unlisted,
            former_names,
            warnings,
        });
        self.by_id.insert(decision.id().to_owned(), Arc::clone(&decision));
        if !decision.table.identity.is_displaced {
            self.by_name.insert(decision.table.table.clone(), Arc::clone(&decision));
        }
        decision
    }

    /// Applies the shaping rules to a version, and publishes the names of its copies.
    fn bind(&self, table: &TableDescription, hidden: &[HiddenColumn]) -> Option<BoundShape> {
        let rules = &self.selection.shape;
        if rules.is_empty() {
            return None;
        }

        let hidden: Vec<_> = hidden.iter().map(|column| column.name.as_str()).collect();
        let shape = rules.bind(&self.lineage, table, &hidden);

        let mut published = self.selection.published();
        for name in table_and_parent_names(table) {
            if let Some(written) = rules.target_name(&self.lineage, &name) {
                published.add_name(&name, written);
            }
        }
        // The lineage lacks a name that only a `ddl` record has announced so far.
        if let Ok(Some(shape)) = &shape
            && table.identity.parents.is_empty()
            && let Some(written) = shape.target_name()
        {
            published.add_name(&table.table, written);
        }
        shape.map(|shape| shape.map(Arc::new)).transpose()
    }

    /// Returns the shape of a described table, if a rule applies to it.
    pub fn shape_of(&self, table: &str) -> Option<&Result<Arc<TableShape>, ShapeError>> {
        self.current_by_name(table)?.shape.as_ref()
    }

    /// Returns the newest versions of the selected tables that a change of `parent` can cascade to.
    pub(super) fn children(&self, parent: &TableDecision) -> Vec<Arc<TableDecision>> {
        let keys = parent.table.identity.cascades.iter();
        let children = keys.filter_map(|key| self.by_id.get(&key.table_id));
        children.filter(|child| child.is_selected).cloned().collect()
    }

    /// Returns a version's hidden columns and their warnings, by the rules that sources follow.
    fn follow_columns(
        &mut self,
        table: &TableDescription,
        names: &[String],
        columns: Vec<Column>,
        later: &LaterNames,
    ) -> (Vec<HiddenColumn>, Vec<String>) {
        if !self.selection.lists_columns() {
            return (Vec::new(), Vec::new());
        }

        let mut identity = TableIdentity { hidden: Vec::new(), ..table.identity.clone() };
        let to_column_name = |column: &Column| {
            let others = identity.id.clone().zip(column.id.clone()).and_then(|ids| later.get(&ids));
            ColumnName {
                id: column.id.clone(),
                name: column.name.clone(),
                later_names: others.into_iter().flatten().cloned().collect(),
                computed_from: Inputs::of_column(table, column),
                ..ColumnName::default()
            }
        };

        // Replay this version in `history`, with the decision counter in place of a log position.
        let position = format!("{:020}", self.steps);
        let name = table.table.as_str();
        let at = (position.as_str(), 0);
        let source = SourceTable {
            table: name,
            names: &spellings(names),
            related: &self.related_tables(table),
            identity: &identity,
            columns: &columns.iter().map(to_column_name).collect::<Vec<_>>(),
        };
        let followed = self.selection.rules.follow(&self.history, &source, at);

        if identity.is_rebuilt {
            self.history.drop_rebuilt(name, identity.id.as_deref(), at);
        } else if identity.is_dropped {
            self.history.drop_table(name, identity.id.as_deref(), at);
        } else {
            identity.hidden.clone_from(&followed.hidden);
            let seen =
                ObservedColumns { columns, keys_certain: true, nulls_certain: true, identity };
            self.history.resolve(name, seen, at);
        }

        let present = followed.hidden.into_iter().filter(|column| column.position.is_some());
        (present.collect(), followed.warnings)
    }

    /// Returns the other tables whose excluded columns a table must not reveal (rule R16).
    fn related_tables(&self, table: &TableDescription) -> Vec<String> {
        let mut originals = self.lineage.originals(&table.key());
        originals.named.retain(|name| {
            let names = std::slice::from_ref(name);
            table.columns.iter().any(|column| self.selection.excludes_column(names, &column.name))
        });
        spellings(&Vec::from_iter(originals.all().cloned()))
    }

    /// Notes that a table with these qualified names and these columns exists.
    pub fn note_names<'a>(&mut self, names: &[String], columns: impl Iterator<Item = &'a str>) {
        if self.unmatched.is_empty() {
            return;
        }
        let tables = spellings(names);
        let columns = columns.flat_map(|name| tables.iter().map(move |it| format!("{it}.{name}")));
        let columns: Vec<_> = columns.collect();

        // A pattern stays unmatched only if it matches none of these names either.
        let lists = &self.selection;
        let still_unmatched = [
            (INCLUDED_TABLES, lists.tables.include.unmatched(&tables)),
            (EXCLUDED_TABLES, lists.tables.exclude.unmatched(&tables)),
            (EXCLUDED_COLUMNS, lists.columns.unmatched(&columns)),
        ];
        self.unmatched.retain(|(key, item)| {
            still_unmatched.iter().any(|(own, items)| own == key && items.contains(&item.as_str()))
        });
    }

    /// Returns each pattern that has matched no present or former name, with its setting.
    pub fn unmatched(&self) -> &[(&'static str, String)] {
        &self.unmatched
    }

    /// Returns true if the source has described no table.
    pub fn is_blank(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Returns the decision about a version of a table, or about its newest one.
    pub(super) fn decision(
        &self,
        table: &str,
        version: Option<u32>,
    ) -> Option<&Arc<TableDecision>> {
        match version {
            Some(version) => self.versions.get(&TableKey { table: table.to_owned(), version }),
            None => self.by_name.get(table),
        }
    }

    /// Returns true if the sink receives the records of a version. Once a rename has excluded a
    /// table, the empty snapshot of its former name must not empty the copy.
    pub(super) fn admits(&self, decision: &TableDecision) -> bool {
        decision.is_selected
            && self.by_id.get(decision.id()).is_none_or(|newest| newest.is_selected)
    }

    /// Returns the reason if only a pending review keeps a record of this version from the sink. If the
    /// newest version needs no review, only the rows of an earlier one wait.
    pub(super) fn waiting<'a>(
        &'a self,
        decision: &'a TableDecision,
        has_rows: bool,
    ) -> Option<&'a ShapeError> {
        let newest = self.by_id.get(decision.id())?;
        match (&decision.waiting, &newest.waiting) {
            (None, _) if !decision.is_selected => None,
            (_, Some(reason)) => Some(reason),
            (own, None) => own.as_ref().filter(|_| has_rows && newest.is_selected),
        }
    }

    /// Returns true if the table that has this name now waits for a review.
    pub(super) fn awaits_review(&self, table: &str) -> bool {
        self.current_by_name(table).is_some_and(|decision| decision.waiting.is_some())
    }

    /// Returns true for the newest version of both its id and its name, unless the table is dropped.
    fn is_current(&self, decision: &Arc<TableDecision>) -> bool {
        let newest = [self.by_id.get(decision.id()), self.by_name.get(&decision.table.table)];
        !decision.table.identity.is_dropped
            && newest.iter().all(|newest| newest.is_some_and(|it| Arc::ptr_eq(it, decision)))
    }

    /// Returns the decisions about the tables that exist now.
    pub(super) fn current(&self) -> impl Iterator<Item = &Arc<TableDecision>> {
        self.by_name.values().filter(|decision| self.is_current(decision))
    }

    fn current_by_name(&self, table: &str) -> Option<&Arc<TableDecision>> {
        self.by_name.get(table).filter(|decision| self.is_current(decision))
    }

    /// Returns true if the table that has this qualified name now is selected. The names of its
    /// `parents` matter only until the source has described it.
    pub fn selects(&self, table: &str, parents: &[String]) -> bool {
        match self.current_by_name(table) {
            Some(decision) => decision.is_selected,
            None => self.selection.selects(&[&[table.to_owned()], parents].concat()),
        }
    }

    /// Returns the tables that are selected only because of a name that they once had.
    pub fn selected_by_former_names(&self) -> impl Iterator<Item = &str> {
        let is_former = |it: &&Arc<TableDecision>| {
            it.is_selected && !self.selection.selects(&table_and_parent_names(&it.table))
        };
        self.current().filter(is_former).map(|decision| decision.table.table.as_str())
    }

    /// Returns a warning for each table that the list selects by a name that no table has any more.
    pub(super) fn outdated_names(&self) -> Vec<String> {
        let present: BTreeSet<_> =
            self.current().flat_map(|it| table_and_parent_names(&it.table)).collect();
        let warning = |table: &str| {
            let decision = self.current_by_name(table)?;
            let table = table_and_parent_names(&decision.table).pop()?;
            let mut former = decision.former_names.difference(&present);
            let listed = former.find(|name| self.selection.selects(std::slice::from_ref(*name)))?;
            Some(format!(
                "table {table} stays selected by the former name {listed}; update the name in the \
                 pipeline file, or in {INCLUDED_TABLES}"
            ))
        };

        // A partitioned table has one warning for all its partitions.
        let warnings: BTreeSet<_> = self.selected_by_former_names().filter_map(warning).collect();
        Vec::from_iter(warnings)
    }

    /// Returns the names of a described table's hidden columns.
    pub fn hidden_columns(&self, table: &str) -> impl Iterator<Item = &str> {
        self.current_by_name(table)
            .into_iter()
            .flat_map(|it| &it.hidden)
            .map(|column| column.name.as_str())
    }

    /// Returns the tables and columns that the sink does not receive, in every version. A name
    /// stands for a missing id.
    pub fn withheld(&self) -> BTreeSet<WithheldPart> {
        let mut parts = BTreeSet::new();
        for decision in self.versions.values() {
            let revision = decision.table.identity.revision;
            let whole = WithheldPart { table: decision.id().to_owned(), column: None, revision };
            if decision.is_selected {
                let ids = decision.hidden.iter().map(|it| it.id.as_ref().unwrap_or(&it.name));
                parts.extend(
                    ids.map(|id| WithheldPart { column: Some(id.clone()), ..whole.clone() }),
                );
            } else {
                parts.insert(whole);
            }
        }
        parts
    }

    /// Returns a version as the sink sees it, or `None` if the sink does not receive it.
    pub(super) fn narrowed(&self, key: &TableKey) -> Option<TableDescription> {
        let decision = self.versions.get(key).filter(|decision| decision.is_selected)?;
        let mut table = decision.description()?;

        // The sink would otherwise change, or report as incomplete, a table that it does not copy.
        table.identity.cascades.retain(|key| match self.by_id.get(&key.table_id) {
            Some(child) => child.is_selected,
            None => self.selects(&key.table, &[]),
        });
        Some(table)
    }

    /// Returns true if the sink receives the entries of a journal field.
    pub(super) fn selects_field(&self, field: &JournalField) -> bool {
        let Selection { tables, columns, shape, .. } = &self.selection;
        field.passes(tables, columns)
            && !shape.withholds(field)
            && !shape.waits_with_table(&self.lineage, field)
    }

    /// Returns the names of the listed journal fields in an omission that no review can release.
    pub(super) fn unreleasable_fields(&self, omission: &Omission) -> BTreeSet<String> {
        let Selection { tables, columns, shape, .. } = &self.selection;
        if self.by_id.get(&omission.id).is_none_or(|it| it.table.table != JournalField::TABLE) {
            return BTreeSet::new();
        }

        let mut names = BTreeSet::new();
        for field in omission.columns.iter().filter_map(|text| JournalField::parse(text)) {
            if field.passes(tables, columns) && shape.holds_for_good(&self.lineage, &field) {
                names.insert(field.name);
            }
        }
        names
    }

    /// Returns the name of the table if it lacks rows or values that are selected now.
    pub(super) fn unfilled(&self, omission: &Omission) -> Option<&str> {
        let decision = self.by_id.get(&omission.id);
        let decision = decision.filter(|it| it.is_selected && self.is_current(it))?;
        let is_withheld = |name: &str| {
            let mut by_source = decision.table.identity.hidden.iter();
            decision.hides(name) || by_source.any(|it| it.is_excluded && it.name == name)
        };
        let is_revealed = |column: &Column| {
            omission.columns.contains(column.id.as_ref().unwrap_or(&column.name))
                && !is_withheld(&column.name)
        };
        let mut fields = omission.columns.iter().filter_map(|text| JournalField::parse(text));
        let lacks_entries = decision.table.table == JournalField::TABLE
            && fields.any(|field| self.selects_field(&field));

        (omission.lacks_rows
            || omission.is_misshaped
            || lacks_entries
            || decision.table.columns.iter().any(is_revealed))
        .then_some(decision.table.table.as_str())
    }

    /// Returns the selected tables that need a snapshot, given a sink's stored
    /// [omissions](crate::Round::omissions).
    pub fn unfilled_tables(&self, stored: &[String]) -> BTreeSet<String> {
        let omissions = Omission::parse_all(stored);
        omissions.values().filter_map(|it| self.unfilled(it)).map(str::to_owned).collect()
    }

    /// Returns the tables that cannot be written as selected, each with the reason.
    pub(super) fn refusals(&self) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        for (partition, root) in self.merged_partitions().filter(|(_, root)| root.is_selected) {
            let names = table_and_parent_names(&partition.table);
            let is_exposed = |column: &Column| {
                !root.hides(&column.name) && self.selection.excludes_column(&names, &column.name)
            };
            // The partition's rows arrive under the root's name, so only the root's rules can apply.
            let has_own_rules = !partition.fingerprint().is_empty()
                && partition.fingerprint() != root.fingerprint()
                || partition.shape.is_some() && root.shape.is_none();
            if !partition.is_selected || has_own_rules || root.table.columns.iter().any(is_exposed)
            {
                let what = format!(
                    "the sink excludes partition {} or one of its columns, but the source publishes its \
                     rows as those of {}",
                    partition.table.table, root.table.table
                );
                found.insert(root.id().to_owned(), what);
            }
        }
        found
    }

    /// Returns each partition whose rows arrive under the name of a partitioned table, with that table.
    fn merged_partitions(
        &self,
    ) -> impl Iterator<Item = (&Arc<TableDecision>, &Arc<TableDecision>)> {
        self.current().filter(|decision| decision.table.columns.is_empty()).filter_map(
            |partition| {
                let parents = partition.table.identity.parents.iter();
                let mut described =
                    parents.filter_map(|parent| self.by_id.get(parent.id.as_ref()?));
                Some((partition, described.find(|root| !root.table.columns.is_empty())?))
            },
        )
    }

    /// Returns a warning for each pattern and rule that matches no described table (rule U5).
    pub(super) fn unmatched_warnings(&self) -> Vec<String> {
        if self.is_blank() {
            return Vec::new();
        }

        let patterns = self.unmatched.iter();
        patterns
            .map(|(key, item)| format!("{item} in {key} matches nothing in the trail; correct it"))
            .chain(self.selection.shape.unmatched(&self.lineage))
            .collect()
    }

    /// Returns the warnings about the tables that exist now.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut all = Vec::new();
        for decision in self.current() {
            all.extend(decision.warnings.iter().cloned());
            let TableDescription { table, identity, .. } = &*decision.table;

            // The cascading foreign keys from this unselected table to a selected one.
            let keys = identity.cascades.iter().filter(|key| {
                !decision.is_selected
                    && identity.id.as_ref() == Some(&key.parent_id)
                    && self.by_id.get(&key.table_id).is_some_and(|child| child.is_selected)
            });
            all.extend(keys.map(|key| {
                format!(
                    "the copy of {} misses the foreign key actions of {table}, which the source does not \
                     log; select {table} too",
                    key.table
                )
            }));
        }

        let lost =
            self.merged_partitions().filter(|(own, root)| own.is_selected && !root.is_selected);
        all.extend(lost.map(|(own, root)| {
            let own = &own.table.table;
            let root = &root.table.table;
            format!("partition {own} is not written, because the source publishes its rows as those of {root}; select {root}")
        }));
        all
    }
}

/// Returns the columns that `shape` leaves out, apart from those that a list or the source excludes.
fn columns_left_out(
    table: &TableDescription,
    shape: &TableShape,
    hidden: &[HiddenColumn],
) -> Vec<HiddenColumn> {
    let is_left_out = |name: &str| {
        let mut excluded = hidden.iter().chain(&table.identity.hidden).filter(|it| it.is_excluded);
        shape.columns().iter().any(|it| it.source == name && it.target.is_none())
            && excluded.all(|column| column.name != name)
    };

    let columns = table.columns.iter().enumerate().filter(|(_, column)| is_left_out(&column.name));
    columns.map(|(position, column)| excluded_column(position, column)).collect()
}

/// Returns the table's qualified name, followed by those of its partitioned parents.
fn table_and_parent_names(table: &TableDescription) -> Vec<String> {
    let parents = table.identity.parents.iter().map(|parent| &parent.table);
    [&table.table].into_iter().chain(parents).cloned().collect()
}

/// Returns a table's columns with those that the source excludes, which would otherwise seem to have
/// vanished.
fn all_columns(table: &TableDescription) -> Vec<Column> {
    let mut columns = table.columns.clone();
    for HiddenColumn { id, name, position, is_excluded, .. } in &table.identity.hidden {
        let is_listed = columns.iter().any(|it| it.name == *name || id.is_some() && it.id == *id);
        if let Some(position) = position.filter(|_| *is_excluded && !is_listed) {
            let column = Column { id: id.clone(), name: name.clone(), ..Column::default() };
            columns.insert(position.min(columns.len()), column);
        }
    }
    columns
}
