//! Leaves out the records of a source table whose target table the sink must not write.
//!
//! The stop is stored, and a new snapshot ends it once the cause is gone. If a snapshot could not replace
//! what was left out, the whole sink stops. The table does not wait in the trail, because a rename can end
//! the stop, and its earlier records would still need the name that is taken.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connector::remedy::Advice;
use highwater_connector::{Retry, advice};
use tokio::time::timeout;

use super::Candidate;
use crate::error::{Result, SinkError, code, retry};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, Cell, Change, Shape, TableName, source_table};
use crate::shared::settings::{EvolutionMode, InsertMode, Settings, WriteMode};
use crate::shared::sql::{SinkDialect as _, SnapshotKeys};
use crate::shared::target::{ClaimStop, CopyName, Defects, PendingClaim};
use crate::shared::types::Engine;
use crate::write::migration::BindMode;
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;

/// The time in which the source must say whether it can read tables again.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The gate's answer for one record.
#[derive(PartialEq, Eq)]
pub(crate) enum Admission {
    Admitted,
    LeftOut,
    /// The record stops its table, which must wait until the earlier records are written.
    Due,
}

/// A source table that has missed records because its name was taken.
#[derive(Clone)]
struct WaitingTable {
    claim: PendingClaim,
    /// The cause with its remedy, until it is gone.
    cause: Option<Advice>,
}

/// The source tables that wait for a claim, by [`Candidate::id`].
#[derive(Default)]
pub(crate) struct ClaimGate {
    waiting: BTreeMap<String, WaitingTable>,
    /// The task's only topic, unless no table may stop alone.
    pub(crate) trail: Option<String>,
    /// Whether a record has shown that the source reads whole tables between marks.
    has_seen_read: bool,
}

impl ClaimGate {
    /// Returns the causes that still stop tables, by the tables' ids.
    pub(crate) fn causes(&self) -> impl Iterator<Item = (String, Advice)> {
        self.waiting.iter().filter_map(|(id, table)| Some((id.clone(), table.cause.clone()?)))
    }

    pub(crate) fn is_blocked(&self, id: &str) -> bool {
        self.waiting.get(id).is_some_and(|table| table.cause.is_some())
    }

    /// Returns true if a source table cannot claim the table `name`.
    pub(crate) fn has_waiting(&self, name: &TableName) -> bool {
        self.waiting.values().any(|it| it.cause.is_some() && it.claim.table == *name)
    }

    /// Returns true if the copy of the source table `id` has missed its rename to `name`.
    pub(crate) fn awaits_rename(&self, id: &str, name: &TableName) -> bool {
        self.waiting.get(id).is_some_and(|it| it.claim.is_rename && it.claim.table == *name)
    }

    /// Forgets the tables whose stops have ended.
    pub(crate) fn retain(&mut self, defects: &Defects) {
        let stops = || defects.values().filter_map(|state| state.stop.as_ref());
        self.waiting.retain(|id, _| stops().any(|it| it.table_id == *id));
    }

    /// Checks the causes of the stored stops again. No transaction may be open.
    pub(crate) async fn review(
        session: &mut WriteSession,
        tables: &mut TargetTables,
        defects: &Defects,
    ) -> Result<()> {
        let mut waiting = BTreeMap::new();
        for (name, state) in defects {
            let Some(ClaimStop { table_id, claim, has_consent, .. }) = &state.stop else {
                continue;
            };
            tables.mappings.read_if_empty(session).await?;

            let source = state.source.as_deref();
            let candidate = Candidate { id: table_id, table: &claim.table, source };
            let obstacle = match tables.claims.obstacle(session, &tables.mappings, &candidate).await
            {
                // A missing privilege on that table must not stop the others.
                Err(error) if error.retry == Retry::Never => Some(error),
                obstacle => obstacle?,
            };
            // The first record uses up the offer, and the old rows go only at the end of the read.
            if obstacle.is_none()
                && !claim.is_rename
                && !has_consent
                && tables.claims.has_consent(session, &claim.table).await?
            {
                session.target.note_consent(name, state).await?;
            }

            let cause = obstacle.map(|error| describe(&error, &session.settings));
            waiting.insert(table_id.clone(), WaitingTable { claim: claim.clone(), cause });
        }

        tables.gate.waiting = waiting;
        Ok(())
    }
}

/// A record, with the table that it would change.
struct Request<'a> {
    change: &'a Change,
    /// The record's shape, or that of its partitioned table.
    shape: &'a Shape,
    id: String,
    /// The mapping of `shape`, if the sink has written its table.
    copy: Option<TableMapping>,
    table: TableName,
    /// Whether `copy` must be renamed to `table`.
    is_rename: bool,
}

