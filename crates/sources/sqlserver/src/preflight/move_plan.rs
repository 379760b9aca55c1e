//! Validates and plans an operator's request to move the connector's offset to another LSN (rule
//! P8).

use highwater_cdc::source::StoredOffset as _;
use highwater_connector::{
    ConnectorError, ErrorKind, MovePlan, MoveTarget, OffsetChange, OffsetDecision, Position as _,
    RecordCount, Redelivery, RedeliveryCount, SourceOffset,
};

use super::{Session, check_formats};
use crate::catalog::history;
use crate::catalog::instances::{Known, choose, cleaned};
use crate::client::sql;
use crate::error::{Result, code};
use crate::offset::{FIELDS, Lsn, Offset};
use crate::schema::clock_text;
use crate::settings::Settings;

const LSN_REMEDY: &str =
    "specify the commit LSN of the last transaction that is to count as delivered";

/// Accepts or refuses a new offset. A move forward is refused unless skipping is allowed.
pub(crate) async fn check(settings: &Settings, change: &OffsetChange) -> Result<OffsetDecision> {
    let Some(wanted) = &change.wanted else { return Ok(OffsetDecision::Accepted(None)) };
    let current = change.current.as_ref();
    let checked = async {
        let offset =
            checked(settings, &mut Session::open(settings).await?, current, wanted).await?;
        match read(current).zip(offset.as_ref()) {
            Some((from, to)) if to.lsn > from.lsn && !change.allow_skip => {
                Err(MoveTarget::refused(
                    format!("moving from LSN {} to {} may skip changes", from.lsn, to.lsn),
                    "add --allow-skip to accept that they are never delivered",
                ))
            }
            _ => Ok(offset),
        }
    };
    match checked.await {
        Ok(offset) => Ok(OffsetDecision::Accepted(offset.map(|offset| offset.offset()))),
        Err(ConnectorError { kind: ErrorKind::Position, what, remedy, .. }) => {
            Ok(OffsetDecision::Refused { what, remedy })
        }
        Err(error) => Err(error),
    }
}

/// Parses the stored offset. An unreadable one counts as absent, so that it can be replaced.
fn read(stored: Option<&SourceOffset>) -> Option<Offset> {
    Offset::parse(stored?).ok()?
}

/// Parses the offset `given`, and checks that the connector can resume there. The result keeps the
/// table state and snapshot progress of `current`. Returns `None` if the connector starts over.
async fn checked(
    settings: &Settings,
    session: &mut Session,
    current: Option<&SourceOffset>,
    given: &SourceOffset,
) -> Result<Option<Offset>> {
    check_formats(settings, given)
        .map_err(|error| MoveTarget::refused(error.what, "change the configuration first"))?;
    let is_own = given.0.contains_key("version");
    if let Some(stray) = given.stray_field(&FIELDS, current).filter(|_| is_own) {
        return Err(MoveTarget::refused(stray, LSN_REMEDY));
    }

    let wanted = Offset::parse(given).map_err(|why| {
        MoveTarget::refused(format!("the offset cannot be used: {why}"), LSN_REMEDY)
    })?;
    let Some(mut offset) = wanted else { return Ok(None) };
    let current = read(current).unwrap_or_default();
    if is_own && offset.lsn != current.lsn && offset.anchor == current.anchor {
        // Only commit_lsn was edited, so the other fields describe another transaction.
        offset = Offset { lsn: offset.lsn, ..Offset::default() };
    }

    (offset.state, offset.is_first, offset.reading) =
        (current.state, current.is_first, current.reading);
    // The change starts a new generation, which delivers an open transaction whole (rule P4).
    offset.reopen();
    session.anchor(&mut offset).await?;
    let oldest =
        history::bounds(&mut session.connection).await?.map_or(Lsn::ZERO, |(oldest, _)| oldest);
    let checked = match offset.first_unread() < oldest {
        true => Err(cleaned("the database", &offset, oldest)),
        false => session.check(&offset).await,
    };
    checked.map_err(|error| match error.code {
        code::CLEANED => {
            let bounds = session
                .catalog
                .tables()
                .filter_map(|(_, all)| all.iter().map(|instance| instance.start).min());
            let earliest = bounds.max().unwrap_or(oldest).previous();
            let what = format!("the changes after LSN {} were removed by cleanup", offset.lsn);
            MoveTarget::refused(what, format!("specify {earliest} or a later LSN"))
        }
        code::OTHER_DATABASE => MoveTarget::refused(error.what, LSN_REMEDY),
        _ => error,
    })?;
    Ok(Some(offset))
}

