//! Finds the columns to which each member's `by` refers, in the source's foreign keys.
//!
//! The setting `documents` names only the referring columns. So a task asks the source before its first
//! documents, and after each change of a joined table's name, columns or key. It also polls, because a new
//! foreign key causes no record. The answer is stored with the known ids. It outlasts a dropped foreign key, and
//! serves a task that cannot reach the source.
//!
//! A *column* has the source's name, and a *field* has its name after the destination's renames. Foreign keys
//! name columns, but `by` and the local file name fields.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::rules::shape::{ShapedColumn, TableShape};
use highwater_connector::Column;
use highwater_connector::definitions::{Definitions, ForeignKey};
use highwater_keyed_sink::keyed::KeyedStore;
use highwater_keyed_sink::keyed::layer::{Claimant, CopiedTable, SavedState};
use highwater_pipeline_traits::kind::{OutlineMember, referenced_columns};
use highwater_sink_task::selection::Selection;
use tokio::time::{Instant, timeout};

use super::session::Session;
use crate::Result;
use crate::setting::member_tables;

/// The longest wait for a source whose earlier answer is stored.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a slow poll, as a multiple of its duration. No record is applied during a poll.
const POLL_PAUSE_FACTOR: u32 = 20;

/// The outcome of this task's last question to the source.
#[derive(Default)]
pub(super) struct References {
    /// The id and the columns of each table that it covered, by the table's name.
    tables: BTreeMap<String, (Option<String>, Vec<Column>)>,
    /// The reason of each root whose foreign keys allow no join, by its name in the source.
    conflicts: BTreeMap<String, String>,
    /// `None` while no table is joined.
    next_poll: Option<Instant>,
}

/// A member of the written outline, and its tables in the file.
struct JoinedMember<'a> {
    root: &'a CopiedTable,
    /// The outline's name of the table that has the member.
    outer: String,
    written: OutlineMember,
    /// The present names of the referring fields.
    by: Vec<String>,
    referring: ShapedTable<'a>,
    referred: ShapedTable<'a>,
}

/// A table of the file, with the destination's rules for its columns.
struct ShapedTable<'a> {
    table: &'a CopiedTable,
    shape: Option<Arc<TableShape>>,
}

impl<'a> ShapedTable<'a> {
    fn new(table: &'a CopiedTable, selection: &Selection) -> Self {
        Self { table, shape: selection.shape_of(&table.source).and_then(Result::ok) }
    }

    fn rules(&self) -> &[ShapedColumn] {
        self.shape.as_deref().map(TableShape::columns).unwrap_or_default()
    }

    fn rule_of(&self, field: &str) -> Option<&ShapedColumn> {
        self.rules().iter().find(|rule| rule.target.as_deref() == Some(field))
    }

    fn column_of<'s>(&'s self, field: &'s str) -> &'s str {
        self.rule_of(field).map_or(field, |rule| &rule.source)
    }

    /// Returns `None` if the rules leave the column out.
    fn field_of(&self, column: &str) -> Option<String> {
        match self.rules().iter().find(|rule| rule.source == column) {
            Some(rule) => rule.target.clone(),
            None => self.rule_of(column).is_none().then(|| column.to_owned()),
        }
    }

    fn key(&self) -> impl Iterator<Item = &str> {
        self.table.columns.iter().filter(|it| it.key).map(|it| it.name.as_str())
    }

    fn has_field(&self, name: &str) -> bool {
        self.table.columns.iter().any(|column| column.name == name)
    }
}

impl JoinedMember<'_> {
    /// Returns the fields that the member's foreign key names, or `None` if it has none.
    fn referenced_fields(&self, definitions: &Definitions) -> Result<Option<Vec<String>>, String> {
        let Self { referring, referred, .. } = self;
        let parent = &referred.table.source;
        let tables = definitions.tables.iter();
        let table = tables.filter(|it| it.name.qualified() == referring.table.source);
        let keys =
            table.flat_map(|it| &it.foreign_keys).filter(|it| it.parent.qualified() == *parent);
        let keys: Vec<_> = keys.map(referring_columns).collect();

        let by: Vec<_> = self.by.iter().map(|field| referring.column_of(field)).collect();
        let key: Vec<_> = referred.key().map(|field| referred.column_of(field)).collect();
        let columns = referenced_columns(&by, &key, &Vec::from_iter(&keys))
            .map_err(|(what, remedy)| self.stop(&format!("cannot be joined: {what}; {remedy}")))?;

        let field = |column: &str| {
            referred.field_of(column).ok_or_else(|| {
                self.stop(&format!(
                    "refers to column {column} of {parent}, which the destination does not receive; \
                     include it, or correct `by`"
                ))
            })
        };
        columns.map(|columns| columns.into_iter().map(field).collect()).transpose()
    }

    fn stop(&self, predicate: &str) -> String {
        format!("the member {} of its documents {predicate}", self.written.name)
    }
}

/// Returns the referring column for each referenced one.
fn referring_columns(key: &ForeignKey) -> BTreeMap<String, String> {
    key.parent_columns.iter().cloned().zip(key.columns.iter().cloned()).collect()
}

