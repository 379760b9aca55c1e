//! The definition of a captured table at the connector's current binlog position, and its
//! comparison with the data dictionary. Does no I/O.

use highwater_connector::TableDescription;
use serde::{Deserialize, Serialize};

use crate::binlog::statement::Alteration;
use crate::catalog::{DictionaryLookup, Outlook};
use crate::schema::{Column, Definition, Kind};

/// The reason reported for a stale table whose definition changed without a statement in the binary
/// log.
pub(crate) const UNLOGGED: &str = "its definition changed without a logged statement";

/// A captured table's definition at the current binlog position, and how certain it is. It is saved
/// as JSON in the state topic, so its serialized form must stay compatible.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Known {
    /// The table's exact definition at the current position in the binary log.
    Exact(Definition),
    /// A definition whose column names or types may be inaccurate at the current binlog position.
    ///
    /// If a table map event has no column names, this definition decodes its rows only if logged
    /// DDL gave the column types.
    Later(Definition),
    /// The table's definition could not be read. Only state stored by release 0.2.0 has this
    /// variant.
    Unknown,
    /// A MariaDB sequence. Its row events are not delivered as changes.
    Sequence,
}

/// The result of checking a table definition derived from logged DDL against the data dictionary.
#[derive(Debug)]
pub(crate) struct CheckedDefinition {
    pub(crate) known: Known,
    /// Whether the table's columns differ from the result of applying the logged DDL statements.
    pub(crate) is_unproven: bool,
}

/// The difference between a stored definition and the dictionary.
#[derive(Debug)]
pub(crate) enum Drift {
    None,
    /// The data dictionary confirms the stored definition. The field is that definition with its
    /// uncertain details corrected.
    Refined(Known),
    /// The table was altered without a logged statement, so consumers' rows may be wrong.
    Altered(Known),
    /// The table was dropped or renamed without a logged statement.
    Gone,
}

impl Known {
    pub(crate) fn of(definition: Definition) -> Self {
        match definition.is_untraced || definition.visible().any(|column| column.is_uncertain) {
            true => Self::Later(definition),
            false => Self::Exact(definition),
        }
    }

    /// Returns the table's definition, or `None` for a sequence or an unknown table. The definition
    /// has no columns if it could never be read.
    pub(crate) const fn definition(&self) -> Option<&Definition> {
        match self {
            Self::Exact(definition) | Self::Later(definition) => Some(definition),
            Self::Unknown | Self::Sequence => None,
        }
    }

    /// Returns the table definition, or `None` if its column names and their order are unverified.
    pub(crate) fn traced(&self) -> Option<&Definition> {
        self.definition().filter(|definition| !definition.is_untraced)
    }

    /// Determines a table's definition at a position in the binary log.
    ///
    /// `predicted` is the definition derived from the logged DDL, if any. It is checked against the
    /// data dictionary entry in `outlook`. Without a prediction, ids are reused from the earlier
    /// definition `prior`. `origin` is the seed for new ids.
    pub(crate) fn settle(
        predicted: Option<Definition>,
        prior: &Definition,
        outlook: Option<&Outlook>,
        origin: &str,
    ) -> CheckedDefinition {
        let proved = |known| CheckedDefinition { known, is_unproven: false };
        let (current, later) = match outlook {
            Some(Outlook { current: DictionaryLookup::Sequence, .. }) => {
                return proved(Self::Sequence);
            }
            Some(Outlook { current: DictionaryLookup::Table(current), later, .. }) => {
                (Some(current), &later[..])
            }
            _ => (None, &[][..]),
        };
        // The dictionary's definition, with the later alterations undone.
        let earlier = current.and_then(|current| current.before(later));
        if let Some(predicted) = &predicted {
            match current.map(|current| predicted.refined(later, current)) {
                // The dictionary has no entry that could contradict the prediction.
                None => return proved(Self::of(predicted.clone())),
                Some(Some(refined)) => return proved(Self::of(refined)),
                Some(None) if earlier.is_none() => {
                    // The mismatch is reported at the last of the later statements.
                    return proved(Self::of(predicted.clone().uncertain()));
                }
                // The dictionary contradicts the prediction, so `earlier` is used instead.
                Some(None) => {}
            }
        }

        let prior = predicted.as_ref().unwrap_or(prior);
        let found = earlier.unwrap_or_else(|| untraced(current.unwrap_or(prior).clone()));
        CheckedDefinition { known: Self::of(found.adopt(prior, origin)), is_unproven: true }
    }

    /// Returns true if this definition matches `listed`, the table's entry in the data dictionary.
    /// Differences that cannot affect rows are ignored.
    pub(crate) fn is_listed_as(&self, listed: &DictionaryLookup) -> bool {
        match (self, listed) {
            (Self::Exact(own), DictionaryLookup::Table(listed)) => {
                own.refined(&[], listed).is_some_and(|listed| {
                    let [old, new] = [own, &listed]
                        .map(|table| table.columns.iter().map(|column| &column.inputs));
                    old.eq(new)
                        && own.charset == listed.charset
                        && own.foreign_keys == listed.foreign_keys
                        && is_equivalent(own, &listed)
                })
            }
            (Self::Sequence, listed) => *listed == DictionaryLookup::Sequence,
            _ => false,
        }
    }

    /// Detects unlogged schema changes by comparing this stored definition with the data dictionary
    /// entry in `outlook`. Differences that later logged DDL explains are ignored.
    pub(crate) fn drift(&self, outlook: Option<&Outlook>, origin: &str) -> Drift {
        let (Some(own), Some(found)) = (self.definition(), outlook) else { return Drift::None };
        match found.current {
            DictionaryLookup::Denied => return Drift::None,
            DictionaryLookup::Missing => return Drift::Gone,
            DictionaryLookup::Table(_) | DictionaryLookup::Sequence => {}
        }
        let CheckedDefinition { known, .. } =
            Self::settle(self.traced().cloned(), own, outlook, origin);
        match (self.traced(), known.traced()) {
            _ if known == *self => Drift::None,
            (Some(own), Some(new)) if !is_equivalent(own, new) => {
                Drift::Altered(Self::of(new.clone().with_suspects_by_type(own, origin)))
            }
            (None, None) => Drift::None,
            _ => Drift::Refined(known),
        }
    }
}

fn is_equivalent(old: &Definition, new: &Definition) -> bool {
    old.decodes_like(new) && old.invalidated_by(new, &Alteration::default()).is_none()
}

pub(crate) fn untraced(definition: Definition) -> Definition {
    Definition { is_untraced: true, ..definition.uncertain() }
}

/// Rebuilds a partial table definition from a published table description. It has only the names
/// and ids of the columns, including excluded and masked ones.
pub(crate) fn described_columns(description: &TableDescription) -> Definition {
    let column = |id: &Option<String>, name: &str| Column {
        id: id.clone(),
        is_uncertain: true,
        ..Column::new(name, Kind::Text(None))
    };
    let mut columns: Vec<Column> =
        description.columns.iter().map(|listed| column(&listed.id, &listed.name)).collect();
    for hidden in &description.identity.hidden {
        let is_listed = columns.iter().any(|listed| listed.name == hidden.name);
        if let Some(position) = hidden.position.filter(|_| !is_listed) {
            columns.insert(position.min(columns.len()), column(&hidden.id, &hidden.name));
        }
    }

    let restricted =
        description.identity.hidden.iter().filter_map(|hidden| hidden.id.clone()).collect();
    Definition { id: description.identity.id.clone(), columns, restricted, ..Definition::default() }
}
