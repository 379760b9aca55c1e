//! The stored names and the wording of the defects that a copy can have.

use std::collections::BTreeMap;

use highwater_sink_task::copy::Defect;
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

/// The last offset at which each defect arose.
///
/// A table can be ahead of the ledger, so its defects are noted twice, or out of order. Offsets make
/// that harmless, which the events of the shared `CopyState` do not.
pub(super) type Defects = BTreeMap<Defect, i64>;

struct Wording {
    defect: Defect,
    stored_name: &'static str,
    /// The words that follow "table NAME".
    text: &'static str,
}

/// The first of a table's defects in this list is reported.
const WORDINGS: [Wording; 7] = [
    Wording {
        defect: Defect::LostCopy,
        stored_name: "lost",
        text: "was dropped or replaced in the target, and lacks earlier changes",
    },
    Wording {
        defect: Defect::RepeatedChanges,
        stored_name: "repeated",
        text: "may have some changes twice, because the state table was lost",
    },
    Wording {
        defect: Defect::Replaced,
        stored_name: "unfilled",
        text: "may have wrong or missing values since a schema change or a gap",
    },
    Wording {
        defect: Defect::SkippedChange,
        stored_name: "skipped",
        text: "lacks changes that were skipped",
    },
    Wording {
        defect: Defect::UnloggedCascade,
        stored_name: "cascade",
        text: "may lack the effects of foreign key actions, which the source does not log",
    },
    Wording {
        defect: Defect::PartialRow,
        stored_name: "missed_change",
        text: "has changes that could not be applied completely",
    },
    Wording {
        defect: Defect::OutsideChange,
        stored_name: "changed_outside",
        text: "may have rows that another writer has changed",
    },
];

/// Describes the most important defect, in words that follow "table NAME".
pub(super) fn describe(defects: &Defects) -> Option<&'static str> {
    WORDINGS.iter().find(|it| defects.contains_key(&it.defect)).map(|it| it.text)
}

pub(super) fn serialize<S: Serializer>(defects: &Defects, output: S) -> Result<S::Ok, S::Error> {
    let named = WORDINGS.iter().filter_map(|it| Some((it.stored_name, defects.get(&it.defect)?)));
    output.collect_map(named)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Defects, D::Error> {
    let mut defects = Defects::new();
    for (name, offset) in BTreeMap::<String, i64>::deserialize(input)? {
        let Some(wording) = WORDINGS.iter().find(|it| it.stored_name == name) else {
            return Err(D::Error::custom(format!("unknown defect {name}")));
        };
        defects.insert(wording.defect, offset);
    }
    Ok(defects)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_stored_name_keeps_its_meaning() {
        let stored = json!({
            "lost": 1, "repeated": 2, "unfilled": 3, "skipped": 4, "cascade": 5, "missed_change": 6,
            "changed_outside": 7,
        });
        let defects = Defects::from([
            (Defect::LostCopy, 1),
            (Defect::RepeatedChanges, 2),
            (Defect::Replaced, 3),
            (Defect::SkippedChange, 4),
            (Defect::UnloggedCascade, 5),
            (Defect::PartialRow, 6),
            (Defect::OutsideChange, 7),
        ]);

        assert_eq!(deserialize(&stored).unwrap(), defects);
        assert_eq!(serialize(&defects, serde_json::value::Serializer).unwrap(), stored);
        assert!(deserialize(json!({ "later": 1 })).is_err());
    }
}
