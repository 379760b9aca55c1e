//! Plans an operator's move of the offset, and determines which delivered records it repeats.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use highwater_connector::{
    ConnectorError, DeliveredRecord, MovePlan, MoveTarget, OffsetChange, RecordCount, Redelivery,
    RedeliveryCount, SourceOffset,
};
use serde_json::Value;

use super::offset_move::{OffsetMove, no_offset};
use crate::delivery::ordered;
use crate::position::{self, Lane, Position};
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;
use crate::snapshot::SnapshotMode;
use crate::{Scn, Session};

/// Compares two offsets by how far they have progressed. Returns `None` if either is invalid or
/// they belong to different databases.
///
/// `left` counts as greater if, in any redo thread, its read position or its last commit is later
/// than that of `right`. Moving from `right` to such an offset may skip changes.
pub(crate) fn compare(left: &SourceOffset, right: &SourceOffset) -> Option<Ordering> {
    let left = Position::read(left).ok()?;
    let right = Position::read(right).ok()?;
    let orders = left.lanes.iter().flat_map(|lane| {
        let other = lane_of(&right, lane.thread.0);
        let (resume, mark) = other.map_or((right.lanes.lowest(), None), |it| (it.resume, it.mark));
        let by_resume_point = match (lane.resume.address, resume.address) {
            (Some(left), Some(right)) => left.cmp(&right),
            _ => lane.resume.scn.cmp(&resume.scn),
        };
        let [left, right] = [lane.mark, mark].map(|mark| {
            mark.map(|it| (it.commit.at.address, it.commit.at.scn, it.acknowledged.changes()))
        });
        [by_resume_point, left.cmp(&right)]
    });
    let order = orders.filter(|it| it.is_ne()).max().unwrap_or(Ordering::Equal);
    (left.base.identity == right.base.identity).then_some(order)
}

/// Returns the progress that a position records for a redo thread. A single-thread position may not
/// name its thread, and then matches any thread.
fn lane_of(position: &Position, thread: u32) -> Option<&Lane> {
    position.lanes.iter().find(|it| it.thread.0 == thread || !position.lanes.are_several())
}

