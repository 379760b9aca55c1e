//! Plans an operator's request to move the connector's offset to another binary log position.

use std::sync::Arc;

use highwater_cdc::source::StoredOffset as _;
use highwater_connector::{
    MovePlan, MoveTarget, OffsetChange, Position as _, RecordCount, Redelivery, RedeliveryCount,
    RedeliveryFilter, SourceOffset,
};

use super::offset_edit::check_offset_change;
use crate::catalog::{Variables, server_log};
use crate::client::Endpoint;
use crate::error::Result;
use crate::offset::{Gtids, Location, Offset, Start};
use crate::settings::Settings;

pub(crate) async fn plan(
    settings: &Arc<Settings>,
    current: Option<&SourceOffset>,
    target: &MoveTarget,
) -> Result<MovePlan> {
    let stored = current.and_then(|offset| Offset::read(offset).ok());
    let offset_at = |location, gtids| {
        let base = stored.clone().unwrap_or_default();
        Offset { location, gtids, ..base }.offset()
    };
    let (base, wanted) = match target {
        MoveTarget::Delete | MoveTarget::Snapshot => {
            return Ok(MovePlan::starting_over(settings.shared.snapshot.reads_data()));
        }
        MoveTarget::Position(text) => {
            let (location, gtids) = parse_position(text)?;
            (current, offset_at(location, gtids))
        }
        MoveTarget::Time(time_us) => {
            (current, offset_at(Some(location_at(settings, *time_us).await?), None))
        }
        MoveTarget::Offset(offset) => (current, offset.clone()),
        MoveTarget::Previous { offset, is_intact } => match Offset::read(offset) {
            // The state topic no longer matches that offset, so only the position is restored.
            Ok(earlier) if !is_intact => {
                let is_same = stored.as_ref().is_none_or(|stored| stored.server == earlier.server);
                (current, offset_at(earlier.location.filter(|_| is_same), earlier.gtids))
            }
            _ => (Some(offset), offset.clone()),
        },
    };
    let change = OffsetChange { current: base.cloned(), wanted: Some(wanted), allow_skip: true };
    let mut plan = MovePlan::new(check_offset_change(settings, &change).await?.accepted()?);
    let Some(to) = plan.offset.as_ref().and_then(|offset| Offset::read(offset).ok()) else {
        return Ok(plan);
    };

    plan.skipped = match stored {
        Some(from) if to.is_at_or_before(&from) => RecordCount::Exact(0),
        _ => RecordCount::Unknown(format!(
            "Undelivered transactions before {} are skipped; their records cannot be counted without \
             decoding them.",
            to.position_text()
        )),
    };
    plan.again = RedeliveryCount::InLog(redelivery(to));
    "while the server has the binary logs from the previous position on".clone_into(&mut plan.undo);
    Ok(plan)
}

/// Reads `FILE:POS` or a GTID set.
fn parse_position(text: &str) -> Result<(Option<Location>, Option<Gtids>)> {
    let gtids = text.strip_prefix("GTID set ").unwrap_or(text);
    if let Ok(gtids) = gtids.parse() {
        return Ok((None, Some(gtids)));
    }
    let location = text.rsplit_once(':').and_then(|(file, offset)| {
        let offset = offset.parse().ok()?;
        (!file.is_empty()).then(|| Location::new(file, offset))
    });
    let invalid = || MoveTarget::invalid(text, "FILE:POS, a GTID set, an RFC 3339 time");
    Ok((Some(location.ok_or_else(invalid)?), None))
}

/// Returns the start of the first transaction that committed at or after a time.
async fn location_at(settings: &Arc<Settings>, time_us: i64) -> Result<Location> {
    let mut session = settings.login.connect().await?;
    let variables = Variables::read(&mut session).await?;
    let log = server_log(&mut session).await?;
    let endpoint = Endpoint::new(settings, &session, variables.folds_case());
    for file in log.files.iter().rev() {
        let mut dump = endpoint.scan(&Start::File(file.at(Location::FIRST), None)).await?;
        while dump.assembler.file_created.is_none() {
            let Some(event) = dump.next_event().await? else { break };
            dump.assembler.push(event).map_err(|why| crate::error::unreadable(file, why))?;
        }

        // Times are whole seconds, so the previous file may end with transactions of that second.
        let created_us = dump.assembler.file_created.map(|seconds| i64::from(seconds) * 1_000_000);
        // Locations compare by their file's number, not by its name.
        let is_first_ever = file.at(0) == Location::new(".1", 0);
        if created_us.is_none_or(|created| created >= time_us) && !is_first_ever {
            continue;
        }

        while let Some(transaction) = dump.next_transaction().await? {
            if transaction.time_us >= time_us {
                return Ok(transaction.body.start);
            }
        }
        return Ok(log.end());
    }

    let oldest = log.files.first().map(|file| file.at(Location::FIRST)).unwrap_or_default();
    Err(MoveTarget::refused(
        format!("the binary logs of that time were purged; the oldest file is {}", oldest.file),
        format!("specify a later time, or the oldest position, {oldest}"),
    ))
}

/// Returns a filter that tells whether a record in the log is delivered again after a move to `to`.
fn redelivery(to: Offset) -> RedeliveryFilter {
    let first = to.location.as_ref().map(Location::sortable);
    Box::new(move |record| {
        let hw = record.hw;
        let Some(lane) = hw.lane.as_deref() else { return Redelivery::Unrelated };
        let is_before = match first.as_ref().filter(|_| to.server.as_deref() == Some(lane)) {
            // A record's position is the end of its transaction.
            Some(first) => Some(hw.position <= *first),
            None => {
                let own = hw.xid.as_deref().and_then(|xid| xid.parse::<Gtids>().ok());
                own.zip(to.gtids.as_ref()).map(|(own, earlier)| own.is_within(earlier))
            }
        };
        match is_before {
            Some(true) => Redelivery::Before,
            Some(false) => Redelivery::Again,
            None => Redelivery::Unknown,
        }
    })
}