impl<'a> Request<'a> {
    async fn new(
        session: &mut WriteSession,
        tables: &mut TargetTables,
        change: &'a Change,
    ) -> Result<Self> {
        let mut shape = &*change.shape;
        let mappings = &mut tables.mappings;
        mappings.read_if_empty(session).await?;

        let identity = shape.identity.as_ref();
        let id = identity.map_or_else(|| shape.table.to_string(), |it| it.table_id.clone());
        let follows = session.settings.evolution == EvolutionMode::Follow
            && identity.is_some_and(|it| it.is_trail);
        if let Some(root) = identity.and_then(|it| it.root.as_ref()).filter(|_| follows) {
            // A partition that has had a table of its own keeps it.
            let is_split = match mappings.for_shape(root).or_else(|| mappings.get(&id)) {
                Some(mapping) => mapping.is_split,
                None => session.target.remembers(&shape.table).await?,
            };
            if !is_split {
                shape = root;
            }
        }

        let copy = mappings.for_shape(shape);
        let copy = copy.filter(|it| it.has_own_table() && !it.columns.is_empty()).cloned();
        // An operator may have renamed the copy.
        let unmoved = copy.as_ref().filter(|it| {
            it.wanted == shape.table && it.origin == shape.source && !it.has_aside_name()
        });
        let table = unmoved.map_or(&shape.table, |it| &it.table).clone();
        let is_rename = follows && copy.as_ref().is_some_and(|it| it.table != table);
        Ok(Self { change, shape, id, copy, table, is_rename })
    }

    const fn is_mark(&self) -> bool {
        matches!(self.change.action, Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap)
    }

    /// Returns true for a mark of the empty snapshot that follows a table's rename, drop or exclusion.
    fn is_outdated_mark(&self, tables: &TargetTables) -> bool {
        let shape = &self.change.shape;
        let is_outdated = match &shape.identity {
            None => !tables.mappings.is_empty(),
            Some(identity) if identity.is_dropped => true,
            Some(_) => {
                let own = tables.mappings.for_shape(shape);
                own.is_some_and(|own| own.is_dropped || own.origin != shape.source)
                    || tables.gate.waiting.contains_key(&self.id)
            }
        };
        self.is_mark() && is_outdated
    }

    /// Returns true if leaving the record out would keep rows or values in a copy that must lose them.
    fn must_be_applied(&self, session: &WriteSession, tables: &TargetTables) -> bool {
        let shape = &self.change.shape;
        let Some(identity) = &shape.identity else { return false };
        let source = shape.source.as_ref().map(|(_, table)| source_table(table).to_string());
        let is_rebuilt = source.is_some_and(|table| session.rebuilds.is_requested(&table));

        let was_partition = identity.former_parents.is_some()
            || identity.root.is_none()
                && tables.mappings.for_shape(shape).is_some_and(|own| own.member.is_some());
        was_partition || self.is_rename && (is_rebuilt || !identity.columns_to_erase.is_empty())
    }

    /// Returns true if a snapshot of the table would restore all that the sink leaves out.
    fn can_catch_up(&self, settings: &Settings) -> bool {
        let is_mirror = settings.write_mode == WriteMode::Mirror
            && settings.insert_mode == InsertMode::Upsert
            && settings.deletes;
        // Without a sweep, a snapshot neither removes rows nor replaces those that have no key.
        is_mirror && (settings.sweeps || self.copy.is_none() && !self.shape.key.is_empty())
    }

    /// Returns the name under which the stop is stored. That of a renamed table moves with its copy.
    fn state_name(&self) -> CopyName {
        let name = self.shape.copy_name();
        match &self.copy {
            Some(copy) if self.shape.partition().is_none() && self.is_rename => {
                CopyName { table: copy.table.clone(), ..name }
            }
            _ if self.shape.partition().is_none() => CopyName { table: self.table.clone(), ..name },
            _ => name,
        }
    }
}

