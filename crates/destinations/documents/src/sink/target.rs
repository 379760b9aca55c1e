//! The state that the sink stores in the target, which is the user's cache or search server.
//!
//! It has the format of `highwater_keyed_sink::keyed`, so that `verify` and the plan read it as
//! usual. It lists the target's *copies*, of which each has the documents of one root table. It
//! also has a [`Stamp`], whose epoch and counter show whether the local file and the target were
//! last written together.

use std::collections::{BTreeMap, BTreeSet};

use highwater_keyed_sink::keyed::KeyedStore;
use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};
use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_sink_task::KeptRows;
use highwater_sink_task::copy::{CopyEvent, CopyState, Defect};
use serde::{Deserialize, Serialize};

use super::catalog::Catalog;
use super::exposure::SentTable;
use super::outputs::Outputs;
use crate::Result;
use crate::join::KnownIds;

/// The value of [`SavedState::layer`]. Its JSON is a stored format: fields may only be added.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Stamp {
    pub(super) epoch: String,
    pub(super) counter: u64,
    /// The checkpoint's offset as the task wrote it. If the checkpoint has a different offset, an
    /// operator has moved it.
    pub(super) next_offset: Option<i64>,
    /// Kept here too, so that a new file still follows a renamed table.
    pub(super) known_ids: KnownIds,
    /// The setting `documents`, with the names that the source has now.
    #[serde(rename = "specification")]
    outline: String,
    /// See [`Target::sent`].
    sent: BTreeMap<String, Vec<SentTable>>,
    /// See [`Target::withdrawn`].
    withdrawn: BTreeMap<String, String>,
}

impl Stamp {
    pub(super) fn of(state: &SavedState) -> Option<Self> {
        serde_json::from_value(state.layer.clone()?).ok()
    }
}

/// Returns the outline in a target's state. It has the names that the source has now.
pub(crate) fn followed_outline(state: &str) -> Option<DocumentOutline> {
    DocumentOutline::parse(&Stamp::of(&SavedState::parse(state).ok()?)?.outline).ok()
}

/// Returns the state of a copy that is complete, except for the extra rows that the guard on
/// removals has kept.
pub(super) fn complete_state(kept: Option<KeptRows>) -> CopyState {
    let mut state = CopyState::default();
    state.apply(CopyEvent::SnapshotBegan);
    state.apply(CopyEvent::SnapshotEnded(kept));
    state
}

/// The claimed store that receives the documents.
pub(super) struct Target<S> {
    pub(super) store: S,
    /// The state that was last committed.
    pub(super) state: SavedState,
    /// The stored JSON of `state`. `None` if the target has none yet.
    state_json: Option<String>,
    /// The copies that exist in the store, by their names. Each has a [`complete_state`].
    pub(super) copies: BTreeMap<String, CopiedTable>,
    /// The copies that this task has opened.
    pub(super) opened: BTreeSet<String>,
    /// The tables in the documents of each copy, as they were when it last received any.
    pub(super) sent: BTreeMap<String, Vec<SentTable>>,
    /// The stopped roots whose documents were deleted because they had values that a rule hides
    /// now. Maps the root's name in the source to a description of those values, for the status.
    pub(super) withdrawn: BTreeMap<String, String>,
}

impl<S: KeyedStore> Target<S> {
    /// Takes the store over from all earlier tasks, and reads its state.
    pub(super) async fn claim(mut store: S, owner: &str) -> Result<Self> {
        store.claim().await?;
        let state_json = store.state().await?;
        let state = match state_json.as_deref().map(SavedState::parse) {
            None => SavedState::new(owner),
            Some(Ok(state)) if state.owner == owner => state,
            // The state is unreadable, or another sink's. After the restart, `keyed` reports which
            // before it claims.
            Some(_) => return Err(S::ERRORS.interrupted("another sink has taken the target")),
        };

        // This undoes `state_for`, which adds the file's tables and defects to the stored state.
        let mut copies = state.tables.clone();
        copies.retain(|_, copy| copy.is_placed());
        for copy in copies.values_mut() {
            copy.state = complete_state(copy.state.kept_rows().cloned());
        }
        let Stamp { sent, withdrawn, .. } = Stamp::of(&state).unwrap_or_default();
        Ok(Self { store, state, state_json, copies, opened: BTreeSet::new(), sent, withdrawn })
    }

    /// Fails if the target has lost its state, or has returned to an earlier one.
    pub(super) async fn check_state(&mut self) -> Result<()> {
        if self.store.state().await? == self.state_json {
            return Ok(());
        }
        let what = "the target has lost or changed the sink's state, so the task starts again";
        Err(S::ERRORS.interrupted(what))
    }

    /// Returns the state in which the target has all ready documents of the file's state `rows`.
    pub(super) fn state_for(&self, rows: &SavedState, outputs: &Outputs) -> SavedState {
        let mut state = rows.clone();
        // An instance means that a table has a copy. Those in `rows` refer to the file, so they are
        // removed. A table that is only nested remains without one.
        state.tables.values_mut().for_each(|table| table.instance = None);

        // A copy has the target's own record, with the stop and the defect of its table in the
        // file.
        for (name, copy) in &self.copies {
            let mut table = copy.clone();
            if let Some(in_file) = rows.tables.get(name) {
                table.stop.clone_from(&in_file.stop);
                if !in_file.state.is_complete() {
                    table.state = in_file.state.clone();
                }
            }
            state.tables.insert(name.clone(), table);
        }

        // A copy that receives no documents must not be reported as complete. `Replaced` is the
        // general defect of a copy that needs all its rows again.
        for (name, table) in &mut state.tables {
            if outputs.held.contains_key(&table.source) || !rows.tables.contains_key(name) {
                table.state.apply(CopyEvent::Damaged(Defect::Replaced));
            }
        }
        state
    }

    /// Makes the writes durable, and stores a state with the stamp of `counter`.
    pub(super) async fn commit(
        &mut self,
        mut state: SavedState,
        counter: u64,
        catalog: &Catalog,
        outline: &DocumentOutline,
    ) -> Result<()> {
        self.sent.retain(|name, _| self.copies.contains_key(name));
        let stamp = Stamp {
            epoch: catalog.epoch.clone(),
            counter,
            next_offset: state.checkpoint.next_offset,
            known_ids: catalog.known_ids.clone(),
            outline: outline.to_json(),
            sent: self.sent.clone(),
            withdrawn: self.withdrawn.clone(),
        };
        state.layer = serde_json::to_value(stamp).ok();

        let state_json = state.to_json();
        self.store.commit(&state_json).await?;
        self.state_json = Some(state_json);
        self.state = state;
        Ok(())
    }
}