impl<S: KeyedStore> Session<S> {
    /// Asks the source for its foreign keys, unless this task has done so for the tables as they are now.
    ///
    /// # Errors
    /// If the source does not answer, and a join is not known from an earlier answer.
    pub(super) async fn review_references(&mut self, rows: &SavedState) -> Result<()> {
        let members = self.joined_members(rows);
        let sides = members.iter().flat_map(|it| [it.referring.table, it.referred.table]);
        let tables: BTreeMap<_, _> =
            sides.map(|it| (it.source.clone(), (it.id.clone(), it.columns.clone()))).collect();
        if tables == self.references.tables {
            return Ok(());
        }

        let known_ids = &self.catalog.known_ids;
        let are_known =
            members.iter().all(|it| known_ids.referenced(&it.outer, &it.written).is_some());
        let Claimant { context, trail, .. } = &self.claimant;
        let definitions = if members.is_empty() {
            None
        } else if are_known {
            let answer = timeout(REVIEW_TIMEOUT, context.source_definitions(trail)).await;
            answer.ok().and_then(Result::ok).flatten()
        } else {
            context.source_definitions(trail).await.map_err(|error| {
                let what = format!("the source's foreign keys cannot be read: {}", error.what);
                S::ERRORS.interrupted(what)
            })?
        };

        let next_poll = (!members.is_empty()).then(|| Instant::now() + POLL_INTERVAL);
        self.references = References { tables, conflicts: BTreeMap::new(), next_poll };
        for member in &members {
            self.note_reference(member, definitions.as_ref());
        }
        Ok(())
    }

    /// Asks the source again if that is due, and requests a commit if a join has changed.
    pub(super) async fn poll_references(&mut self) {
        let began = Instant::now();
        if self.references.next_poll.is_none_or(|due| began < due) {
            return;
        }
        let Some(rows) = self.committed.clone() else { return };

        let Claimant { context, trail, .. } = &self.claimant;
        let answer = timeout(REVIEW_TIMEOUT, context.source_definitions(trail)).await;
        let pause = POLL_INTERVAL.max(began.elapsed() * POLL_PAUSE_FACTOR);
        self.references.next_poll = Some(Instant::now() + pause);
        let Ok(Ok(Some(definitions))) = answer else { return };

        let earlier_ids = self.catalog.known_ids.clone();
        let earlier_conflicts = std::mem::take(&mut self.references.conflicts);
        for member in self.joined_members(&rows) {
            self.note_reference(&member, Some(&definitions));
            let JoinedMember { outer, written, .. } = &member;
            self.needs_commit |= self.catalog.known_ids.referenced(outer, written)
                != earlier_ids.referenced(outer, written);
        }
        self.needs_commit |= self.references.conflicts != earlier_conflicts;
    }

    fn note_reference(&mut self, member: &JoinedMember<'_>, definitions: Option<&Definitions>) {
        let known_ids = &mut self.catalog.known_ids;
        let earlier = known_ids.referenced(&member.outer, &member.written).unwrap_or_default();
        let to = match definitions.map_or(Ok(None), |it| member.referenced_fields(it)) {
            // The catalog can have a rename that the trail has not delivered yet.
            Ok(Some(to))
                if earlier.is_empty() || to.iter().all(|it| member.referred.has_field(it)) =>
            {
                Some(to)
            }
            Ok(_) => Some(earlier.to_vec()),
            Err(reason) => {
                self.references.conflicts.insert(member.root.source.clone(), reason);
                None
            }
        };
        known_ids.set_referenced(&member.outer, &member.written, to);
    }

    /// Returns the reason of each root that has a member whose foreign key cannot be followed.
    pub(super) fn unjoinable_roots(&mut self, rows: &SavedState) -> BTreeMap<String, String> {
        let mut reasons = self.references.conflicts.clone();
        for member in self.joined_members(rows) {
            if let Some(field) = self.masked_reference(&member, rows) {
                let table = &member.referred.table.source;
                let reason = member.stop(&format!(
                    "refers to column {field} of {table}, which is masked; remove that mask and have \
                     the table read again, or correct `by`"
                ));
                reasons.insert(member.root.source.clone(), reason);
            }
        }
        reasons
    }

    /// Returns a referenced field outside the key that has a mask. Its values would match the wrong rows.
    fn masked_reference(&mut self, member: &JoinedMember<'_>, rows: &SavedState) -> Option<String> {
        let JoinedMember { outer, written, referred, .. } = member;
        let by_source = &self.catalog.tables.get(&referred.table.copy.name)?.masked_fields;
        let known_ids = &mut self.catalog.known_ids;

        let (_, table) = written.sides(outer);
        let to = known_ids.referenced(outer, written)?.to_vec();
        to.iter().map(|name| known_ids.column_name(table, name, rows)).find(|field| {
            let has_rule = referred.rule_of(field).is_some_and(|rule| rule.mask.is_some());
            (has_rule || by_source.contains(field)) && referred.key().all(|it| it != field)
        })
    }

    /// Returns the members, on all levels, of the roots whose tables have all been read. The other roots send
    /// no documents.
    fn joined_members<'a>(&mut self, rows: &'a SavedState) -> Vec<JoinedMember<'a>> {
        let filled = self.catalog.filled_tables();
        let known_ids = &mut self.catalog.known_ids;
        let mut joined = Vec::new();
        for (root, members) in &self.outline.roots {
            let names = member_tables(members).into_iter().chain([root.as_str()]);
            let tables = names.map(|name| {
                let table = known_ids.find(name, rows)?;
                filled.contains_key(&table.copy.name).then_some((name, table))
            });
            let Some(tables) = tables.collect::<Option<BTreeMap<_, _>>>() else { continue };

            let mut unvisited: Vec<_> = members.iter().map(|it| (root, it)).collect();
            while let Some((outer, member)) = unvisited.pop() {
                unvisited.extend(member.members.iter().map(|it| (&member.table, it)));
                let (referring, referred) = member.sides(outer);
                joined.push(JoinedMember {
                    root: tables[root.as_str()],
                    outer: outer.clone(),
                    written: member.clone(),
                    by: member
                        .by
                        .iter()
                        .map(|it| known_ids.column_name(referring, it, rows))
                        .collect(),
                    referring: ShapedTable::new(tables[referring], &self.selection),
                    referred: ShapedTable::new(tables[referred], &self.selection),
                });
            }
        }
        joined
    }
}
