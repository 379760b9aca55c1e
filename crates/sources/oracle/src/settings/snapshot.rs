//! The configuration keys and settings of snapshots and dictionary builds.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cdc::snapshot::check_condition;
use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem, keys};

use super::{DatabaseSettings, Target, size};
use crate::engine::OnTableChange;
pub(crate) use crate::error::TABLE_CHANGES;
use crate::snapshot::{SnapshotMode, SnapshotSettings};

/// The schedule and target database of dictionary builds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BuildSettings {
    /// Time between builds.
    pub interval: Duration,
    /// Time of the first build, in seconds since midnight on the database's clock.
    pub time_of_day_s: i64,
    /// The primary database.
    pub database: DatabaseSettings,
}

const MAX_THREADS: usize = 16;

const OVERRIDE: &str = "cdc.snapshot.select.override.";

pub(super) fn snapshot_keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    use KeyType::{Choice, Int, List, String};
    keys! {
        /// initial: at the first start, deliver the existing rows of all captured tables,
        /// interleaved with their changes; do the same for a table with existing rows that is added
        /// later. none, on_signal: take a snapshot only when a signal requests one. snapshot_only:
        /// take a snapshot at the first start, and read neither redo nor signals. An unfinished
        /// snapshot resumes in every mode.
        "cdc.snapshot.mode":
            Choice(&["initial", "none", "on_signal", "snapshot_only"]), Some("initial"), High;
        /// Response to a table whose redo cannot be decoded, usually because DDL followed before it
        /// was mined. fail: stop the task; a table whose rows changed without redo is reported as
        /// stale. snapshot: write a gap record and read that table again, while the other tables
        /// continue; a table without a key or supplemental logging waits until it has them. This
        /// needs a trail. New pipelines into tables use snapshot.
        "cdc.table.change.handling.mode": Choice(&["fail", "snapshot"]), Some("fail"), Medium;
        /// Number of rows that are read as of one SCN, 1 to 10000000. A chunk also ends at 16 MiB.
        /// No redo is read while a chunk is being read. If undo expires before a chunk is read, the
        /// number is halved, down to 1000.
        "cdc.snapshot.chunk.rows": Int { min: 1, max: 10_000_000 }, Some("100000"), Low;
        /// Number of times a chunk is retried after an error before the task stops, 0 to 1000.
        "cdc.snapshot.chunk.retries": Int { min: 0, max: 1_000 }, Some("5"), Low;
        /// Maximum number of table rows per fetch, 1 to 1000000. Fewer rows are fetched if they are
        /// wide.
        "cdc.snapshot.fetch.size": Int { min: 1, max: 1_000_000 }, Some("5000"), Low;
        /// Maximum number of chunks held in memory until the redo has been read up to their SCN, 1
        /// to 1024.
        "cdc.snapshot.max.pending.chunks": Int { min: 1, max: 1_024 }, Some("8"), Low;
        /// Tables that are read first, in this order, as PDB.SCHEMA.TABLE or SCHEMA.TABLE. The
        /// other tables follow in name order.
        "cdc.snapshot.tables.order": List, Some(""), Low;
        /// SQL condition of at most 4000 bytes that rows of this table must meet to be included in
        /// a snapshot. Changes are still captured for all rows.
        "cdc.snapshot.select.override.<table>": String, None, Low;
        /// Number of database sessions that read each chunk in parallel, 1 to 16. A larger number
        /// means 16, and any other value means 1. Rows are still delivered in key order. A table
        /// that is filtered by a condition is read by one session.
        "cdc.snapshot.threads": String, Some("1"), Low;
    }
    .into()
}

pub(super) fn build_keys() -> Vec<ConfigKey> {
    use Importance::{Low, Medium};
    use KeyType::{Int, String};
    keys! {
        /// Interval between dictionary builds into the redo logs (DBMS_LOGMNR_D.BUILD), in
        /// milliseconds; at least 60000, and 86400000 is recommended. A dictionary is also built at
        /// startup if the archived logs contain none. Without a dictionary, rows that are read
        /// after a later DDL statement on their table cannot be decoded, and
        /// cdc.table.change.handling.mode applies. With 0, builds are disabled.
        "cdc.dictionary.build.interval.ms":
            Int { min: 0, max: 366 * 86_400_000 }, Some("0"), Medium;
        /// Time of day for a daily build, as HH:MM on the database's clock. Other intervals are
        /// counted from this time.
        "cdc.dictionary.build.time": String, Some("02:00"), Low;
        /// Connect string of the primary database, where dictionaries are built when capturing from
        /// a standby.
        "cdc.dictionary.database.url": String, Some(""), Low;
    }
    .into()
}

