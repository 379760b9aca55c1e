//! Writes the partitions of a source table into one target table, under the partitioned table's
//! name.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{Generation, Parent};

use super::apply::Applier;
use super::evolution::{Mode, Placement, Subject};
use crate::error::Result;
use crate::evolve::{Mapping, Member, Scopes};
use crate::record::{Action, Bound, Cell, Level, Membership, Partition, Shape};
use crate::schema::Store;
use crate::schema::partitions::{departure, renaming_to_spare};
use crate::sql::{Binding, Dialect as _, SnapshotKeys, Table, ValueList, literal};
use crate::target::{CopyEvent, CopyName};
use crate::types::Engine;

impl Applier {
    /// Determines the target table for a record of a table that is or was a partition. Returns
    /// `None` if that source table has a separate target table.
    pub(super) async fn place_partition(
        &mut self,
        subject: Subject<'_>,
    ) -> Result<Option<Placement>> {
        let Subject { shape, identity, mode, .. } = subject;
        let has_columns = shape.columns.iter().any(|column| column.id.is_some());
        if let Some(parents) = &identity.former_parents {
            if mode == Mode::Probe {
                return Ok(Some(Placement::Due));
            }
            self.remove_by_bounds(subject, parents).await?;
            if has_columns {
                return Ok(None);
            }
            // A table that was attached has had a copy of its own.
            if let Some(mut own) = self.mapping(&identity.table_id).await? {
                self.discard_copy(subject, &mut own).await?;
                self.store(&own).await?;
            }
            return Ok(Some(Placement::Nowhere));
        }

        if !has_columns && identity.root.is_some() && !identity.is_dropped {
            return Ok(Some(Placement::Nowhere));
        }

        let mut own = self.mapping(&identity.table_id).await?;
        if subject.action.row().is_some() && self.members(&identity.table_id).next().is_some() {
            if mode == Mode::Probe {
                return Ok(Some(Placement::Due));
            }
            self.forget_members(&identity.table_id).await?;
        }

        let root = identity.root.as_ref().filter(|_| !identity.is_dropped);
        let wanted = root.and_then(|root| root.partition());
        if own.as_ref().is_some_and(|own| own.is_dropped && own.member.is_some()) {
            return Ok(Some(Placement::Nowhere));
        }

        let member = own.as_ref().and_then(|own| own.member.as_ref());
        let is_settled =
            member.zip(wanted).is_some_and(|(own, wanted)| own.partition.has_place_of(wanted));
        let mut lacks_rows = false;
        match &mut own {
            // Such a mark belongs to the empty snapshot that follows a partition's departure.
            Some(own) if subject.is_mark() && !is_settled => {
                let is_outdated = own.member.is_some() || root.is_some() && !own.is_split;
                return Ok(is_outdated.then_some(Placement::Nowhere));
            }
            Some(own) if own.member.is_some() && !is_settled => {
                if mode == Mode::Probe {
                    return Ok(Some(Placement::Due));
                }
                lacks_rows = self.leave(subject, own).await?;
                if own.is_dropped {
                    return Ok(Some(Placement::Nowhere));
                }
            }
            _ => {}
        }

        let Some((root, partition)) = root.zip(wanted) else {
            if let Some(mut own) = own.filter(|_| lacks_rows) {
                own.unfilled.push(own.id.clone());
                self.store(&own).await?;
            }
            return self.rename_outdated_partition(subject).await;
        };

        if !is_settled && self.keeps_own_table(subject, own.as_ref(), root, partition).await? {
            return Ok(None);
        }

        if let Some(own) =
            own.as_mut().filter(|own| own.member.is_none() && !own.columns.is_empty())
        {
            if mode == Mode::Probe {
                return Ok(Some(Placement::Due));
            }
            lacks_rows |= self.discard_copy(subject, own).await?;
        }
        self.join(subject, root, partition, lacks_rows).await.map(Some)
    }

