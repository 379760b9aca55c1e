//! Reads the end of the delivered WAL again, and compares it with the offset's witness: the last
//! transaction with rows that the server had sent.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::ConnectorError;

use super::input::{Event, Input, Protocol};
use crate::client::replication_connection::Session;
use crate::offset::lsn::Lsn;
use crate::offset::witness::Comparison;
use crate::pgoutput::Message;
use crate::settings::Settings;

/// Returns true if the server sends the same transactions as before. Consumes the session, and
/// leaves the slot at `confirmed`, so that a later start finds the same evidence.
pub(crate) async fn is_unchanged(
    settings: &Arc<Settings>,
    session: Session,
    is_raw: bool,
    confirmed: Lsn,
    mut comparison: Comparison,
) -> Result<bool, ConnectorError> {
    let protocol = Protocol { is_streaming: false, is_raw, has_messages: false };
    let mut input =
        Input::start(Arc::clone(settings), session, protocol, comparison.from, confirmed).await?;
    // The commit of the open transaction, until its first row.
    let mut unchecked = None;
    let result = loop {
        let Some(event) = input.next().await? else {
            input.receive(Duration::from_secs(1)).await?;
            continue;
        };

        let result = match event {
            Event::Message(_, Message::Begin { commit_lsn, commit_time, .. }) => {
                unchecked = Some((commit_lsn, commit_time.0));
                comparison.result_at(commit_lsn)
            }
            Event::Message(_, Message::Commit { end_lsn: lsn, .. }) | Event::Reached(lsn) => {
                comparison.result_at(lsn)
            }
            // A transaction is compared at its first row, because one without rows proves nothing.
            Event::Cut(..)
            | Event::Message(
                _,
                Message::Insert { .. }
                | Message::Update { .. }
                | Message::Delete { .. }
                | Message::Truncate { .. },
            ) => unchecked.take().filter(|it| !comparison.accepts(it.0, it.1)).map(|_| false),
            Event::Message(..) => None,
        };
        if let Some(result) = result {
            break result;
        }
    };
    input.reader.stop().await;
    Ok(result)
}
