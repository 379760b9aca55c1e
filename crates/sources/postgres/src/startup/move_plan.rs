//! Plans an operator's request to move the connector's offset, and reports which changes would be
//! skipped or delivered again.

use std::cmp::Ordering;

use highwater_connector::{
    ConnectorError, MovePlan, MoveTarget, OffsetChange, OffsetDecision, RecordCount, Redelivery,
    RedeliveryCount, RedeliveryFilter, SourceOffset, advice,
};

use crate::error::{begin_again, drop_statement};
use crate::offset::debezium::is_debezium_offset;
use crate::offset::lsn::Lsn;
use crate::offset::{State, StoredOffset};
use crate::preflight::start_decision::{Server, Slot};
use crate::preflight::{drop_slot, offset_edit};
use crate::settings::{Adopt, Settings, SnapshotMode};
use crate::startup::{Connections, formats_unstated_error};

/// Parses an offset. Returns `None` if it is invalid, or if it was stored before the slot was
/// created and so has no LSN.
fn positioned(offset: &SourceOffset) -> Option<StoredOffset> {
    StoredOffset::read(offset).ok().filter(|it| it.state != State::Intent)
}

pub(crate) fn position_text(offset: &SourceOffset) -> Option<String> {
    let stored = StoredOffset::read(offset).ok()?;
    Some(if stored.state == State::Intent {
        "a new slot".to_owned()
    } else {
        stored.lsn.to_string()
    })
}

/// Orders two offsets. Returns `None` if one has no position, or if they belong to different servers.
pub(crate) fn compare(left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
    let left = positioned(left)?;
    let right = positioned(right)?;
    let systems = left.system_id.as_ref().zip(right.system_id.as_ref());
    let order = (left.lsn, left.partial).cmp(&(right.lsn, right.partial));
    systems.is_none_or(|(left, right)| left == right).then_some(order)
}

pub(crate) async fn plan(
    settings: &Settings,
    current: Option<&SourceOffset>,
    target: &MoveTarget,
) -> Result<MovePlan, ConnectorError> {
    let Connections { catalog, server, .. } = Connections::open(settings).await?;
    let slot = catalog.slot(&settings.slot).await?;
    let stored = current.and_then(positioned);
    let offset_at = |lsn: Lsn| {
        let base = stored.clone().unwrap_or_default();
        StoredOffset { lsn, partial: None, ..base }.write()
    };
    // `wanted` is the new offset, and `base` is the offset against which the change is validated.
    let (base, wanted) = match target {
        MoveTarget::Delete | MoveTarget::Snapshot => {
            let stored = current.and_then(|it| StoredOffset::read(it).ok());
            let owner = stored.as_ref().filter(|_| *target == MoveTarget::Snapshot);
            return Ok(start_over(settings, owner, slot.as_ref(), &server));
        }
        MoveTarget::Time(_) => return Err(time_target_error(settings, slot.as_ref())),
        MoveTarget::Position(text) => {
            let invalid = |_| MoveTarget::invalid(text, "an LSN such as 0/1A2B3C8");
            (current, offset_at(text.parse().map_err(invalid)?))
        }
        MoveTarget::Offset(offset) => (current, offset.clone()),
        MoveTarget::Previous { offset, is_intact } => match positioned(offset) {
            Some(earlier)
                if earlier.system_id.as_ref().is_some_and(|it| *it != server.system_id) =>
            {
                let what = "the previous position belongs to another PostgreSQL server";
                return Err(MoveTarget::refused(what, begin_again(None)));
            }
            // The state topic has moved on, so only the position is restored.
            Some(earlier) if !is_intact => (current, offset_at(earlier.lsn)),
            _ => (Some(offset), offset.clone()),
        },
    };
    if is_debezium_offset(&wanted) && !settings.accepts_debezium_offset {
        return Err(formats_unstated_error(&wanted));
    }
    let change = OffsetChange { current: base.cloned(), wanted: Some(wanted), allow_skip: true };
    plan_move(
        offset_edit::decide_offset_change(&change, &settings.slot, slot.as_ref(), &server),
        stored.as_ref(),
    )
}

