//! Tracks whether each target table differs from its source table, and why. A complete snapshot
//! marks the table as matching again.

use std::collections::BTreeMap;

use highwater_sink_task::KeptRows;
use serde::{Deserialize, Serialize};

use super::{TableStop, Target};
use crate::error::Result;
use crate::shared::record::{MergedPartition, Shape, TableName, source_table};
use crate::shared::sql::bookkeeping::{RowContents, RowGroup, RowKey, StoredRow, TABLES};
use crate::shared::sql::literal;

/// The reason that a target table differs from its source table. If several reasons apply, the
/// variant that is declared last is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Defect {
    /// The target table has rows that a snapshot did not deliver, and that need an operator's consent
    /// to be removed.
    KeptRows,
    /// A source change was not applied to the target table. A connector skipped the
    /// change, its record lacked values, or it matched no target row.
    MissedChanges,
    /// After a schema change, the target table lacks values. Only a new snapshot can supply them.
    Unfilled,
    /// The table was dropped in the target.
    Dropped,
}

/// The states of the target tables that differ from their source.
pub(crate) type Defects = BTreeMap<String, CopyState>;

/// The progress of a table's running snapshot. It is discarded if a record is skipped, because the
/// snapshot is then incomplete.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SnapshotStage {
    /// The snapshot has begun, but the target table does not exist yet. The first row will create
    /// it.
    AwaitingTable,
    Running,
    /// The snapshot is running, but rows that it has already delivered may be outdated. The sink
    /// could not reproduce a source foreign key action, such as a cascading delete, on them.
    Outdated,
}

/// The progress of the read with which a source repeats a direct copy that the sink has missed.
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

/// An event that affects whether a target table is known to match its source table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CopyEvent {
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
    /// A record was skipped, so a running snapshot is incomplete.
    Skipped,
    /// The sink continues at another place, so a running snapshot may lack rows.
    PositionChanged,
    MissedChange,
    /// The sink could not reproduce a source foreign key action, such as a cascading delete, on the
    /// target table, or a schema change on a row that waited outside it.
    ///
    /// A snapshot that is already running cannot repair the table, because it may have read the
    /// affected rows before the action.
    MissedAction,
    Unfilled,
    /// The target table no longer lacks values, because the source has dropped all the columns
    /// whose values were missing.
    Filled,
    /// The sink no longer removes rows, so the kept ones are there on purpose.
    RowsAccepted,
}

/// The names that identify a table's replication state (`CopyState`): the target table and its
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

