//! Stores whether each target table differs from its source table, and why.
//!
//! The rules are those of [`CopyState`]. [`TableState`] adds what only a database has: tables that others
//! drop or own, columns that lack values, and tables that are created after their snapshot has begun.

use std::collections::BTreeMap;

use highwater_cdc::batch::Gap;
use highwater_sink_task::KeptRows;
use highwater_sink_task::copy::{CopyEvent, CopyState, Defect};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{ClaimStop, Target};
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::{MergedPartition, Shape, TableName, source_table};
use crate::shared::sql::bookkeeping::{RowContents, RowGroup, RowKey, StoredRow, TABLES};
use crate::shared::sql::literal;

/// The SQL condition for the stored states of which [`TableState::differs`] is true.
pub(super) const DIFFERS: &str = r#"(source_name NOT LIKE '%"defect":null%'
    OR source_name LIKE '%"kept_rows":{%' OR source_name LIKE '%"is_unfilled":true%')"#;

/// The SQL condition for the stored states with a running snapshot, in both stored forms.
pub(crate) const HAS_SNAPSHOT: &str =
    r#"(source_name LIKE '%"snapshot":{%' OR source_name LIKE '%"snapshot":"%')"#;

/// The event of a change that the source or the sink has skipped.
pub(crate) const SKIPPED: CopyEvent = CopyEvent::Gap(Gap::SkippedChange);

/// The states of the target tables that differ from their source.
pub(crate) type Defects = BTreeMap<String, TableState>;

/// The progress of a read with which the source supplies missing rows without a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Repetition {
    /// The read has not begun. `since` is in seconds since the Unix epoch.
    Awaited {
        since: i64,
    },
    Running,
}

/// The seconds for which a repetition is awaited. None comes if the sink has only read an old offer
/// again, as after a restore of the target.
const REPETITION_TIMEOUT_S: i64 = 15 * 60;

/// An event that affects a [`TableState`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum StateChange {
    /// An event that means the same in every sink.
    Copy(CopyEvent),
    /// The sink has written to the target table. Used only if neither `Target::reserve` nor
    /// `Target::remember` records that this connector writes the table.
    Written,
    /// The sink wrote the table earlier, but the table no longer exists.
    Missing,
    Created,
    SnapshotBegin {
        has_table: bool,
    },
    SnapshotEnd,
    /// The offer of a direct copy was gone at the time `now_s`, so changes may precede the table's rows.
    MissedCopy {
        has_table: bool,
        now_s: i64,
    },
    /// The source has announced at the time `now_s` that a snapshot replaces some changes.
    ChangesReplaced {
        now_s: i64,
    },
    /// The sink has given up records of the table, which may include the marks of snapshots.
    RecordsLost,
    /// After a schema change, the table lacks values that only a snapshot can supply.
    Unfilled,
    /// The source has dropped all the columns whose values were missing.
    Filled,
    /// The sink no longer removes rows, so the kept ones are there on purpose.
    RowsAccepted,
}

impl From<CopyEvent> for StateChange {
    fn from(event: CopyEvent) -> Self {
        Self::Copy(event)
    }
}

/// The names that identify a table's replication state (`TableState`): the target table and its
/// source table.
pub(crate) struct CopyName {
    pub(crate) table: TableName,
    pub(crate) source: Option<String>,
}

impl From<&MergedPartition> for CopyName {
    fn from(partition: &MergedPartition) -> Self {
        Self { table: partition.name.clone(), source: partition.source.clone() }
    }
}

impl TableMapping {
    /// Returns the names of this table's states, among the mappings `all`. A table that holds several
    /// source partitions has one state per partition.
    pub(crate) fn state_names<'a>(&self, all: impl Iterator<Item = &'a Self>) -> Vec<CopyName> {
        let members = all.filter(|it| !it.is_dropped).filter_map(|it| it.member.as_ref());
        let own = members.map(|member| &member.partition).filter(|it| it.root == self.id);
        let mut names: Vec<_> = own.map(CopyName::from).collect();

        if names.is_empty() {
            let source = self.origin.as_ref().map(|(_, table)| table.clone());
            names.push(CopyName { table: self.table.clone(), source });
        }
        names
    }
}

