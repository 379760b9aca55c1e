//! Resolves the names in rules against one table version, following renames (rules R9 and R10).
//!
//! A *holder* of a name is a column that has, had or will have that name.

use highwater_connector::{TableDescription, name_parts, nearest};
use serde_json::Value;

use super::coverage::review::{Unreviewed, column_entry, release_remedy};
use super::error::{ShapeError, ShapeRule};
use super::mask::{ColumnMask, MaskSpec};
use super::parser::RowCondition;
use super::predicate::{ConditionScope, RowPredicate};
use super::spec::{DestinationShape, ShapeEntry};
use super::table::{BoundCondition, MemberNames, ShapedColumn, TableShape};
use crate::rules::lineage::ancestry::TableAncestry;
use crate::rules::names::is_same_name;
use crate::rules::reviewed::EVERY_TABLE;
use crate::rules::{Lineage, SourceColumn};
use crate::schema::described_types::DescribedTypes;

impl DestinationShape {
    /// Resolves the rules for one table version, which `lineage` need not know yet. The columns in
    /// `hidden` are left out too. Returns `None` if no rule concerns the table.
    ///
    /// # Errors
    /// If a rule does not fit this version. None of the version's rows may then be sent.
    pub fn bind(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        hidden: &[&str],
    ) -> Result<Option<TableShape>, ShapeError> {
        if self.is_empty() {
            return Ok(None);
        }

        if let Some(error) = self.waiting(lineage, table) {
            return Err(error);
        }

        let mut shape = self.bind_alone(lineage, table, hidden, &[])?;
        self.check_target_name(lineage, table)?;
        shape.description.identity.cascades = self.cascades(lineage, &shape);

        let is_concerned = !shape.entries.is_empty()
            || shape.columns.iter().any(|column| column.mask.is_some())
            || shape.description.identity.cascades != table.identity.cascades;
        if is_concerned { Ok(Some(shape)) } else { Ok(None) }
    }

    /// Binds a table without regard to other tables. `facts` are the catalog's columns, if known.
    pub(super) fn bind_alone(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        hidden: &[&str],
        facts: &[SourceColumn],
    ) -> Result<TableShape, ShapeError> {
        let ancestry = lineage.ancestry(table);
        let columns = table.columns.iter().map(|column| {
            let is_hidden = hidden.contains(&column.name.as_str());
            let target = if is_hidden { None } else { Some(column.name.clone()) };
            ShapedColumn { source: column.name.clone(), target, mask: None }
        });

        let mut binder = ShapeBinder {
            shape: self,
            table,
            entries: self.entries_of(table, &ancestry),
            types: ancestry
                .earlier
                .as_deref()
                .into_iter()
                .fold(DescribedTypes::of(table), DescribedTypes::with),
            ancestry: &ancestry,
            facts,
            columns: columns.collect(),
            warnings: Vec::new(),
        };

        // A partition that is published under its root's name is described without columns.
        let mut filter = None;
        if !table.columns.is_empty() {
            filter = binder.bind_conditions()?;
            binder.apply_lists()?;
            binder.apply_masks()?;
            binder.withhold_derived()?;
            binder.apply_review(self.unreviewed(lineage, table))?;
            binder.apply_renames()?;
        }

        let member = |name: &str| format!("{}:", Value::from(name));
        let members = binder.columns.iter().map(|column| MemberNames {
            source: member(&column.source),
            target: column.target.as_deref().map(member),
        });
        let names = lineage.own_names(&table.table, table.identity.id.as_deref());
        let mut shape = TableShape {
            fingerprint: self.fingerprint(&binder.entries),
            entries: binder.entries.into_iter().cloned().collect(),
            source: table.clone(),
            description: TableDescription::default(),
            target_name: self.renaming_entry(&names).and_then(|entry| entry.spec.name.clone()),
            members: members.collect(),
            columns: binder.columns,
            filter,
            is_for_events: self.is_for_events,
            must_hide_other_keys: self.must_hide_other_keys,
            warnings: binder.warnings,
        };
        shape.description = shape.describe();
        Ok(shape)
    }

    /// Returns the new name of a table or partitioned table, given any of its names in the source.
    pub fn target_name(&self, lineage: &Lineage, table: &str) -> Option<&str> {
        self.renaming_entry(&lineage.own_names(table, None))?.spec.name.as_deref()
    }

    /// Returns the entry that renames a table. The first of its `names` with an entry decides.
    fn renaming_entry(&self, names: &[String]) -> Option<&ShapeEntry> {
        let renames = || self.entries.iter().filter(|entry| entry.spec.name.is_some());
        names.iter().find_map(|name| renames().find(|entry| entry.matches_table(name)))
    }

