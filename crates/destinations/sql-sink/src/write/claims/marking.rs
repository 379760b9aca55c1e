//! Gives a marker to an existing MySQL table that the sink claims. MySQL has no id that survives an
//! `ALTER TABLE`, so a later table of the same name would otherwise pass for the copy.

use std::sync::Arc;

use highwater_connector::Retry;

use super::TableClaims;
use crate::error::{Result, code, retry};
use crate::shared::record::Shape;
use crate::shared::sql::Table;
use crate::shared::types::Engine;
use crate::write::session::WriteSession;

/// Marks `table` before the sink first writes it, and returns its new definition. Returns `None` if
/// the table stays as it is. `is_open` is true if the transaction has written rows.
pub(crate) async fn mark_if_claimed(
    session: &mut WriteSession,
    claims: &mut TableClaims,
    shape: &Shape,
    table: &Table,
    is_open: bool,
) -> Result<Option<Arc<Table>>> {
    if !can_mark(session, shape, table) || !is_new_claim(session, claims, shape, is_open).await? {
        return Ok(None);
    }

    // The statement would commit the first part of the source transaction.
    if is_open {
        session.target.execute("ROLLBACK").await?;
    }

    let name = &shape.table;
    let marked = match session.target.mark(name).await {
        Ok(table) => Some(Arc::new(table)),
        Err(error) if error.retry == Retry::Never => {
            tracing::warn!(table = %name, "a replacement of this table cannot be detected: {}", error.what);
            // This completes the claim, so that a repeated transaction does not try again.
            session.register(shape).await?;
            claims.use_offer(session, name).await?;
            None
        }
        Err(error) => return Err(error),
    };

    if is_open {
        let what = format!("table {name} was claimed, so the transaction starts again");
        return Err(retry(code::INTERRUPTED, what));
    }
    Ok(marked)
}

fn can_mark(session: &WriteSession, shape: &Shape, table: &Table) -> bool {
    // The tasks of per-table topics would replace each other's markers.
    let is_trail = shape.identity.as_ref().is_some_and(|it| it.is_trail);
    session.engine() == Engine::MySql
        && table.marker.table.is_empty()
        && is_trail
        && session.settings.creates_tables
        && !session.settings.adopts_tables
}

/// Returns false for a table that the sink has written, because a cut-over removes markers on purpose,
/// and for one that a schema copy has created exactly like its source.
async fn is_new_claim(
    session: &mut WriteSession,
    claims: &mut TableClaims,
    shape: &Shape,
    is_open: bool,
) -> Result<bool> {
    if claims.offers(session).await?.get(&shape.table).is_some() {
        return Ok(true);
    }
    if !session.has_written(shape).await? {
        return Ok(!session.schema_store().manages(&shape.table).await?);
    }

    // The defect lasts until the next snapshot, so a failed attempt must not restart the transaction.
    let state = session.target.copy_state(&shape.copy_name().table).await?;
    Ok(state.is_dropped && !is_open)
}
