//! Finds the schema changes that alter values without row events. No I/O.

use highwater_cdc::schema::{RemovalReason, Resolved, SchemaAction, SchemaChange, SchemaHistory};

use crate::output::versions_up_to;

/// The effect of a table's new version on the rows that consumers already have.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Drift {
    /// The reason that already delivered rows no longer match the source table. `None` if no reason
    /// was found.
    pub(super) reason: Option<String>,
    /// The columns that the new schema version delivers for the first time. Already delivered rows
    /// are incomplete unless these columns are NULL in every row.
    pub(super) added: Vec<String>,
    /// The selected columns that the table still has, but its new capture instance lacks. No snapshot
    /// can update them.
    pub(super) lost: Vec<String>,
    /// The number of columns that have another type.
    pub(super) retyped: u32,
}

/// The columns of a table's earlier schema versions, of which consumers may still hold values.
#[derive(Debug, Default)]
pub(super) struct EarlierColumns {
    pub(super) names: Vec<String>,
    ids: Vec<String>,
}

impl EarlierColumns {
    /// Collects the columns of the versions that precede the one in `resolved`.
    pub(super) fn of(history: &SchemaHistory, resolved: &Resolved) -> Self {
        let mut earlier = Self::default();
        for version in versions_up_to(history, resolved.before.clone()) {
            earlier.names.extend(version.columns.iter().map(|column| column.name.clone()));
            earlier.ids.extend(version.columns.iter().filter_map(|column| column.id.clone()));
        }
        earlier
    }
}

/// Determines whether a schema change makes the rows already delivered to consumers out of date.
///
/// `type_changes` is the number of column type changes since the previous schema version.
/// `revealed` lists the columns that are no longer excluded or masked.
pub(super) fn drift(
    change: Option<&SchemaChange>,
    type_changes: u32,
    revealed: &[String],
    earlier: &EarlierColumns,
    is_per_table: bool,
) -> Drift {
    let mut drift = Drift::default();
    for action in change.iter().flat_map(|change| &change.actions) {
        match action {
            SchemaAction::ColumnAdded { id: Some(id), name, .. } if earlier.ids.contains(id) => {
                drift.reason = Some(format!("changes of its column {name} were not delivered"));
            }
            SchemaAction::ColumnRemoved { name, reason: RemovalReason::Unproven, .. } => {
                drift.lost.push(name.clone());
            }
            SchemaAction::ColumnAdded { name, .. }
                if earlier.names.iter().any(|used| used.eq_ignore_ascii_case(name)) =>
            {
                drift.reason =
                    Some(format!("its new column {name} has the name of an earlier one"));
            }
            SchemaAction::ColumnAdded { name, .. } => drift.added.push(name.clone()),
            SchemaAction::ColumnRetyped { name, from, to, .. } => {
                drift.retyped += 1;
                if !keeps_values(from, to) {
                    drift.reason = Some(format!("column {name} was converted from {from} to {to}"));
                }
            }
            SchemaAction::KeyChanged { from, to } if is_per_table || may_repeat(from, to) => {
                drift.reason = Some("its key changed".to_owned());
            }
            _ => {}
        }
    }

    if !revealed.is_empty() {
        drift.reason = Some(format!("its columns {} are no longer hidden", revealed.join(", ")));
    }
    // A column may have been narrowed and then widened again.
    if type_changes > drift.retyped {
        drift.reason.get_or_insert_with(|| "the type of a column was changed".to_owned());
    }
    if drift.reason.is_some() {
        drift.added.clear();
    }
    drift
}

/// Returns true if rows may have shared the key `to` while the table had the key `from`.
///
/// The catalog does not show when a key changed, so unread older changes get the new key too. The
/// delete of a duplicate would then remove the row that was kept.
fn may_repeat(from: &[String], to: &[String]) -> bool {
    let keeps_old_key = !from.is_empty() && from.iter().all(|column| to.contains(column));
    !to.is_empty() && !keeps_old_key
}

/// A declared type, such as `decimal(9,3)`. A missing size, and `max`, count as unlimited.
struct Declared<'a> {
    name: &'a str,
    size: u32,
    scale: u32,
}

impl<'a> Declared<'a> {
    fn parse(text: &'a str) -> Self {
        let mut parts = text.split(['(', ',', ')']);
        let name = parts.next().unwrap_or_default();
        let mut number = || parts.next().and_then(|digits| digits.parse().ok());
        Self { name, size: number().unwrap_or(u32::MAX), scale: number().unwrap_or(0) }
    }
}

/// Returns true if every value of type `from` is the same value after its conversion to `to`.
fn keeps_values(from: &str, to: &str) -> bool {
    let integer_rank =
        |name| ["tinyint", "smallint", "int", "bigint"].iter().position(|n| *n == name);
    let old = Declared::parse(from);
    let new = Declared::parse(to);
    match (old.name, new.name) {
        ("decimal" | "numeric", "decimal" | "numeric") => {
            new.scale >= old.scale
                && new.size.saturating_sub(new.scale) >= old.size.saturating_sub(old.scale)
        }
        ("varchar" | "text", "varchar" | "nvarchar")
        | ("nvarchar" | "ntext", "nvarchar")
        | ("varbinary" | "image", "varbinary")
        | ("time", "time")
        | ("datetime2", "datetime2")
        | ("datetimeoffset", "datetimeoffset") => new.size >= old.size,
        _ => integer_rank(old.name).is_some_and(|rank| integer_rank(new.name) >= Some(rank)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_was_unique_before_only_if_it_includes_the_old_one() {
        let key = |letters: &str| Vec::from_iter(letters.chars().map(String::from));
        for (from, to, expected) in [
            ("", "a", true),
            ("ab", "a", true),
            ("a", "b", true),
            ("a", "ba", false),
            ("a", "", false),
        ] {
            assert_eq!(may_repeat(&key(from), &key(to)), expected, "{from:?} to {to:?}");
        }
    }

    #[test]
    fn only_a_widening_keeps_values() {
        for (from, to, expected) in [
            ("int", "bigint", true),
            ("int", "varchar(20)", false),
            ("decimal(5,1)", "numeric(9,3)", true),
            ("decimal(9,3)", "decimal(12,2)", false),
            ("varchar(9)", "nvarchar(max)", true),
            ("nvarchar(9)", "varchar(max)", false),
            ("char(3)", "char(5)", false),
            ("datetime2(7)", "datetime2(0)", false),
            ("real", "float", false),
        ] {
            assert_eq!(keeps_values(from, to), expected, "{from} to {to}");
        }
    }
}
