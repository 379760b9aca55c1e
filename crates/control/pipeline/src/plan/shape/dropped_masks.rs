//! Decides which masks of dropped columns stay in force although a file no longer has them. No I/O.
//!
//! A destination can lag behind the drop or return to older records, which still have those
//! columns.
//!
//! `versions` are all versions of each table that the source has recorded. They identify tables and
//! columns by id, so they tell a drop from a rename.

use std::collections::BTreeSet;

use highwater_cdc::rules::shape::{ShapeSpec, TableShapeSpec};
use highwater_cdc::{DescribedDrops, WithheldPart};
use highwater_connector::TableDescription;

use crate::file::shape::may_be_same_table;

/// Returns the table and column of each stored mask that the file's rules (`written`) lack, and that can be
/// added to them. A hash can be added only if the file has a `mask_key`.
pub(crate) fn removed_masks<'a>(
    stored: &'a ShapeSpec,
    written: &ShapeSpec,
    has_mask_key: bool,
) -> Vec<(&'a String, &'a String)> {
    let no_rules = TableShapeSpec::default();
    let mut removed = Vec::new();
    for (table, old) in &stored.0 {
        // A second entry for one table could take precedence over the file's.
        if written.0.keys().any(|other| other != table && may_be_same_table(other, table)) {
            continue;
        }

        let new = written.0.get(table).unwrap_or(&no_rules);
        for (column, mask) in &old.mask {
            let is_sent = new.columns.as_ref().is_none_or(|list| list.contains(column));
            let is_masked = new.mask.keys().any(|other| other.eq_ignore_ascii_case(column));
            if is_sent && !is_masked && (has_mask_key || !mask.needs_key()) {
                removed.push((table, column));
            }
        }
    }
    removed
}

/// Returns true if a table has had columns with this name, and all of them were dropped. It is false
/// for a table that was renamed, because a rule under its former name could displace the present ones.
pub(crate) fn is_dropped(versions: &[TableDescription], table: &str, column: &str) -> bool {
    let (named, others): (Vec<_>, Vec<_>) =
        versions.iter().partition(|version| may_be_same_table(&version.table, table));

    // Collect every column that has had the name. `drops.contains` ignores the revision.
    let mut named_columns = BTreeSet::new();
    for version in named {
        let Some(table_id) = &version.identity.id else { return false };
        for found in version.columns.iter().filter(|it| it.name.eq_ignore_ascii_case(column)) {
            let id = found.id.as_ref().unwrap_or(&found.name).clone();
            named_columns.insert(WithheldPart {
                table: table_id.clone(),
                column: Some(id),
                revision: 0,
            });
        }
    }

    // A table whose id also occurs under another name was renamed.
    let other_ids: BTreeSet<_> = others.iter().filter_map(|it| it.identity.id.as_ref()).collect();
    let drops = DescribedDrops::new(versions);
    !named_columns.is_empty()
        && named_columns.iter().all(|it| drops.contains(it) && !other_ids.contains(&it.table))
}

/// Returns the rules without the masks of dropped columns, which no catalog can confirm.
pub(crate) fn without_dropped_masks(rules: &ShapeSpec, versions: &[TableDescription]) -> ShapeSpec {
    let mut rest = rules.clone();
    rest.0.retain(|table, entry| {
        entry.mask.retain(|column, _| !is_dropped(versions, table, column));
        *entry != TableShapeSpec::default()
    });
    rest
}

#[cfg(test)]
mod tests {
    use highwater_connector::{Column, TableIdentity};

    use super::*;
    use crate::file::WrittenShape;

    fn rules(text: &str) -> ShapeSpec {
        WrittenShape::parse(text).unwrap().spec
    }

    /// Describes a table with one column, which is given by its id and its name.
    fn version(
        revision: u32,
        table: &str,
        column: [&str; 2],
        dropped: &[&str],
    ) -> TableDescription {
        let [id, name] = column;
        TableDescription {
            table: table.into(),
            version: revision,
            columns: vec![Column { id: Some(id.into()), name: name.into(), ..Column::default() }],
            identity: TableIdentity {
                id: Some("table".into()),
                revision,
                dropped_columns: dropped.iter().map(|it| (*it).to_owned()).collect(),
                ..TableIdentity::default()
            },
            ..TableDescription::default()
        }
    }

    #[test]
    fn only_a_proved_drop_keeps_a_mask() {
        let masked = rules("mask: {t.pin: null}");
        for (later, expected) in [
            (version(2, "s.t", ["2", "other"], &["1"]), true),
            (version(2, "s.t", ["1", "renamed"], &[]), false),
            (version(2, "s.t", ["2", "pin"], &["1"]), false),
            (version(2, "s.t", ["2", "other"], &[]), false),
            (version(2, "s.renamed", ["2", "other"], &["1"]), false),
        ] {
            let versions = [version(1, "s.t", ["1", "pin"], &[]), later];
            assert_eq!(is_dropped(&versions, "t", "pin"), expected, "{versions:?}");
            assert_eq!(without_dropped_masks(&masked, &versions).is_empty(), expected);
            assert!(!is_dropped(&versions, "t", "unknown"));
        }
    }

    #[test]
    fn a_mask_is_given_back_only_if_the_file_can_have_it() {
        let stored = rules("mask: {t.pin: hash}");
        for (written, has_mask_key, expected) in [
            ("", true, 1),
            ("", false, 0),
            ("mask: {t.other: null}", true, 1),
            ("mask: {t.pin: null}", true, 0),
            ("mask: {s.t.other: null}", true, 0),
            ("columns: {t: [id]}", true, 0),
        ] {
            assert_eq!(
                removed_masks(&stored, &rules(written), has_mask_key).len(),
                expected,
                "{written}"
            );
        }
    }
}