/// Decides whether a record may reach its target table. Fails if the whole sink must stop for it.
pub(crate) async fn admit(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    change: &Change,
    mode: BindMode,
) -> Result<Admission> {
    tables.gate.has_seen_read |= is_read(&change.action);
    let request = Request::new(session, tables, change).await?;
    if let Some(admission) = admit_departure(session, tables, &request).await? {
        return Ok(admission);
    }

    let waiting = tables.gate.waiting.get(&request.id);
    let is_known = waiting.is_some_and(|it| it.claim.table == request.table);
    let has_former_name = request.is_mark()
        && request.copy.as_ref().is_some_and(|it| it.origin != request.shape.source);
    let is_retargeted = waiting.is_some() && !is_known && !has_former_name;
    let is_stopped = is_known && tables.gate.is_blocked(&request.id);
    if is_stopped && change.action.row().is_some() {
        return Ok(Admission::LeftOut);
    }

    let source = request.shape.source.as_ref().map(|(_, table)| table.as_str());
    let candidate = Candidate { id: &request.id, table: &request.table, source };
    let Some(obstacle) = find_obstacle(session, tables, &request, &candidate).await? else {
        if is_retargeted {
            store_stop(session, tables, &request, None).await?;
        } else if is_known && let Some(waiting) = tables.gate.waiting.get_mut(&request.id) {
            waiting.cause = None;
        }
        return admit_namesake(session, tables, &request).await;
    };

    if !is_known && request.is_outdated_mark(tables) {
        return Ok(Admission::LeftOut);
    }
    if request.must_be_applied(session, tables) {
        return Err(obstacle);
    }
    if is_stopped {
        return Ok(Admission::LeftOut);
    }

    if !may_stop_alone(session, tables, &request).await? {
        return Err(obstacle);
    }
    if mode == BindMode::Probe {
        return Ok(Admission::Due);
    }

    tracing::warn!(connector = session.settings.connector, "a table stops: {}", obstacle.what);
    let cause = describe(&obstacle, &session.settings);
    store_stop(session, tables, &request, Some(cause)).await?;
    Ok(Admission::LeftOut)
}

/// Decides on the records of a source table that has left a name. Returns `None` for all others.
async fn admit_departure(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    request: &Request<'_>,
) -> Result<Option<Admission>> {
    let shape = &request.change.shape;
    let waiting = &tables.gate.waiting;

    if request.is_mark() {
        // The empty snapshot of a former name would empty a copy that has not been renamed yet.
        let mut renamed = waiting.iter().filter(|(_, it)| it.claim.is_rename);
        if renamed.any(|(id, it)| {
            it.claim.table != shape.table
                && (shape.identity.is_none() || *id == request.id)
                && tables.mappings.get(id).is_some_and(|copy| copy.table == shape.table)
        }) {
            return Ok(Some(Admission::LeftOut));
        }
    }

    let Some(identity) = &shape.identity else {
        // A mark without an id shows that the source no longer captures a table that had one.
        let has_left = |(id, it): &(&String, &WaitingTable)| {
            request.is_mark() && **id != request.id && it.claim.table == shape.table
        };
        let Some(id) = waiting.iter().find(has_left).map(|(id, _)| id.clone()) else {
            return Ok(None);
        };
        if !tables.mappings.contains(&id) {
            end_stop(session, tables, &id).await?;
        }
        return Ok(Some(Admission::LeftOut));
    };

    if !identity.is_dropped {
        // Such a record only removes a partition's rows from the copy of its partitioned table.
        let has_no_table = identity.former_parents.is_some()
            && shape.columns.iter().all(|column| column.id.is_none());
        return Ok(has_no_table.then_some(Admission::Admitted));
    }

    // A drop reaches only a table that its mapping recognizes, but its marks can be placed by name.
    if request.is_mark() {
        return Ok(None);
    }
    if !waiting.contains_key(&request.id) {
        return Ok(Some(Admission::Admitted));
    }

    end_stop(session, tables, &request.id).await?;
    if tables.mappings.contains(&request.id) {
        return Ok(Some(Admission::Admitted));
    }
    let mut mapping = TableMapping { is_dropped: true, ..TableMapping::new(&request.id, shape) };
    mapping.release_copy();
    tables.mappings.store(session, &mapping).await?;
    Ok(Some(Admission::LeftOut))
}

async fn find_obstacle(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    request: &Request<'_>,
    candidate: &Candidate<'_>,
) -> Result<Option<SinkError>> {
    if tables.claims.obstacle(session, &tables.mappings, candidate).await?.is_none() {
        return Ok(None);
    }

    // MySQL may have renamed a copy without a marker just before a crash.
    if let Some(copy) = request.copy.as_ref().filter(|_| request.is_rename)
        && copy.marker.as_ref().is_none_or(|marker| marker.table.is_empty())
        && session.target.describe(&copy.table).await?.is_none()
    {
        return Ok(None);
    }

    // Another task may have created the copy again.
    if let Some(identity) = &request.shape.identity {
        tables.mappings.read(session, &identity.table_id).await?;
    }

    // A table that is the source, or that was cut over, has its own error and its own consent.
    if session.target.describe(&request.table).await.is_ok() {
        tables.may_write(session, request.shape, &request.change.action).await?;
    }
    tables.claims.obstacle(session, &tables.mappings, candidate).await
}