impl Shape {
    /// Returns the name under which this table's replication state (`CopyState`) is stored. Each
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
pub(crate) struct CopyState {
    /// The name of the source table. `highwater replicate` looks up the state by this name.
    pub(crate) source: Option<String>,
    pub(crate) is_written: bool,
    pub(crate) defect: Option<Defect>,
    snapshot: Option<SnapshotStage>,
    /// The rows that the sink has not removed. `defect` is then set too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) kept: Option<KeptRows>,
    /// Whether the rows of the running snapshot are left out, because the table has no key and keeps
    /// its old rows.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) declines_snapshot: bool,
    /// Whether the table lacks the rows of a snapshot that was declined.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lacks_snapshot: bool,
    /// Set while a missed direct copy is the only reason for `defect`.
    #[serde(skip_serializing_if = "Option::is_none")]
    repetition: Option<Repetition>,
    /// Set while the table waits for a read because an error has stopped it. `defect` is then set too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) stop: Option<TableStop>,
}

impl CopyState {
    fn after(mut self, event: CopyEvent) -> Self {
        self.repetition = self.repetition_after(event);
        match event {
            // Until the rows arrive, the table is like one whose snapshot runs: it gets no constraints,
            // and an update need not find its row.
            CopyEvent::MissedCopy { has_table, .. } => {
                let awaiting = self
                    .clone()
                    .after(CopyEvent::MissedChange)
                    .after(CopyEvent::SnapshotBegin { has_table });
                self = Self { repetition: self.repetition, stop: self.stop, ..awaiting };
            }
            CopyEvent::Written => self.is_written = true,
            CopyEvent::Missing => {
                self.defect = Some(Defect::Dropped);
                self.kept = None;
                self.snapshot.take_if(|snapshot| *snapshot == SnapshotStage::Running);
            }
            // A snapshot that awaited the table now runs. Without a snapshot, nothing changes.
            CopyEvent::Created => self.snapshot = self.snapshot.and(Some(SnapshotStage::Running)),
            CopyEvent::SnapshotBegin { has_table } => {
                self.declines_snapshot = false;
                if let Some(stop) = &mut self.stop {
                    stop.is_resumed = true;
                }
                self.snapshot = Some(if has_table {
                    SnapshotStage::Running
                } else {
                    SnapshotStage::AwaitingTable
                });
            }
            CopyEvent::SnapshotEnd => {
                self.declines_snapshot = false;
                self.stop.take_if(|stop| stop.is_resumed);
                // An incomplete snapshot has no stage, so it clears no defect.
                if let Some(ended) = self.snapshot.take() {
                    self.lacks_snapshot = false;
                    self = self.after(CopyEvent::RowsAccepted);
                    if ended != SnapshotStage::Outdated {
                        self.defect = None;
                    }
                }
            }
            CopyEvent::RowsAccepted => {
                self.kept = None;
                self.defect = self.defect.filter(|defect| *defect != Defect::KeptRows);
                if std::mem::take(&mut self.lacks_snapshot) {
                    self = self.after(CopyEvent::MissedChange);
                }
            }
            CopyEvent::Skipped => self.snapshot = None,
            // A first copy has no defect yet, and would otherwise count as complete.
            CopyEvent::PositionChanged => {
                if self.snapshot.take().is_some() {
                    self.defect = self.defect.max(Some(Defect::MissedChanges));
                }
            }
            // A running snapshot still reads the row that such a change did not find.
            CopyEvent::MissedChange => self.defect = self.defect.max(Some(Defect::MissedChanges)),
            CopyEvent::MissedAction => {
                self.defect = self.defect.max(Some(Defect::MissedChanges));
                self.snapshot = self.snapshot.and(Some(SnapshotStage::Outdated));
            }
            CopyEvent::Unfilled => {
                self.defect = self.defect.max(Some(Defect::Unfilled));
                self.snapshot.take_if(|snapshot| *snapshot == SnapshotStage::Running);
            }
            CopyEvent::Filled => {
                let kept = self.kept.as_ref().map(|_| Defect::KeptRows);
                self.defect = self.defect.filter(|defect| *defect != Defect::Unfilled).or(kept);
            }
        }

        if self.stop.is_some() {
            self.defect = self.defect.max(Some(Defect::MissedChanges));
        }
        self
    }

    fn with_stop(self, stop: TableStop) -> Self {
        Self { stop: Some(stop), ..self }.after(CopyEvent::Skipped)
    }

    /// Ends a stop without a read, so a copy remains incomplete. A table that waited for a claim has
    /// no copy. The source reads no partitioned table either, and each partition has its own stop.
    fn without_read(self) -> Self {
        match self.stop.as_ref().and_then(|stop| stop.claim.as_ref()) {
            Some(claim) if !claim.is_rename => Self::default(),
            _ => Self { stop: None, ..self },
        }
    }

    fn repetition_after(&self, event: CopyEvent) -> Option<Repetition> {
        match event {
            CopyEvent::MissedCopy { now_s, .. } => {
                let has_other_cause = self.defect.is_some() && self.repetition.is_none();
                (!has_other_cause).then_some(Repetition::Awaited { since: now_s })
            }
            CopyEvent::SnapshotBegin { .. } => self.repetition.and(Some(Repetition::Running)),
            // The repeated read also supplies the row that a change did not find.
            CopyEvent::Written
            | CopyEvent::Created
            | CopyEvent::MissedChange
            | CopyEvent::Filled
            | CopyEvent::RowsAccepted => self.repetition,
            CopyEvent::SnapshotEnd
            | CopyEvent::Missing
            | CopyEvent::Skipped
            | CopyEvent::PositionChanged
            | CopyEvent::MissedAction
            | CopyEvent::Unfilled => None,
        }
    }

    fn with_kept_rows(self, kept: KeptRows) -> Self {
        Self { defect: self.defect.or(Some(Defect::KeptRows)), kept: Some(kept), ..self }
    }

