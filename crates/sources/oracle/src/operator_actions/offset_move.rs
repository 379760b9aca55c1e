//! Implements `highwater offsets set --scn`, which lets an operator move the offset without knowing
//! the offset's fields.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{
    ActionWrite, CONNECTOR_NAME, ConnectorError, ErrorKind, OffsetChange, OffsetDecision, Outcome,
    SourceOffset, advice,
};
use serde::Deserialize;
use serde_json::json;

use super::{invalid, refused, require_reason};
use crate::delivery::{OpsEvent, OpsKind};
use crate::position::{self, Position, Released, ResumePoint};
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;
use crate::{Scn, TransactionKey};

/// Arguments of the `set-scn` action.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OffsetMove {
    pub(super) scn: u64,
    pub(super) reason: String,
    #[serde(default)]
    pub(super) allow_skip: bool,
    /// Whether acknowledged commits are delivered again.
    #[serde(default)]
    pub(super) deliver_again: bool,
    /// Transactions to remove from the offset's list of discarded transactions (`released_xids`).
    /// An empty list removes all of them.
    pub(super) forget_released: Option<Vec<String>>,
}

impl OffsetMove {
    pub(super) fn outcome(
        &self,
        sessions: &dyn Sessions,
        settings: &Settings,
        offset: Option<&SourceOffset>,
    ) -> Result<Outcome, ConnectorError> {
        require_reason(&self.reason)?;
        let stored = Position::read(offset.ok_or_else(no_offset)?)?;
        let change = self.change(&stored)?;
        let (_, verdict) = session_factory::with_new_session(sessions, settings, |session| {
            position::check(session, &settings.mining, &change)
        })?;
        self.outcome_of_decision(settings, &stored, verdict)
    }

    /// Builds the offset edit that this operator action requests.
    ///
    /// The transactions in `forget_released` are removed from both the old and the new offset of
    /// the edit, so validation does not see their removal. The operator thus need not set
    /// `allow_skip`, which would also permit skipping redo.
    pub(super) fn change(&self, stored: &Position) -> Result<OffsetChange, ConnectorError> {
        let mut current = stored.clone();
        Arc::make_mut(&mut current.base).released = self.still_released(&stored.base.released)?;
        // Editing only the flat fields would move no thread if the SCN is already the lowest one.
        let mut wanted = current.clone();
        let scn = Scn(self.scn);
        let mut resume = ResumePoint { scn, address: None };
        if self.deliver_again && stored.has_acknowledged_from(scn) {
            // An open transaction may begin at the stored SCN.
            resume.scn = scn.min(stored.lanes.lowest().scn);
        }
        wanted.lanes.iter_mut().for_each(|lane| lane.resume = resume);
        if self.deliver_again {
            wanted.lanes.iter_mut().for_each(|lane| lane.mark = None);
            wanted.deliver_from(scn, stored);
        }

        Ok(OffsetChange {
            current: Some(current.write()),
            wanted: Some(wanted.write()),
            allow_skip: self.allow_skip,
        })
    }

    fn still_released(&self, released: &Released) -> Result<Released, ConnectorError> {
        let Some(named) = &self.forget_released else { return Ok(released.clone()) };
        let key = |name: &String| {
            name.parse().ok().filter(|key| released.contains(*key)).ok_or_else(|| {
                let remedy = advice!( "list the released transactions: <command>highwater oracle transactions {CONNECTOR_NAME}</command>"
                );
                invalid(format!("{name} is not a released transaction"), remedy)
            })
        };
        let named: Vec<TransactionKey> = named.iter().map(key).collect::<Result<_, _>>()?;
        // An empty list forgets all of them.
        Ok(released.iter().filter(|key| !named.is_empty() && !named.contains(key)).collect())
    }

    /// Converts an accepted offset edit into two writes: the new offset, then an event that reports
    /// the move. Fails if the edit was rejected.
    ///
    /// The offset is written first, so that no event reports a move that did not happen.
    pub(super) fn outcome_of_decision(
        &self,
        settings: &Settings,
        stored: &Position,
        verdict: OffsetDecision,
    ) -> Result<Outcome, ConnectorError> {
        let offset = match verdict {
            OffsetDecision::Accepted(offset) => offset.unwrap_or_default(),
            OffsetDecision::Refused { what, remedy } => {
                return Err(refused(what, remedy));
            }
        };
        let moved = Position::read(&offset)?;
        let from = stored.lanes.lowest().scn;
        let to = moved.lanes.lowest().scn;
        let forgotten =
            stored.base.released.iter().filter(|key| !moved.base.released.contains(*key));
        let forgotten: Vec<_> = forgotten.map(|key| key.to_string()).collect();
        let answer = json!({
            "from_scn": from.to_string(), "to_scn": to.to_string(), "forgotten": forgotten,
            "offset": offset, "means": moved.explain(),
        });
        let stored = ActionWrite::Offset { offset, reason: self.reason.clone() };
        Ok(Outcome {
            writes: vec![stored, self.move_event(settings, from, to, &forgotten)],
            answer,
        })
    }

    fn move_event(
        &self,
        settings: &Settings,
        from: Scn,
        to: Scn,
        forgotten: &[String],
    ) -> ActionWrite {
        let details = vec![
            ("from_scn", from.to_string()),
            ("to_scn", to.to_string()),
            ("reason", self.reason.clone()),
            ("deliver_again", self.deliver_again.to_string()),
            ("forgotten", forgotten.join(",")),
        ];
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
        let event = OpsEvent::new(OpsKind::OffsetsSet, details);
        let (key, value) = event.encode(&settings.records.prefix, Some(to), now_ms);
        ActionWrite::Record { topic: settings.topics.ops.to_string(), key, value }
    }
}

pub(super) fn no_offset() -> ConnectorError {
    let remedy = Advice::from(Action::set("cdc.start.scn", "SCN"));
    ConnectorError::stop(
        "NO_OFFSET",
        ErrorKind::Position,
        "there is no stored offset to move",
        remedy,
    )
}
