//! Decides whether an operator may move the stored offset (rule P8).

use std::sync::Arc;

use highwater_cdc::source::StoredOffset as _;
use highwater_connector::{
    ConnectorError, ErrorKind, OffsetChange, OffsetDecision, Position as _, Retry, SourceOffset,
};
use highwater_database::Engine;
use highwater_database::mysql::Flavor;

use super::stored_offset;
use crate::catalog::{Variables, server_log};
use crate::client::Endpoint;
use crate::error::{Result, code};
use crate::offset::{FIELDS, Offset, Start, is_debezium_offset};
use crate::settings::Settings;

const OFFSET_FORMAT_REMEDY: &str =
    "specify file=NAME pos=OFFSET at the end of a transaction, or gtids=SET";

pub(crate) async fn check_offset_change(
    settings: &Arc<Settings>,
    change: &OffsetChange,
) -> Result<OffsetDecision> {
    let Some(wanted) = &change.wanted else { return Ok(OffsetDecision::Accepted(None)) };
    match validate_offset(settings, change, wanted).await {
        Ok(offset) => Ok(OffsetDecision::Accepted(Some(offset.offset()))),
        // A temporary failure is an error. Every other failure rejects the offset.
        Err(error) if error.retry == Retry::Backoff && error.code != code::AHEAD => Err(error),
        Err(ConnectorError { what, code: code::RESET, .. }) => Ok(OffsetDecision::Refused {
            what: format!("the offset is wrong, or {what}"),
            remedy: OFFSET_FORMAT_REMEDY.into(),
        }),
        Err(ConnectorError { what, kind: ErrorKind::Position | ErrorKind::Data, code, .. })
            if code != code::CONFIG =>
        {
            Ok(OffsetDecision::Refused { what, remedy: OFFSET_FORMAT_REMEDY.into() })
        }
        Err(ConnectorError { what, remedy, .. }) => Ok(OffsetDecision::Refused { what, remedy }),
    }
}

fn refusal(what: impl Into<String>, remedy: &str) -> ConnectorError {
    ConnectorError::stop(code::CONFIG, ErrorKind::Configuration, what, remedy)
}

async fn validate_offset(
    settings: &Arc<Settings>,
    change: &OffsetChange,
    given: &SourceOffset,
) -> Result<Offset> {
    if let Some(stray) =
        given.stray_field(&FIELDS, change.current.as_ref()).filter(|_| !is_debezium_offset(given))
    {
        return Err(refusal(stray, OFFSET_FORMAT_REMEDY));
    }

    let wanted = stored_offset(settings, Some(given))?
        .ok_or_else(|| refusal("the offset is empty", OFFSET_FORMAT_REMEDY))?;
    // An unreadable current offset must not prevent its replacement.
    let current = change.current.as_ref().and_then(|offset| Offset::read(offset).ok());
    let mut session = settings.login.connect().await?;
    let variables = Variables::read(&mut session).await?;
    let log = server_log(&mut session).await?;
    let mut offset = offset_after_edit(wanted, current.as_ref(), &log.server)?;
    let start = log.start(&offset)?;

    // Reading one transaction fails if the position is inside an event or a transaction.
    Endpoint::new(settings, &session, variables.folds_case())
        .scan(&start)
        .await?
        .next_transaction()
        .await?;

    // MariaDB can supply the GTIDs for a file position.
    if let (Start::File(location, _), Flavor::MariaDb, None) =
        (&start, session.flavor, &offset.gtids)
    {
        let sql = format!(
            "SELECT BINLOG_GTID_POS({}, {})",
            Engine::MySql.literal(&location.file),
            location.offset
        );
        offset.gtids =
            session.row(&sql).await?.0.pop().flatten().and_then(|text| text.parse().ok());
    }

    let may_skip = |current: &Offset| {
        !offset.is_at_or_before(current)
            || matches!(start, Start::After(_)) && log.has_gtid_mode_change_after(current)
    };
    if let Some(current) =
        current.filter(|current| !change.allow_skip && offset.is_moved && may_skip(current))
    {
        let what = format!(
            "moving from {} to {} may skip changes",
            current.position_text(),
            offset.position_text()
        );
        return Err(refusal(what, "add --allow-skip to accept that they are never delivered"));
    }
    Ok(offset)
}

/// Builds the offset to store after an operator's edit. If only the file position was edited, the
/// GTID set is dropped because it no longer matches, and vice versa.
fn offset_after_edit(wanted: Offset, current: Option<&Offset>, server: &str) -> Result<Offset> {
    let Some(current) = current else { return Ok(Offset { state: None, partial: None, ..wanted }) };
    if wanted.state.is_some_and(|state| Some(state) != current.state)
        || wanted.partial.is_some() && wanted.partial != current.partial
    {
        return Err(refusal(
            "state, transaction and event_index can be removed but not set",
            OFFSET_FORMAT_REMEDY,
        ));
    }

    let is_new_location = wanted.location.as_ref().map(ToString::to_string)
        != current.location.as_ref().map(ToString::to_string);
    // The flags say whether the operator changed the file position, and whether the GTID set.
    let (location, gtids) = match (
        is_new_location && wanted.location.is_some(),
        wanted.gtids != current.gtids && wanted.gtids.is_some(),
    ) {
        // The change starts a new generation, which delivers an open transaction whole (rule P4).
        (false, false) => return Ok(Offset { partial: None, ..wanted }),
        (true, false) => (wanted.location, None),
        (false, true) => (None, wanted.gtids),
        (true, true) => (wanted.location, wanted.gtids),
    };
    let server = Some(server.into());
    Ok(Offset {
        server,
        location,
        gtids,
        state: current.state,
        is_first: current.is_first,
        is_moved: true,
        ..Offset::default()
    })
}