    /// Stops tracking the partitions of a table whose rows now arrive under its own name. No record
    /// would update their states any more.
    async fn forget_members(&mut self, root_id: &str) -> Result<()> {
        let partitions: Vec<_> = self.members(root_id).map(|it| it.partition.clone()).collect();
        for partition in partitions {
            let Some(own) = self.mapping(&partition.id).await? else { continue };
            self.target.move_state(&partition.name, None, None).await?;
            self.store(&Mapping { member: None, table: own.aside_name(), ..own }).await?;
        }
        Ok(())
    }

    /// Returns true if this source partition is written to its own target table instead of its
    /// partitioned table's.
    ///
    /// That is the case if the sink wrote the table's partitions separately in the past. New
    /// partitions of such a table also get their own target tables.
    async fn keeps_own_table(
        &mut self,
        Subject { shape, identity, .. }: Subject<'_>,
        own: Option<&Mapping>,
        root: &Shape,
        partition: &Partition,
    ) -> Result<bool> {
        let stored = self.mapping(&partition.root).await?;
        if stored.as_ref().is_some_and(|root| root.is_split) {
            return Ok(true);
        }

        let is_attached = identity.before.as_ref().and_then(|before| before.identity.as_ref());
        let is_attached = is_attached.is_some_and(|before| before.root.is_none());
        let is_split = match own {
            Some(own) => own.is_split,
            None => {
                !is_attached
                    && identity.replaces.is_none()
                    && self.is_written_by_name(shape).await?
            }
        };
        if is_split {
            self.record_split(root).await?;
        }
        Ok(is_split)
    }

    /// Records that each partition of the source table `root` has a separate target table. Does
    /// nothing if the partitioned table already has a mapping.
    pub(super) async fn record_split(&mut self, root: &Shape) -> Result<()> {
        let Some(id) = root.partition().map(|partition| &partition.root) else { return Ok(()) };
        if self.mapping(id).await?.is_some() {
            return Ok(());
        }
        let mut mapping = Mapping { is_split: true, is_shared: true, ..Mapping::new(id, root) };
        mapping.table = mapping.aside_name();
        self.store(&mapping).await
    }

    /// Returns true if the sink has written to the shape's target table before, but no mapping
    /// links that table to a source table id.
    async fn is_written_by_name(&mut self, shape: &Shape) -> Result<bool> {
        let is_mapped = self.mappings.values().any(|other| other.table == shape.table);
        Ok(!is_mapped
            && (self.target.remembers(&shape.table).await?
                || self.target.copy_state(&shape.table).await?.is_written))
    }

    /// Directs a partition's record to the target table of its partitioned table, and records that
    /// the partition has rows there.
    async fn join(
        &mut self,
        subject: Subject<'_>,
        root: &Arc<Shape>,
        partition: &Partition,
        lacks_rows: bool,
    ) -> Result<Placement> {
        let known = self.mappings.get(&partition.id).and_then(|own| own.member.clone());
        let name =
            self.mappings.get(&partition.root).map_or(&root.table, |root| &root.table).clone();
        let table = self.target.describe(&name).await?;
        let root = &root.keyed_for(table.as_ref().map_or(&[], |table| &table.keys));
        let Some(identity) = &root.identity else { return Ok(Placement::Nowhere) };
        let last = self.members(&partition.root).map(|member| member.sequence).max().unwrap_or(0);
        let sequence = known.as_ref().map_or(last + 1, |known| known.sequence);
        let member = Member { partition: partition.clone(), sequence };
        if let Some(table) = table.filter(|_| known.is_none() && self.settings.sweeps)
            && let Some(stale) =
                self.scopes(&partition.root, &table).and_then(|all| all.superseded_by(&member))
        {
            if subject.mode == Mode::Probe {
                return Ok(Placement::Due);
            }
            if let Some(adopted) = self.adopted_rows_within(&member, &table) {
                let held = Mapping::held(&partition.name, &Generation::mint().to_string());
                self.hold_rows(held, &table, &adopted).await?;
            }
            self.remove_rows(root, &table, &stale).await?;
        }

        if known.is_none() || !subject.is_mark() {
            if let Some(known) = known.filter(|known| known.partition.name != partition.name) {
                let source = partition.source.as_deref();
                self.target
                    .move_state(&known.partition.name, Some(&partition.name), source)
                    .await?;
            }
            self.store(&Mapping {
                member: Some(member),
                is_adopted: self.is_adopted(&partition.id),
                ..Mapping::new(&partition.id, subject.shape)
            })
            .await?;
        }

        if lacks_rows {
            self.target.note(root, CopyEvent::Unfilled).await?;
        }

        // A mark can have a name that the partitioned table has lost.
        let is_outdated = |own: &&Mapping| subject.is_mark() && own.origin != root.source;
        let root = &match self.mappings.get(&partition.root).filter(is_outdated) {
            Some(own) => root.modified(|root| {
                (root.table, root.source) = (own.wanted.clone(), own.origin.clone())
            }),
            None => Arc::clone(root),
        };
        let subject = Subject { shape: root, identity, ..subject };
        match self.rename_outdated_partition(subject).await? {
            Some(due) => Ok(due),
            None => self.place_table(subject).await,
        }
    }