    fn with_declined_snapshot(self) -> Self {
        Self {
            snapshot: None,
            declines_snapshot: true,
            lacks_snapshot: true,
            repetition: None,
            ..self
        }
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

    /// Returns the source's name of the table, if an error has stopped it.
    pub(crate) fn stopped_source(&self) -> Option<String> {
        self.stop.as_ref()?;
        Some(source_table(self.source.as_deref()?).to_string())
    }

    /// Returns true if a snapshot of the table is running.
    pub(crate) const fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Returns true if the state says anything that is worth storing.
    const fn needs_row(&self) -> bool {
        self.is_written || self.defect.is_some() || self.snapshot.is_some()
    }

    /// Parses a stored state from JSON. If the JSON is invalid, the target table is treated as
    /// having missed a change, never as complete.
    pub(super) fn parse(json: &str) -> Self {
        serde_json::from_str(json)
            .unwrap_or_else(|_| Self::default().after(CopyEvent::MissedChange))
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
    /// Reads this connector's stored `CopyState`s that satisfy the SQL `condition`, by table name.
    /// A state records whether a target table matches its source table.
    async fn copy_states(&mut self, condition: &str) -> Result<BTreeMap<String, CopyState>> {
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE connector = {} AND {} AND {condition}",
            StoredRow::COLUMNS,
            literal(&self.connector),
            RowGroup::States.condition()
        );

        let mut states = BTreeMap::new();
        for row in StoredRow::parse_all(self.query(&sql).await?) {
            if let RowContents::Note(RowKey::State(table), json) = row.contents {
                states.insert(table, CopyState::parse(&json));
            }
        }
        Ok(states)
    }

    pub(crate) async fn copy_state(&mut self, table: &TableName) -> Result<CopyState> {
        let mut rows = self.named_rows(&RowKey::state(table)).await?;
        rows.retain(|row| matches!(row.contents, RowContents::Note(..)));
        Ok(self.own_text(&rows).map(CopyState::parse).unwrap_or_default())
    }

    /// Returns true if a table's state has been read ahead.
    pub(crate) fn knows_state(&self, table: &TableName) -> bool {
        self.prefetched_rows(&RowKey::state(table)).is_some()
    }

    /// Returns the states of the target tables that differ from their source.
    pub(crate) async fn defects(&mut self) -> Result<Defects> {
        let mut states = self.copy_states("source_name NOT LIKE '%\"defect\":null%'").await?;
        states.retain(|_, state| state.defect.is_some());
        Ok(states)
    }

    /// Updates the stored state that says whether a target table matches its source table,
    /// according to `event`. Uses the open transaction if there is one.
    pub(crate) async fn note(&mut self, shape: &Shape, event: CopyEvent) -> Result<()> {
        self.note_named(shape.copy_name(), event).await
    }

    pub(crate) async fn note_named(&mut self, name: CopyName, event: CopyEvent) -> Result<()> {
        self.change_state(name, |state| state.after(event)).await
    }

    /// Records that a table keeps rows which the sink would otherwise have removed.
    pub(crate) async fn note_kept(&mut self, name: CopyName, kept: KeptRows) -> Result<()> {
        self.change_state(name, |state| state.with_kept_rows(kept)).await
    }

    /// Records that the sink leaves out a table's rows until a read of it begins.
    pub(crate) async fn note_stop(&mut self, name: CopyName, stop: TableStop) -> Result<()> {
        self.change_state(name, |state| state.with_stop(stop)).await
    }

    /// Records that the read which ends the stop in `state` may remove all other rows of `table`.
    pub(crate) async fn note_consent(&mut self, table: &str, state: &CopyState) -> Result<()> {
        let mut stop = state.stop.clone();
        if let Some(stop) = &mut stop {
            stop.has_consent = true;
        }
        self.replace_state(table, state, &CopyState { stop, ..state.clone() }).await
    }

    /// Removes the stop of a table for which no read will come.
    pub(crate) async fn end_stop(&mut self, table: &str) -> Result<()> {
        let Some(old) = self.defects().await?.remove(table) else { return Ok(()) };
        self.replace_state(table, &old, &old.clone().without_read()).await
    }

    /// Removes the states that only say that the source table `id` waits for a claim, except that of the
    /// table `kept`.
    pub(crate) async fn forget_claim_stops(&mut self, id: &str, kept: Option<&str>) -> Result<()> {
        for (table, old) in self.defects().await? {
            let claim =
                old.stop.as_ref().filter(|it| it.table_id == id).and_then(|it| it.claim.as_ref());
            if claim.is_some_and(|claim| !claim.is_rename) && kept != Some(&table) {
                self.replace_state(&table, &old, &CopyState::default()).await?;
            }
        }
        Ok(())
    }

    /// Removes the offsets from all stops, because they mean nothing in a recreated trail.
    pub(crate) async fn forget_stop_offsets(&mut self) -> Result<()> {
        for (table, old) in self.defects().await? {
            let mut new = old.clone();
            let Some(stop) = &mut new.stop else { continue };
            stop.offset = None;
            self.replace_state(&table, &old, &new).await?;
        }
        Ok(())
    }

    /// Records that the rows of the snapshot which has just begun are not written.
    pub(crate) async fn decline_snapshot(&mut self, name: CopyName) -> Result<()> {
        self.change_state(name, CopyState::with_declined_snapshot).await
    }

    /// Ends the reports of kept rows, for a sink whose settings keep all rows.
    pub(crate) async fn accept_kept_rows(&mut self) -> Result<()> {
        for (table, old) in self.copy_states("source_name LIKE '%\"kept\":%'").await? {
            self.replace_state(&table, &old, &old.clone().after(CopyEvent::RowsAccepted)).await?;
        }
        Ok(())
    }

    async fn change_state(
        &mut self,
        name: CopyName,
        change: impl FnOnce(CopyState) -> CopyState,
    ) -> Result<()> {
        let old = self.copy_state(&name.table).await?;
        let new = change(old.clone());
        if new == old {
            return Ok(());
        }
        let source = name.source.or(new.source);
        self.replace_state(&name.table.to_string(), &old, &CopyState { source, ..new }).await
    }

    /// Moves a table's stored `CopyState` from the name `from` to the name `to`. Deletes the state
    /// if `to` is `None`.
    pub(crate) async fn move_state(
        &mut self,
        from: &TableName,
        to: Option<&TableName>,
        source: Option<&str>,
    ) -> Result<()> {
        let state = self.copy_state(from).await?;
        let empty = CopyState::default();
        self.replace_state(&from.to_string(), &state, &empty).await?;
        let Some(to) = to else { return Ok(()) };
        let source = source.map(str::to_owned).or_else(|| state.source.clone());
        self.replace_state(&to.to_string(), &empty, &CopyState { source, ..state }).await
    }

    /// Reports the tables of all running snapshots as incomplete, until a later snapshot ends.
    pub(super) async fn note_skipped_records(&mut self) -> Result<()> {
        for (table, old) in self.copy_states("source_name NOT LIKE '%\"snapshot\":null%'").await? {
            self.replace_state(&table, &old, &old.clone().after(CopyEvent::PositionChanged))
                .await?;
        }
        Ok(())
    }

    async fn replace_state(&mut self, table: &str, old: &CopyState, new: &CopyState) -> Result<()> {
        self.has_new_defects |=
            old.defect != new.defect || old.kept != new.kept || old.stop != new.stop;
        let key = RowKey::State(table.to_owned());
        if !new.needs_row() {
            return self.write_row(&key, None, vec![self.row_deletion(&key).into()]).await;
        }
        self.store_row(&key, &serde_json::to_string(new).unwrap_or_default()).await
    }
}

#[cfg(test)]
mod tests {
    use highwater_sink_task::copy as shared;

