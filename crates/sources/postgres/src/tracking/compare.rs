//! Compares the stored table state with the current catalog, to detect table changes that produce
//! no row events, such as a rewrite by `ALTER TABLE`.
//!
//! The comparison waits until the replication stream has delivered every transaction that the
//! catalog query could see. It can then use the events streamed since the previous comparison. A
//! streamed `TRUNCATE` explains a new data file, and the streamed table names reveal renames that
//! were already undone.

use std::collections::{BTreeMap, HashMap, HashSet};

use highwater_connector::remedy::{Action, DISCARDS, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, advice};

use super::Tracker;
use super::job::Scope;
use super::restore::DeliveredTable;
use super::state::{PublicationState, TableState};
use super::values::MAYBE_UNLOGGED;
use crate::error::code;
use crate::inventory::{AttachedRows, Inventory, Table};
use crate::name::{TableName, quoted};
use crate::offset::lsn::Lsn;
use crate::offset::xid::{Horizon, precedes};
use crate::preflight::{role, unpublished, withdrawal};
use crate::schema::lineage::Families;
use crate::settings::ChangeHandling;

/// The message that explains why a table needs a new snapshot after it temporarily left the
/// publication, or after its row filter or column list changed.
const UNPUBLISHED: &str =
    "was unlogged or outside the publication for a while, or its row filter or column list changed";

const DISPLACED: &str = "is no longer captured, because another table has taken its listed name";

/// The result of one catalog check: the table definitions, and the results of querying the tables
/// that are new or have a new data file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Survey {
    pub(crate) inventory: Inventory,
    /// The WAL position that the replication stream must reach before this result is compared with
    /// the stored state.
    ///
    /// Every transaction that the catalog query could see committed before this position.
    pub(crate) barrier: Lsn,
    /// The OIDs of the tables that have a new data file but unchanged values, as after `VACUUM
    /// FULL`. Each still has a row written before the previous catalog check.
    pub(crate) preserved: HashSet<u32>,
    /// The OIDs of the tables that were found to be empty. Only new tables, and tables with a new
    /// data file or parent, are examined.
    pub(crate) empty: HashSet<u32>,
    /// The new partitions that were found to have no rows from before they were attached, by OID.
    pub(crate) attached: HashMap<u32, AttachedRows>,
    /// The number of catch-up requests (barriers) that had been received when this catalog check
    /// began.
    pub(crate) barriers: u64,
    /// Whether a new table still waits to be added to the publication.
    pub(crate) has_unpublished: bool,
    /// Whether all readers apply the default in a `ddl` record. Set just before the comparison.
    pub(crate) readers_apply_defaults: bool,
}

/// The stored table state that a catalog check needs in order to select the captured tables and to
/// detect rewritten ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownTables {
    pub(crate) horizon: Horizon,
    pub(crate) by_table: HashMap<u32, KnownFile>,
    /// The OIDs of the tables that have had a replica identity.
    pub(crate) identified: HashSet<u32>,
    pub(crate) families: Families,
    pub(crate) delivered: Vec<DeliveredTable>,
}

/// A table's data file and partition attachment, as recorded by the previous catalog check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KnownFile {
    /// The file number of the table's data file. Zero if no catalog check has seen the table yet.
    pub(crate) file: u32,
    /// The transaction that attached the table, if it is a partition.
    pub(crate) attached_by: Option<u32>,
}

/// A change to a table's contents that the replication stream did not report as row events, such as
/// a rewrite or a dropped partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TableDrift {
    pub(crate) name: TableName,
    pub(crate) scope: Scope,
    /// A sentence that names the table and the cause.
    pub(crate) reason: String,
    pub(crate) kind: DriftKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DriftKind {
    /// The table's rows changed without row events, so the consumers' data is out of date.
    Changed,
    /// The table is newly captured, so consumers do not have its existing rows.
    Added,
    /// The table is newly captured, but the database user lacks the privileges to read its existing
    /// rows.
    Unreadable,
    /// The table has left the publication for lack of a replica identity, so it cannot be kept current.
    Withdrawn,
    /// A table other than a partition was dropped or renamed.
    Removed,
}

