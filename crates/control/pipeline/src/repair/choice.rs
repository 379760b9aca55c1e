//! Decides what a repair reads of one table, and whether it removes rows. No I/O.

use std::collections::BTreeSet;

use highwater_api::repair::{RepairMethod, TableRepair};
use highwater_cdc::repair::Repair;
use highwater_connector::SourceKind;
use highwater_pipeline_traits::units::grouped;
use highwater_verify::{DifferenceKind, SourceKey, TableReport};

type Key = Vec<String>;

/// The most keys that [`SourceKind::key_condition`] takes.
const CONDITION_KEYS: usize = 100;

/// The keys of all rows of a table that differ.
#[derive(Default)]
pub(super) struct ListedRows {
    pub(super) columns: Vec<String>,
    /// The rows that are missing or different.
    pub(super) wrong: Vec<Key>,
    /// The rows that only the target has.
    pub(super) extra: Vec<Key>,
    /// The rows that kept changing while they differed.
    unsettled: Vec<Key>,
}

/// Returns true if a table has rows that differ, or that never became equal.
pub(super) fn needs_repair(report: &TableReport) -> bool {
    report.is_different() || report.counts[DifferenceKind::Unsettled as usize] > 0
}

impl ListedRows {
    /// Returns `None` unless the report lists every difference by a key.
    pub(super) fn of(report: &TableReport) -> Option<Self> {
        let is_complete = report.counts.iter().sum::<u64>() == report.differences.len() as u64
            && !report.is_abandoned
            && !report.is_missing
            && report.missing_columns.is_empty();
        if !is_complete {
            return None;
        }

        let first = report.differences.first()?;
        let columns = first.key.iter().map(|(name, _)| name.clone()).collect();
        let mut listed = Self { columns, ..Self::default() };
        for row in &report.differences {
            let key = row.key.iter().map(|(_, value)| value.clone()).collect::<Option<_>>()?;
            match row.verdict {
                DifferenceKind::Missing | DifferenceKind::Different => listed.wrong.push(key),
                DifferenceKind::Extra => listed.extra.push(key),
                DifferenceKind::Unsettled => listed.unsettled.push(key),
            }
        }
        Some(listed)
    }

    /// Classifies the unsettled rows. If rows may be removed, they count as extra until the source
    /// is asked for their keys. Otherwise they are only read, and no row is extra.
    pub(super) fn settle(&mut self, may_remove: bool) {
        if may_remove {
            self.extra.append(&mut self.unsettled);
        } else {
            self.extra.clear();
            self.wrong.append(&mut self.unsettled);
        }
    }

    /// Keeps the `absent` keys as extra rows, and makes the other extra rows wrong ones.
    pub(super) fn keep_extra(&mut self, absent: Vec<Key>) {
        let absent_keys = BTreeSet::from_iter(&absent);
        self.wrong.extend(self.extra.drain(..).filter(|key| !absent_keys.contains(key)));
        self.extra = absent;
    }
}

/// The conditions that select the rows which differ.
#[derive(Default)]
pub(super) struct RowReads {
    pub(super) columns: Vec<String>,
    /// The conditions of the extra rows, each with the keys to remove.
    pub(super) removals: Vec<(String, Vec<Key>)>,
    pub(super) reads: Vec<String>,
    /// The number of rows that `reads` select.
    pub(super) read_rows: usize,
}

impl RowReads {
    /// Addresses the rows of a source without SQL. Returns `None` if it has no conditions for keys.
    pub(super) fn of_kind(
        kind: &dyn SourceKind,
        mut listed: ListedRows,
        may_remove: bool,
    ) -> Option<Self> {
        // Nothing shows that the source lacks an unsettled row, so it is only read.
        listed.wrong.append(&mut listed.unsettled);
        listed.settle(may_remove);

        let removal = |keys: &[Key]| Some((kind.key_condition(keys)?, keys.to_vec()));
        let read = |keys| kind.key_condition(keys);
        Some(Self {
            removals: listed.extra.chunks(CONDITION_KEYS).map(removal).collect::<Option<_>>()?,
            reads: listed.wrong.chunks(CONDITION_KEYS).map(read).collect::<Option<_>>()?,
            read_rows: listed.wrong.len(),
            columns: listed.columns,
        })
    }

    /// Returns `None` if a key cannot be written in a condition or in a removal.
    pub(super) fn of(key: &SourceKey, listed: ListedRows) -> Option<Self> {
        let removal = |(condition, keys): (String, &[Key])| {
            Some((condition, keys.iter().map(|it| key.printed(it)).collect::<Option<_>>()?))
        };
        Some(Self {
            removals: key
                .conditions(&listed.extra)?
                .into_iter()
                .map(removal)
                .collect::<Option<_>>()?,
            reads: key.conditions(&listed.wrong)?.into_iter().map(|(text, _)| text).collect(),
            read_rows: listed.wrong.len(),
            columns: listed.columns,
        })
    }
}

/// The facts about a table besides its comparison.
#[derive(Default)]
pub(super) struct TableCircumstances {
    /// The reason why no read would make the table equal.
    pub(super) obstacle: Option<String>,
    /// The reason why extra rows must stay.
    pub(super) reason_to_keep_extra: Option<&'static str>,
    /// Whether the sink finds the table's rows by a key.
    pub(super) has_key: bool,
    /// Whether the copy has a unique index besides its key.
    pub(super) has_unique_index: bool,
    /// Whether the sink reports the copy as incomplete, which only a whole snapshot ends.
    pub(super) is_stale: bool,
    /// The reads of single rows, if every difference can be addressed by its key.
    pub(super) rows: Option<RowReads>,
}

