//! Implements `highwater oracle resnapshot`, which requests a snapshot by signal. If redo that the
//! stored position needs was deleted, it also moves the position past the missing redo.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{ConnectorError, Outcome, SourceOffset, nearest};
use serde::Deserialize;

use super::offset_move::OffsetMove;
use super::signal::{SNAPSHOT, Signal};
use super::{invalid, refused, require_reason};
use crate::mining::logs::survey::survey;
use crate::mining::logs::topology::Topology;
use crate::mining::{MiningError, MiningSettings};
use crate::position::{Available, Position, judge};
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;
use crate::snapshot::{Pending, Snapshot};
use crate::{Code, OpenTransaction, Scn, Session};

/// Maximum number of tables or transactions named in a rejection.
const MAX_NAMED_ITEMS: usize = 5;

/// Arguments of the `resnapshot` action.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Resnapshot {
    tables: Vec<String>,
    /// Whether to snapshot all captured tables instead of those listed.
    all: bool,
    reason: String,
    /// Whether to skip missing redo even if the snapshot does not recover all of the changes in it.
    allow_skip: bool,
}

/// The database state needed to plan a resnapshot.
struct DatabaseState {
    captured: BTreeSet<String>,
    /// Whether redo that the stored position needs is gone.
    has_gap: bool,
    available: Available,
    open: Vec<OpenTransaction>,
}

impl DatabaseState {
    fn ask(
        session: &mut dyn Session,
        settings: &Settings,
        stored: Option<&Position>,
    ) -> Result<Self, MiningError> {
        let mut available = Available::ask(session, &settings.mining)?;
        let has_gap = match stored {
            Some(stored) => has_gap(session, &settings.mining, stored, &mut available)?,
            None => false,
        };
        let captured = captured(session, settings)?;
        Ok(Self { captured, has_gap, available, open: session.open_transactions()? })
    }

    /// Returns the first SCN from which the redo of all threads is available, or `None` if there is
    /// no gap.
    fn end_of_gap(&self) -> Option<Scn> {
        self.available.oldest.values().max().copied().filter(|_| self.has_gap)
    }
}

/// Lists the captured tables.
pub(super) fn captured(
    session: &mut dyn Session,
    settings: &Settings,
) -> Result<BTreeSet<String>, MiningError> {
    let filter = settings.tables.tables.clone().within(settings.database.pdbs.clone());
    let tables = session.table_objects()?.into_iter().map(|object| object.table);
    Ok(tables.filter(|it| filter.captures(it)).map(|it| it.to_string()).collect())
}

/// Returns a captured table's name as the dictionary writes it.
pub(super) fn resolve(captured: &BTreeSet<String>, name: &str) -> Result<String, ConnectorError> {
    // Try the exact name, then upper case, then the only captured name with that suffix.
    let upper = name.to_uppercase();
    let suffix = format!(".{}", name.to_uppercase());
    let ending: Vec<_> = captured.iter().filter(|it| it.ends_with(&suffix)).collect();
    let only = ending.first().copied().filter(|_| ending.len() == 1);
    let found = captured.get(name).or_else(|| captured.get(&upper)).or(only);
    found.cloned().ok_or_else(|| {
        let remedy = match nearest(name, captured.iter().map(String::as_str)) {
            Some(meant) => format!(
                "use the table name as it appears in the data dictionary; did you mean \
                 {meant}?"
            ),
            None => "specify the table as PDB.OWNER.TABLE, or as OWNER.TABLE without containers"
                .to_owned(),
        };
        invalid(format!("the connector does not capture a table named {name}"), remedy)
    })
}

/// Returns true if redo that the stored position needs is missing. It uses the same check as a
/// running task, so a new thread whose first log begins late does not count as a gap.
fn has_gap(
    session: &mut dyn Session,
    settings: &MiningSettings,
    stored: &Position,
    available: &mut Available,
) -> Result<bool, MiningError> {
    let topology = Topology::probe(session, settings, Some(stored.base.identity))?;
    let cursor = stored.cursor();
    let listed = available.oldest.clone();
    available.open_logs(session, settings, cursor.scn)?;
    match survey(session, settings, &topology, &cursor) {
        Err(MiningError::Stop(error)) if matches!(error.code, Code::LogGap | Code::LogPurged) => {
            Ok(true)
        }
        // `open_logs` raises `oldest` if a listed log cannot be opened, which is a gap too.
        surveyed => surveyed.map(|_| available.oldest != listed),
    }
}

