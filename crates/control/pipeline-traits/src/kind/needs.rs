//! The needs that a destination has of its source. No I/O.
//!
//! A plain copy is a sink that mirrors each table by its primary key. In a direct copy, the first rows go
//! straight to the target, and not through the trail. Any setting that departs from a plain copy prevents that.

use super::{Settings, setting};

/// The needs of one destination with its settings. The planner derives the source's settings from
/// the needs of all destinations. The default needs nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Needs {
    /// Whether an update must also have the values that it leaves alone.
    pub unchanged_values: bool,
    /// Whether an interrupted snapshot must continue, instead of sending its rows again.
    pub each_row_once: bool,
    /// Whether the changes during a snapshot must arrive as changes, and not only in its rows.
    pub every_change: bool,
    /// The setting because of which the first rows must pass through the trail, if there is one.
    pub direct_copy_obstacle: Option<&'static str>,
}

/// The way in which a setting makes a sink differ from a plain copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    /// The sink may write an update to another row, and may keep the rows that a snapshot lacks.
    OtherRowsAndKeptRows,
    /// The sink may write an update to another row than the source's.
    OtherRows,
    /// The sink keeps the rows that a snapshot lacks.
    KeptRows,
    /// The sink needs nothing more of its source, but cannot use a direct copy.
    TrailOnly,
}

/// The settings that mean the same for every sink that has them. Each has the values that a plain
/// copy may have, and the effect of any other value. An unset setting is always plain.
const COMMON_SETTINGS: [(&str, &[&str], Departure); 11] = [
    ("write.mode", &["mirror"], Departure::OtherRowsAndKeptRows),
    ("insert.mode", &["upsert"], Departure::OtherRowsAndKeptRows),
    ("primary.key.mode", &["record_key"], Departure::OtherRows),
    ("primary.key.fields", &[], Departure::OtherRows),
    ("delete.enabled", &["true"], Departure::TrailOnly),
    ("snapshot.delete.enabled", &["true"], Departure::KeptRows),
    ("transforms", &[], Departure::OtherRows),
    ("connector.class", &[], Departure::OtherRowsAndKeptRows),
    ("begin", &["auto", "earliest"], Departure::OtherRows),
    ("consumer.override.auto.offset.reset", &["earliest"], Departure::TrailOnly),
    ("consumer.override.group.id", &[], Departure::TrailOnly),
];

impl Needs {
    /// Returns the needs of a reader that passes each record on, and keeps no rows.
    pub fn of_consumer() -> Self {
        Self { unchanged_values: true, each_row_once: true, ..Self::default() }
    }

    /// Returns the needs of a sink that keeps a copy of each table. A plain copy keeps the values that
    /// an update lacks, and a snapshot replaces its rows.
    pub fn of_copy(settings: &Settings) -> Self {
        use Departure::{KeptRows, OtherRows, OtherRowsAndKeptRows};

        // A sink that starts with the retained history can meet an update of a row that it lacks.
        let unchanged_values = setting(settings, "begin").eq_ignore_ascii_case("earliest");
        let mut needs = Self { unchanged_values, ..Self::default() };

        for (key, plain_values, departure) in COMMON_SETTINGS {
            let value = setting(settings, key);
            if value.is_empty() || plain_values.iter().any(|it| it.eq_ignore_ascii_case(value)) {
                continue;
            }

            // Another row has no earlier values to keep, so an update must have them all. Kept rows
            // are not replaced by a repeated snapshot, so an interrupted one must continue.
            needs.unchanged_values |= matches!(departure, OtherRowsAndKeptRows | OtherRows);
            needs.each_row_once |= matches!(departure, OtherRowsAndKeptRows | KeptRows);
            needs.direct_copy_obstacle.get_or_insert(key);
        }
        needs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_setting_that_departs_from_a_plain_copy_causes_a_need() {
        for (key, value, unchanged_values, each_row_once, is_obstacle) in [
            ("write.mode", "history", true, true, true),
            ("write.mode", " Mirror", false, false, false),
            ("delete.enabled", "false", false, false, true),
            ("snapshot.delete.enabled", "false", false, true, true),
            ("begin", "snapshot", true, false, true),
            ("begin", "earliest", true, false, false),
            ("transforms", "mask", true, false, true),
            ("transforms", "", false, false, false),
            ("batch.size", "10", false, false, false),
        ] {
            let settings = Settings::from([(key.to_owned(), value.to_owned())]);
            let direct_copy_obstacle = is_obstacle.then_some(key);
            let expected = Needs {
                unchanged_values,
                each_row_once,
                every_change: false,
                direct_copy_obstacle,
            };
            assert_eq!(Needs::of_copy(&settings), expected, "{key}={value}");
        }
    }
}
