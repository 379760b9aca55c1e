//! Reads consecutive small tables in one transaction, and in a few round trips.
//!
//! The transaction has the same exported snapshot and the same checks as that of a single table. It
//! waits for no lock, so it cannot deadlock with DDL. It ends before any row is delivered, so a slow
//! log cannot prolong its locks. If anything fails, each table is read alone, which reports the cause.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use highwater_connector::ConnectorError;
use tokio::time::timeout;

use crate::catalog::Catalog;
use crate::catalog::footprints::Footprint;
use crate::catalog::rows::{Layout, Target};
use crate::error::{connection, unreadable};

/// The default of `max_locks_per_transaction`.
const MAX_LOCKS: u64 = 64;

/// The maximum size of a group's tables on disk.
const MAX_STORED_BYTES: u64 = 2 << 20;

/// The maximum size of a group's rows in memory. Compressed values can be far larger than on disk.
const MAX_READ_BYTES: usize = 16 << 20;

/// The longest time that a group holds its locks.
const MAX_DURATION: Duration = Duration::from_secs(4);

/// Returns the number of leading tables that are read together, which is at least 1. A table without
/// a footprint is read alone.
pub(super) fn length(footprints: impl Iterator<Item = Option<Footprint>>) -> usize {
    let mut count = 0;
    let mut locks = 0;
    let mut bytes = 0;
    for footprint in footprints {
        let Some(footprint) = footprint else { break };
        locks += footprint.locks;
        bytes += footprint.bytes;
        if locks > MAX_LOCKS || bytes > MAX_STORED_BYTES {
            break;
        }
        count += 1;
    }
    count.max(1)
}

/// Returns all rows of each table, in `COPY` text format. After an error, the caller must close the
/// connection.
pub(super) async fn read(
    catalog: &Catalog,
    exported: &str,
    tables: &[(&Target, &Layout)],
) -> Result<Vec<Vec<Bytes>>, ConnectorError> {
    let targets: Vec<_> = tables.iter().map(|(target, _)| *target).collect();
    let total_bytes = AtomicUsize::new(0);
    let copies: Vec<_> =
        tables.iter().map(|(target, layout)| copy(catalog, target, layout, &total_bytes)).collect();

    let transaction = async {
        catalog.open_group(&targets, exported).await?;
        let rows = try_join_all(copies).await?;
        catalog.end().await.map(|()| rows)
    };
    timeout(MAX_DURATION, transaction).await.map_err(|_| connection("the read took too long"))?
}

async fn copy(
    catalog: &Catalog,
    target: &Target,
    layout: &Layout,
    total_bytes: &AtomicUsize,
) -> Result<Vec<Bytes>, ConnectorError> {
    let statement = catalog.prepare_copy(target, layout, "true").await?;
    let mut stream = catalog.copy(target, statement).await?;

    let mut rows = Vec::new();
    while let Some(row) = catalog.next_row(&mut stream).await? {
        let bytes = row.len() + size_of::<Bytes>();
        if total_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > MAX_READ_BYTES {
            return Err(unreadable("the rows are too large to be held together"));
        }
        rows.push(row);
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    const SMALL: Footprint = Footprint { heap_bytes: 8192, bytes: 8192, locks: 2 };

    #[test]
    fn a_group_ends_at_its_limit_of_locks_or_bytes() {
        assert_eq!(length(repeat_n(Some(SMALL), 100)), 32);
        assert_eq!(length(repeat_n(Some(Footprint { locks: 20, ..SMALL }), 100)), 3);
        assert_eq!(length(repeat_n(Some(Footprint { bytes: 200 << 10, ..SMALL }), 100)), 10);
    }

    #[test]
    fn an_unusual_table_is_read_alone_and_in_its_place() {
        assert_eq!(length([Some(SMALL), Some(SMALL), None, Some(SMALL)].into_iter()), 2);
        assert_eq!(length([None, Some(SMALL), Some(SMALL)].into_iter()), 1);
        assert_eq!(length([Some(Footprint { locks: 65, ..SMALL }), Some(SMALL)].into_iter()), 1);
    }
}