/// Reads the snapshot settings.
///
/// # Errors
/// Fails if a table's condition is invalid.
pub(super) fn snapshot(config: &Config) -> Result<SnapshotSettings, Problem> {
    if on_table_change(config) == OnTableChange::Snapshot && super::routing_name(config) == "table"
    {
        let what = "needs topic.routing=trail, because only a trail has gap records";
        return Err(Problem::new(TABLE_CHANGES, what));
    }

    let below = config.below(OVERRIDE);
    let condition = |table: &str| match check_condition(below.text(table)) {
        Ok(()) => Ok((table.to_owned(), below.text(table).to_owned())),
        Err(fault) => Err(Problem::new(&format!("{OVERRIDE}{table}"), fault)),
    };
    let first = config.list("cdc.snapshot.tables.order").into_iter();
    Ok(SnapshotSettings {
        mode: match config.text("cdc.snapshot.mode") {
            "initial" => SnapshotMode::Initial,
            "snapshot_only" => SnapshotMode::Only,
            _ => SnapshotMode::OnSignal,
        },
        chunk_rows: size(config, "cdc.snapshot.chunk.rows"),
        retries: u32::try_from(config.int("cdc.snapshot.chunk.retries")).unwrap_or(0),
        held_chunks: size(config, "cdc.snapshot.max.pending.chunks"),
        first_tables: first.map(str::to_owned).collect(),
        conditions: below.keys().map(condition).collect::<Result<BTreeMap<_, _>, _>>()?,
    })
}

pub(super) fn on_table_change(config: &Config) -> OnTableChange {
    match config.text(TABLE_CHANGES) {
        "snapshot" if config.text("cdc.snapshot.mode") != "snapshot_only" => {
            OnTableChange::Snapshot
        }
        _ => OnTableChange::Fail,
    }
}

/// Reads `cdc.snapshot.threads`. An invalid value is corrected with a warning, because a stored
/// configuration with any value must still start (rule U5).
pub(super) fn threads(config: &Config) -> usize {
    let given = config.text("cdc.snapshot.threads").trim();
    let threads = given.parse().unwrap_or(1).clamp(1, MAX_THREADS);
    if !given.is_empty() && given.parse() != Ok(threads) {
        tracing::warn!("cdc.snapshot.threads must be from 1 to {MAX_THREADS}; using {threads}");
    }
    threads
}

/// Reads the dictionary build settings. Returns `None` if builds are disabled.
///
/// # Errors
/// Fails if the time, the interval or the URL is invalid.
pub(super) fn builds(config: &Config) -> Result<Option<BuildSettings>, Problem> {
    let [interval_key, time_key, url_key] = [
        "cdc.dictionary.build.interval.ms",
        "cdc.dictionary.build.time",
        "cdc.dictionary.database.url",
    ];
    let time_of_day_s = time_of_day_s(config.text(time_key));
    let time_of_day_s = time_of_day_s
        .ok_or_else(|| Problem::new(time_key, "must be a time of day such as 02:00"))?;
    // Problems with the database's own keys are reported under those keys.
    let mut database = match (config.int(interval_key), DatabaseSettings::read(config)) {
        (1..60_000, _) => return Err(Problem::new(interval_key, "must be 0 or at least 60000")),
        (0, _) | (_, Err(_)) => return Ok(None),
        (_, Ok(database)) => database,
    };
    if !config.text(url_key).is_empty() {
        database.target = Target::of_url(config, url_key)?;
    }
    Ok(Some(BuildSettings { interval: config.millis(interval_key), time_of_day_s, database }))
}

fn time_of_day_s(text: &str) -> Option<i64> {
    let (hours, minutes) = text.split_once(':')?;
    let hours: u8 = hours.parse().ok()?;
    let minutes: u8 = minutes.parse().ok()?;
    (hours < 24 && minutes < 60).then(|| i64::from(hours) * 3_600 + i64::from(minutes) * 60)
}