impl Shape {
    /// Returns the name under which this table's replication state (`TableState`) is stored. Each
    /// source partition has its own state, even if partitions share a target table.
    pub(crate) fn copy_name(&self) -> CopyName {
        let source = self.source.as_ref().map(|(_, table)| table.clone());
        self.partition()
            .map_or_else(|| CopyName { table: self.table.clone(), source }, CopyName::from)
    }
}

/// The stored record of whether a target table matches its source table, and of its running snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableState {
    /// The name of the source table. `highwater replicate` looks up the state by this name.
    pub(crate) source: Option<String>,
    pub(crate) is_written: bool,
    pub(crate) copy: CopyState,
    /// Whether the table was dropped in the target. `copy` then has a defect too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_dropped: bool,
    /// Whether columns lack values. It is no defect of `copy`, because dropping those columns ends it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_unfilled: bool,
    /// Whether the sink has given up records since the last whole snapshot.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_lost_records: bool,
    /// Whether the running snapshot began without a target table, which its first row will create.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    awaits_table: bool,
    /// Whether the rows of the running snapshot are left out, because the table has no key and keeps
    /// its old rows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) declines_snapshot: bool,
    /// Set while the source is expected to repair the only defect of `copy`.
    #[serde(skip_serializing_if = "Option::is_none")]
    repetition: Option<Repetition>,
    /// Set until a read has supplied what the table missed while its name was taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stop: Option<ClaimStop>,
}

/// The members that releases up to 0.6 stored in place of [`TableState::copy`].
#[derive(Default, Deserialize)]
#[serde(default)]
struct EarlierState {
    defect: Option<String>,
    snapshot: Option<String>,
    kept: Option<KeptRows>,
    lacks_snapshot: bool,
}

impl TableState {
    fn after(mut self, change: impl Into<StateChange>) -> Self {
        let change = change.into();
        self.repetition = self.repetition_after(&change);
        let is_awaited = self.awaits_table && self.copy.is_reading();

        match change {
            StateChange::Copy(event) => self.copy.apply(event),
            StateChange::Written => self.is_written = true,
            StateChange::Missing => {
                self.is_dropped = true;
                self.copy = CopyState::default();
                self.copy.apply(CopyEvent::Damaged(Defect::Replaced));
                // A snapshot that has delivered no row yet still fills the next table.
                if is_awaited {
                    self.copy.apply(CopyEvent::SnapshotBegan);
                }
            }
            StateChange::Created => self.awaits_table = false,
            StateChange::SnapshotBegin { has_table } => {
                self.begin_snapshot(has_table);
                if let Some(stop) = &mut self.stop {
                    stop.is_resumed = true;
                }
            }
            StateChange::SnapshotEnd => self.end_snapshot(),
            // Until the rows arrive, the table is like one whose snapshot runs: it gets no constraints,
            // and an update need not find its row.
            StateChange::MissedCopy { has_table, .. } => {
                self.copy.apply(CopyEvent::Gap(Gap::DirectCopy));
                self.begin_snapshot(has_table);
            }
            StateChange::ChangesReplaced { .. } => {
                self.copy.apply(CopyEvent::Gap(Gap::NeedsSnapshot));
            }
            StateChange::RecordsLost => {
                self.has_lost_records = true;
                self.copy.apply(CopyEvent::Gap(Gap::NeedsSnapshot));
            }
            StateChange::Unfilled => {
                self.is_unfilled = true;
                // The rows that a running snapshot has delivered lack the values too.
                if self.copy.is_reading() && !is_awaited {
                    self.copy.apply(CopyEvent::Gap(Gap::MissingDefault));
                }
            }
            StateChange::Filled => self.is_unfilled = false,
            StateChange::RowsAccepted => self.copy.set_kept_rows(None),
        }

        if self.stop.is_some() && self.copy.defect().is_none() {
            self.copy.apply(SKIPPED);
        }
        self
    }

