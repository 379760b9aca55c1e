//! Detects column values that changed without row events, through a new column with a default, a
//! table rewrite or a type change.

use super::compare::Comparer;
use super::state::{TableState, UsedLabel};
use crate::inventory::{AttachedRows, Table};
use crate::offset::xid::precedes;
use crate::schema::column_type::has_same_text;

/// The message for a table that was rewritten for an unknown reason. `SET UNLOGGED` also rewrites a
/// table, and changes to an unlogged table are not streamed.
pub(super) const MAYBE_UNLOGGED: &str = "was rewritten, and may have been unlogged for a while";

impl Comparer<'_> {
    /// Returns true if transaction `xid` began after the previous catalog check and ended before
    /// the current one.
    pub(super) fn is_recent(&self, xid: u32) -> bool {
        self.tracker.horizon.is_some_and(|horizon| !precedes(xid, horizon.xmax))
            && precedes(xid, self.survey.inventory.visibility.horizon.xmax)
    }

    /// Returns a reason to read the table again if a column has values that no row event delivered.
    pub(super) fn changed_column(
        &self,
        table: &Table,
        old: &TableState,
        new: &TableState,
    ) -> Option<String> {
        new.columns.iter().find_map(|column| {
            let has_default =
                table.columns.iter().any(|it| it.number == column.number && it.has_missing_value)
                    && !self.has_delivered_default(table, column.number);
            // Consumers that follow ids know which column a name means.
            let is_reused = !self.tracker.settings.follows_ids
                && old
                    .columns
                    .iter()
                    .any(|it| it.name == column.name && it.number != column.number);
            let cause = match old.columns.iter().find(|it| it.number == column.number) {
                _ if is_reused => "now names another column",
                None if column.number <= old.last_column => "is now published",
                None if has_default || old.file != new.file => "was added with values",
                None => return None,
                Some(was) if was.type_oid != column.type_oid => {
                    (!has_same_text(was.type_oid, column.type_oid))
                        .then_some("has a different type")?
                }
                Some(was) => {
                    let labels = was.labels.as_ref()?;
                    let now = self.survey.inventory.label_digest(column.type_oid, labels.0);
                    (now.as_ref() != Some(labels))
                        .then_some("has a type whose labels or fields changed")?
                }
            };
            Some(format!("changed: column {} {cause}", column.name))
        })
    }

    /// Returns the reason that a table needs a new snapshot if it was rewritten in a way that may
    /// have changed its values.
    ///
    /// `VACUUM FULL`, `CLUSTER`, a move to another tablespace and a streamed `TRUNCATE` need no
    /// snapshot.
    pub(super) fn rewrite_cause(
        &self,
        table: &Table,
        old: &TableState,
        new: &TableState,
    ) -> Option<String> {
        if old.file == new.file
            || self.survey.preserved.contains(&table.oid)
            || old.is_empty && new.is_empty
        {
            return None;
        }

        let is_altered = new.columns.iter().any(|column| {
            old.columns.iter().any(|it| it.number == column.number && it.version != column.version)
        });
        let is_truncated = old.toast == new.toast
            && old.truncations.iter().any(|commit| commit.xid == table.storage.version);
        // ALTER TABLE replaces the TOAST table. TRUNCATE keeps it, and is not sent under a root.
        let keeps_toast = old.toast != 0 && old.toast == new.toast;
        let cause = match () {
            () if keeps_toast && !new.is_under_root() => return None,
            () if is_altered => "was rewritten by ALTER TABLE",
            () if is_truncated || old.is_guarded && new.is_guarded => return None,
            () if new.is_under_root() => "was truncated or rewritten",
            () => MAYBE_UNLOGGED,
        };
        Some(cause.to_owned())
    }

    /// Returns the reason that a table needs a new snapshot, if one was found while its changes
    /// were streamed.
    ///
    /// A reason from a transaction that this catalog check cannot see yet is copied to `new`, for
    /// the next check.
    pub(super) fn pending_doubt(&self, old: &TableState, new: &mut TableState) -> Option<String> {
        let visibility = &self.survey.inventory.visibility;
        let (due, later) =
            old.used_labels.iter().cloned().partition(|it| visibility.sees(it.commit));
        new.used_labels = later;
        let due: Vec<UsedLabel> = due;
        let renamed = due.iter().any(|used| self.is_renamed(used));
        let renamed = renamed.then(|| "changed: an enum label in its rows was renamed".to_owned());
        match old.doubt.clone() {
            Some(doubt) if doubt.commit.is_none_or(|it| visibility.sees(it)) => Some(doubt.cause),
            doubt => {
                new.doubt = doubt;
                renamed
            }
        }
    }

    /// Returns true if an enum label was renamed after a streamed row used it.
    fn is_renamed(&self, used: &UsedLabel) -> bool {
        let inventory = &self.survey.inventory;
        let Some(parts) = inventory.types.get(&used.type_oid) else { return false };
        parts.label_versions.get(&used.label).is_none_or(|version| {
            precedes(used.commit.xid, *version)
                && precedes(*version, inventory.visibility.horizon.xmax)
        })
    }

    /// Returns the reason that a table needs a new snapshot if the composite type of one of its
    /// columns was altered since the previous catalog check.
    ///
    /// A streamed value does not show whether it has the type's old or new fields.
    pub(super) fn altered_composite(&self, new: &TableState) -> Option<String> {
        let column = new.columns.iter().find(|column| {
            let changes = self.survey.inventory.composite_changes(column.type_oid);
            changes.into_iter().any(|xid| self.is_recent(xid))
        })?;
        Some(format!("changed: column {} has a type whose labels or fields changed", column.name))
    }

    /// Returns the reason that a newly created table needs a snapshot, although its rows were
    /// streamed from the start.
    ///
    /// The table needs one if it was rewritten, got a column with a default, or uses a composite
    /// type that was altered.
    pub(super) fn changed_since_creation(&self, table: &Table, new: &TableState) -> Option<String> {
        let lacks_values =
            |number| new.column(number).is_some() && !self.has_delivered_default(table, number);
        match table.columns.iter().find(|it| it.has_missing_value && lacks_values(it.number)) {
            Some(column) => Some(format!("changed: column {} was added with values", column.name)),
            // A table's file number equals its OID until its first rewrite.
            None if table.partitioned || table.storage.file == table.oid => {
                self.altered_composite(new)
            }
            None => Some("was rewritten".to_owned()),
        }
    }

    /// Returns true if a partition was empty when it was attached, so that the stream has all its
    /// rows.
    pub(super) fn was_attached_empty(&self, table: &Table) -> bool {
        let inventory = &self.survey.inventory;
        // The stream withholds the changes of a table that may have had a parent with rules.
        let mut parents = inventory.families.parents_of(table.oid);
        if parents.any(|parent| inventory.lineage(table).all(|level| level.name != *parent)) {
            return false;
        }
        match self.survey.attached.get(&table.oid) {
            Some(AttachedRows::None) => self.tracker.table(table.oid).is_none(),
            Some(AttachedRows::Newer { first_writer }) => {
                let first_seen = self.tracker.table(table.oid).and_then(|state| state.first_seen);
                first_seen.is_some_and(|commit| commit.xid == *first_writer)
                    || !inventory.visibility.has_ended(*first_writer)
            }
            None => false,
        }
    }
}
