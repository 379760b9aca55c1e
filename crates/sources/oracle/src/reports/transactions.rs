//! Implements `highwater oracle transactions`, which lists the database's open transactions
//! together with those that the connector has journaled or discarded.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::journal::{Inspection, error};
use crate::position::Position;
use crate::{OpenTransaction, OracleError, Scn, TransactionKey};

/// Maximum number of transactions listed. Journaled and discarded transactions are listed with
/// priority, and the limit is high enough for all of them.
const MAX_LISTED: usize = 2_000;

/// The information about one transaction from the database, the journal topic and the stored
/// offset.
#[derive(Default)]
struct TransactionInfo {
    first: Option<Scn>,
    is_open: bool,
    /// The connector's record of this transaction: `journaled` (in the journal topic), `missing`
    /// (expected in that topic but not found) or `released` (discarded).
    kept: Option<&'static str>,
    changes: Option<u64>,
    user: Option<String>,
}

/// Builds the report of open transactions, oldest first. If the database cannot be queried, the
/// report still lists the transactions in the journal and the stored offset.
pub(super) fn report(
    stored: Option<&Position>,
    journal: &Inspection,
    open: Result<Vec<OpenTransaction>, OracleError>,
) -> Value {
    let mut transactions: Vec<_> =
        merge_sources(stored, journal, open.as_deref().unwrap_or_default()).collect();
    let total = transactions.len();
    // Truncate those that only the database knows, then restore the order by age.
    transactions.sort_by_key(|(_, it)| (it.kept.is_none(), it.first));
    transactions.truncate(MAX_LISTED);
    transactions.sort_by_key(|(_, it)| it.first);
    let row = |(key, it): &(TransactionKey, TransactionInfo)| {
        json!({
            "xid": key.to_string(), "first_scn": it.first.map(|scn| scn.to_string()),
            "open": open.is_ok().then_some(it.is_open), "kept": it.kept,
            "journaled_changes": it.changes, "user": it.user,
        })
    };
    json!({
        "resume_scn": stored.map(|stored| stored.lanes.lowest().scn.to_string()),
        "total": total,
        "transactions": transactions.iter().map(row).collect::<Vec<_>>(),
        "errors": journal.damage.iter().chain(open.as_ref().err()).map(error).collect::<Vec<_>>(),
    })
}

fn merge_sources(
    stored: Option<&Position>,
    journal: &Inspection,
    open: &[OpenTransaction],
) -> impl Iterator<Item = (TransactionKey, TransactionInfo)> + use<> {
    let mut transactions = BTreeMap::new();
    for key in stored.into_iter().flat_map(|stored| stored.base.released.iter()) {
        transactions
            .insert(key, TransactionInfo { kept: Some("released"), ..TransactionInfo::default() });
    }

    for (key, first) in &journal.missing {
        transactions.insert(
            *key,
            TransactionInfo {
                kept: Some("missing"),
                first: Some(first.scn),
                ..TransactionInfo::default()
            },
        );
    }

    for it in &journal.returning {
        let first = Some(it.first);
        let changes = Some(it.changes);
        let user = it.user.clone();
        transactions.insert(
            it.key,
            TransactionInfo { kept: Some("journaled"), first, changes, user, is_open: false },
        );
    }

    for open in open {
        let it = transactions.entry(open.key).or_default();
        (it.is_open, it.first) = (true, Some(open.start));
    }
    transactions.into_iter()
}