    fn begin_snapshot(&mut self, has_table: bool) {
        self.declines_snapshot = false;
        self.awaits_table = !has_table;
        self.copy.apply(CopyEvent::SnapshotBegan);
    }

    fn end_snapshot(&mut self) {
        self.declines_snapshot = false;
        self.awaits_table = false;
        self.stop.take_if(|stop| stop.is_resumed);
        if self.copy.is_reading() {
            self.is_dropped = false;
            self.is_unfilled &= self.copy.lasting_defect() == Some(Defect::Replaced);
            self.has_lost_records = false;
        }
        self.copy.apply(CopyEvent::SnapshotEnded(None));
    }

    fn with_stop(self, stop: ClaimStop) -> Self {
        Self { stop: Some(stop), ..self }.after(SKIPPED)
    }

    /// Gives up a read that will not come, so a copy remains incomplete. A table that waited for a claim
    /// has no copy. The source reads no partitioned table either, and each partition has its own stop.
    fn without_read(self) -> Self {
        if self.stop.as_ref().is_some_and(|stop| !stop.claim.is_rename) {
            return Self::default();
        }

        let mut copy = CopyState::default();
        copy.set_kept_rows(self.copy.kept_rows().cloned());
        Self { copy, stop: None, ..self }.after(SKIPPED)
    }

    fn repetition_after(&self, change: &StateChange) -> Option<Repetition> {
        match change {
            StateChange::MissedCopy { now_s, .. } | StateChange::ChangesReplaced { now_s } => {
                let has_other_cause = self.differs() && self.repetition.is_none();
                (!has_other_cause).then_some(Repetition::Awaited { since: *now_s })
            }
            StateChange::SnapshotBegin { .. } => self.repetition.and(Some(Repetition::Running)),
            // The repeated read also supplies the row that a change did not find.
            StateChange::Written
            | StateChange::Created
            | StateChange::Copy(CopyEvent::RowNotFound)
            | StateChange::Filled
            | StateChange::RowsAccepted => self.repetition,
            StateChange::Copy(_)
            | StateChange::SnapshotEnd
            | StateChange::Missing
            | StateChange::RecordsLost
            | StateChange::Unfilled => None,
        }
    }

    fn with_kept_rows(mut self, kept: KeptRows) -> Self {
        self.copy.set_kept_rows(Some(kept));
        self
    }

    fn with_declined_snapshot(self) -> Self {
        Self { declines_snapshot: true, ..self }.after(SKIPPED)
    }

    /// Returns true if the table may differ from its source, for another reason than a running snapshot.
    pub(crate) const fn differs(&self) -> bool {
        self.copy.defect().is_some() || self.has_kept_rows() || self.is_unfilled
    }

    /// Returns true if the table has rows whose removal needs an operator's consent.
    pub(crate) const fn has_kept_rows(&self) -> bool {
        self.copy.kept_rows().is_some()
    }

    /// Returns true if the source is expected to end the defect by itself, so that no repair is needed.
    pub(crate) const fn is_being_repeated(&self, now_s: i64) -> bool {
        match self.repetition {
            Some(Repetition::Awaited { since }) => {
                now_s.saturating_sub(since) < REPETITION_TIMEOUT_S
            }
            Some(Repetition::Running) => true,
            None => false,
        }
    }

    /// Returns true if the sink must request a read. A table that somebody has dropped gets none,
    /// because that may have been intended.
    pub(crate) fn needs_read(&self, now_s: i64) -> bool {
        self.copy.defect() == Some(Defect::Replaced)
            && !self.is_dropped
            && !self.is_being_repeated(now_s)
    }

    /// Returns the table's name in the source, without its database.
    pub(crate) fn source_name(&self) -> Option<String> {
        Some(source_table(self.source.as_deref()?).to_string())
    }

    /// Returns the table's name in the source, if it has a stop.
    pub(crate) fn stopped_source(&self) -> Option<String> {
        self.stop.as_ref()?;
        self.source_name()
    }

    /// Returns true if the state says anything that is worth storing.
    const fn needs_row(&self) -> bool {
        self.is_written || self.differs() || self.copy.is_reading()
    }

