//! Formats the progress of a snapshot. No I/O.

use std::time::Duration;

use highwater_connector::Fact;

use crate::preflight::retained_wal::{duration, grouped};

/// The progress of a snapshot.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Progress {
    /// The table that is being read.
    pub(crate) table: String,
    /// The 1-based number of the current table.
    pub(crate) number: usize,
    /// The number of tables in the snapshot.
    pub(crate) tables: usize,
    /// The rows read from the current table so far.
    pub(crate) rows: u64,
    /// The current table's estimated row count from the server's statistics; 0 if unknown.
    pub(crate) estimate: u64,
    /// The estimated row count of the remaining tables; `None` if one of them has no statistics.
    pub(crate) waiting: Option<u64>,
    /// The number of rows read from all tables since the task started.
    pub(crate) read: u64,
    /// The time spent reading in this run, which is also the age of its transaction snapshot.
    pub(crate) elapsed: Duration,
}

/// The minimum elapsed time before the remaining time is estimated.
const MIN_ELAPSED_FOR_ESTIMATE: Duration = Duration::from_secs(2);

/// The age from which the report mentions that the snapshot keeps `VACUUM` from removing rows.
const NOTABLE_AGE: Duration = Duration::from_mins(10);

impl Progress {
    /// Returns the percentage read of the current table. It is at most 99, because the total is an
    /// estimate.
    fn percent(&self) -> Option<u64> {
        self.rows.saturating_mul(100).checked_div(self.estimate).map(|percent| percent.min(99))
    }

    /// Estimates the seconds until all tables are read, from the average rate so far.
    fn seconds_left(&self) -> Option<u64> {
        let left = self.estimate.saturating_sub(self.rows) + self.waiting?;
        if self.estimate == 0 || self.elapsed < MIN_ELAPSED_FOR_ESTIMATE {
            return None;
        }
        let millis = u64::try_from(self.elapsed.as_millis()).unwrap_or(u64::MAX);
        left.saturating_mul(millis).checked_div(self.read).map(|left| left / 1000)
    }

    /// Returns the progress as one sentence.
    pub(crate) fn describe_progress(&self) -> String {
        let Self { table, number, tables, rows, estimate, .. } = self;
        let of = match self.percent() {
            Some(percent) => format!(" of about {} rows ({percent} %)", grouped(*estimate)),
            None => " rows (total unknown)".to_owned(),
        };
        let left = self.seconds_left().map(|left| format!(", about {} left", duration(left)));
        let age = (self.elapsed >= NOTABLE_AGE)
            .then(|| format!("; it has held back VACUUM for {}", duration(self.elapsed.as_secs())));
        format!(
            "snapshot of {table}: {}{of}, table {number} of {tables}{}{}",
            grouped(*rows),
            left.unwrap_or_default(),
            age.unwrap_or_default()
        )
    }

    /// Returns the snapshot's progress as name-value pairs for the task's status.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        let number = |name, value: Option<u64>| Some((name, value?.to_string()));
        [
            Some(("snapshot_table", self.table.clone())),
            Some(("snapshot_table_number", self.number.to_string())),
            Some(("snapshot_tables", self.tables.to_string())),
            number("snapshot_rows", Some(self.rows)),
            number("snapshot_rows_estimate", Some(self.estimate).filter(|rows| *rows > 0)),
            number("snapshot_seconds_left", self.seconds_left()),
            number("snapshot_age_seconds", Some(self.elapsed.as_secs())),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress() -> Progress {
        Progress {
            table: "public.orders".to_owned(),
            number: 2,
            tables: 5,
            rows: 120_000,
            estimate: 400_000,
            waiting: Some(120_000),
            read: 200_000,
            elapsed: Duration::from_secs(20),
        }
    }

    #[test]
    fn report_has_the_percentage_and_the_remaining_time() {
        assert_eq!(
            progress().describe_progress(),
            "snapshot of public.orders: 120,000 of about 400,000 rows (30 %), table 2 of 5, about \
             40 s left"
        );
        assert!(progress().facts().contains(&("snapshot_seconds_left", "40".to_owned())));
    }

    #[test]
    fn an_old_snapshot_reports_its_age() {
        let old = Progress { elapsed: Duration::from_hours(1), ..progress() };
        assert!(
            old.describe_progress().contains("; it has held back VACUUM for "),
            "{}",
            old.describe_progress()
        );
        assert!(old.facts().contains(&("snapshot_age_seconds", "3600".to_owned())));
    }

    #[test]
    fn unknown_totals_and_times_are_omitted() {
        let unknown = Progress { estimate: 0, ..progress() };
        assert_eq!(
            unknown.describe_progress(),
            "snapshot of public.orders: 120,000 rows (total unknown), table 2 of 5"
        );
        for early in [
            Progress { waiting: None, ..progress() },
            Progress { elapsed: Duration::from_millis(50), ..progress() },
            Progress { read: 0, ..progress() },
        ] {
            assert!(
                early.describe_progress().ends_with("table 2 of 5"),
                "{}",
                early.describe_progress()
            );
        }
        // The table has more rows than the statistics estimate.
        let more = Progress { rows: 900_000, ..progress() };
        assert!(more.describe_progress().contains("(99 %)"));
    }
}