/// Resolves a move's target to an offset, and describes what the move skips and delivers again.
pub(crate) async fn plan(
    settings: &Settings,
    current: Option<&SourceOffset>,
    target: &MoveTarget,
) -> Result<MovePlan> {
    let starting_over = MovePlan::starting_over(settings.source.snapshot.reads_data());
    if matches!(target, MoveTarget::Delete | MoveTarget::Snapshot) {
        return Ok(starting_over);
    }

    let mut session = Session::open(settings).await?;
    let mut base = current;
    let at = |lsn| Offset { lsn, ..Offset::default() }.offset();
    let wanted = match target {
        MoveTarget::Position(text) => at(text.parse().map_err(|_| {
            MoveTarget::invalid(text, "an LSN such as 00000027:00000032:0001, an RFC 3339 time")
        })?),
        MoveTarget::Time(time_us) => {
            let query = sql::last_commit_before(&clock_text(session.clock.local(*time_us)));
            at(session.connection.one(query).await?.lsn(0).ok_or_else(|| {
                let what = "cdc.lsn_time_mapping has no transaction before that time";
                MoveTarget::refused(what, "specify a later time")
            })?)
        }
        MoveTarget::Previous { offset, is_intact } => {
            // If the previous state is no longer intact, only the position is restored.
            base = if *is_intact { Some(offset) } else { base };
            offset.clone()
        }
        MoveTarget::Offset(offset) => offset.clone(),
        MoveTarget::Delete | MoveTarget::Snapshot => SourceOffset::default(),
    };
    let Some(to) = checked(settings, &mut session, base, &wanted).await? else {
        return Ok(starting_over);
    };

    let mut plan = MovePlan::new(Some(to.offset()));
    if let Some(from) = read(current) {
        plan.skipped = skipped(&mut session, &from, to.lsn).await?;
    }

    for table in session.catalog.names() {
        let readable = session.catalog.candidates(table).into_iter().filter(|it| it.is_readable);
        let start = readable.map(|it| it.instance.start).min();
        let start = start.filter(|start| *start > to.first_unread());
        plan.effects
            .extend(start.map(|lsn| format!("{table} has changes only from LSN {lsn} on.")));
    }

    let first = to.lsn.next().sortable();
    plan.again = RedeliveryCount::InLog(Box::new(move |record| match record.hw.lane {
        None => Redelivery::Unrelated,
        // An inferred DDL record has a longer position.
        Some(_) if record.hw.position.len() != first.len() => Redelivery::Unrelated,
        Some(_) if record.hw.position < first => Redelivery::Before,
        Some(_) => Redelivery::Again,
    }));
    "until cleanup removes the changes after the previous position".clone_into(&mut plan.undo);
    Ok(plan)
}

/// Counts the change rows that a move to `to` skips.
async fn skipped(session: &mut Session, from: &Offset, to: Lsn) -> Result<RecordCount> {
    let mut count = 0;
    let mut is_exact = from.partial.is_none();
    if to < from.first_unread() {
        return Ok(RecordCount::Exact(0));
    }

    for table in session.catalog.names() {
        let candidates = session.catalog.candidates(table);
        let Some((instance, _)) = choose(&candidates, Known::Never, from) else {
            continue;
        };
        is_exact &= instance.start <= from.first_unread();
        let row = session.connection.one(sql::count_changes(&instance.name, from.lsn, to)).await?;
        count += row.number(0).unwrap_or(0).unsigned_abs();
    }

    let why =
        "Changes that cleanup has removed, and the rest of an open transaction, are not counted.";
    Ok(if is_exact {
        RecordCount::Exact(count)
    } else {
        RecordCount::AtLeast(count, why.to_owned())
    })
}