    /// Fails if a rename gives this table and another existing one the same name.
    pub(super) fn check_target_name(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
    ) -> Result<(), ShapeError> {
        if self.entries.iter().all(|entry| entry.spec.name.is_none()) {
            return Ok(());
        }

        let is_same = |other: &&TableDescription| match &table.identity.id {
            Some(_) => other.identity.id == table.identity.id,
            None => other.table == table.table,
        };
        let Some(newest) = lineage.existing().find(is_same) else { return Ok(()) };
        // A new name replaces the last parts of the qualified name, so one without a schema keeps the schema.
        let target = |table: &TableDescription| {
            let entry =
                self.renaming_entry(&lineage.own_names(&table.table, table.identity.id.as_deref()));
            let new =
                entry.and_then(|it| it.spec.name.as_deref()).map(name_parts).unwrap_or_default();
            let mut parts = name_parts(&table.table);
            parts.truncate(parts.len().saturating_sub(new.len()));
            (entry, [parts, new].concat().join("."))
        };

        // Most tables have no part in a rename, and are not compared with all others.
        let (own_entry, own_name) = target(newest);
        let new_names = self.entries.iter().filter_map(|entry| entry.spec.name.as_deref());
        if !new_names.map(name_parts).any(|new| own_name.ends_with(&new.join("."))) {
            return Ok(());
        }

        for other in lineage.existing().filter(|other| !is_same(other)) {
            let (other_entry, other_name) = target(other);
            if other_name == own_name
                && let Some(entry) = own_entry.or(other_entry)
            {
                let what = format!("{} and {} would both be {own_name}", newest.table, other.table);
                let remedy = "give each of them a name of its own in `rename`";
                return Err(ShapeRule::Rename.error(&entry.table, what, remedy));
            }
        }
        Ok(())
    }
}

/// The state while the rules are applied to the columns of one table version.
struct ShapeBinder<'a> {
    shape: &'a DestinationShape,
    table: &'a TableDescription,
    /// The entries that match any name that the table or its parents ever had, and those of its originals.
    entries: Vec<&'a ShapeEntry>,
    ancestry: &'a TableAncestry,
    types: DescribedTypes,
    facts: &'a [SourceColumn],
    columns: Vec<ShapedColumn>,
    warnings: Vec<String>,
}

impl<'a> ShapeBinder<'a> {
    /// Returns the entries that have a rule. One for the table's present name replaces those for its
    /// other names and for its originals, but never that of a partitioned parent.
    fn entries_in_force(&self, has_rule: fn(&ShapeEntry) -> bool) -> Vec<&'a ShapeEntry> {
        let mut entries = self.entries.clone();
        entries.retain(|entry| has_rule(entry));

