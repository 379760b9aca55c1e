//! Builds the response of a search: its entries, the range that it covered, and the limits of its result. No I/O.

use std::collections::BTreeSet;

use highwater_api::row_history::{HistoryEntry, KeyValue, RowHistory, SearchedRange};
use highwater_pipeline_traits::units::grouped;
use jiff::Timestamp;

use super::cursor::{Cursor, PartitionCursor};
use super::key::RowKey;
use super::source::ChangeTopic;
use super::table::Table;

/// A search, as far as it has come.
pub(super) struct SearchReport<'a> {
    pub(super) topic: &'a ChangeTopic,
    pub(super) is_compacted: bool,
    pub(super) table: &'a Table,
    pub(super) key: &'a RowKey,
    pub(super) cursor: &'a Cursor,
}

fn number(value: impl ToString) -> String {
    grouped(&value.to_string())
}

fn counted(count: impl ToString, noun: &str) -> String {
    let count = number(count);
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

fn utc_text(milliseconds: i64) -> String {
    let time = Timestamp::from_millisecond(milliseconds);
    time.map_or_else(|_| milliseconds.to_string(), |time| time.strftime("%F %T").to_string())
}

fn joined(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

impl SearchReport<'_> {
    /// Returns the response. `entries` are those that this request found.
    pub(super) fn response(&self, entries: Vec<HistoryEntry>) -> RowHistory {
        let cursor = self.cursor;
        let key = self.key.0.iter();
        let key = key.map(|part| KeyValue {
            column: part.column.name.clone(),
            value: part.typed.as_str().into(),
        });
        let range = |(partition, progress): (usize, &PartitionCursor)| SearchedRange {
            partition,
            start: progress.start.to_string(),
            from: progress.from.to_string(),
            next: progress.next.to_string(),
            end: progress.end.to_string(),
        };
        RowHistory {
            topic: self.topic.description.name.clone(),
            table: self.table.name.clone(),
            key: key.collect(),
            entries,
            changes: cursor.row.changes.to_string(),
            summary: summary(&self.topic.description.name, cursor, self.is_compacted),
            warnings: self.warnings(),
            notes: self.notes(),
            hidden_columns: self.table.hidden.iter().cloned().collect(),
            searched: cursor.searched().to_string(),
            total: cursor.total().to_string(),
            partitions: cursor.partitions.iter().enumerate().map(range).collect(),
            continuation: (!cursor.is_complete()).then(|| cursor.encode()),
        }
    }

    fn notes(&self) -> Vec<String> {
        let table = self.table;
        let row = &self.cursor.row;
        let mut notes = Vec::new();
        let mut add = |applies: bool, note: String| notes.extend(applies.then_some(note));
        add(
            !table.hidden.is_empty(),
            format!("Columns that the connector hides are not shown: {}.", joined(&table.hidden)),
        );
        add(
            !table.formerly_hidden.is_empty(),
            format!(
                "Columns that the connector hid earlier are not shown for that time: {}.",
                joined(&table.formerly_hidden)
            ),
        );
        let scope = match self.topic.table_prefix() {
            Some(_) => "Each name has its own topic, and only this one was searched.",
            None => "The search follows the table under each name.",
        };
        add(
            !table.other_names.is_empty(),
            format!("The table has also been named {}. {scope}", joined(&table.other_names)),
        );
        add(
            table.has_namesake,
            format!("Another table has also been named {}. Its changes are not shown.", table.name),
        );
        add(
            row.differently_keyed > 0,
            format!(
                "Not searched, because the table had another key then: {}.",
                counted(row.differently_keyed, "record")
            ),
        );
        add(
            row.unreadable > 0,
            format!(
                "Not searched, because the format or the table version is unknown: {}.",
                counted(row.unreadable, "record")
            ),
        );
        add(
            table.has_unlogged_cascades,
            "A foreign key action can change this table, and the source does not log those changes."
                .to_owned(),
        );
        add(
            row.changes == 0 && self.key.has_text(),
            "Text is compared exactly, including its case, whatever the column's collation is."
                .to_owned(),
        );
        notes.extend(self.skipped_operations());
        notes
    }

    fn skipped_operations(&self) -> Option<String> {
        let skipped = self.topic.writer.as_ref()?.layout.skipped;
        let operations = [
            skipped.insert.then_some("inserts"),
            skipped.update.then_some("updates"),
            skipped.delete.then_some("deletes"),
            skipped.truncate.then_some("TRUNCATE"),
        ];
        let operations = operations.into_iter().flatten().collect::<Vec<_>>().join(", ");
        (!operations.is_empty())
            .then(|| format!("The connector skips these operations: {operations}."))
    }

    /// Returns the reasons why the last entry may not be the row's present state.
    fn warnings(&self) -> Vec<String> {
        let Some(writer) = &self.topic.writer else {
            return vec![
                "No connector writes this topic, so newer changes are missing.".to_owned(),
            ];
        };
        let is_searched =
            |name: &&String| **name == self.table.name || self.table.other_names.contains(*name);
        let stale = writer.stale_tables.iter().find(is_searched).map(|name| {
            format!("Table {name} is stale, so changes may be missing until its next snapshot.")
        });
        let delay = writer.delay.as_ref();
        let delay = delay
            .map(|state| format!("The connector's state is {state}, so changes may be missing."));
        stale.into_iter().chain(delay).collect()
    }
}

/// Describes the number of changes found, the searched range, and whether older records were deleted.
fn summary(topic: &str, cursor: &Cursor, is_compacted: bool) -> String {
    let searched = cursor.searched();
    let partitions = &cursor.partitions[..];
    let found = match cursor.row.changes {
        0 => "No changes".to_owned(),
        changes => counted(changes, "change"),
    };
    let range = match partitions {
        _ if searched == 0 => "an empty range".to_owned(),
        [only] => format!("offsets {} to {}", number(only.from), number(only.next - 1)),
        _ => format!("{} in {} partitions", counted(searched, "offset"), partitions.len()),
    };
    let mut text = format!("{found} in {range} of topic {topic}");
    if let Some((first, last)) = cursor.first_ms.zip(cursor.last_ms) {
        text += &format!(", written from {} to {} UTC", utc_text(first), utc_text(last));
    }

    text += ".";
    if !cursor.is_complete() {
        let left = counted(cursor.total() - searched, "later offset");
        text += &format!(" The search is not finished: it has yet to read {left}.");
    }
    if partitions.iter().any(|partition| partition.from > partition.start) {
        text += " Earlier records were not searched.";
    }

    text += &match partitions {
        _ if partitions.iter().all(|partition| partition.start == 0) => {
            " Retention has deleted no earlier records.".to_owned()
        }
        [only] => {
            format!(" Retention has deleted the records before offset {}.", number(only.start))
        }
        _ => " Retention has deleted older records.".to_owned(),
    };
    if is_compacted {
        text += " The topic is compacted, so any but the row's latest change may be gone.";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_result_names_its_range_and_the_retention() {
        let seen = Default::default();
        let partition =
            PartitionCursor { start: 1_000, from: 1_200, next: 1_300, end: 1_301, seen };
        let cursor = Cursor { partitions: vec![partition], ..Cursor::default() };
        assert_eq!(
            summary("shop", &cursor, false),
            "No changes in offsets 1,200 to 1,299 of topic shop. The search is not finished: it has \
             yet to read 1 later offset. Earlier records were not searched. Retention has deleted \
             the records before offset 1,000."
        );
    }
}