    /// Parses a stored state from JSON. If the JSON is invalid, the target table is treated as
    /// having missed a change, never as complete.
    pub(crate) fn parse(json: &str) -> Self {
        let parsed = serde_json::from_str(json).and_then(Self::of_any_release);
        parsed.unwrap_or_else(|_| Self::default().after(SKIPPED))
    }

    fn of_any_release(mut json: Value) -> serde_json::Result<Self> {
        if json.get("copy").is_some() {
            return serde_json::from_value(json);
        }

        // Such a table was stopped by an error, and its later changes were discarded.
        let was_stopped = json["stop"].is_object() && json["stop"]["claim"].is_null();
        if was_stopped {
            json["stop"] = Value::Null;
        }
        let EarlierState { defect, snapshot, kept, lacks_snapshot } =
            EarlierState::deserialize(&json)?;
        let mut state: Self = serde_json::from_value(json)?;

        state.is_dropped = defect.as_deref() == Some("dropped");
        state.is_unfilled = defect.as_deref() == Some("unfilled");
        state.has_lost_records = was_stopped;
        state.awaits_table = snapshot.as_deref() == Some("awaiting_table");
        state.copy.set_kept_rows(kept);

        if state.is_dropped || was_stopped {
            state.copy.apply(CopyEvent::Damaged(Defect::Replaced));
        } else if lacks_snapshot || defect.as_deref() == Some("missed_changes") {
            state.copy.apply(SKIPPED);
        }
        if snapshot.is_some() {
            state.copy.apply(CopyEvent::SnapshotBegan);
        }
        if snapshot.as_deref() == Some("outdated") {
            state.copy.apply(CopyEvent::Damaged(Defect::UnloggedCascade));
        }
        Ok(state)
    }
}

/// Returns the SQL statement that an operator can run to clear the warning that a table differs
/// from its source.
pub(crate) fn dismissal(table: &str) -> String {
    format!(
        "DELETE FROM {TABLES} WHERE target_table = {}",
        RowKey::State(table.to_owned()).literal()
    )
}

impl Target {
    /// Reads this connector's stored `TableState`s that satisfy the SQL `condition`, by table name.
    /// A state records whether a target table matches its source table.
    async fn copy_states(&mut self, condition: &str) -> Result<BTreeMap<String, TableState>> {
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {} AND {} AND {condition}",
            StoredRow::COLUMNS,
            literal(&self.connector),
            RowGroup::States.condition()
        );