        if entries.iter().any(|entry| entry.matches_table(&self.table.table)) {
            let names = || self.ancestry.parent_names.iter().chain([&self.table.table]);
            entries.retain(|entry| names().any(|name| entry.matches_table(name)));
        }
        entries
    }

    /// Returns the columns that have or had a name, with its present holder first. If there are
    /// none, returns those that get it later.
    fn holders(&self, name: &str) -> Vec<usize> {
        let columns = &self.ancestry.columns;
        let find = |is_named: &dyn Fn(&String) -> bool| {
            let (mut found, others): (Vec<_>, Vec<_>) =
                (0..columns.len()).partition(|at| is_named(&self.columns[*at].source));
            found.extend(others.iter().filter(|at| columns[**at].former.iter().any(is_named)));
            if found.is_empty() {
                found.extend(others.iter().filter(|at| columns[**at].later.iter().any(is_named)));
            }
            found
        };

        let exact = find(&|own| own == name);
        if exact.is_empty() { find(&|own| is_same_name(own, name)) } else { exact }
    }

    fn is_added_later(&self, name: &str) -> bool {
        self.ancestry.added_later.iter().any(|later| is_same_name(later, name))
    }

    /// Returns the holders of a name, and warns if the table that the entry names has none.
    fn expected_holders(&mut self, rule: ShapeRule, entry: &ShapeEntry, name: &str) -> Vec<usize> {
        let holders = self.holders(name);
        // The mask of a dropped column still applies to older records.
        let is_expected = self.is_added_later(name)
            || matches!(rule, ShapeRule::Mask)
                && self.ancestry.dropped.iter().any(|dropped| is_same_name(dropped, name));
        if holders.is_empty() && !is_expected && entry.names(self.ancestry) {
            self.warnings.push(unknown_column(rule, entry, self.table, name).to_string());
        }
        holders
    }

    fn bind_conditions(&self) -> Result<Option<BoundCondition>, ShapeError> {
        let mut entries = self.entries_in_force(|entry| entry.spec.condition.is_some());
        entries.retain(|entry| entry.condition.is_some());
        let Some(first) = entries.first() else { return Ok(None) };

        let mut conditions = Vec::new();
        let mut predicates = Vec::new();
        let mut tested = Vec::new();
        // The tested names that could also mean another column.
        let mut contested = Vec::new();
        for entry in &entries {
            let Some(mut condition) = entry.condition.clone() else { continue };
            for holders in condition.columns().into_iter().map(|name| self.holders(name)) {
                let Some(&present) = holders.first() else { continue };
                tested.push(present);

                // A name also finds a column in another case, until one has it exactly.
                let name = &self.columns[present].source;
                let alike = self.columns.iter().filter(|it| is_same_name(&it.source, name));
                if holders.len() > 1 || alike.count() > 1 {
                    contested.push(name.clone());
                }
            }

            predicates.push(self.predicate(entry, &mut condition)?);
            conditions.push(condition);
        }

        // `replaces_another` is true if a different condition was written for another name of the table.
        let mut all_conditions = self.entries.iter().filter(|entry| entry.condition.is_some());
        Ok(Some(BoundCondition {
            table: first.table.clone(),
            condition: match conditions.len() {
                1 => conditions.remove(0),
                _ => RowCondition::And(conditions),
            },
            predicate: RowPredicate::And(predicates),
            tested,
            contested,
            replaces_another: all_conditions
                .any(|it| entries.iter().all(|own| own.condition != it.condition)),
        }))
    }

    /// Compiles a condition, and gives its columns the names of this version.
    fn predicate(
        &self,
        entry: &ShapeEntry,
        condition: &mut RowCondition,
    ) -> Result<RowPredicate, ShapeError> {
        for name in condition.columns_mut() {
            self.resolve_tested(entry, name)?;
        }

        let scope = ConditionScope { table: self.table, types: &self.types, facts: self.facts };
        RowPredicate::new(condition, scope, &entry.table)
    }

    /// Finds a tested column and updates its name. One that is added only later keeps its name.
    fn resolve_tested(&self, entry: &ShapeEntry, name: &mut String) -> Result<(), ShapeError> {
        let found = self.holders(name).first().copied();
        if let Some(at) = found {
            name.clone_from(&self.columns[at].source);
        }

        let mut hidden = self.table.identity.hidden.iter().filter(|it| it.position.is_some());
        if hidden.any(|hidden| is_same_name(&hidden.name, name)) {
            let what = format!("the source leaves out or masks the tested column {name}");
            let remedy = "test another column, or hide this one in the destination instead";
            return Err(ShapeRule::Where.error(&entry.table, what, remedy).at(name));
        }

        if found.is_none() && !self.is_added_later(name) {
            return Err(unknown_column(ShapeRule::Where, entry, self.table, name));
        }
        Ok(())
    }

    fn apply_lists(&mut self) -> Result<(), ShapeError> {
        for entry in self.entries_in_force(|entry| entry.spec.columns.is_some()) {
            let error = |what: String, remedy| ShapeRule::Columns.error(&entry.table, what, remedy);
            let mut listed = Vec::new();
            let mut displaced = Vec::new();
            for name in entry.spec.columns.iter().flatten() {
                let mut holders =
                    self.expected_holders(ShapeRule::Columns, entry, name).into_iter();
                listed.extend(holders.next());
                displaced.extend(holders.map(|at| (name, at)));
            }

            // `displaced` has the other holders of a listed name. Nothing shows whether the list was written
            // before or after the name moved to another column, so it could mean either.
            displaced.retain(|(_, at)| !listed.contains(at) && self.columns[*at].target.is_some());
            if let Some((name, at)) = displaced.first() {
                let other = &self.columns[*at].source;
                let what = format!("{name} is ambiguous, because column {other} had that name too");
                return Err(error(
                    what,
                    "list both columns or neither; a listed one can be masked",
                )
                .at(name));
            }

            for (at, column) in self.table.columns.iter().enumerate() {
                if listed.contains(&at) {
                    continue;
                }
                if column.key {
                    let what = format!("the key column {} is not listed", column.name);
                    return Err(error(what, "add it to the list").at(&column.name));
                }
                self.columns[at].target = None;
            }
        }
        Ok(())
    }

    fn apply_masks(&mut self) -> Result<(), ShapeError> {
        for entry in self.entries.clone() {
            for (name, spec) in &entry.spec.mask {
                let mut holders = self.expected_holders(ShapeRule::Mask, entry, name);
                holders.extend((0..self.columns.len()).filter(|at| {
                    self.ancestry.columns[*at].later.iter().any(|it| is_same_name(it, name))
                }));
                holders.retain(|at| self.columns[*at].target.is_some());

                for at in holders {
                    let column = &self.table.columns[at];
                    // A mask for the present name replaces one for a former name.
                    let has_own = entry.spec.mask.keys().any(|it| is_same_name(it, &column.name));
                    if has_own && !is_same_name(name, &column.name) {
                        continue;
                    }

                    let described = self.types.column(column);
                    let mask = ColumnMask::new(spec, column, described, self.shape.key.as_ref())
                        .map_err(|it| {
                            ShapeRule::Mask.error(&entry.table, it.what, &it.remedy).at(name)
                        })?;
                    self.columns[at].mask = Some(mask);
                }
            }
        }
        Ok(())
    }

    /// Leaves out each column that is generated from a masked one, or may be one under a new name.
    fn withhold_derived(&mut self) -> Result<(), ShapeError> {
        let masks =
            self.entries.iter().flat_map(|it| it.spec.mask.keys().map(move |name| (it, name)));
        for (entry, name) in masks {
            for (at, column) in self.columns.iter_mut().enumerate() {
                let mut origins = self.ancestry.columns[at].possible.iter();
                let is_exposed = column.target.is_some() && column.mask.is_none();
                if !is_exposed || !origins.any(|origin| is_same_name(origin, name)) {
                    continue;
                }

                let what = format!(
                    "column {} is withheld, because it may hold values of {name}",
                    column.source
                );
                let remedy = "give it a mask of its own, or leave it out";
                let error = ShapeRule::Mask.error(&entry.table, what, remedy).at(name);
                if self.table.columns[at].key {
                    return Err(error);
                }

                column.target = None;
                self.warnings.push(error.to_string());
            }
        }
        Ok(())
    }

    /// Empties the columns that wait for a review, and warns about them.
    fn apply_review(&mut self, unreviewed: Unreviewed) -> Result<(), ShapeError> {
        let Unreviewed::Columns(mut later) = unreviewed else { return Ok(()) };
        later.retain(|at| self.columns[*at].target.is_some() && self.columns[*at].mask.is_none());

        let table = &self.table.table;
        for at in later {
            let column = &self.table.columns[at];
            let name = &column.name;
            let remedy = release_remedy(&[column_entry(self.ancestry, at)]);
            let described = self.types.column(column);
            let mask = ColumnMask::new(&MaskSpec::Null, column, described, None).map_err(|_| {
                let what = format!("key column {table}.{name} waits for a review");
                ShapeRule::New.error(EVERY_TABLE, what, &remedy)
            })?;
            self.columns[at].mask = Some(mask);
            self.warnings.push(format!(
                "column {table}.{name} waits for a review, and is NULL until then; {remedy}"
            ));
        }
        Ok(())
    }

    fn apply_renames(&mut self) -> Result<(), ShapeError> {
        let mut renamed = Vec::new();
        for entry in self.entries_in_force(|entry| !entry.spec.rename.is_empty()) {
            for (name, new) in &entry.spec.rename {
                let holders = self.expected_holders(ShapeRule::Rename, entry, name);
                if let Some(at) = holders.first()
                    && let Some(target) = &mut self.columns[*at].target
                {
                    target.clone_from(new);
                    renamed.push((entry, name, new));
                }
            }
        }

        for (entry, name, new) in renamed {
            let targets = self.columns.iter().filter_map(|column| column.target.as_ref());
            if targets.filter(|target| is_same_name(target, new)).count() > 1 {
                let what = format!("two columns would have the name {new}");
                let remedy = "rename or leave out one of them";
                return Err(ShapeRule::Rename.error(&entry.table, what, remedy).at(name));
            }
        }
        Ok(())
    }
}

pub(super) fn unknown_column(
    rule: ShapeRule,
    entry: &ShapeEntry,
    table: &TableDescription,
    name: &str,
) -> ShapeError {
    let near = nearest(name, table.columns.iter().map(|column| column.name.as_str()));
    let hint = near.map(|near| format!(" (did you mean {near}?)")).unwrap_or_default();
    let what = format!("{} has no column {name}{hint}", table.table);
    rule.error(&entry.table, what, "correct or remove the rule").at(name)
}