pub(crate) fn plan(
    sessions: &dyn Sessions,
    settings: &Settings,
    current: Option<&SourceOffset>,
    target: &MoveTarget,
) -> Result<MovePlan, ConnectorError> {
    let check = |current: Option<&SourceOffset>, wanted| {
        let change = OffsetChange { current: current.cloned(), wanted, allow_skip: true };
        let check = |session: &mut dyn Session| position::check(session, &settings.mining, &change);
        session_factory::with_new_session(sessions, settings, check)?.1.accepted()
    };
    let stored = || Ok::<_, ConnectorError>(Position::read(current.ok_or_else(no_offset)?)?);

    let scn = match target {
        MoveTarget::Position(text) => {
            let scn = text.parse::<i64>().ok().and_then(|it| u64::try_from(it).ok());
            Some(Scn(scn.ok_or_else(|| MoveTarget::invalid(text, "an SCN, an RFC 3339 time"))?))
        }
        MoveTarget::Time(time_us) => Some(scn_at(sessions, settings, *time_us)?),
        _ => None,
    };

    let offset = match (target, scn) {
        (_, Some(scn)) => check(current, at_scn(&stored()?, scn)?)?,
        // `--scn` arrives as an edited offset, which looks unchanged if the SCN equals that of the
        // lowest thread.
        (MoveTarget::Offset(offset), _)
            if let Ok(stored) = stored()
                && stored.lanes.lowest().address.is_none()
                && Position::read(offset).is_ok_and(|it| it == stored) =>
        {
            let order = OffsetMove { scn: stored.lanes.lowest().scn.0, ..OffsetMove::default() };
            check(current, order.change(&stored)?.wanted)?
        }
        (MoveTarget::Offset(offset), _) => check(current, Some(offset.clone()))?,
        // With `None`, the check does not compare the wanted offset with the stored one.
        (MoveTarget::Previous { offset, is_intact: true }, _) => check(None, Some(offset.clone()))?,
        (MoveTarget::Previous { offset, .. }, _) => {
            let (before, wanted) = restored(&stored()?, Position::read(offset)?)?;
            check(None, check(Some(&before), wanted)?)?
        }
        _ => return Ok(MovePlan::starting_over(settings.snapshot.mode != SnapshotMode::OnSignal)),
    };

    let mut plan = MovePlan::new(offset);
    let Some(offset) = &plan.offset else { return Ok(plan) };
    let to = Position::read(offset)?;
    let first = to.lanes.lowest().scn;
    let from = stored().ok();

    // A released transaction that an edited offset no longer lists.
    let forgotten = from
        .iter()
        .flat_map(|it| it.base.released.iter())
        .find(|key| !to.base.released.contains(*key));
    let forgotten = forgotten.filter(|_| matches!(target, MoveTarget::Offset(_)));
    plan.skipped = match current.and_then(|current| compare(offset, current)) {
        Some(Ordering::Less | Ordering::Equal) if let Some(key) = forgotten => {
            RecordCount::Unknown(format!(
                "Transaction {key} is removed from released_xids, so a late COMMIT may publish only part \
                 of it."
            ))
        }
        Some(Ordering::Less | Ordering::Equal) => RecordCount::Exact(0),
        _ => RecordCount::Unknown(format!(
            "Undelivered changes before SCN {first} are skipped, also those of transactions that commit \
             later; they cannot be counted without mining the redo."
        )),
    };
    plan.effects.extend(scn.filter(|scn| first < *scn).map(|scn| {
        format!("Reading starts at SCN {first}, because redo before SCN {scn} may be undelivered.")
    }));

    let order = Mutex::new(RedoOrder::default());
    plan.again = RedeliveryCount::InLog(Box::new(move |record| {
        redelivery(&to, record, &mut order.lock().unwrap_or_else(PoisonError::into_inner))
    }));
    "while the database has the redo logs from the previous position on".clone_into(&mut plan.undo);
    Ok(plan)
}

fn scn_at(
    sessions: &dyn Sessions,
    settings: &Settings,
    time_us: i64,
) -> Result<Scn, ConnectorError> {
    let (mut session, scn) =
        session_factory::with_new_session(sessions, settings, |it| it.scn_at(time_us))?;
    scn.ok_or_else(|| {
        let available = position::Available::ask(&mut *session, &settings.mining).ok();
        let oldest = available.and_then(|it| it.oldest.into_values().max());
        MoveTarget::refused(
            "the database no longer maps that time to an SCN",
            oldest.map_or_else(
                || "specify an SCN".to_owned(),
                |oldest| format!("specify an SCN; the oldest redo starts at SCN {oldest}"),
            ),
        )
    })
}

/// Returns an offset from which the commits at `scn` and later are delivered.
fn at_scn(stored: &Position, scn: Scn) -> Result<Option<SourceOffset>, ConnectorError> {
    let deliver_again = stored.has_acknowledged_from(scn);
    Ok(OffsetMove { scn: scn.0, deliver_again, ..OffsetMove::default() }.change(stored)?.wanted)
}

/// Builds two offsets for rewinding the connector from `stored` to the position `earlier`.
///
/// The first offset is `stored` with its redo progress replaced by that of `earlier`.
///
/// The second offset is the one to store. It goes back far enough to reread the transactions that
/// were in the journal topic at `earlier`, because their journal records may have changed since.
fn restored(
    stored: &Position,
    earlier: Position,
) -> Result<(SourceOffset, Option<SourceOffset>), ConnectorError> {
    earlier.check_identity(stored.base.identity)?;
    let oldest = earlier.base.journaled.values().map(|first| first.scn).min();
    let mut position = Position { base: Arc::clone(&stored.base), lanes: earlier.lanes };
    let base = Arc::make_mut(&mut position.base);
    (base.journal_generation, base.journaled, base.chunks, base.skipped_from) = Default::default();
    base.floor.clone_from(&earlier.base.floor);
    base.delivery_start.clone_from(&earlier.base.delivery_start);
    let wanted = match oldest.filter(|scn| *scn <= position.lanes.lowest().scn) {
        Some(scn) => OffsetMove { scn: scn.0, ..OffsetMove::default() }.change(&position)?.wanted,
        None => Some(position.write()),
    };
    Ok((position.write(), wanted))
}