    /// Frees the name of a new or renamed table, if a partition in the target still has it. Partitions
    /// follow the source's catalog only periodically. Returns [`Placement::Due`] for a probe.
    async fn rename_outdated_partition(
        &mut self,
        subject: Subject<'_>,
    ) -> Result<Option<Placement>> {
        let Subject { shape, identity, mode, .. } = subject;
        let own = self.mappings.get(&identity.table_id);
        let keeps_name = own.is_some_and(|own| {
            own.table == shape.table || own.is_dropped || own.is_shared || subject.is_mark()
        });
        if keeps_name || identity.is_dropped || self.settings.engine() != Engine::Postgres {
            return Ok(None);
        }

        let members = self.mappings.values().filter_map(|it| it.member.as_ref());
        let roots = members.filter_map(|member| self.mappings.get(&member.partition.root));
        let roots: BTreeSet<_> = roots.map(|root| &root.table).collect();
        if roots.is_empty() {
            return Ok(None);
        }

        let query = renaming_to_spare(&roots, &shape.table);
        let Some(sql) = self.target.query(&query).await?.concat().pop() else { return Ok(None) };
        if mode == Mode::Probe {
            return Ok(Some(Placement::Due));
        }

        if let Err(error) = self.alter(&sql).await {
            return Err(self.not_altered(error, &sql));
        }
        self.follower.invalidate();
        Ok(None)
    }

    /// Removes a partition and its rows from the target table of its partitioned table. Returns
    /// false only if the partition is known to have had no rows there.
    async fn leave(
        &mut self,
        Subject { shape, identity, .. }: Subject<'_>,
        own: &mut Mapping,
    ) -> Result<bool> {
        let Some(member) = own.member.clone() else { return Ok(false) };
        let had_rows = self.remove_member(shape, &member).await?;
        self.target.move_state(&member.partition.name, None, None).await?;
        let is_dropped = identity.is_dropped;
        *own = Mapping {
            is_dropped,
            is_adopted: own.is_adopted,
            member: is_dropped.then_some(member),
            ..Mapping::new(&own.id, shape)
        };
        // Until it has a table, the name may be that of another copy.
        own.table = own.aside_name();
        self.store(own).await.map(|()| had_rows)
    }

    /// Deletes the target rows that lie within the bounds of a detached or dropped partition.
    ///
    /// Used if the partition's records carried the partitioned table's name, so that the sink could
    /// not track the partition's rows.
    async fn remove_by_bounds(
        &mut self,
        Subject { shape, identity, .. }: Subject<'_>,
        parents: &[Parent],
    ) -> Result<()> {
        let root_id = parents.last().and_then(|root| root.id.as_deref()).unwrap_or_default();
        let root_id = identity.scoped(root_id);
        let Some(root) = self.mapping(&root_id).await? else { return Ok(()) };
        let Some(table) = self.target.describe(&root.table).await? else { return Ok(()) };
        let engine = self.settings.engine();
        let keeps_case = self.settings.keeps_case;
        let column = |name: &str| {
            let (id, column) =
                root.column_named(&if keeps_case { name.to_owned() } else { name.to_lowercase() })?;
            Some((id.to_owned(), table.column(engine, column)?.kind))
        };
        let mut levels: Vec<_> = parents.iter().map(|parent| Level::of(parent, column)).collect();
        // The sink does not know the partitions beside a default partition.
        levels
            .iter_mut()
            .filter(|level| level.bound == Bound::Default)
            .for_each(|level| level.bound = Bound::Opaque);
        let name = shape.table.clone();
        let membership = Membership::Bounds;
        let partition =
            Partition { id: String::new(), root: root_id, name, source: None, levels, membership };
        self.remove_member(shape, &Member { partition, sequence: u64::MAX }).await.map(drop)
    }

