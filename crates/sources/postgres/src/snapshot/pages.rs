//! Reads a table in the order of its pages, and gives way to DDL.
//!
//! With random keys, a read in key order fetches a page for nearly every row. A read in page order
//! fetches each page once, but cannot be resumed, because rows move between pages.

use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind};
use tokio::time::sleep;

use crate::catalog::Catalog;
use crate::catalog::pages::Size;
use crate::catalog::rows::Target;
use crate::error::code;
use crate::settings::Settings;

/// The number of pages that one transaction reads.
const RANGE_PAGES: u64 = 1024;

/// The time that a read gets to end by itself, before and after it finds DDL that waits for it.
const GRACE: Duration = Duration::from_secs(2);

/// The pause between two searches for waiting DDL.
const DDL_CHECK: Duration = Duration::from_millis(500);

/// Returns true if the server's buffers hold the table, so that any order reads each page once.
pub(super) const fn is_cached(size: Size) -> bool {
    size.heap_bytes <= size.buffer_bytes / 2
}

/// Returns SQL conditions that together select every row of a table once. The last range has no
/// end, so the result does not depend on an exact number of `pages`.
pub(super) fn ranges(pages: u64) -> impl ExactSizeIterator<Item = String> {
    let count = u32::try_from(pages.div_ceil(RANGE_PAGES)).unwrap_or(1).max(1);
    let start = |range: u32| format!("'({},0)'::tid", u64::from(range) * RANGE_PAGES);
    (0..count).map(move |range| match (range, range + 1 == count) {
        (0, true) => "true".to_owned(),
        (_, true) => format!("ctid >= {}", start(range)),
        (_, false) => format!("ctid >= {} AND ctid < {}", start(range), start(range + 1)),
    })
}

/// Runs `read`, which holds a lock on the table. Fails if DDL waits for that lock for too long,
/// because every later query of the table waits behind the DDL. The caller must then close the
/// read's connection.
pub(super) async fn yield_to_ddl<T>(
    settings: &Settings,
    target: &Target,
    read: impl Future<Output = Result<T, ConnectorError>>,
) -> Result<T, ConnectorError> {
    tokio::select! {
        biased;
        result = read => result,
        Ok(()) = Box::pin(until_ddl_waits(settings, target)) => {
            let what = format!("the snapshot of {} gave way to DDL that waited for its lock", target.name);
            Err(ConnectorError::again(code::REWRITTEN, ErrorKind::Source, what))
        }
    }
}

async fn until_ddl_waits(settings: &Settings, target: &Target) -> Result<(), ConnectorError> {
    sleep(GRACE).await;
    let catalog = Catalog::connect(&settings.login).await?;
    loop {
        while !catalog.has_waiting_ddl(target).await? {
            sleep(DDL_CHECK).await;
        }
        sleep(GRACE).await;
        if catalog.has_waiting_ddl(target).await? {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_adjoin_and_the_last_has_no_end() {
        for pages in [0, 1, RANGE_PAGES] {
            assert_eq!(Vec::from_iter(ranges(pages)), ["true"], "{pages}");
        }
        assert_eq!(
            Vec::from_iter(ranges(2 * RANGE_PAGES + 1)),
            [
                "ctid >= '(0,0)'::tid AND ctid < '(1024,0)'::tid",
                "ctid >= '(1024,0)'::tid AND ctid < '(2048,0)'::tid",
                "ctid >= '(2048,0)'::tid",
            ]
        );
    }
}
