//! Finds the constraints of the source that a destination's rules would break.

use std::collections::BTreeMap;

use highwater_cdc::rules::shape::{MaskSpec, RowCondition};
use highwater_pipeline_traits::kind::SchemaLevel;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConstraintKind {
    NotNull,
    /// Also an exclusion constraint.
    Unique,
    Check,
    ForeignKey,
    /// The expression of the generated column with the constraint's name.
    Generated,
}

/// One column's part in a constraint of the source.
#[derive(Clone)]
pub(crate) struct ConstrainedColumn {
    pub(crate) kind: ConstraintKind,
    pub(crate) constraint: String,
    pub(crate) table: String,
    pub(crate) column: String,
    /// The table to which a foreign key refers.
    pub(crate) parent_table: String,
    pub(crate) parent_column: String,
}

/// A mask as it applies to one column.
#[derive(PartialEq)]
pub(crate) struct AppliedMask {
    pub(crate) spec: MaskSpec,
    pub(crate) keeps_distinct: bool,
}

/// A table as one destination receives it.
#[derive(Default)]
pub(crate) struct SentTable {
    pub(crate) condition: Option<RowCondition>,
    /// The mask of each column that is sent, by its name in the source.
    pub(crate) columns: BTreeMap<String, Option<AppliedMask>>,
}

/// The fate of a foreign key whose parent rows can be missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FilteredKey {
    /// Both tables have the same condition.
    Kept,
    Lost,
}

/// A mask that cannot work.
pub(crate) struct MaskConflict<'a> {
    pub(crate) table: &'a str,
    pub(crate) column: &'a str,
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

/// Everything that one destination receives.
pub(crate) struct SentTables {
    pub(crate) tables: BTreeMap<String, SentTable>,
    /// The constraints that it gets. Only a database gets any.
    pub(crate) level: SchemaLevel,
}

impl SentTables {
    fn column(&self, table: &str, column: &str) -> Option<&Option<AppliedMask>> {
        self.tables.get(table)?.columns.get(column)
    }

    /// Returns `None` unless `key` is a foreign key that refers to a table with a condition.
    pub(crate) fn filtered_key(&self, key: &ConstrainedColumn) -> Option<FilteredKey> {
        self.column(&key.table, &key.column)?;
        let of_parent = self.tables.get(&key.parent_table)?.condition.as_ref()?;
        let is_shared = self.tables.get(&key.table)?.condition.as_ref() == Some(of_parent);
        Some(if is_shared { FilteredKey::Kept } else { FilteredKey::Lost })
    }

    pub(crate) fn conflict<'a>(&self, part: &'a ConstrainedColumn) -> Option<MaskConflict<'a>> {
        let ConstrainedColumn { kind, constraint, table, column, .. } = part;
        if *kind == ConstraintKind::ForeignKey {
            return self.conflict_of_reference(part);
        }

        let mask = self.column(table, column)?.as_ref()?;
        let is_null = mask.spec == MaskSpec::Null;
        let (cause, remedy) = match kind {
            ConstraintKind::Generated if self.column(table, constraint)?.is_none() => (
                format!("is undone by the generated column {constraint}"),
                "mask that column too, or leave it out",
            ),
            _ if self.level == SchemaLevel::None => return None,
            ConstraintKind::NotNull if is_null => (
                "breaks its NOT NULL constraint".to_owned(),
                "use hash or a constant, or leave the column out",
            ),
            ConstraintKind::Unique if !is_null && !mask.keeps_distinct => (
                format!(
                    "gives equal values to different rows, which breaks the unique {constraint}"
                ),
                "use hash or a template with room for 128 bits (32 characters or 16 bytes), or \
                 {hash: shape} for shorter text; or leave the column out",
            ),
            ConstraintKind::Check if !is_null && self.level == SchemaLevel::Full => (
                format!(
                    "can break the check constraint {constraint}, which the plan cannot evaluate"
                ),
                "leave the column out, or use schema: tables, which copies no check constraints",
            ),
            _ => return None,
        };

        let cause = format!("the mask of {table}.{column} {cause}");
        Some(MaskConflict { table, column, cause, remedy: remedy.to_owned() })
    }

    fn conflict_of_reference<'a>(&self, key: &'a ConstrainedColumn) -> Option<MaskConflict<'a>> {
        let referring = self.column(&key.table, &key.column)?;
        let parent = self.column(&key.parent_table, &key.parent_column)?;

        // The masks of the two columns. The result is the column whose mask is reported.
        let (table, column) = match (referring, parent) {
            (None, None) | (Some(AppliedMask { spec: MaskSpec::Null, .. }), _) => return None,
            // The referring column would show the parent's original values, in any destination.
            (None, Some(_)) => (&key.parent_table, &key.parent_column),
            _ if referring == parent || self.level == SchemaLevel::None => return None,
            _ => (&key.table, &key.column),
        };

        let cause =
            format!("the mask of {table}.{column} breaks the foreign key {}", key.constraint);
        let remedy = format!(
            "give {}.{} and {}.{} the same hash, with room for 128 bits in each unless it is \
             {{hash: shape}}; or leave out the first",
            key.table, key.column, key.parent_table, key.parent_column
        );
        Some(MaskConflict { table, column, cause, remedy })
    }
}

#[cfg(test)]
mod tests {
    use super::ConstraintKind::{Check, ForeignKey, Generated, NotNull, Unique};
    use super::*;

    fn mask(name: &str) -> Option<AppliedMask> {
        let spec = match name {
            "" => return None,
            "null" => MaskSpec::Null,
            "hash" | "short hash" => MaskSpec::Hash,
            text => MaskSpec::Constant(text.to_owned()),
        };
        Some(AppliedMask { spec, keeps_distinct: name == "hash" })
    }

    #[test]
    fn a_mask_conflicts_from_the_level_that_has_its_constraint() {
        let levels = [SchemaLevel::None, SchemaLevel::Tables, SchemaLevel::Full];
        for (kind, own, other, expected) in [
            (NotNull, "null", "", Some(SchemaLevel::Tables)),
            (NotNull, "x", "", None),
            (Unique, "x", "", Some(SchemaLevel::Tables)),
            (Unique, "short hash", "", Some(SchemaLevel::Tables)),
            (Unique, "hash", "", None),
            (Unique, "null", "", None),
            (Check, "hash", "", Some(SchemaLevel::Full)),
            (ForeignKey, "", "hash", Some(SchemaLevel::None)),
            (ForeignKey, "hash", "", Some(SchemaLevel::Tables)),
            (ForeignKey, "short hash", "hash", Some(SchemaLevel::Tables)),
            (ForeignKey, "hash", "hash", None),
            (ForeignKey, "null", "hash", None),
            (Generated, "hash", "", Some(SchemaLevel::None)),
            (Generated, "hash", "null", None),
        ] {
            let part = ConstrainedColumn {
                kind,
                constraint: "b".into(),
                table: "t".into(),
                column: "a".into(),
                parent_table: "t".into(),
                parent_column: "b".into(),
            };
            let conflicts = |level: &SchemaLevel| {
                let columns = [("a".into(), mask(own)), ("b".into(), mask(other))].into();
                let tables = [("t".into(), SentTable { condition: None, columns })].into();
                SentTables { tables, level: *level }.conflict(&part).is_some()
            };
            assert_eq!(levels.into_iter().find(conflicts), expected, "{kind:?} {own} {other}");
        }
    }
}
