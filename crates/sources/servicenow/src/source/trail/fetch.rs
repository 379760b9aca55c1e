//! Fetches and writes the rows whose new versions a listing has shown.
//!
//! A fetched row can be newer than its listing, so its timestamp never moves the cursor.
//!
//! [`Polled`] is the state of one table. Two parts of it keep a version from being repeated or lost:
//!
//! - `versions` holds the versions that were delivered ahead of the listing. `remember` adds one, and
//!   the listing removes it when it reaches the row.
//! - The listing's reader returns each version once. `list_again` makes it repeat one that could not
//!   be fetched.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fields::ID;
use super::poll::Polled;
use super::scan::{Scan, is_listable, with_ids};
use super::task::{Result, Trail};
use super::versions::Version;
use crate::clock::Second;
use crate::row::Row;
use crate::source::lookup::IDS_AT_ONCE;
use crate::source::page::PositionedRow;
use crate::source::window::Cursor;

/// Returns queries that together select these rows, and possibly others.
fn queries(listed: &[Cursor], time_column: &str) -> Vec<String> {
    // A row whose ID cannot be put into an `IN` list is selected by its timestamp.
    let (listable, unlistable): (Vec<_>, Vec<_>) =
        listed.iter().partition(|it| is_listable(&it.id));
    let ids: Vec<_> = listable.iter().map(|it| it.id.clone()).collect();
    let seconds: BTreeSet<_> =
        unlistable.iter().map(|it| format!("{time_column}={}", it.second)).collect();
    ids.chunks(IDS_AT_ONCE).map(with_ids).chain(seconds).collect()
}

impl Trail {
    /// Returns the listed rows that still exist, by ID. A row that was skipped with a gap is `None`.
    pub(super) async fn fetch(
        &mut self,
        polled: &mut Polled,
        listed: &[Cursor],
    ) -> Result<BTreeMap<String, Option<Row>>> {
        let client = Arc::clone(&self.client);
        let name = polled.name.table.clone();
        let wanted: BTreeSet<_> = listed.iter().map(|it| it.id.as_str()).collect();
        let wanted_id =
            |row: &Row| row.text(ID).filter(|id| wanted.contains(id)).map(str::to_owned);

        let mut found = BTreeMap::new();
        for query in queries(listed, &polled.table.time_column) {
            let mut table = polled.table.clone();
            table.query = self.query(&query)?;
            let mut scan = Scan::new(table, None).with_gaps();
            while !scan.is_complete() {
                let rows = self.request(&name, scan.next_page(&client)).await?;
                found
                    .extend(rows.into_iter().filter_map(|row| Some((wanted_id(&row)?, Some(row)))));
                if let Some(row) = scan.skipped.take()
                    && let Some(id) = wanted_id(&row)
                {
                    self.write_gap(polled)?;
                    polled.remember(&row);
                    found.insert(id, None);
                }
            }
        }
        Ok(found)
    }

    /// Writes the rows that exist again after a delete, as updates. Their timestamp can be old, and an
    /// insert that a destination's filter drops would leave the deleted version there.
    pub(super) async fn write_restored(
        &mut self,
        polled: &mut Polled,
        restored: &[Cursor],
    ) -> Result<()> {
        let rows: Vec<_> = self.fetch(polled, restored).await?.into_values().flatten().collect();
        if rows.is_empty() {
            return Ok(());
        }

        self.prepare_for(polled, &rows).await?;
        let is_new = false;
        // The row's timestamp does not tell when it was restored.
        let change_time = None;
        for chosen in self.choose(polled, rows).await? {
            self.write_version(polled, &chosen, is_new, change_time)?;
        }
        Ok(())
    }

    /// Writes the versions of a listed page that are not delivered yet, in the listing's order.
    pub(super) async fn write_listed(
        &mut self,
        polled: &mut Polled,
        mut page: Vec<PositionedRow>,
    ) -> Result<()> {
        let column = polled.table.time_column.clone();
        let version = |row: &Row| Version::of(row, &column);
        // Skip the versions that a snapshot, a scan for future rows or an earlier fetch has delivered.
        page.retain(|it| {
            // The listing has reached the row, so its entry is removed whichever version it holds.
            let was_delivered = polled.versions.forget(&it.cursor.id, version(&it.row()).as_ref());
            !was_delivered
        });

        let mut rows: Vec<_> = page.iter().map(PositionedRow::row).collect();
        // With versions, the listing has only a few columns, so the whole rows must be fetched.
        if polled.has_versions() {
            let chosen = self.choose(polled, std::mem::take(&mut rows)).await?;
            let ids: BTreeSet<_> = chosen.iter().filter_map(|it| it.row.text(ID)).collect();
            page.retain(|it| ids.contains(it.cursor.id.as_str()));

            let cursors: Vec<_> = page.iter().map(|it| it.cursor.clone()).collect();
            let mut found = self.fetch(polled, &cursors).await?;
            for listed in &page {
                let expected = version(&listed.row());
                let is_stale = |row: &Row| {
                    version(row)
                        .zip(expected.as_ref())
                        .is_some_and(|(fetched, it)| fetched.precedes(it))
                };
                match found.remove(&listed.cursor.id) {
                    Some(Some(row)) if !is_stale(&row) => {
                        // A later listing will show this newer version, and must skip it.
                        if version(&row) != expected {
                            polled.remember(&row);
                        }
                        rows.push(row);
                    }
                    // `fetch` has written a gap record for the row.
                    Some(None) => {}
                    // The row is gone, or a read replica lags. The next listing tells which.
                    _ => polled.list_again(listed),
                }
            }
        }

        let now = self.now()?;
        self.prepare_for(polled, &rows).await?;
        for chosen in self.choose(polled, rows).await? {
            let time = chosen.row.text(&column).and_then(Second::parse);
            self.write_row(polled, &chosen, time.map(|time| time.min(now)))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_a_list_cannot_express_is_found_by_its_timestamp() {
        let listed =
            ["a", "NULL", "b", "c,d"].map(|id| Cursor { second: Second(1), id: id.into() });
        assert_eq!(queries(&listed, "t"), ["sys_idINa,b", "t=1970-01-01 00:00:01"]);
    }
}
