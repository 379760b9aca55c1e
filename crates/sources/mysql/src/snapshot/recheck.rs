//! Detects the rows of a chunk that an unlogged foreign key action changed after they were read.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_database::mysql::ClientError;

use super::Step;
use super::boundary::Boundary;
use super::query::{select, select_keys};
use super::readers::ChunkQuery;
use crate::binlog::rows::Field;
use crate::catalog::is_visible;
use crate::changes::{OwnedRow, key_of};
use crate::schema::Layout;
use crate::source::MySqlSource;
use crate::tracking::{Job, Tracker};

impl Step<'_> {
    /// Reads a snapshot chunk again, and returns true if all `rows` still exist with the same
    /// foreign key values. This shows that no unlogged cascade has changed them.
    pub(super) async fn has_same_parents(
        &mut self,
        layout: &Arc<Layout>,
        job: &Job,
        rows: &[OwnedRow],
    ) -> Result<bool, ClientError> {
        let MySqlSource { cx, tracker, log, schedule, readers, .. } = &mut *self.source;
        let name = self.name;
        let definition = &layout.definition;
        let condition = job.condition.as_deref();
        let session = tracker.catalog.session().await?;
        if !is_visible(session, &log.progress.at, &log.progress.seen, 0).await? {
            return Ok(false);
        }

        let shape = Tracker::newest_shape(cx, name, definition);
        let stored = cx.state.tables().get(name).and_then(|known| known.definition());
        let keys = stored.into_iter().flat_map(|table| &table.foreign_keys);
        let index_of = |name: &String| {
            definition.columns.iter().position(|own| own.name.eq_ignore_ascii_case(name))
        };
        let mut foreign_key_columns: Vec<usize> =
            keys.flat_map(|key| &key.columns).filter_map(index_of).collect();
        foreign_key_columns.retain(|at| !shape.columns[*at].is_excluded);
        let all = select(name, definition, &shape, condition);
        let mut unseen: HashMap<_, _> = rows.iter().map(|row| (key_of(layout, row), row)).collect();

        // Rows may have been inserted among those of the chunk, so up to twice as many are read.
        let mut after = Boundary::stored(&job.cursor);
        let mut row_budget = 2 * rows.len();
        while !unseen.is_empty() && row_budget > 0 {
            let query = ChunkQuery {
                layout: Arc::clone(layout),
                rows: all.clone(),
                keys: select_keys(name, definition, condition),
                limit: schedule.select(name).limit.min(rows.len()),
                connections: cx.settings.snapshot_threads,
            };
            let fetched = readers.fetch::<OwnedRow>(&mut tracker.catalog, query, after).await?;
            for reread in &fetched.rows {
                let Some(row) = unseen.remove(&key_of(layout, reread)) else { continue };
                if foreign_key_columns
                    .iter()
                    .any(|at| row[*at] != Field::Absent && row[*at] != reread[*at])
                {
                    return Ok(false);
                }
            }
            row_budget = if fetched.is_last {
                0
            } else {
                row_budget.saturating_sub(fetched.rows.len().max(1))
            };
            after = fetched.last;
        }
        Ok(unseen.is_empty())
    }
}
