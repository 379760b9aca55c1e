//! Reads rows from a database, and hashes them in this process. This is needed for tables with the
//! mask `hash`, and for a source whose target cannot run SQL.

use std::collections::HashMap;

use crate::pair::{Key, Pair, Selection};
use crate::streamed_target::HashedRow;
use crate::suspect::Row;
use crate::{Database, Error};

/// The number of rows in one statement for a table that is read whole.
const PAGE_ROWS: u64 = 10_000;

/// Reads the rows of one side of a pair.
#[derive(Clone, Copy)]
pub(crate) struct LocalRead<'a> {
    pub(crate) pair: &'a Pair,
    /// 0 for the source, and 1 for the target.
    pub(crate) side: usize,
    /// Whether values that the target's types cannot hold, such as `infinity`, count as NULL.
    pub(crate) has_null_for_unfit: bool,
}

impl<'a> LocalRead<'a> {
    pub(crate) const fn new(pair: &'a Pair, side: usize) -> Self {
        Self { pair, side, has_null_for_unfit: false }
    }

    /// Runs a query of [`crate::pair::Side::texts`].
    pub(crate) async fn query(
        self,
        database: &mut Database,
        sql: &str,
        mut take: impl FnMut(HashedRow),
    ) -> Result<(), Error> {
        let mut take = |mut fields| {
            if self.side == 0 {
                self.pair.apply_hashes(&mut fields);
            }
            take(HashedRow::new(self.pair, fields, self.has_null_for_unfit));
        };
        database.session.each(sql, &mut take).await
    }

    /// Reads all rows, in ranges if the table has a key on this side.
    pub(crate) async fn all(
        self,
        database: &mut Database,
        page_rows: u64,
        mut take: impl FnMut(HashedRow),
    ) -> Result<(), Error> {
        let side = self.pair.sides[self.side].paged();
        let mut after = None;
        loop {
            let last = database.range_end(&side, after.as_ref(), page_rows).await?;
            let sql = side.texts(Selection::Range(after.as_ref(), last.as_ref()));
            self.query(database, &sql, &mut take).await?;

            if last.is_none() {
                return Ok(());
            }
            after = last;
        }
    }

    /// Reads at least the rows with these keys.
    pub(crate) async fn including(
        self,
        database: &mut Database,
        keys: &[Key],
        take: impl FnMut(HashedRow),
    ) -> Result<(), Error> {
        let side = &self.pair.sides[self.side];
        if side.key.is_empty() {
            return self.all(database, PAGE_ROWS, take).await;
        }
        self.query(database, &side.texts(Selection::Keys(keys)), take).await
    }
}

/// Returns the source's and the target's rows of each key.
pub(crate) async fn look_up(
    databases: &mut [Database; 2],
    pair: &Pair,
    keys: &[Key],
) -> Result<Vec<[Row; 2]>, Error> {
    let positions: HashMap<&Key, usize> = keys.iter().zip(0..).collect();
    let mut rows = vec![<[Row; 2]>::default(); keys.len()];

    for (side, database) in databases.iter_mut().enumerate() {
        let add = |row: HashedRow| {
            if let Some(at) = positions.get(&row.key) {
                rows[*at][side].add(&row.digests, &row.label);
            }
        };
        LocalRead::new(pair, side).including(database, keys, add).await?;
    }
    Ok(rows)
}