    async fn remove_member(&mut self, shape: &Shape, member: &Member) -> Result<bool> {
        let root = self.mapping(&member.partition.root).await?;
        let Some(mut root) = root.filter(|root| !root.is_dropped) else { return Ok(true) };
        let Some(table) = self.target.describe(&root.table).await?.filter(|_| self.settings.sweeps)
        else {
            return Ok(true);
        };
        let Some(scope) = self.scopes(&root.id, &table).and_then(|all| all.rows_of(member)) else {
            root.unfilled.push(root.id.clone());
            self.free_name(shape, &table, false).await?;
            return self.store(&root).await.map(|()| true);
        };

        // A partition whose records have the partitioned table's name has no mapping.
        let is_adopted = self.mappings.get(&member.partition.id).unwrap_or(&root).is_adopted;
        if is_adopted {
            if self.can_leave_with_rows(shape, &table, &scope).await? {
                self.free_name(shape, &table, true).await?;
            }
            let held = Mapping::held(&member.partition.name, &Generation::mint().to_string());
            self.hold_rows(held, &table, &scope).await?;
        }

        let had_rows = self.remove_rows(shape, &table, &scope).await? > 0;
        self.free_name(shape, &table, false).await?;
        let connector = &self.settings.connector;
        self.target.execute(SnapshotKeys::discard_named(connector, &member.partition.id)).await?;
        if let Some(list) = ValueList::of(connector, &member.partition) {
            self.target.execute(list.discard()).await?;
        }
        Ok(had_rows)
    }

    /// Returns true if `shape` is a detached table, and the partition of `root` with its name has
    /// exactly the rows within `scope`.
    async fn can_leave_with_rows(
        &mut self,
        shape: &Shape,
        root: &Table,
        scope: &str,
    ) -> Result<bool> {
        let engine = self.settings.engine();
        let is_detached =
            shape.identity.as_ref().is_some_and(|own| !own.is_dropped && own.root.is_none());
        if engine != Engine::Postgres
            || !is_detached
            || self.target.query(&departure(&root.name, &shape.table, true)).await?.is_empty()
        {
            return Ok(false);
        }

        let partition = engine.qualified(&shape.table);
        let sql = format!(
            "SELECT 1 FROM {partition} t WHERE ({scope}) IS NOT TRUE
             UNION ALL SELECT 1 FROM {} t WHERE ({scope}) AND tableoid <> {}::regclass LIMIT 1",
            root.rows(engine),
            literal(&partition)
        );
        Ok(self.target.query(&sql).await?.is_empty())
    }

    /// Takes a partition out of the target table `root`, if a table that has left the source's
    /// partitioned table needs its name. Its rows would otherwise be written into `root` again.
    async fn free_name(&mut self, shape: &Shape, root: &Table, keeps_rows: bool) -> Result<()> {
        let identity = shape.identity.as_ref().filter(|own| !own.is_dropped);
        let Some(identity) = identity.filter(|_| self.settings.engine() == Engine::Postgres) else {
            return Ok(());
        };

        let name = identity.root.as_ref().map_or(&shape.table, |root| &root.table);
        // A tracked partition's records move from its aside name, and replace those under its own.
        let own = self.mapping(&identity.table_id).await?;
        let is_tracked =
            own.is_some_and(|own| own.member.is_some() || own.table == own.aside_name());
        let recorded = match identity.root.is_none() && is_tracked {
            true => Mapping::new(&identity.table_id, shape).aside_name(),
            false => name.clone(),
        };
        for sql in self.target.query(&departure(&root.name, name, keeps_rows)).await?.concat() {
            if let Err(error) = self.alter(&sql).await {
                return Err(self.not_altered(error, &sql));
            }
            let mut store = Store { target: &mut self.target, connector: &self.settings.connector };
            store.inherit(&root.name, name, &recorded).await?;
            self.follower.invalidate();
        }
        Ok(())
    }

