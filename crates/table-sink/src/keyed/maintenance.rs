//! What a plan or an operator does with the saved state, outside the sink's task.

use super::saved::SavedState;
use super::{Address, KeyedStore, Table, unusable};
use crate::Result;

/// The addresses at which a sink has its own documents.
pub(crate) struct OwnPlaces(Vec<Address>);

impl OwnPlaces {
    /// Reads a store's state. An error is a sentence.
    pub(crate) fn parse(state: Option<&str>) -> Result<Self, String> {
        let state = state.map(SavedState::parse).transpose()?.unwrap_or_default();
        let placed = state.tables.into_values().filter(|table| table.is_placed());
        Ok(Self(placed.map(|table| table.copy.address).collect()))
    }

    /// Returns true if a planned table has one of the addresses. They are compared by an example,
    /// because a plan knows the key's types less exactly than the sink.
    pub(crate) fn has(&self, table: &Table) -> bool {
        let Address { container, ids } = &table.address;
        let key = vec!["1"; table.fields.iter().filter(|field| field.is_key).count()];
        let example = ids.unescaped_id(&key);
        self.0
            .iter()
            .any(|own| own.container == *container && own.ids.unescaped_id(&key) == example)
    }
}

/// Sets or, with `None`, removes the checkpoint of a stopped sink. The state keeps its tables, so that
/// their documents remain the sink's own.
pub(crate) async fn move_checkpoint<S: KeyedStore>(
    mut store: S,
    offset: Option<i64>,
) -> Result<()> {
    if store.state().await?.is_none() {
        return Ok(());
    }

    store.claim().await?;
    let Some(text) = store.state().await? else { return Ok(()) };
    let mut state = SavedState::parse(&text).map_err(|what| unusable(S::REJECTED, what))?;

    state.move_checkpoint(offset);
    store.commit(&state.to_json()).await
}