/// The result of comparing the stored table state with the catalog: the new state, and the table
/// changes that were detected.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    pub(super) tables: BTreeMap<u32, TableState>,
    pub(crate) drifts: Vec<TableDrift>,
    /// The tables for which the stream may have omitted changes, each with the cause.
    pub(crate) omissions: BTreeMap<TableName, String>,
    /// The new tables that may have been written to before they were published.
    pub(super) new_tables: HashSet<TableName>,
    /// The other tables that may have been written to before they were published.
    pub(super) merged: HashSet<TableName>,
}

/// The working state while the stored table state is compared with the result of one catalog check.
pub(super) struct Comparer<'a> {
    pub(super) tracker: &'a Tracker,
    pub(super) survey: &'a Survey,
    /// The captured tables by name.
    pub(super) named: HashMap<&'a TableName, &'a Table>,
    /// The captured tables that the connector cannot publish.
    blocked: HashSet<u32>,
    /// See [`Tracker::withdrawn_roots`].
    withdrawn_roots: HashMap<u32, &'a TableName>,
    /// The names of the tables that were already in the stored state.
    known: HashSet<&'a TableName>,
    pub(super) result: Comparison,
}

impl Tracker {
    pub(crate) fn files(&self) -> KnownTables {
        let known = |state: &TableState| KnownFile {
            file: state.file,
            attached_by: state.ancestors.first().map(|(_, xid)| *xid),
        };
        let by_table = self.tables().map(|(oid, state)| (oid, known(state))).collect();
        KnownTables {
            horizon: self.horizon.unwrap_or_default(),
            by_table,
            identified: self
                .tables()
                .filter(|(_, it)| !it.key.is_empty() || it.had_identity)
                .map(|(oid, _)| oid)
                .collect(),
            families: self.families.clone(),
            delivered: self.delivered_tables(),
        }
    }

    /// Returns the partitioned tables that were published as one table, and have left the publication
    /// because of a partition. Each OID has the name that consumers know.
    fn withdrawn_roots(&self, inventory: &Inventory) -> HashMap<u32, &TableName> {
        let parents = withdrawal::parents(&self.settings, inventory, |_| true);
        let absent = inventory.captured().filter(|it| it.partitioned && it.published.is_none());
        let withdrawn = absent.filter_map(|table| {
            let old = self.checked(table.oid).filter(|old| old.is_output())?;
            // A lock can delay the table's return after the partition has its identity again.
            let is_out = old.paths.is_empty() || parents.iter().any(|it| it.oid == table.oid);
            is_out.then_some((table.oid, &old.name))
        });
        withdrawn.collect()
    }

    /// Compares the stored table state with the result of a catalog check, and returns the
    /// differences. Does not modify the stored state.
    ///
    /// # Errors
    /// When a table changed and `table.change.handling.mode` is `fail`, or when a captured table
    /// was removed from the publication.
    pub(crate) fn compare(&self, survey: &Survey) -> Result<Comparison, ConnectorError> {
        let inventory = &survey.inventory;
        self.check_publication(inventory)?;
        let mut comparer = Comparer {
            tracker: self,
            survey,
            named: inventory.captured().map(|table| (&table.name, table)).collect(),
            blocked: unpublished::blocked(&self.settings, inventory),
            withdrawn_roots: self.withdrawn_roots(inventory),
            known: self
                .tables
                .values()
                .filter(|it| it.first_seen.is_none())
                .map(|it| &it.name)
                .collect(),
            result: Comparison::default(),
        };
        comparer.compare_publication();
        inventory.captured().try_for_each(|table| comparer.compare_table(table))?;
        let is_gone = |oid: &u32| inventory.tables.get(oid).is_none_or(|table| !table.is_captured);
        self.tables()
            .filter(|(oid, _)| is_gone(oid))
            .try_for_each(|(oid, old)| comparer.compare_gone(oid, old))?;
        comparer.refill_vacated_bounds();
        let changed = comparer
            .result
            .drifts
            .iter()
            .find(|it| matches!(it.kind, DriftKind::Changed | DriftKind::Removed));
        match changed.filter(|_| self.settings.on_table_change == ChangeHandling::Fail) {
            None => Ok(comparer.result),
            Some(drift) => Err(ConnectorError::stop(
                code::TABLE_CHANGED,
                ErrorKind::Source,
                drift.reason.clone(),
                advice!(
                    "to read the table again, {DISCARDS}: {}; to continue without a snapshot, use the \
                     value warn",
                    Action::set("table.change.handling.mode", "snapshot")
                ),
            )),
        }
    }
}