    async fn remove_rows(&mut self, shape: &Shape, table: &Table, condition: &str) -> Result<u64> {
        let binding = self.bare_binding(shape, table)?;
        if !self.may_truncate(&binding).await? {
            return Ok(0);
        }
        self.clear_where(&[&binding], &[Some(condition.to_owned())]).await
    }

    fn is_adopted(&self, id: &str) -> bool {
        self.mappings.get(id).is_some_and(|mapping| mapping.is_adopted)
    }

    /// Returns the condition for the rows that adopted partitions have left in the bounds of `new`.
    fn adopted_rows_within(&self, new: &Member, table: &Table) -> Option<String> {
        let mut scopes = self.scopes(&new.partition.root, table)?;
        scopes.members.retain(|member| self.is_adopted(&member.partition.id));
        scopes.superseded_by(new)
    }

    fn members<'a>(&'a self, root_id: &'a str) -> impl Iterator<Item = &'a Member> {
        let members = self
            .mappings
            .values()
            .filter(|own| !own.is_dropped)
            .filter_map(|own| own.member.as_ref());
        members.filter(move |member| member.partition.root == root_id)
    }

    fn scopes<'a>(&'a self, root_id: &'a str, table: &'a Table) -> Option<Scopes<'a>> {
        Some(Scopes {
            engine: self.settings.engine(),
            connector: &self.settings.connector,
            root: self.mappings.get(root_id)?,
            table,
            members: self.members(root_id).collect(),
        })
    }

    /// Returns the SQL condition for the rows that a truncate or a snapshot affects, or `None` for
    /// all rows.
    ///
    /// If a partition's rows cannot be identified, the condition selects no row. The target table
    /// is then reported as differing from its source.
    pub(super) async fn scope(&mut self, binding: &Binding) -> Result<Option<String>> {
        let Some(partition) = binding.shape.partition() else { return Ok(None) };
        let member =
            self.members(&partition.root).find(|member| member.partition.id == partition.id);
        let scopes = self.scopes(&partition.root, &binding.table);
        let scope = member.zip(scopes).and_then(|(member, all)| all.rows_of(member));
        if scope.is_none() {
            self.target.note(&binding.shape, CopyEvent::MissedChange).await?;
            self.target.note(&binding.shape, CopyEvent::Skipped).await?;
        }
        Ok(scope.or_else(|| Some("FALSE".to_owned())))
    }

    /// Applies `event` to the stored state that says whether a target table matches its source. A
    /// table that holds several source partitions has one state per partition.
    pub(super) async fn note_copy(&mut self, mapping: &Mapping, event: CopyEvent) -> Result<()> {
        let mut names: Vec<_> =
            self.members(&mapping.id).map(|member| CopyName::from(&member.partition)).collect();
        if names.is_empty() {
            let source = mapping.origin.as_ref().map(|(_, table)| table.clone());
            names.push(CopyName { table: mapping.table.clone(), source });
        }
        for name in names {
            self.target.note_named(name, event).await?;
        }
        Ok(())
    }
}

/// Stores the source partition's id in the `__source_partition` column of the action's rows, if the
/// table has that column.
pub(super) fn name_partition(shape: &Shape, action: &mut Action) {
    let Some(partition) = shape.partition().filter(|own| own.membership == Membership::Column)
    else {
        return;
    };
    let (old, new) = action.rows_mut();
    for row in old.into_iter().chain(new) {
        row.push(Cell::Text(partition.id.as_str().into()));
    }
}
