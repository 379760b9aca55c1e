//! Decides which tables are small, and which of them share a statement. No I/O.

/// The data that a statement reads and locks in one database.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Load {
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) locks: u64,
}

/// The limits of a small table.
const TABLE: Load = Load { rows: 10_000, bytes: 1 << 20, locks: GROUP.locks };

/// The limits of a group. 64 is the default of PostgreSQL's `max_locks_per_transaction`.
const GROUP: Load = Load { rows: 50_000, bytes: 8 << 20, locks: 64 };

/// The rows that are allowed for a table whose statistics say little or nothing.
const MIN_ROWS: u64 = 1_000;

impl Load {
    /// Returns the load of a table with these estimates for both sides, or `None` unless it is small.
    ///
    /// The result's `rows` is the `LIMIT` of the table's query, so wrong statistics cannot make a
    /// group read more. `chunk_rows` is the user's limit for one checksum.
    pub(super) fn of_small_table([source, target]: [Self; 2], chunk_rows: u64) -> Option<Self> {
        let estimate = source.rows.max(target.rows);
        // The limit is twice the estimate, to leave room for growth since the last statistics.
        let load = Self {
            rows: estimate.saturating_mul(2).max(MIN_ROWS).min(chunk_rows),
            bytes: source.bytes.max(target.bytes),
            locks: source.locks.max(target.locks),
        };
        (estimate < load.rows && estimate <= TABLE.rows / 2 && load.fits(TABLE)).then_some(load)
    }

    const fn fits(self, limit: Self) -> bool {
        self.rows <= limit.rows && self.bytes <= limit.bytes && self.locks <= limit.locks
    }

    const fn plus(self, other: Self) -> Self {
        Self {
            rows: self.rows + other.rows,
            bytes: self.bytes + other.bytes,
            locks: self.locks + other.locks,
        }
    }
}

/// Divides small tables into groups, in their order.
pub(super) fn groups<T>(tables: Vec<T>, load_of: impl Fn(&T) -> Load) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut total = Load::default();
    for table in tables {
        let load = load_of(&table);
        total = total.plus(load);
        match groups.last_mut() {
            Some(group) if total.fits(GROUP) => group.push(table),
            _ => {
                groups.push(vec![table]);
                total = load;
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    const TINY: Load = Load { rows: 100, bytes: 8192, locks: 1 };

    #[test]
    fn a_table_is_small_only_on_both_sides() {
        for (other, chunk_rows, limit) in [
            (TINY, 10_000, Some(1_000)),
            (TINY, 500, Some(500)),
            (TINY, 100, None),
            (Load { rows: 5_000, ..TINY }, 10_000, Some(10_000)),
            (Load { rows: 5_001, ..TINY }, 10_000, None),
            (Load { rows: u64::MAX, ..TINY }, u64::MAX, None),
            (Load { bytes: 2 << 20, ..TINY }, 10_000, None),
            (Load { locks: 65, ..TINY }, 10_000, None),
        ] {
            for sides in [[TINY, other], [other, TINY]] {
                let load = Load::of_small_table(sides, chunk_rows);
                assert_eq!(load.map(|load| load.rows), limit, "{sides:?} {chunk_rows}");
            }
        }
    }

    #[test]
    fn each_limit_ends_a_group() {
        for (load, expected) in [
            (Load { rows: 10_000, ..TINY }, vec![5, 5]),
            (Load { bytes: 1 << 20, ..TINY }, vec![8, 2]),
            (Load { locks: 20, ..TINY }, vec![3, 3, 3, 1]),
            (TINY, vec![10]),
        ] {
            let sizes: Vec<_> = groups(vec![load; 10], |load| *load).iter().map(Vec::len).collect();
            assert_eq!(sizes, expected, "{load:?}");
        }
    }
}