/// Detects whether the delivered changes appear in the redo out of SCN order. If they do, mining
/// from a given SCN also returns some changes with a lower SCN, which cannot be predicted.
#[derive(Default)]
struct RedoOrder {
    /// The address and SCN of the last change of each thread.
    last: BTreeMap<u32, (String, Scn)>,
    may_be_late: bool,
}

impl RedoOrder {
    fn note(&mut self, thread: u32, scn: Scn, value: Option<&[u8]>) {
        let Some(value) = value.filter(|_| !self.may_be_late) else { return };
        let source = str::from_utf8(value).ok().and_then(|it| it.rsplit_once(r#""rs_id":""#));
        let Some((address, _)) = source.and_then(|it| it.1.split_once('"')) else {
            self.may_be_late = true;
            return;
        };
        if let Some((earlier, earlier_scn)) = self.last.insert(thread, (address.to_owned(), scn)) {
            let by_address = address.cmp(&earlier);
            // True if the addresses and the SCNs of the two changes are in opposite order.
            self.may_be_late = by_address.is_ne() && by_address == earlier_scn.cmp(&scn);
        }
    }
}

/// Predicts whether a delivered record is delivered again after a move to the position `to`.
fn redelivery(to: &Position, record: DeliveredRecord<'_>, redo: &mut RedoOrder) -> Redelivery {
    let hw = record.hw;
    let thread = hw.position.split_once('/').and_then(|(thread, _)| thread.parse().ok());
    // Snapshot rows and gap records name no thread.
    let Some(thread) = thread else { return Redelivery::Unrelated };
    let (Some(lane), Some((scn, commit_scn))) = (lane_of(to, thread), scns(record)) else {
        return Redelivery::Unknown;
    };

    redo.note(thread, scn, record.value);
    // Whether `to` still counts the change as acknowledged, or as before the start of capture.
    let is_covered = match lane.mark {
        Some(mark) => {
            let at = mark.commit.at;
            let order = match at.address.filter(|_| hw.lane.is_some()) {
                Some(address) => hw.position.cmp(&ordered(at.thread, address)),
                None => commit_scn.cmp(&at.scn),
            };
            order.is_lt() || order.is_eq() && hw.index < mark.acknowledged.changes()
        }
        None => {
            to.floor().is_some_and(|floor| commit_scn < floor.scn)
                || to.delivery_start().is_some_and(|start| commit_scn.0 < start.scn)
        }
    };
    // An address selects rows whatever their SCN, and precedes every transaction that was open.
    let first = if lane.resume.address.is_some() { Scn(0) } else { lane.resume.scn };
    if is_covered || commit_scn < first {
        Redelivery::Before
    } else if scn < first && redo.may_be_late {
        Redelivery::Unknown
    } else if scn < first {
        Redelivery::Truncated
    } else {
        Redelivery::Again
    }
}

/// Returns the SCNs of a change and of its commit. A DDL record has them only in its value.
fn scns(record: DeliveredRecord<'_>) -> Option<(Scn, Scn)> {
    let parsed = |text: &str| text.parse().ok().map(Scn);
    let header = |name: &str| {
        let (_, value) = record.headers.iter().find(|(key, _)| key == name)?;
        parsed(str::from_utf8(value).ok()?)
    };
    header("cdc.scn").zip(header("cdc.commit_scn")).or_else(|| {
        let value: Value = serde_json::from_slice(record.value?).ok()?;
        let source = value.get("payload").unwrap_or(&value).get("source")?;
        parsed(source.get("scn")?.as_str()?).zip(parsed(source.get("commit_scn")?.as_str()?))
    })
}