    use super::CopyEvent::{Created, MissedChange, Missing, Skipped, SnapshotEnd};
    use super::*;
    use crate::shared::target::PendingClaim;

    /// Returns the events with which the sink records an event of the shared rules.
    fn own_events(event: &shared::CopyEvent) -> Vec<CopyEvent> {
        match event {
            shared::CopyEvent::SnapshotBegan => vec![CopyEvent::SnapshotBegin { has_table: true }],
            shared::CopyEvent::SnapshotEnded(_) => vec![SnapshotEnd],
            shared::CopyEvent::Gap(_) => vec![MissedChange, Skipped],
            shared::CopyEvent::Damaged(_) => vec![CopyEvent::MissedAction],
            shared::CopyEvent::RowNotFound => vec![MissedChange],
            shared::CopyEvent::PositionChanged => vec![CopyEvent::PositionChanged],
        }
    }

    #[test]
    fn without_a_read_only_a_table_that_has_a_copy_stays_incomplete() {
        let claim = |is_rename| {
            let table = TableName { schema: None, table: "notes".to_owned() };
            TableStop::of_claim("1", PendingClaim { table, is_rename })
        };
        let ended = |stop| CopyState::default().with_stop(stop).without_read();

        assert_eq!(ended(claim(false)), CopyState::default());
        for stop in [claim(true), TableStop::default()] {
            let state = ended(stop);
            assert_eq!((state.defect, state.stop), (Some(Defect::MissedChanges), None));
        }
    }

    #[test]
    fn every_short_history_has_the_outcome_of_the_shared_rules() {
        for history in shared::short_histories() {
            let mut reference = shared::CopyState::default();
            let mut own = CopyState::default();
            for event in &history {
                reference.apply(event.clone());
                own = own_events(event).into_iter().fold(own, CopyState::after);
            }

            assert_eq!(own.defect.is_some(), reference.defect().is_some(), "{history:?}");
            assert_eq!(own.has_snapshot(), reference.is_reading(), "{history:?}");
        }
    }