/// Lets a plain connector claim a MySQL table with its source's name only for a new row. If the table
/// were the source itself, it would have that row, and so would not be empty.
async fn admit_namesake(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    request: &Request<'_>,
) -> Result<Admission> {
    let Request { shape, change, .. } = *request;
    let is_new_row = change.action.row().is_some() && !matches!(change.action, Action::Delete(_));
    let Some(source) = &shape.provenance else { return Ok(Admission::Admitted) };

    let is_doubtful = session.engine() == Engine::MySql
        && session.settings.checks_source
        && !is_new_row
        && request.copy.is_none()
        && !tables.claims.offers(session).await?.is_planned
        && session.target.is_namesake(&shape.table, source).await?
        && !session.has_written(shape).await?;
    if is_doubtful
        && let Some(table) = session.target.describe(&shape.table).await?
        && !tables.mappings.is_copy(&table)
        && !tables.gate.waiting.contains_key(&request.id)
        && !session.has_rows(&table).await?
    {
        tables.may_write(session, shape, &change.action).await?;
        return Ok(Admission::LeftOut);
    }
    Ok(Admission::Admitted)
}

async fn may_stop_alone(
    session: &mut WriteSession,
    tables: &TargetTables,
    request: &Request<'_>,
) -> Result<bool> {
    let Some(trail) = &tables.gate.trail else { return Ok(false) };
    if !request.can_catch_up(&session.settings) || request.shape.source.is_none() {
        return Ok(false);
    }

    // The source is asked last, because it may not answer while it reads a table.
    let is_trail = request.shape.identity.as_ref().is_some_and(|it| it.is_trail);
    Ok(tables.gate.has_seen_read || is_trail && can_read_again(session, trail).await?)
}

/// Returns true if the source of the topic `trail` supports reads that replace a table's rows.
async fn can_read_again(session: &mut WriteSession, trail: &str) -> Result<bool> {
    let Ok(barrier) = timeout(SOURCE_TIMEOUT, session.context.source_barrier(trail)).await else {
        return Err(retry(code::INTERRUPTED, "the source connector has not answered"));
    };
    Ok(barrier?.is_some_and(|barrier| barrier.replaces_rows))
}

/// Returns true for a snapshot's mark, and for the row without values that stands for a direct copy.
fn is_read(action: &Action) -> bool {
    match action {
        Action::Upsert(row) => row.iter().all(|cell| *cell == Cell::Missing),
        _ => matches!(action, Action::SnapshotBegin | Action::SnapshotEnd),
    }
}

/// Records that a source table needs the request's table, and a new snapshot.
async fn store_stop(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    request: &Request<'_>,
    cause: Option<Advice>,
) -> Result<()> {
    let claim = PendingClaim { table: request.table.clone(), is_rename: request.is_rename };
    let name = request.state_name();

    // A running snapshot will now miss rows, so its end must not delete any.
    let quoted = session.engine().qualified(&name.table);
    session
        .target
        .execute(SnapshotKeys::discard_named(&session.settings.connector, &quoted))
        .await?;
    tables.forget_all();

    let stored_name = name.table.to_string();
    session.target.note_stop(name, ClaimStop::new(&request.id, claim.clone())).await?;
    session.target.forget_claim_stops(&request.id, Some(&stored_name)).await?;
    tables.gate.waiting.insert(request.id.clone(), WaitingTable { claim, cause });
    Ok(())
}

async fn end_stop(session: &mut WriteSession, tables: &mut TargetTables, id: &str) -> Result<()> {
    tables.gate.waiting.remove(id);
    session.target.forget_claim_stops(id, None).await
}

/// Returns an obstacle as one line for the status.
fn describe(obstacle: &SinkError, settings: &Settings) -> Advice {
    let remedy = obstacle.remedy.of(&settings.connector);
    advice!("{}; {remedy}", obstacle.what)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, mapping, settings};

    #[test]
    fn a_table_stops_alone_only_if_a_snapshot_restores_what_it_misses() {
        let shape = binding("notes").shape.clone();
        let change = Change { shape, action: Action::Alter, is_partial: false };
        let can_catch_up = |copy, values: &[(&str, &str)]| {
            let shape = &*change.shape;
            let table = shape.table.clone();
            let id = "1".to_owned();
            Request { change: &change, shape, id, copy, table, is_rename: false }
                .can_catch_up(&settings(values))
        };
        let merging = [("snapshot.delete.enabled", "false")];

        assert!(can_catch_up(Some(mapping("1", "notes")), &[]));
        assert!(can_catch_up(None, &merging));
        assert!(!can_catch_up(Some(mapping("1", "notes")), &merging));
        for keeping in
            [("write.mode", "history"), ("write.mode", "soft_delete"), ("delete.enabled", "false")]
        {
            assert!(!can_catch_up(None, &[keeping]), "{keeping:?}");
        }
    }
}