/// Builds the plan for an accepted move, with the changes that it skips or delivers again.
fn plan_move(
    decision: OffsetDecision,
    from: Option<&StoredOffset>,
) -> Result<MovePlan, ConnectorError> {
    let mut plan = MovePlan::new(decision.accepted()?);
    let Some(to) = plan.offset.as_ref().and_then(positioned) else { return Ok(plan) };
    match from.map(|from| to.lsn.0.saturating_sub(from.lsn.0)) {
        Some(0) => plan.skipped = RecordCount::Exact(0),
        Some(bytes) => {
            plan.skipped = RecordCount::Unknown(format!(
                "Transactions that commit in {bytes} bytes of WAL are skipped; their records cannot be \
                 counted without decoding them."
            ));
        }
        None => {}
    }

    plan.again = RedeliveryCount::InLog(redelivery(&to));
    "until the connector is resumed, because PostgreSQL never sends changes from before the slot's \
     confirmed position"
        .clone_into(&mut plan.undo);
    Ok(plan)
}

/// Returns a filter that finds the records in the log which are delivered again after a move to `to`.
fn redelivery(to: &StoredOffset) -> RedeliveryFilter {
    let first = to.lsn.sortable();
    let partial = to.partial.map(|it| (it.commit_lsn.sortable(), it.event_index));
    Box::new(move |record| {
        let hw = record.hw;
        let is_covered = partial.as_ref().is_some_and(|it| it.0 == hw.position && hw.index < it.1);
        match hw.lane {
            None => Redelivery::Unrelated,
            Some(_) if hw.position < first || is_covered => Redelivery::Before,
            Some(_) => Redelivery::Again,
        }
    })
}

/// Plans an offset reset that makes the connector start over.
///
/// `owner` is the current stored offset. If it shows that the replication slot belongs to this
/// connector, the next start drops and recreates the slot.
///
/// See rule P3 in `internals/invariants.md`.
fn start_over(
    settings: &Settings,
    owner: Option<&StoredOffset>,
    slot: Option<&Slot>,
    server: &Server,
) -> MovePlan {
    let mut plan = MovePlan::starting_over(settings.snapshot.reads_data());
    let name = &settings.slot;
    let Some(slot) = slot else {
        plan.effects.push(format!("Slot {name} does not exist, so nothing has to be dropped."));
        "only if the slot is restored".clone_into(&mut plan.undo);
        return plan;
    };

    "until the slot is dropped".clone_into(&mut plan.undo);
    // The connector's own task may still be reading the slot.
    let idle = Slot { active_pid: None, ..slot.clone() };
    let is_own = owner.is_some_and(|it| it.slot.is_some() && !it.state.is_slotless())
        && drop_slot::check(name, &idle, owner, server).is_ok();
    let is_snapshot_only = settings.snapshot == SnapshotMode::InitialOnly;
    let effect = if is_own && !is_snapshot_only {
        let intent = StoredOffset {
            state: State::Intent,
            slot: Some(name.clone()),
            system_id: Some(server.system_id.clone()),
            timeline: Some(server.timeline),
            database: Some(server.database.clone()),
            ..StoredOffset::default()
        };
        plan.offset = Some(intent.write());
        format!("When it is resumed, the connector drops its slot {name} and creates a new one.")
    } else {
        let drop =
            format!("If no other client uses it, run in the database: {}", drop_statement(name));
        match settings.adopt {
            _ if is_snapshot_only => format!("Slot {name} keeps retaining WAL. {drop}"),
            Adopt::Resnapshot => format!("The next start replaces slot {name} (slot.adopt)."),
            Adopt::Stream => format!(
                "The next start resumes from slot {name} without a snapshot (slot.adopt), unless the \
                 slot is dropped. {drop}"
            ),
            Adopt::No => format!("The connector does not start while slot {name} exists. {drop}"),
        }
    };
    plan.effects.push(effect);
    plan
}

fn time_target_error(settings: &Settings, slot: Option<&Slot>) -> ConnectorError {
    let name = &settings.slot;
    let what = "PostgreSQL cannot convert a time to an LSN";
    match slot.and_then(|slot| slot.confirmed_flush) {
        Some(oldest) => MoveTarget::refused(
            format!("{what}, and slot {name} sends no WAL from before {oldest}"),
            advice!("specify an LSN of at least {oldest}, or {}", begin_again(None)),
        ),
        None => MoveTarget::refused(
            format!("{what}, and slot {name} has no position"),
            begin_again(None),
        ),
    }
}