impl Resnapshot {
    pub(super) fn outcome(
        &self,
        sessions: &dyn Sessions,
        settings: &Settings,
        offset: Option<&SourceOffset>,
    ) -> Result<Outcome, ConnectorError> {
        require_reason(&self.reason)?;
        let stored = offset.map(Position::read).transpose()?;
        let ask =
            |session: &mut dyn Session| DatabaseState::ask(session, settings, stored.as_ref());
        let (_, state) = session_factory::with_new_session(sessions, settings, ask)?;
        self.decide(settings, stored, &state)
    }

    fn decide(
        &self,
        settings: &Settings,
        stored: Option<Position>,
        state: &DatabaseState,
    ) -> Result<Outcome, ConnectorError> {
        let tables = self.tables(state)?;
        let mut outcome = self.signal(&tables).outcome(settings)?;
        let (Some(mut stored), Some(end)) = (stored, state.end_of_gap()) else {
            return Ok(outcome);
        };

        self.check_gap_is_recovered(end, &tables, state)?;
        let base = Arc::make_mut(&mut stored.base);
        if let (Some(block), true) = (&mut base.snapshot, tables == state.captured) {
            // A snapshot of all tables replaces the running one.
            let mut running = Snapshot::read(Some(block))?;
            running.0.end();
            *block = running.write();
        }

        // The offset that skips the gap lists the tables itself, because a signal may be rejected
        // or expire.
        let mut pending = Pending::read(base.snapshot_pending.as_deref());
        pending.0.extend(tables);
        base.snapshot_pending = pending.write();
        let reason = self.reason.clone();
        let step = OffsetMove { scn: end.0, reason, allow_skip: true, ..OffsetMove::default() };
        let moved = step.outcome_of_decision(
            settings,
            &stored,
            judge(&step.change(&stored)?, &state.available),
        )?;
        outcome.writes.extend(moved.writes);
        outcome.answer["moved"] = moved.answer;
        Ok(outcome)
    }

    fn tables(&self, state: &DatabaseState) -> Result<BTreeSet<String>, ConnectorError> {
        match self.all {
            true if state.captured.is_empty() => Err(invalid(
                "the connector does not capture any tables",
                "check cdc.tables.include, which is matched against PDB.OWNER.TABLE, or OWNER.TABLE without \
                 containers",
            )),
            true => Ok(state.captured.clone()),
            false => self.tables.iter().map(|name| resolve(&state.captured, name.trim())).collect(),
        }
    }

    fn signal(&self, tables: &BTreeSet<String>) -> Signal {
        let tables = tables.iter().cloned().collect();
        let reason = Some(self.reason.clone());
        Signal { kind: SNAPSHOT.to_owned(), tables, predicate: None, reason }
    }

    /// Fails if a snapshot of `tables` would not recover all changes in the missing redo, unless
    /// `allow_skip` is set.
    ///
    /// The snapshot does not recover changes to other captured tables, or changes of transactions
    /// that are still open.
    fn check_gap_is_recovered(
        &self,
        end: Scn,
        tables: &BTreeSet<String>,
        state: &DatabaseState,
    ) -> Result<(), ConnectorError> {
        let open = state.open.iter().filter(|open| open.start < end).map(|open| open.key);
        let losses = [
            summarize_list(state.captured.difference(tables))
                .map(|them| format!("tables that were not requested ({them})")),
            summarize_list(open).map(|them| format!("transactions that are still open ({them})")),
        ];
        let losses: Vec<String> = losses.into_iter().flatten().collect();
        if losses.is_empty() || self.allow_skip {
            return Ok(());
        }

        let losses = losses.join(" and from ");
        Err(refused(
            format!(
                "redo before SCN {end} is no longer available, and the snapshot would not recover its changes \
                 from {losses}"
            ),
            "restore the archived logs; or use --all after those transactions have ended; or use --allow-skip \
             to accept that these changes are never delivered",
        ))
    }
}

/// Lists the first few items and the number of further ones. Returns `None` if there are no items.
fn summarize_list(items: impl Iterator<Item = impl ToString>) -> Option<String> {
    let mut items = items.map(|item| item.to_string());
    let named = items.by_ref().take(MAX_NAMED_ITEMS).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => Some(named).filter(|named| !named.is_empty()),
        more => Some(format!("{named} and {more} more")),
    }
}