        let mut states = BTreeMap::new();
        for row in StoredRow::parse_all(self.query(&sql).await?) {
            if let RowContents::Note(RowKey::State(table), json) = row.contents {
                states.insert(table, TableState::parse(&json));
            }
        }
        Ok(states)
    }

    pub(crate) async fn copy_state(&mut self, table: &TableName) -> Result<TableState> {
        let mut rows = self.named_rows(&RowKey::state(table)).await?;
        rows.retain(|row| matches!(row.contents, RowContents::Note(..)));
        Ok(self.own_text(&rows).map(TableState::parse).unwrap_or_default())
    }

    /// Returns true if a table's state has been read ahead.
    pub(crate) fn knows_state(&self, table: &TableName) -> bool {
        self.prefetched_rows(&RowKey::state(table)).is_some()
    }

    /// Returns the states of the target tables that differ from their source.
    pub(crate) async fn defects(&mut self) -> Result<Defects> {
        let mut states = self.copy_states(DIFFERS).await?;
        states.retain(|_, state| state.differs());
        Ok(states)
    }

    /// Updates the stored state that says whether a target table matches its source table. Uses the
    /// open transaction if there is one.
    pub(crate) async fn note(
        &mut self,
        shape: &Shape,
        change: impl Into<StateChange>,
    ) -> Result<()> {
        self.note_named(shape.copy_name(), change).await
    }

    pub(crate) async fn note_named(
        &mut self,
        name: CopyName,
        change: impl Into<StateChange>,
    ) -> Result<()> {
        self.change_state(name, |state| state.after(change)).await
    }

    /// Records that a table keeps rows which the sink would otherwise have removed.
    pub(crate) async fn note_kept(&mut self, name: CopyName, kept: KeptRows) -> Result<()> {
        self.change_state(name, |state| state.with_kept_rows(kept)).await
    }

    /// Records that the sink leaves out a table's rows until a read of it begins.
    pub(crate) async fn note_stop(&mut self, name: CopyName, stop: ClaimStop) -> Result<()> {
        self.change_state(name, |state| state.with_stop(stop)).await
    }

    /// Records that the read which ends the stop in `state` may remove all other rows of `table`.
    pub(crate) async fn note_consent(&mut self, table: &str, state: &TableState) -> Result<()> {
        let mut stop = state.stop.clone();
        if let Some(stop) = &mut stop {
            stop.has_consent = true;
        }
        self.replace_state(table, state, &TableState { stop, ..state.clone() }).await
    }

    /// Records that no read will come for the source tables `tables`.
    pub(crate) async fn give_up_reads(&mut self, tables: &[String]) -> Result<()> {
        for (table, old) in self.defects().await? {
            if old.source_name().is_some_and(|source| tables.contains(&source)) {
                self.replace_state(&table, &old, &old.clone().without_read()).await?;
            }
        }
        Ok(())
    }

    /// Removes the states that only say that the source table `id` waits for a claim, except that of the
    /// table `kept`.
    pub(crate) async fn forget_claim_stops(&mut self, id: &str, kept: Option<&str>) -> Result<()> {
        for (table, old) in self.defects().await? {
            let stop = old.stop.as_ref().filter(|it| it.table_id == id);
            if stop.is_some_and(|stop| !stop.claim.is_rename) && kept != Some(&table) {
                self.replace_state(&table, &old, &TableState::default()).await?;
            }
        }
        Ok(())
    }

    /// Records that the rows of the snapshot which has just begun are not written.
    pub(crate) async fn decline_snapshot(&mut self, name: CopyName) -> Result<()> {
        self.change_state(name, TableState::with_declined_snapshot).await
    }

    /// Ends the reports of kept rows, for a sink whose settings keep all rows.
    pub(crate) async fn accept_kept_rows(&mut self) -> Result<()> {
        for (table, old) in self.defects().await?.into_iter().filter(|(_, it)| it.has_kept_rows()) {
            self.replace_state(&table, &old, &old.clone().after(StateChange::RowsAccepted)).await?;
        }
        Ok(())
    }

    async fn change_state(
        &mut self,
        name: CopyName,
        change: impl FnOnce(TableState) -> TableState,
    ) -> Result<()> {
        let old = self.copy_state(&name.table).await?;
        let new = change(old.clone());
        if new == old {
            return Ok(());
        }
        let source = name.source.or(new.source);
        self.replace_state(&name.table.to_string(), &old, &TableState { source, ..new }).await
    }

    /// Moves a table's stored `TableState` from the name `from` to the name `to`. Deletes the state
    /// if `to` is `None`.
    pub(crate) async fn move_state(
        &mut self,
        from: &TableName,
        to: Option<&TableName>,
        source: Option<&str>,
    ) -> Result<()> {
        let state = self.copy_state(from).await?;
        let empty = TableState::default();
        self.replace_state(&from.to_string(), &state, &empty).await?;
        let Some(to) = to else { return Ok(()) };
        let source = source.map(str::to_owned).or_else(|| state.source.clone());
        self.replace_state(&to.to_string(), &empty, &TableState { source, ..state }).await
    }

    /// Reports the tables of all running snapshots as incomplete, until a later snapshot ends.
    pub(super) async fn note_skipped_records(&mut self) -> Result<()> {
        for (table, old) in self.copy_states(HAS_SNAPSHOT).await? {
            self.replace_state(&table, &old, &old.clone().after(CopyEvent::PositionChanged))
                .await?;
        }
        Ok(())
    }

    /// Reports the tables of `topic` as incomplete, because an operator has skipped some of its records.
    pub(super) async fn note_skipped_in(&mut self, topic: &str) -> Result<()> {
        let all = self.mappings(None).await?;
        let copies = all.iter().filter(|it| !it.is_dropped && !it.columns.is_empty());
        let mut names: Vec<_> = copies.flat_map(|it| it.state_names(all.iter())).collect();

        // A trail has all tables, and any other topic the one that its name ends with.
        let has_topic = |name: &CopyName| {
            name.source
                .as_ref()
                .is_some_and(|it| topic.ends_with(&format!(".{}", source_table(it))))
        };
        if names.iter().any(has_topic) {
            names.retain(has_topic);
        }

        for name in names {
            self.note_named(name, SKIPPED).await?;
        }
        Ok(())
    }

    async fn replace_state(
        &mut self,
        table: &str,
        old: &TableState,
        new: &TableState,
    ) -> Result<()> {
        self.has_new_defects |= old.differs() || new.differs();
        let key = RowKey::State(table.to_owned());
        if !new.needs_row() {
            return self.write_row(&key, None, vec![self.row_deletion(&key).into()]).await;
        }
        self.store_row(&key, &serde_json::to_string(new).unwrap_or_default()).await
    }
}

