//! The words with which a remedy announces that it removes rows from a copy (rule R13).

use super::{Action, Advice, with_recovery};
use crate::advice;

/// The clause that follows the mention of a snapshot, and precedes its command.
pub const DISCARDS: &str = "which discards the rows that only a copy has";

/// Returns the remedy for tables that are stale for these `reasons`. `snapshot` reads them again.
pub fn for_stale_tables<'a>(
    reasons: impl IntoIterator<Item = &'a str>,
    snapshot: &Action,
) -> Advice {
    let by_hand = advice!("take a snapshot, {DISCARDS}: {snapshot}");

    if reasons.into_iter().any(is_doubt) { with_recovery(&by_hand) } else { by_hand }
}

/// Returns true if a table is stale only because its source cannot rule out a restore. Such a reason
/// begins with its error code.
pub fn is_doubt(reason: &str) -> bool {
    reason.split(':').next().is_some_and(|code| code.ends_with("_HISTORY_DOUBTFUL"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_leads_to_a_recovery_and_the_warning_precedes_the_snapshot() {
        let snapshot = Action::snapshot("s.t");
        let by_hand = advice!("{DISCARDS}: {snapshot}");

        for (reason, is_recovered) in [("it was rewritten", false), ("A_HISTORY_DOUBTFUL: b", true)]
        {
            let remedy = for_stale_tables(["another cause", reason], &snapshot);

            assert_eq!(remedy.starts_with("highwater pipeline recover"), is_recovered, "{remedy}");
            assert!(remedy.ends_with(by_hand.as_str()), "{remedy}");
            assert!(remedy.actions().eq([&snapshot]), "{remedy}");
        }
    }
}
