//! Finds out whether a table still has some rows, before their deletes are emitted.
//!
//! An access rule can hide a row from a response, and such a row must not be deleted. The instance
//! counts rows before it applies those rules, so a count above the number of returned rows reveals
//! it.

use std::collections::BTreeSet;

use super::table::Table;
use crate::answer::Answer;
use crate::call::Call;
use crate::client::Client;
use crate::error::Error;
use crate::query::{escaped, is_literal};

/// Maximum number of IDs in one lookup, which must fit into a URL.
pub(super) const IDS_AT_ONCE: usize = 100;

/// The result of one request for rows by their IDs.
struct Matches {
    visible: BTreeSet<String>,
    /// Whether the instance has counted rows whose IDs it did not return.
    has_hidden_rows: bool,
}

impl Matches {
    async fn read(client: &Client, table: &Table, ids: &[&str]) -> Result<Self, Error> {
        let query = table.query.and(&format!("sys_idIN{}", escaped(&ids.join(","))));
        let (rows, count) =
            client.rows(&table.cursors_only().list(&query, 10 * IDS_AT_ONCE)).await?;
        let visible: BTreeSet<_> =
            rows.iter().filter_map(|row| row.text("sys_id")).map(str::to_owned).collect();
        // The instance silently ignores a condition that it rejects, and then returns other rows.
        if visible.iter().any(|found| !ids.iter().any(|id| id.eq_ignore_ascii_case(found))) {
            return Err(Error::QueryIgnored("conditions on sys_id are ignored".to_owned()));
        }

        let count = match count {
            Some(count) => count,
            // A gateway has removed the header. If the Aggregate API is refused too, the lookup fails
            // like a poll of the table, because a hidden row would look absent.
            None => {
                let call = table.scoped(Call::count(&table.name, &query));
                client.read(&call, Answer::aggregate_count).await?
            }
        };
        Ok(Self { has_hidden_rows: count > visible.len(), visible })
    }
}

/// Returns the `ids` whose rows match the table's query, including rows that an access rule hides
/// (rule R13). An ID that a query cannot express is not looked up, and counts as absent.
pub(super) async fn existing_ids(
    client: &Client,
    table: &Table,
    ids: &[String],
) -> Result<BTreeSet<String>, Error> {
    let mut ids: Vec<_> = ids.iter().map(String::as_str).collect();
    ids.retain(|id| is_literal(id) && !id.contains(','));

    let mut existing = BTreeSet::new();
    for ids in ids.chunks(IDS_AT_ONCE) {
        let Matches { visible, has_hidden_rows } = Matches::read(client, table, ids).await?;
        if has_hidden_rows {
            // Only a count of its own tells a hidden row from an absent one.
            let mut unseen = ids.to_vec();
            unseen.retain(|id| !visible.contains(*id));
            for id in unseen {
                let single = Matches::read(client, table, &[id]).await?;
                if single.has_hidden_rows || !single.visible.is_empty() {
                    existing.insert(id.to_owned());
                }
            }
        }
        existing.extend(visible);
    }
    Ok(existing)
}