#[cfg(test)]
mod tests {
    use super::StateChange::{Created, Filled, Missing, RowsAccepted, SnapshotEnd, Unfilled};
    use super::*;
    use crate::shared::target::PendingClaim;

    const BEGIN: StateChange = StateChange::SnapshotBegin { has_table: true };
    const EARLY: StateChange = StateChange::SnapshotBegin { has_table: false };
    const SKIP: StateChange = StateChange::Copy(SKIPPED);
    const NOT_FOUND: StateChange = StateChange::Copy(CopyEvent::RowNotFound);
    const MISSED: StateChange = StateChange::MissedCopy { has_table: true, now_s: 0 };
    const KEPT: &str = r#""kept":{"rows":5,"cause":"extra_rows"}"#;

    fn after(start: &TableState, changes: &[StateChange]) -> TableState {
        changes.iter().cloned().fold(start.clone(), TableState::after)
    }

    fn state(changes: &[StateChange]) -> TableState {
        after(&TableState::default(), changes)
    }

    fn stopped(is_rename: bool) -> TableState {
        let table = TableName { schema: None, table: "notes".to_owned() };
        state(&[BEGIN]).with_stop(ClaimStop::new("1", PendingClaim { table, is_rename }))
    }

    #[test]
    fn the_states_of_earlier_releases_keep_their_meaning() {
        let cascade = StateChange::Copy(CopyEvent::Damaged(Defect::UnloggedCascade));
        for (members, changes) in [
            (r#""defect":null,"snapshot":null"#, vec![]),
            (r#""defect":null,"snapshot":"awaiting_table""#, vec![EARLY]),
            (r#""defect":"missed_changes","snapshot":"running""#, vec![SKIP, BEGIN]),
            (r#""defect":"missed_changes","snapshot":"outdated""#, vec![SKIP, BEGIN, cascade]),
            (r#""defect":"unfilled""#, vec![Unfilled]),
            (r#""defect":"dropped""#, vec![Missing]),
            (
                r#""defect":"missed_changes","stop":{"table_id":"1","offset":7}"#,
                vec![StateChange::RecordsLost],
            ),
        ] {
            let converted = TableState::parse(&format!("{{{members}}}"));
            assert_eq!(converted, state(&changes), "{members}");
            assert_eq!(TableState::parse(&serde_json::to_string(&converted).unwrap()), converted);
        }

        let claim = r#""claim":{"table":{"schema":null,"table":"notes"},"is_rename":true}"#;
        let stop = format!(r#""stop":{{"table_id":"1","offset":null,{claim}}}"#);
        let stored = format!(r#"{{"defect":"missed_changes",{stop}}}"#);
        assert_eq!(TableState::parse(&stored), stopped(true));
        assert!(TableState::parse("{").differs());
    }

    #[test]
    fn only_lost_records_cause_a_read() {
        assert!(state(&[StateChange::RecordsLost]).needs_read(0));
        for changes in [
            &[SKIP][..],
            &[Missing],
            &[Unfilled],
            &[StateChange::RecordsLost, BEGIN, SKIP, SnapshotEnd],
        ] {
            assert!(!state(changes).needs_read(0), "{changes:?}");
        }
    }

    #[test]
    fn without_a_read_only_a_table_that_has_a_copy_stays_incomplete() {
        assert_eq!(stopped(false).without_read(), TableState::default());
        for waiting in [stopped(true), state(&[StateChange::RecordsLost])] {
            let ended = waiting.without_read();
            assert!(ended.differs() && ended.stop.is_none() && !ended.needs_read(0));
        }
    }

    #[test]
    fn only_a_whole_snapshot_refills_a_dropped_table() {
        assert!(!state(&[Missing, Created, BEGIN, NOT_FOUND, SnapshotEnd]).differs());
        assert!(!state(&[Missing, EARLY, Missing, Created, SnapshotEnd]).differs());
        for changes in [
            &[Missing, Created, NOT_FOUND, SnapshotEnd][..],
            &[BEGIN, Missing, Created, SnapshotEnd],
            &[Missing, EARLY, Created, Missing, Created, SnapshotEnd],
            &[Missing, Created, BEGIN, SKIP, SnapshotEnd],
        ] {
            assert!(state(changes).differs() && state(changes).is_dropped, "{changes:?}");
        }
    }

    #[test]
    fn missing_values_end_with_their_columns_or_a_later_snapshot() {
        assert!(!state(&[Unfilled, Filled]).differs());
        assert!(!state(&[Unfilled, BEGIN, SnapshotEnd]).differs());
        assert!(state(&[BEGIN, Unfilled, SnapshotEnd]).is_unfilled);
        assert!(state(&[SKIP, Unfilled, Filled]).differs());
    }

    #[test]
    fn a_read_that_the_source_announces_needs_no_repair() {
        let late = REPETITION_TIMEOUT_S;
        for gap in [MISSED, StateChange::ChangesReplaced { now_s: 0 }] {
            let missed = state(&[gap]);
            assert!(missed.differs() && !missed.needs_read(1) && missed.needs_read(late));
            assert!(after(&missed, &[NOT_FOUND, MISSED]).is_being_repeated(1));
            assert!(after(&missed, &[BEGIN]).is_being_repeated(late));
            assert_eq!(after(&missed, &[BEGIN, SnapshotEnd]), TableState::default());
        }

        for changes in [&[NOT_FOUND, MISSED][..], &[MISSED, BEGIN, SKIP], &[MISSED, Missing]] {
            assert!(!state(changes).is_being_repeated(1), "{changes:?}");
        }
    }

    #[test]
    fn a_table_that_waited_for_a_claim_is_incomplete_until_a_later_snapshot_ends() {
        let stopped = stopped(false);

        assert_eq!(after(&stopped, &[BEGIN, SnapshotEnd]), TableState::default());
        assert!(after(&stopped, &[BEGIN, SKIP, SnapshotEnd]).differs());
        for changes in [&[SnapshotEnd][..], &[MISSED, SnapshotEnd], &[Unfilled, Filled]] {
            assert_eq!(after(&stopped, changes), stopped, "{changes:?}");
        }
    }

    #[test]
    fn kept_rows_are_remembered_until_a_whole_snapshot_ends() {
        let kept = TableState::parse(&format!(r#"{{"defect":"kept_rows",{KEPT}}}"#));

        assert!(after(&kept, &[BEGIN]).has_kept_rows());
        assert!(after(&kept, &[BEGIN, SKIP, SnapshotEnd]).has_kept_rows());
        assert!(!after(&kept, &[BEGIN, SnapshotEnd]).differs());
        assert!(!after(&kept, &[RowsAccepted]).differs());
    }

    #[test]
    fn accepting_kept_rows_does_not_hide_a_declined_snapshot() {
        let stored = format!(r#"{{"defect":"kept_rows",{KEPT},"lacks_snapshot":true}}"#);
        for declined in [TableState::parse(&stored), state(&[BEGIN]).with_declined_snapshot()] {
            assert!(after(&declined, &[SnapshotEnd, RowsAccepted]).differs());
            assert!(!after(&declined, &[BEGIN, SnapshotEnd, RowsAccepted]).differs());
        }
    }
}
