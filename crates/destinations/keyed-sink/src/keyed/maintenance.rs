//! The changes that a plan or an operator makes to a sink's stored state, outside its task.
//!
//! The state has the *checkpoint*, which is the sink's position in the trail, and the address of each copy. A
//! copy is *placed* once the store has accepted it. The sink may replace and delete the documents at the
//! address of a placed copy, so the list of copies stays when the checkpoint is moved or removed.

use super::saved::SavedState;
use super::{Address, KeyedStore, Table, unusable};
use crate::Result;

/// The addresses at which a sink has its own documents.
pub(crate) struct OwnPlaces(Vec<Address>);

impl OwnPlaces {
    /// Reads a store's state, or returns the reason why it is unreadable.
    pub(crate) fn parse(state: Option<&str>) -> Result<Self, String> {
        let state = state.map(SavedState::parse).transpose()?.unwrap_or_default();
        let placed = state.tables.into_values().filter(|table| table.is_placed());
        Ok(Self(placed.map(|table| table.copy.address).collect()))
    }

    /// Returns true if a planned table has one of the addresses.
    ///
    /// A plan knows the key's types less exactly than the sink, so equal addresses can have unequal forms
    /// of ids. They are compared by the id that each gives the key `1, 1, ...`.
    pub(crate) fn has(&self, table: &Table) -> bool {
        let Address { container, ids } = &table.address;
        let key = vec!["1"; table.fields.iter().filter(|field| field.is_key).count()];
        let example = ids.unescaped_id(&key);
        self.0
            .iter()
            .any(|own| own.container == *container && own.ids.unescaped_id(&key) == example)
    }
}

/// Returns true if a state has a checkpoint. The removal of a destination deletes that.
pub(crate) fn has_position(state: &str) -> bool {
    SavedState::parse(state).is_ok_and(|state| state.checkpoint.next_offset.is_some())
}

/// Sets or, with `None`, removes the checkpoint of a stopped sink. The state keeps its tables, so that
/// their documents remain the sink's own.
pub(crate) async fn move_checkpoint<S: KeyedStore>(store: S, offset: Option<i64>) -> Result<()> {
    edit_state(store, |state| state.move_checkpoint(offset)).await
}

/// Prepares a store for a new sink that has the name of an earlier one. The new sink inherits only the
/// copies of `kept` that are at their planned addresses. All other data stays, but is not the sink's.
pub(crate) async fn start_over<S: KeyedStore>(mut store: S, kept: &[Table]) -> Result<()> {
    edit_state(store.clone(), |state| {
        state.move_checkpoint(None);
        state.tables.retain(|name, table| {
            let address = &table.copy.address;
            table.is_placed()
                && kept.iter().any(|it| it.name == *name && it.address.overlaps(address))
        });
        if state.tables.is_empty() {
            *state = SavedState::new(&state.owner);
        }
    })
    .await?;
    store.end_rights(kept).await
}

/// Changes the state if there is one, and fences any task that still runs.
async fn edit_state<S: KeyedStore>(
    mut store: S,
    edit: impl FnOnce(&mut SavedState) + Send,
) -> Result<()> {
    // A claim writes to the store, so one without a state is left alone.
    if store.state().await?.is_none() {
        return Ok(());
    }

    store.claim().await?;
    // A running task may have committed until the claim.
    let Some(text) = store.state().await? else { return Ok(()) };
    let mut state = SavedState::parse(&text).map_err(|what| unusable(S::REJECTED, what))?;

    edit(&mut state);
    store.commit(&state.to_json()).await
}