impl Comparer<'_> {
    /// Reports every table as changed if the publication was altered since the previous catalog
    /// check, because the server may have omitted changes in the meantime.
    ///
    /// A change of only the publication's owner is ignored.
    fn compare_publication(&mut self) {
        let inventory = &self.survey.inventory;
        let old = &self.tracker.header.publication;
        let new = PublicationState::of(inventory);
        let row = inventory.publication.as_ref().map(|it| &it.row);
        let has_new_owner =
            old.owner != new.owner && *old == PublicationState { owner: old.owner, ..new };
        if row == self.tracker.offset.publication.as_ref() || has_new_owner {
            return;
        }

        if self.has_switched_names() {
            for root in inventory.outputs().filter(|table| table.partitioned) {
                let reason = format!("{} is now published under its own name", root.name);
                self.report_whole(&root.name, reason, DriftKind::Added);
            }
            return;
        }

        let publication = &self.tracker.settings.publication;
        for table in inventory.outputs() {
            let reason = format!(
                "publication {publication} was altered and may have omitted changes of {}",
                table.name
            );
            self.result.omissions.insert(table.name.clone(), reason.clone());
            self.report_whole(&table.name, reason, DriftKind::Changed);
        }
    }

    /// Returns true if the connector's own publication has only taken on the configured
    /// `publish_via_partition_root`, as when a pipeline gets a lake. That omits no change.
    fn has_switched_names(&self) -> bool {
        let inventory = &self.survey.inventory;
        let old = &self.tracker.header.publication;
        let via_root = self.tracker.settings.via_root;

        old.via_root != via_root
            && inventory.publication.as_ref().is_some_and(|it| it.is_created)
            && PublicationState::of(inventory) == PublicationState { via_root, ..old.clone() }
    }

    /// Compares one captured table with its stored state, and adds its new state to the result.
    fn compare_table(&mut self, table: &Table) -> Result<(), ConnectorError> {
        let Survey { inventory, empty, .. } = self.survey;
        let stored = self.tracker.tables.get(&table.oid);
        let old = stored.filter(|it| it.first_seen.is_none());
        let mut new = TableState::of(inventory, table);
        // The stream may have passed a row that was written after the probe.
        let written = self.tracker.written.get(&table.oid);
        new.is_empty = empty.contains(&table.oid)
            && stored.is_none_or(|it| it.first_seen.is_none())
            && written.is_none_or(|commit| inventory.visibility.sees(*commit));
        new.is_announced = stored.is_none_or(|stored| stored.is_announced);
        new.is_new = new.output.is_none() && self.tracker.is_new_table(inventory, table);
        let mut doubt = None;
        if let Some(stored) = stored {
            self.carry_over(stored, &mut new)?;
            doubt = self.pending_doubt(stored, &mut new);
        }

        let has_lost_output = |old: &&TableState| {
            new.output.is_none()
                && old.output.is_some()
                && (&old.name, &old.ancestors) == (&new.name, &new.ancestors)
        };
        let is_withdrawn = |old: &&TableState| {
            let root = old.published_as.unwrap_or(table.oid);
            let has_left_with_root = self.withdrawn_roots.contains_key(&root)
                && inventory.lineage(table).any(|it| it.oid == root);
            let has_left_alone = old.is_output()
                && table.is_logged
                && withdrawal::applies(&self.tracker.settings, inventory, table);
            table.published.is_none() && (has_left_with_root || has_left_alone)
        };

        // The cases: withdrawn for lack of a replica identity; no longer published; delivered under the
        // same name or a followed rename; now published via its root; new, or under another name.
        if let Some(old) = old.filter(is_withdrawn) {
            // A rename is reported only when the table is published again.
            new.name.clone_from(&old.name);
            new.ancestors.clone_from(&old.ancestors);
            new.output.clone_from(&old.output);
            new.published_as = old.published_as;
            if old.is_output() {
                self.report_withdrawn(table, old);
            }
        } else if let Some(old) = old.filter(has_lost_output).filter(|_| !table.partitioned) {
            // The empty paths make it differ when it is published again.
            if !old.paths.is_empty() && table.is_logged {
                self.report_unpublished(table, format!("{} is no longer published", table.name))?;
            }
            new.output.clone_from(&old.output);
        } else if let Some(old) =
            old.filter(|old| old.output == new.output || self.is_followed(table))
        {
            if let Some((name, cause)) =
                new.output.as_ref().zip(self.change_cause(table, old, &new).or(doubt))
            {
                let reason = format!("{} {cause}", table.name);
                if [UNPUBLISHED, MAYBE_UNLOGGED].contains(&&*cause) {
                    self.result.omissions.insert(name.clone(), reason.clone());
                }
                self.report_stale_name(name, reason, DriftKind::Changed)?;
            }
        } else if let Some(old) = old
            && new.is_under_root()
            && old.has_same_attachments(&new)
            && self.has_switched_names()
        {
            // An empty snapshot of the partition would remove its rows from the root's copy.
            if let Some((root, cause)) =
                new.output.as_ref().zip(self.change_cause(table, old, &new))
            {
                self.report_whole(root, format!("{} {cause}", table.name), DriftKind::Changed);
            }
        } else {
            if let Some(stored) = stored.filter(|it| it.output != new.output) {
                self.report_departure(stored, Some(&new))?;
            }
            let is_new = stored.is_none_or(|it| it.first_seen.is_some() && it.output == new.output);
            self.report_added(table, is_new, &new, doubt);
        }
        self.result.tables.insert(table.oid, new);
        Ok(())
    }

    /// Copies from `old` to `new` the streamed events that are newer than this catalog check, so
    /// that the next check can use them.
    ///
    /// These are `TRUNCATE` events, and other table names under which rows were streamed. If such a
    /// name was used before this check and is not the current name, it is reported as a change
    /// instead.
    fn carry_over(&mut self, old: &TableState, new: &mut TableState) -> Result<(), ConnectorError> {
        let visibility = &self.survey.inventory.visibility;
        // Only the stream would show a first row, so the table must have stayed published.
        let is_published = new.paths.iter().any(|path| old.paths.contains(path));
        new.is_empty |= old.is_empty && old.file == new.file && is_published;
        new.had_identity |= !new.ancestors.is_empty()
            && new.key.is_empty()
            && (old.had_identity || !old.key.is_empty());
        new.truncations =
            old.truncations.iter().copied().filter(|it| !visibility.sees(*it)).collect();
        for column in &mut new.columns {
            let Some(was) = old.columns.iter().find(|it| it.number == column.number) else {
                continue;
            };
            column.former_name = match was.name == column.name {
                true => was.former_name.clone(),
                false => Some(was.name.clone()),
            };
        }

        for (other, commit) in &old.other_names {
            let is_delivered = old.delivered_names.contains(other);
            if !visibility.sees(*commit) {
                new.other_names.push((other.clone(), *commit));
                if is_delivered {
                    new.delivered_names.push(other.clone());
                }
            } else if Some(other) != new.output.as_ref() {
                let reason = format!(
                    "changes of {} were temporarily published under the name {other}",
                    new.name
                );
                self.report_stale_name(other, reason.clone(), DriftKind::Removed)?;
                if let Some(output) = &new.output {
                    if !is_delivered {
                        self.result.omissions.insert(output.clone(), reason.clone());
                    }
                    self.report_stale_name(output, reason, DriftKind::Changed)?;
                }
            }
        }
        Ok(())
    }

    /// Compares a table's `old` and `new` state, and returns the reason that its rows may have
    /// changed without row events. Returns `None` if nothing indicates such a change.
    fn change_cause(&self, table: &Table, old: &TableState, new: &TableState) -> Option<String> {
        let is_merged = new.is_under_root() || self.tracker.settings.follows_ids;
        let is_moved = is_merged && !old.has_same_attachments(new);
        let is_renamed_key =
            self.tracker.settings.is_per_table && !old.key_names().eq(new.key_names());
        let cause = match () {
            () if new.is_output() && (old.key != new.key || is_renamed_key) => {
                "has a different key"
            }
            () if table.partitioned && new.is_output() && old.paths.is_empty() => UNPUBLISHED,
            () if table.partitioned => return None,
            () if is_moved && old.is_empty && new.is_empty => return None,
            () if is_moved && new.is_under_root() => "was detached and attached again",
            () if is_moved => "was attached or detached",
            () if !new.paths.iter().any(|path| old.paths.contains(path)) => UNPUBLISHED,
            () if old.is_empty && new.is_empty && new.is_under_root() => return None,
            () => {
                return self
                    .changed_column(table, old, new)
                    .or_else(|| self.altered_composite(new).filter(|_| !new.is_empty))
                    .or_else(|| self.rewrite_cause(table, old, new));
            }
        };
        Some(cause.to_owned())
    }

    /// Reports that a table's existing rows must be read, because the table is newly captured or
    /// its records now carry a different table name.
    ///
    /// Reports nothing if consumers already have all its rows, as for a new table that was streamed
    /// from its creation.
    fn report_added(
        &mut self,
        table: &Table,
        is_new: bool,
        new: &TableState,
        doubt: Option<String>,
    ) {
        let inventory = &self.survey.inventory;
        let Some(output) = inventory.output_of(table) else { return };
        // An empty partition has no rows to read, and neither has an intermediate partitioned table.
        let has_no_rows = match new.is_under_root() {
            true => new.is_empty || table.partitioned,
            false => new.is_empty && table.parent.is_some() && !self.known.contains(&table.name),
        };
        let is_streamed = is_new && self.is_covered_since_creation(table);
        // An old table that the operator has just selected has no earlier changes that consumers should have.
        let was_unpublished = match self.tracker.checked(table.oid) {
            Some(old) => old.paths.iter().all(|path| !new.paths.contains(path)),
            None => !is_streamed && !self.tracker.precedes_check(table.creation.xid),
        };
        // The probe follows the publication. If it has found the table's first file empty, no write is unpublished.
        let was_unwritten =
            self.survey.empty.contains(&table.oid) && table.storage.file == table.oid;
        // A rename ends the job that would have written the late inserts.
        let former = self.tracker.checked(table.oid).and_then(|old| old.output.as_ref());
        let former_job = former.and_then(|name| self.tracker.jobs.job(name));
        if was_unpublished && !was_unwritten || former_job.is_some_and(|it| it.cursor.is_new_table)
        {
            let is_new_table = self.tracker.has_only_new_rows(inventory, output);
            let Comparison { new_tables, merged, .. } = &mut self.result;
            let tables = if is_new_table { new_tables } else { merged };
            tables.insert(output.name.clone());
        }
        if self.tracker.has_old_rows(&output.name) {
            let reason = format!("{} now names another table", output.name);
            return self.report(&output.name, Scope::Whole, reason, DriftKind::Changed);
        }

        let cause =
            doubt.or_else(|| self.changed_since_creation(table, new).filter(|_| !new.is_empty));
        if has_no_rows || is_streamed && cause.is_none() {
            return;
        }

        let is_attached =
            table.parent.is_some_and(|(parent, _)| self.tracker.tables.contains_key(&parent));
        let (reason, kind) = match (cause.filter(|_| is_streamed), new.ancestors.first()) {
            _ if !output.readable || output.hides_rows => {
                let reason = format!(
                    "{} is now captured, but its existing rows need {}",
                    table.name,
                    role::reading_remedy(&self.tracker.settings.login.user, &[output])
                );
                (reason, DriftKind::Unreadable)
            }
            // Under `no_data` an added table is not read, but consumers have wrong rows of this one.
            (Some(cause), _) => match self.tracker.settings.snapshot.reads_data() {
                true => (format!("{} {cause}", table.name), DriftKind::Added),
                false => (format!("{} {cause}", table.name), DriftKind::Changed),
            },
            (None, Some((parent, _))) if is_attached => {
                (format!("{} was attached to {parent}", table.name), DriftKind::Changed)
            }
            // These rows are changes that the stream has missed, not data from before the start.
            _ if !self.tracker.settings.snapshot.reads_data()
                && !new.is_empty
                && !self.tracker.precedes_check(table.creation.xid) =>
            {
                let reason = format!("{} was written to before it was published", table.name);
                (reason, DriftKind::Changed)
            }
            _ => (format!("{} is now captured", table.name), DriftKind::Added),
        };
        self.report_table(table, reason, kind);
    }

    /// Adds to the result that a table changed without row events.
    ///
    /// If the table is a partition that is published under a parent's name, the change is reported
    /// under that name. Where possible, only the partition is read again.
    pub(super) fn report_table(&mut self, table: &Table, reason: String, kind: DriftKind) {
        let Some(output) = self.survey.inventory.output_of(table) else { return };
        // A partition is read alone only if there is a key. Without one, rows that were streamed since the
        // attachment would be delivered twice.
        let is_alone = output.oid != table.oid
            && !table.partitioned
            && !output.key.is_empty()
            && table.readable
            && !table.hides_rows;
        let scope = if is_alone { Scope::Partition(table.oid) } else { Scope::Whole };
        self.report(&output.name, scope, reason, kind);
    }

    pub(super) fn report_whole(&mut self, name: &TableName, reason: String, kind: DriftKind) {
        self.report(name, Scope::Whole, reason, kind);
    }

    /// Returns true if a new table has been published since it was created or attached empty, so
    /// that the stream has delivered all its rows.
    fn is_covered_since_creation(&self, table: &Table) -> bool {
        let Comparer { tracker, survey: Survey { inventory, .. }, .. } = self;
        // The parent, the schema or the whole database must have been covered all the time.
        let is_covered = match table.parent.and_then(|(parent, _)| inventory.tables.get(&parent)) {
            Some(parent) => {
                match tracker.tables.get(&parent.oid).filter(|it| it.first_seen.is_none()) {
                    Some(old) => {
                        let new = TableState::of(inventory, parent);
                        ((&old.name, &old.ancestors) == (&new.name, &new.ancestors)
                            || self.is_followed(parent))
                            && self.has_old_path(table)
                    }
                    None => self.is_covered_since_creation(parent),
                }
            }
            None => self.has_old_path(table),
        };
        tracker.header.fingerprint == tracker.settings.fingerprint
            && (self.is_recent(table.creation.xid) && table.creation.is_in_place
                || self.was_attached_empty(table))
            && !self.known.contains(&table.name)
            && is_covered
    }

    /// Returns true if the publication entry that includes a table, such as an entry for its parent
    /// or its schema, already existed at the previous catalog check.
    fn has_old_path(&self, table: &Table) -> bool {
        let then = self.tracker.horizon.unwrap_or_default();
        let now = self.survey.inventory.visibility.horizon;
        let is_old = |path: &String| {
            // A path is `*` or starts with `oid:xmin`, where `xmin` is the transaction that wrote the entry.
            let version = path.split([':', '/']).nth(1).and_then(|it| it.parse::<u32>().ok());
            version.is_none_or(|xid| precedes(xid, then.xmin) || !precedes(xid, now.xmax))
        };
        table.published.as_ref().is_some_and(|it| it.paths.iter().any(is_old))
    }

    /// Reports the changes for a table that is in the stored state but is no longer captured, for
    /// example because it was dropped or detached.
    fn compare_gone(&mut self, oid: u32, old: &TableState) -> Result<(), ConnectorError> {
        let visibility = &self.survey.inventory.visibility;
        // The stream has shown the table in a transaction that this check cannot see, so a later one decides.
        let mut commits =
            old.first_seen.iter().chain(old.other_names.iter().map(|(_, commit)| commit));
        if commits.any(|commit| !visibility.sees(*commit)) {
            self.result.tables.insert(oid, old.clone());
            return Ok(());
        }

        // Consumers keep what they have of a table that the configuration no longer captures.
        let filter = &self.tracker.settings.filter;
        let now = self.survey.inventory.tables.get(&oid);
        let is_left_out = now.is_some_and(|it| it.left_out.is_some() && it.name == old.name);
        if old.first_seen.is_none() && (is_left_out || !old.is_captured_by(filter)) {
            return Ok(());
        }

        for (other, _) in &old.other_names {
            self.report_stale_name(
                other,
                format!("{other} was dropped, renamed or detached"),
                DriftKind::Removed,
            )?;
        }

        // The stream could not know that another table had taken the listed name.
        if let Some(name) = &old.followed_to
            && now.is_some()
        {
            self.report_stale_name(name, format!("{name} {DISPLACED}"), DriftKind::Removed)?;
        }

        self.report_departure(
            old,
            self.survey
                .inventory
                .tables
                .get(&oid)
                .map(|it| TableState::of(&self.survey.inventory, it))
                .as_ref(),
        )
    }

    /// Reports that consumers may have stale rows under the name that a table's records used to
    /// carry. Called when the table was dropped, renamed, attached or detached.
    fn report_departure(
        &mut self,
        old: &TableState,
        new: Option<&TableState>,
    ) -> Result<(), ConnectorError> {
        let Some(output) = &old.output else { return Ok(()) };
        let is_partition =
            !old.ancestors.is_empty() || new.is_some_and(|it| !it.ancestors.is_empty());
        if old.is_empty && is_partition
            || old.is_under_root() && old.is_partitioned
            || self.leaves_by_id(old, new)
        {
            return Ok(());
        }

        let is_displaced = self.tracker.settings.filter.listed.is_renamed(&old.name.plain())
            && self.survey.inventory.renames.other_names(&old.name.plain()).next().is_none();
        let cause = match new {
            None => "was dropped".to_owned(),
            Some(new) if new.name != old.name => format!("was renamed to {}", new.name),
            Some(_) if is_displaced => DISPLACED.to_owned(),
            Some(_) => "was attached or detached, or its partitioned table was renamed".to_owned(),
        };
        // A table that only the stream has shown was a partition if its own name is not captured.
        let had_parent =
            !old.ancestors.is_empty() || !self.tracker.settings.filter.captures(&old.name, &[]);
        let is_partition = had_parent && new.is_none_or(|new| new.name == old.name);
        let kind = if is_partition { DriftKind::Changed } else { DriftKind::Removed };
        self.report_stale_name(output, format!("{} {cause}", old.name), kind)
    }

    /// Reports that consumers may have rows under the table name `name` that no longer exist in the
    /// source.
    ///
    /// If a captured table is still delivered under that name, it is reported as changed. Otherwise
    /// the name is reported as empty, with the given `kind`.
    fn report_stale_name(
        &mut self,
        name: &TableName,
        reason: String,
        kind: DriftKind,
    ) -> Result<(), ConnectorError> {
        // Such a table is stale, and is read whole on its return. Its copies must not be emptied.
        if self.withdrawn_roots.values().any(|root| *root == name) {
            return Ok(());
        }

        let inventory = &self.survey.inventory;
        let table = self.named.get(name).copied();
        match table.map(|table| (table, inventory.output_of(table))) {
            Some((table, Some(output))) if output.oid == table.oid => {
                self.report(name, Scope::Whole, reason, DriftKind::Changed);
            }
            // A partition that an administrator's publication no longer covers has simply left.
            Some((table, None))
                if !table.partitioned && !self.tracker.tables.contains_key(&table.oid) =>
            {
                self.report_unpublished(
                    table,
                    format!("{reason}, and {name} is now another table, which is not published"),
                )?;
                self.report(name, Scope::Empty, reason, kind);
            }
            _ => self.report(name, Scope::Empty, reason, kind),
        }
        Ok(())
    }

    /// Reports a withdrawn table as stale, and again if a snapshot has cleared that mark.
    fn report_withdrawn(&mut self, table: &Table, old: &TableState) {
        let jobs = self.tracker.jobs.tables().get(&old.name);
        if old.paths.is_empty() && jobs.is_some_and(|it| it.stale_reason().is_some()) {
            return;
        }
        let (cause, subject) = match table.partitioned {
            true => ("has a partition without a replica identity", "that partition"),
            false => ("has no replica identity", "it"),
        };
        let reason = format!(
            "{} {cause}, and is out of the publication until {subject} gets a primary key or REPLICA \
             IDENTITY FULL",
            table.name
        );
        self.report_whole(&old.name, reason, DriftKind::Withdrawn);
    }

    /// Fails if a captured table is missing from the publication and the connector cannot add it.
    ///
    /// With `table.change.handling.mode=warn`, reports the table as changed instead of failing.
    fn report_unpublished(&mut self, table: &Table, what: String) -> Result<(), ConnectorError> {
        let settings = &self.tracker.settings;
        if !self.blocked.contains(&table.oid) {
            return Ok(());
        }
        if settings.on_table_change == ChangeHandling::Warn {
            self.report(&table.name, Scope::Whole, what, DriftKind::Changed);
            return Ok(());
        }

        let leave_out = match settings.filter.has_table_include_list() {
            true => "remove it from table.include.list",
            false => "add it to table.exclude.list",
        };
        let remedy = advice!(
            "make sure that the table has a primary key or another replica identity, then \
             <sql>ALTER PUBLICATION {} ADD TABLE {}</sql>; {RESTART}. To stop capturing the table, {leave_out}",
            quoted(&settings.publication),
            table.name.sql()
        );
        Err(ConnectorError::stop(code::PUBLICATION_CHANGED, ErrorKind::Source, what, remedy))
    }

    fn report(&mut self, name: &TableName, scope: Scope, reason: String, kind: DriftKind) {
        self.result.drifts.push(TableDrift { name: name.clone(), scope, reason, kind });
    }
}
