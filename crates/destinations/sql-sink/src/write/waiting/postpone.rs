//! Takes a row that violates a unique index out of its table, so that it can wait.

use std::sync::Arc;

use highwater_connector::Retry;
use highwater_sink_task::copy::CopyEvent;

use super::{WaitingRow, WaitingRowId, WaitingRows, keyed_row, old_row};
use crate::error::{Result, bad_record};
use crate::shared::record::{Action, Row};
use crate::shared::sql::whole_row::{self, NamedValues};
use crate::shared::sql::{Binding, SinkDialect as _, Table, steps};
use crate::shared::target::Cleanup;
use crate::shared::types::SqlType;
use crate::write::Entry;
use crate::write::session::WriteSession;
use crate::write::status::Counts;

/// The maximum total size in bytes of the postponed rows.
const MAX_BYTES: usize = 64 << 20;

const SAVE: &str = "SAVEPOINT waiting";
const UNDO: &str = "ROLLBACK TO SAVEPOINT waiting";
const RELEASE: &str = "RELEASE SAVEPOINT waiting";

impl WaitingRows {
    /// Postpones a change that violates a unique index. Deletes the row's old version from the
    /// target table, and keeps the new version in memory.
    ///
    /// Returns false and changes nothing if the row cannot be postponed.
    pub(crate) async fn postpone(
        &mut self,
        session: &mut WriteSession,
        counts: &mut Counts,
        entry: &Entry,
    ) -> Result<bool> {
        let Some((binding, action)) = entry.action() else { return Ok(false) };
        let Some(new) = action.row() else { return Ok(false) };
        if matches!(action, Action::Delete(_)) || self.bytes > MAX_BYTES {
            return Ok(false);
        }

        // Without a key, the stored row cannot be read, so the record must have all its values.
        let has_key = !binding.shape.key.is_empty();
        let is_partial = binding.values(new, binding.written()).len() < binding.written().count();
        if !has_key && (is_partial || binding.has_own_columns()) {
            return Ok(false);
        }

        let old = old_row(binding, action);
        let rows_to_delete: Vec<&Row> = old.into_iter().chain(keyed_row(binding, action)).collect();
        let mut previous = None;
        if has_key {
            let mut keys: Vec<_> =
                rows_to_delete.iter().map(|row| WaitingRowId::of(binding, row).key).collect();
            keys.dedup();

            // Read the stored row under its old or its new key. Give up if the collation matches another row.
            for key in &keys {
                for found in stored_rows(session, &binding.table, key).await? {
                    if !keys.iter().any(|key| has_exact_key(&binding.table, &found, key)) {
                        return Ok(false);
                    }
                    previous.get_or_insert(found);
                }
            }
        } else {
            previous = old.map(|old| binding.values(old, 0..old.len()));
        }

        if previous.is_some() && !delete_in_isolation(session, binding, rows_to_delete).await? {
            return Ok(false);
        }
        if previous.is_none() && is_partial {
            counts.incomplete += 1;
            session.target.note(&binding.shape, CopyEvent::RowNotFound).await?;
        }

        let snapshot_keys = if has_key { session.snapshot_keys(binding) } else { None };
        let snapshot_id = snapshot_keys.map(|keys| keys.table_id);
        self.add_version(binding, new, WaitingRow::new(entry, binding, new, previous, snapshot_id));
        counts.rows += 1;
        Ok(true)
    }

    /// Prepares for an update that changes the key of a postponed row. If a snapshot has already
    /// written a target row with the new key, that row is deleted.
    pub(crate) async fn make_room(&self, session: &mut WriteSession, entry: &Entry) -> Result<()> {
        let Some((binding, Action::Update { before: Some(old), after, .. })) = entry.action()
        else {
            return Ok(());
        };

        let old_id = WaitingRowId::of(binding, old);
        let new_id = WaitingRowId::of(binding, after);
        if binding.shape.key.is_empty() || old_id == new_id || !self.rows.contains_key(&old_id) {
            return Ok(());
        }

        let found = stored_rows(session, &binding.table, &new_id.key).await?;
        let is_occupied = found.iter().any(|row| has_exact_key(&binding.table, row, &new_id.key));
        if is_occupied && !delete_in_isolation(session, binding, vec![after]).await? {
            let table = &binding.table.name;
            return Err(bad_record(format!(
                "table {table} has another row with the new key, which a foreign key or trigger keeps there"
            )));
        }
        Ok(())
    }
}

