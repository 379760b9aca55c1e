//! The stored record of the target's objects that Highwater has created.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::item::{DefinitionItem, ItemClass};

/// One record for all of a sink's copied objects, such as views, routines and triggers. Each table also
/// has a `CreatedObjects` record of its indexes, constraints and defaults. An item that either lists is
/// Highwater's.
///
/// An item's *key* is its kind and name, which are the same in both databases. Its *id* identifies the
/// existing object in the target, and in PostgreSQL contains the OID.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::definitions) struct DefinitionLedger {
    /// The ids of the items.
    owned: BTreeSet<String>,
    /// The keys of the items that are about to be created. They are stored first, because after a
    /// crash the items would otherwise look like somebody else's.
    pub(in crate::definitions) claims: BTreeSet<String>,
    /// The fingerprints of Highwater's views, routines, triggers, rules and policies. `None` until the
    /// first review (see `store::ownership`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::definitions) fingerprints: Option<BTreeSet<String>>,
    /// The keys of those that are being written, and have no fingerprints yet.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(in crate::definitions) announced: BTreeSet<String>,
    /// For each item that the target prints differently although it was created from the source's
    /// text, a hash of both texts.
    spellings: BTreeMap<String, String>,
    /// Whether the pipeline copies every kind of object.
    pub(in crate::definitions) copies_all: bool,
    /// Whether MySQL tables get their partitions, although the pipeline leaves out some columns.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) copies_partitions: bool,
}

fn digest(source: &DefinitionItem, target: &DefinitionItem) -> String {
    let hash = Sha256::digest(format!("{}\0{}", source.content, target.content));
    base16ct::lower::encode_string(&hash[..16])
}

/// Returns true if the ledger tracks the items of this class. Tables, columns and column rules follow the
/// sink's mappings. Implicit names and the order of triggers come with other objects. Highwater never
/// creates the `Uncopied` and `Local` items.
fn is_recorded(item: &DefinitionItem) -> bool {
    use ItemClass::{Column, ColumnRule, Local, Name, Table, TriggerOrder, Uncopied};
    !matches!(item.class(), Table | Column | ColumnRule | Name | Uncopied | Local | TriggerOrder)
}

impl DefinitionLedger {
    /// Takes over an item of the target. A `Container`, which is a schema or an extension, stays the
    /// operator's, because it can hold data.
    pub(super) fn adopt(&mut self, item: &DefinitionItem) {
        if is_recorded(item) && item.class() != ItemClass::Container {
            self.owned.insert(item.id());
        }
    }

    pub(super) fn owns(&self, item: &DefinitionItem) -> bool {
        self.owned.contains(&item.id()) || self.claims.contains(&item.key())
    }

    /// Returns true if Highwater has created the PostgreSQL object with this [`DefinitionItem::id`].
    pub(in crate::definitions) fn has_id(&self, id: &str) -> bool {
        self.owned.contains(id)
    }

    /// Lists the words of the ids, among which is the `CATALOG:OID` of each PostgreSQL object.
    pub(in crate::definitions) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.owned.iter().flat_map(|id| id.split(' '))
    }

    pub(in crate::definitions) fn has_ids(&self) -> bool {
        !self.owned.is_empty()
    }

    pub(in crate::definitions) fn add_id(&mut self, id: String) {
        self.owned.insert(id);
    }

    pub(in crate::definitions) fn retain_ids(&mut self, keeps: impl Fn(&str) -> bool) {
        self.owned.retain(|id| keeps(id));
    }

    /// Replaces the claims with the ids of those items that exist.
    pub(super) fn settle(&mut self, target: &[DefinitionItem]) {
        self.owned = target.iter().filter(|item| self.owns(item)).map(DefinitionItem::id).collect();
        self.claims.clear();
    }

    /// Claims the items that the copier may create: the items that the target lacks, and those that it may drop
    /// and create again.
    pub(super) fn claim(&mut self, source: &[DefinitionItem], target: &[DefinitionItem]) {
        self.settle(target);
        let not_owned: BTreeSet<_> =
            target.iter().filter(|item| !self.owns(item)).map(DefinitionItem::key).collect();
        let keys = source.iter().filter(|item| is_recorded(item)).map(DefinitionItem::key);
        self.claims = keys.filter(|key| !not_owned.contains(key)).collect();
    }

    pub(super) fn record_spelling(&mut self, source: &DefinitionItem, target: &DefinitionItem) {
        if source.content == target.content {
            self.spellings.remove(&source.key());
        } else {
            self.spellings.insert(source.key(), digest(source, target));
        }
    }

    pub(super) fn has_spelling(&self, source: &DefinitionItem, target: &DefinitionItem) -> bool {
        self.spellings.get(&source.key()) == Some(&digest(source, target))
    }
}
