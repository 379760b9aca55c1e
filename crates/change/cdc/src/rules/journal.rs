//! Lets the masks of a ServiceNow journal field match the text of its entries.

use std::sync::Arc;

use super::lineage::Aliases;
use crate::decode::{ChangeEvent, JournalField};

impl JournalField {
    /// Returns a record's aliases. For a journal entry, they let the field's masks match its text.
    #[inline]
    pub fn aliases(change: &ChangeEvent<'_>, own: Option<Arc<Aliases>>) -> Option<Arc<Aliases>> {
        let Some(field) = Self::of(change) else { return own };

        let mut aliases = Arc::unwrap_or_clone(own.unwrap_or_default());
        aliases.tables.extend(field.tables);
        aliases.columns.entry(Self::VALUE.to_owned()).or_default().insert(field.name);
        Some(Arc::new(aliases))
    }
}