    #[test]
    fn only_a_whole_snapshot_ends_a_defect() {
        let defect = |events: &[CopyEvent]| {
            events.iter().copied().fold(CopyState::default(), CopyState::after).defect
        };
        let [begin, early] = [true, false].map(|has_table| CopyEvent::SnapshotBegin { has_table });
        assert_eq!(defect(&[Missing, Created, begin, MissedChange, SnapshotEnd]), None);
        assert_eq!(defect(&[Missing, early, Missing, Created, SnapshotEnd]), None);
        for events in [
            &[Missing, Created, MissedChange, SnapshotEnd][..],
            &[begin, Missing, Created, SnapshotEnd],
            &[Missing, early, Created, Missing, Created, SnapshotEnd],
            &[Missing, Created, begin, Skipped, SnapshotEnd],
            &[Missing, Created, begin, CopyEvent::MissedAction, SnapshotEnd],
        ] {
            assert_eq!(defect(events), Some(Defect::Dropped), "{events:?}");
        }
    }

    #[test]
    fn a_missed_copy_needs_no_repair_while_the_source_repeats_it() {
        let state = |events: &[CopyEvent]| {
            events.iter().copied().fold(CopyState::default(), CopyState::after)
        };
        let missed = CopyEvent::MissedCopy { has_table: true, now_s: 0 };
        let begin = CopyEvent::SnapshotBegin { has_table: true };
        let late = REPETITION_TIMEOUT_S;

        assert_eq!(state(&[missed]).defect, Some(Defect::MissedChanges));
        assert!(state(&[missed, MissedChange, missed]).is_being_repeated(1));
        assert!(state(&[missed, begin]).is_being_repeated(late));
        assert_eq!(state(&[missed, begin, SnapshotEnd]), CopyState::default());

        assert!(!state(&[missed]).is_being_repeated(late));
        for events in [&[MissedChange, missed][..], &[missed, begin, Skipped], &[missed, Missing]] {
            assert!(!state(events).is_being_repeated(1), "{events:?}");
        }
    }

    #[test]
    fn a_stopped_table_is_incomplete_until_a_later_snapshot_ends() {
        let begin = CopyEvent::SnapshotBegin { has_table: true };
        let missed = CopyEvent::MissedCopy { has_table: true, now_s: 0 };
        let stopped = CopyState::default().after(begin).with_stop(TableStop::default());
        let state =
            |events: &[CopyEvent]| events.iter().copied().fold(stopped.clone(), CopyState::after);

        assert_eq!(state(&[begin, SnapshotEnd]), CopyState::default());
        assert_eq!(state(&[begin, Skipped, SnapshotEnd]).defect, Some(Defect::MissedChanges));
        for events in
            [&[SnapshotEnd][..], &[missed, SnapshotEnd], &[CopyEvent::Unfilled, CopyEvent::Filled]]
        {
            assert_eq!(state(events), stopped, "{events:?}");
        }
    }

    #[test]
    fn kept_rows_are_remembered_until_a_whole_snapshot_ends() {
        let stored = r#"{"defect":"kept_rows","kept":{"rows":5,"cause":"extra_rows"}}"#;
        let is_reported = |events: &[CopyEvent]| {
            let state = events.iter().copied().fold(CopyState::parse(stored), CopyState::after);
            assert_eq!(state.kept.is_some(), state.defect.is_some(), "{events:?}");
            state.kept.is_some()
        };
        let begin = CopyEvent::SnapshotBegin { has_table: true };

        assert!(is_reported(&[begin]));
        assert!(is_reported(&[begin, Skipped, SnapshotEnd]));
        assert!(is_reported(&[CopyEvent::Unfilled, CopyEvent::Filled]));
        assert!(!is_reported(&[begin, SnapshotEnd]));
        assert!(!is_reported(&[CopyEvent::RowsAccepted]));
    }

    #[test]
    fn accepting_kept_rows_does_not_hide_a_declined_snapshot() {
        let stored = r#"{"defect":"kept_rows","lacks_snapshot":true}"#;
        let defect = |events: &[CopyEvent]| {
            events.iter().copied().fold(CopyState::parse(stored), CopyState::after).defect
        };
        let begin = CopyEvent::SnapshotBegin { has_table: true };

        assert_eq!(defect(&[SnapshotEnd, CopyEvent::RowsAccepted]), Some(Defect::MissedChanges));
        assert_eq!(defect(&[begin, SnapshotEnd, CopyEvent::RowsAccepted]), None);
    }
}