enum RepairRead {
    Rows(RowReads),
    /// Every row, without the marks of a whole snapshot, so that the sink removes nothing.
    AllRows,
    /// Every row, between the marks that make the sink remove all others.
    Table,
    Nothing(String),
}

/// The repair of one table.
pub(super) struct RepairChoice {
    read: RepairRead,
    /// The reason why the table's extra rows stay, if it has some.
    reason_to_keep_extra: Option<&'static str>,
    has_key: bool,
}

/// Chooses the smallest read that makes a table equal, or the reason why the table is not repaired.
pub(super) fn choose(report: &TableReport, circumstances: TableCircumstances) -> RepairChoice {
    let TableCircumstances {
        obstacle,
        reason_to_keep_extra,
        has_key,
        has_unique_index,
        is_stale,
        rows,
    } = circumstances;

    // Outside a whole snapshot, the sink lets a row wait for a unique value only briefly. The row that
    // holds the value must therefore be repaired by the same read.
    let rows = rows.filter(|rows| !has_unique_index || rows.reads.len() <= 1);

    // A stale copy needs a whole snapshot, unless that would remove rows which must stay.
    let rows = if is_stale && reason_to_keep_extra.is_none() { None } else { rows };

    let [missing, extra, different, unsettled] = report.counts;
    let has_only_extra = missing + different + unsettled == 0
        && !report.is_abandoned
        && !report.is_missing
        && report.missing_columns.is_empty();
    let read = match (obstacle, reason_to_keep_extra, rows) {
        (Some(obstacle), ..) => RepairRead::Nothing(obstacle),
        (_, Some(reason), _) if has_only_extra => RepairRead::Nothing(format!(
            "its extra rows stay, because {reason}; delete them in the target if you do not need them"
        )),
        (_, Some(reason), rows) if has_unique_index && (extra > 0 || rows.is_none()) => {
            RepairRead::Nothing(format!(
                "a row that stays could hold the unique value of a repaired one, and {reason}"
            ))
        }
        (.., Some(rows)) => RepairRead::Rows(rows),
        _ if !report.is_different() => RepairRead::Nothing(
            "its rows may only be lagging, and cannot be read one by one; repeat this when fewer change"
                .to_owned(),
        ),
        (_, None, None) => RepairRead::Table,
        (_, Some(_), None) if has_key => RepairRead::AllRows,
        (_, Some(reason), None) => RepairRead::Nothing(format!(
            "it has no key and {reason}, so its rows would be repeated"
        )),
    };

    let reason_to_keep_extra = if extra > 0 { reason_to_keep_extra } else { None };
    RepairChoice { read, reason_to_keep_extra, has_key }
}

fn row_count_text(count: usize) -> String {
    format!("{} row{}", grouped(&count.to_string()), if count == 1 { "" } else { "s" })
}

impl RepairChoice {
    /// Describes the repair.
    pub(super) fn step(&self, table: String) -> TableRepair {
        let (method, removes, mut sentence) = match &self.read {
            RepairRead::Rows(reads) => {
                let removed = reads.removals.iter().map(|(_, keys)| keys.len()).sum();
                let sentence = match (reads.read_rows, removed) {
                    (read, 0) => format!("Read {} again.", row_count_text(read)),
                    (0, _) => {
                        format!("Remove {} that only the target has.", row_count_text(removed))
                    }
                    (read, _) => format!(
                        "Read {} again, and remove {} that only the target has.",
                        row_count_text(read),
                        row_count_text(removed)
                    ),
                };
                (RepairMethod::Rows, removed > 0, sentence)
            }
            RepairRead::AllRows => {
                (RepairMethod::Table, false, "Read the whole table again.".to_owned())
            }
            RepairRead::Table => {
                let sentence = if self.has_key {
                    "Read the whole table again, and remove the rows that only the target has."
                } else {
                    "Empty the copy, because the table has no key, and read the whole table again."
                };
                (RepairMethod::Table, true, sentence.to_owned())
            }
            RepairRead::Nothing(reason) => {
                (RepairMethod::None, false, format!("Not repaired: {reason}."))
            }
        };

        if let Some(reason) = self.reason_to_keep_extra
            && method != RepairMethod::None
        {
            sentence += &format!(" Its extra rows stay, because {reason}.");
        }
        TableRepair { table, method, removes, sentence }
    }

    /// Returns the requests for one captured table, each built on a new `whole` one. `is_partition`
    /// is true if several captured tables share the copy. Every row meets the condition `all_rows`.
    pub(super) fn requests(
        &self,
        is_partition: bool,
        all_rows: &str,
        whole: impl Fn() -> Repair,
    ) -> Vec<Repair> {
        let read = |condition: &str| {
            let mut repair = whole();
            repair.condition = Some(condition.to_owned());
            repair
        };
        let rows = match &self.read {
            RepairRead::Rows(rows) => rows,
            RepairRead::AllRows => return vec![read(all_rows)],
            RepairRead::Table => return vec![whole()],
            RepairRead::Nothing(_) => return Vec::new(),
        };

        // Removals come first, because an extra row can hold the unique value of a missing one.
        let removals = rows.removals.iter().map(|(condition, keys)| {
            let mut repair = read(condition);
            repair.key_columns.clone_from(&rows.columns);
            repair.removals.clone_from(keys);
            repair
        });
        let mut requests: Vec<_> = removals.collect();

        // One partition's removal can follow another partition's read of the same key.
        if is_partition {
            requests.extend(rows.removals.iter().map(|(condition, _)| read(condition)));
        }
        requests.extend(rows.reads.iter().map(|condition| read(condition)));
        requests
    }
}
