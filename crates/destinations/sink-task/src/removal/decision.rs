//! Decides whether a read (a snapshot of a whole table) has consent, and whether it may remove rows
//! from the copy. No I/O.

use highwater_cdc::ReadReason;
use highwater_connector::RestartHistory;
use serde::{Deserialize, Serialize};

/// After a gap, a read may remove this many rows, or a tenth of the table if that is more.
const SMALL_REMOVAL_ROWS: u64 = 100;

/// The circumstances in which a read began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Grounds {
    /// An operator has asked for this read, or for every recovery.
    Consent,
    /// The read is a first copy, or follows a change of the table.
    Routine,
    /// The read replaces changes that were lost.
    Gap,
}

impl Grounds {
    pub(super) fn of(reason: ReadReason, written_at_ms: i64, history: &RestartHistory) -> Self {
        let recovery = if history.always_recovers { Self::Consent } else { Self::Gap };

        // A sink whose offset was moved replays baselines and reads from before the move. Their original
        // consent does not apply again, so the kind of the sink's move decides.
        if let Some(moved) = history.sink_move
            && (reason == ReadReason::Baseline || written_at_ms <= moved.at_ms)
        {
            if moved.is_automatic {
                return recovery;
            }
            if moved.is_reset {
                return Self::Consent;
            }
        }

        match (reason, history.source_move) {
            (ReadReason::Requested, _) => Self::Consent,
            (ReadReason::Gap, _) => Self::Gap,
            (ReadReason::First, _) if history.starts_over_by_itself => recovery,
            (ReadReason::First, Some(moved)) if moved.is_automatic => recovery,
            (ReadReason::First, Some(_)) => Self::Consent,
            (ReadReason::First | ReadReason::Baseline | ReadReason::Change, _) => Self::Routine,
        }
    }
}

/// The facts about the rows that a read would remove.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    pub(super) rows: u64,
    pub(super) table_rows: u64,
    pub(super) has_extra_rows: bool,
    pub(super) has_hidden_rows: bool,
    pub(super) other_writer: Option<String>,
}

/// The reason why rows are kept. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cause {
    /// This connector writes the table too.
    OtherWriter(String),
    HiddenRows,
    ExtraRows,
    ManyAfterGap,
}

/// Returns the reason why the rows must stay, or `None` if they may be removed.
pub(super) fn cause_to_keep(grounds: Grounds, evidence: Evidence) -> Option<Cause> {
    // No consent covers another pipeline's rows.
    if let Some(connector) = evidence.other_writer {
        return Some(Cause::OtherWriter(connector));
    }
    if grounds == Grounds::Consent {
        return None;
    }

    let is_large = evidence.rows > SMALL_REMOVAL_ROWS.max(evidence.table_rows / 10);
    if evidence.has_hidden_rows {
        Some(Cause::HiddenRows)
    } else if evidence.has_extra_rows {
        Some(Cause::ExtraRows)
    } else if grounds == Grounds::Gap && is_large {
        Some(Cause::ManyAfterGap)
    } else {
        None
    }
}
