//! Decides what a changed setting means for the tables that a sink has already written. No I/O.

use std::collections::BTreeSet;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{SchemaLevel, SettingChanges};

use crate::checks::stored::config::LEVEL;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SettingEffect {
    /// The existing tables do not depend on the change, or follow it by themselves.
    Immediate,
    /// Every row must be written again.
    Rebuild,
    /// The existing tables cannot follow, for this reason.
    Partial(&'static str),
    /// The sink could not continue its tables, for this reason.
    Impossible(&'static str),
}

/// Rejects the changes that cannot be carried out, and returns the key of one that needs a rebuild.
/// `keeps_partitions` tells whether a new copy would have the partitions of a table.
pub(crate) fn check<'a>(
    changes: &'a SettingChanges<'_>,
    keeps_partitions: bool,
) -> Result<Option<&'a str>, CommandError> {
    changes.refuse_other_start()?;

    let mut rebuilding = None;
    for key in changes.keys() {
        let Some([old, new]) = changes.of(key) else { continue };
        match effect_of(key, old, new, keeps_partitions) {
            SettingEffect::Immediate => {}
            SettingEffect::Rebuild => rebuilding = Some(key),
            SettingEffect::Partial(reason) => changes.refuse_partial(key, reason)?,
            SettingEffect::Impossible(reason) => changes.refuse(key, reason)?,
        }
    }

    if changes.keys().iter().any(|key| key.starts_with("transforms")) {
        changes
            .operator
            .warn("the changed transforms do not apply to the rows that the copy already has");
    }
    Ok(rebuilding)
}

fn effect_of(key: &str, old: &str, new: &str, keeps_partitions: bool) -> SettingEffect {
    use SettingEffect::{Immediate, Impossible, Partial, Rebuild};

    const UNFILLED: SettingEffect = Partial("its rows lack the fields that were left out");
    let was = |value: &str| old.eq_ignore_ascii_case(value);

    match key {
        "table.name.format"
        | "collection.name.format"
        | "quote.identifiers"
        | "table.name.lowercase" => Impossible("its rows would stay under the old names"),
        "write.mode" | "primary.key.mode" | "primary.key.fields" => {
            Impossible("its tables have the columns and keys of the earlier value")
        }
        "insert.mode" => Partial("its rows were written in the earlier mode"),
        "convert.tinyint.as.boolean" => Partial("its columns keep their types"),
        "field.exclude.list" if !fields(old).is_subset(&fields(new)) => UNFILLED,
        "field.include.list" if old.is_empty() => Immediate,
        "field.include.list" if new.is_empty() || !fields(new).is_subset(&fields(old)) => UNFILLED,
        "delete.enabled" | "truncate.enabled" | "snapshot.delete.enabled" if was("false") => {
            Rebuild
        }
        "time.truncate.enabled" if was("true") => Rebuild,
        // Under `error`, no stored value was converted.
        _ if key.starts_with("convert.") && !was("error") => Rebuild,
        LEVEL => match [old, new].map(SchemaLevel::named) {
            [Some(SchemaLevel::Full), _] | [_, Some(SchemaLevel::None)] => {
                Partial("the definitions of the higher level would stay")
            }
            _ if keeps_partitions => Partial("an existing table cannot be partitioned"),
            _ => Immediate,
        },
        _ => Immediate,
    }
}

fn fields(list: &str) -> BTreeSet<&str> {
    list.split(',').map(str::trim).filter(|field| !field.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_direction_of_a_change_decides_its_effect() {
        for (key, first, second) in [
            ("convert.zero.dates", "error", "null"),
            ("time.truncate.enabled", "false", "true"),
            ("delete.enabled", "true", "false"),
            ("field.exclude.list", "a", "b, a"),
            ("field.include.list", "", "a"),
            ("field.include.list", "a,b", "a"),
            (LEVEL, "none", "tables"),
            (LEVEL, "tables", "full"),
        ] {
            assert_eq!(effect_of(key, first, second, false), SettingEffect::Immediate, "{key}");
            assert_ne!(effect_of(key, second, first, false), SettingEffect::Immediate, "{key}");
        }
    }
}