/// Reads the rows that the target considers to have `key`.
async fn stored_rows(
    session: &mut WriteSession,
    table: &Table,
    key: &NamedValues,
) -> Result<Vec<NamedValues>> {
    let sql = whole_row::select(session.engine(), table, key);
    let rows = session.target.query(&sql).await?;
    if rows.iter().flatten().any(|field| field == whole_row::TOO_LARGE) {
        let what = "its row must wait for a unique index, but is too large for max_allowed_packet \
                    in the form in which it would wait";
        return Err(bad_record(what));
    }
    Ok(rows.iter().map(|fields| whole_row::parse(table, fields)).collect())
}

/// Returns true if the key columns of `row` equal `key` exactly. A case-insensitive collation can
/// also match a row with a different source key, and that row must not be replaced.
fn has_exact_key(table: &Table, row: &NamedValues, key: &NamedValues) -> bool {
    table.columns.iter().filter(|column| matches!(column.kind, SqlType::Text(_))).all(|column| {
        let is_padded = ["char(", "character("].iter().any(|it| column.declared.starts_with(it));
        let text = |values: &NamedValues| {
            let text = values.get(&column.name)?.as_deref()?;
            Some(if is_padded { text.trim_end_matches(' ') } else { text }.to_owned())
        };
        text(key).is_none_or(|wanted| text(row) == Some(wanted))
    })
}

/// Deletes rows without changing any other table. Returns false if the target does not allow that.
async fn delete_in_isolation(
    session: &mut WriteSession,
    binding: &Binding,
    rows: Vec<&Row>,
) -> Result<bool> {
    let engine = session.engine();
    let deletes: Vec<_> = rows.into_iter().cloned().map(Action::Delete).collect();
    let steps = steps(deletes.iter().map(|delete| (binding, delete)));
    let statements: Vec<_> = steps.iter().flat_map(|it| engine.statements(it, None)).collect();
    let cleanup = Cleanup { tables: &[binding], statements: &statements, empties: false };

    // The row returns, so the target's actions must not run even if a clean-up may cascade.
    let mut settings = Arc::clone(&session.settings);
    if settings.cleanup_cascades {
        Arc::make_mut(&mut settings).cleanup_cascades = false;
    }

    session.target.execute(SAVE).await?;
    let is_suspended = binding.table.is_linked && session.suspend_foreign_keys().await?;
    let is_removed = match session.target.clean_up(&settings, &cleanup).await {
        Ok(_) => true,
        Err(error) if error.retry == Retry::Never => {
            session.target.execute(UNDO).await?;
            false
        }
        Err(error) => return Err(error),
    };

    if is_suspended {
        session.target.resume_foreign_keys().await?;
    }
    session.target.execute(RELEASE).await?;
    Ok(is_removed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::table;

    #[test]
    fn a_key_must_match_in_all_but_the_padding_of_char() {
        let is_exact = |declared: &str, stored: &str| {
            let mut table = table("t");
            table.columns[0].kind = SqlType::Text(Some(5));
            table.columns[0].declared = declared.to_owned();

            let key = |text: &str| NamedValues::from([("id".to_owned(), Some(text.to_owned()))]);
            has_exact_key(&table, &key(stored), &key("abc"))
        };

        assert!(is_exact("varchar(5)", "abc"));
        assert!(!is_exact("varchar(5)", "ABC"));
        assert!(!is_exact("varchar(5)", "abc  "));
        assert!(is_exact("char(5)", "abc  "));
    }
}
