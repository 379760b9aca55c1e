//! The number of rows per fetch.
//!
//! Before 23ai, the server does not mark the end of a response, so the driver reparses it after
//! each packet. The cost of a fetch then grows with the square of its size, and 20,000 rows per
//! fetch are many times slower than 200.

/// Target response size in bytes before Oracle 23ai, which does not mark the end of a response. It
/// equals twelve 8 KiB packets, the packet size that most servers allow.
const UNMARKED: usize = 96 << 10;

/// Target response size in bytes from 23ai on.
const MARKED: usize = 4 << 20;

/// Initial estimate of the row size in bytes: a LogMiner row with a short statement.
const FIRST_WIDTH: usize = 450;

/// A fetch size that adapts to the size of recent rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchSize {
    /// Moving average of the row size, in bytes.
    width: usize,
}

impl Default for FetchSize {
    fn default() -> Self {
        Self { width: FIRST_WIDTH }
    }
}

impl FetchSize {
    /// Returns the rows per fetch, at most `max_rows`, for a server of major version `release`.
    pub(crate) fn rows(self, release: usize, max_rows: usize) -> u32 {
        let bytes = if release < 23 { UNMARKED } else { MARKED };
        u32::try_from((bytes / self.width.max(1)).min(max_rows).max(1)).unwrap_or(u32::MAX)
    }

    /// Adds a row of `bytes` bytes to the average.
    pub(crate) const fn record_row(&mut self, bytes: usize) {
        self.width = (self.width * 31 + bytes).div_ceil(32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_rows_and_old_servers_have_small_fetches() {
        let mut size = FetchSize::default();
        assert_eq!(
            [size.rows(19, 10_000), size.rows(23, 10_000), size.rows(23, 500)],
            [218, 9_320, 500]
        );
        (0..500).for_each(|_| size.record_row(4_000));
        assert_eq!(size.rows(19, 10_000), 24);
        (0..500).for_each(|_| size.record_row(1 << 20));
        assert_eq!(size.rows(19, 10_000), 1);
    }
}
