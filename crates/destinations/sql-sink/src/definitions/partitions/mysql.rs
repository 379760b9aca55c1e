//! Plans the changes to a MySQL table's list of partitions that avoid a rebuild of the table. No I/O.
//!
//! `DROP PARTITION` deletes rows, and so does `REORGANIZE PARTITION` under `LIST`. Neither is used.

use crate::definitions::text::{items, words};

/// A `PARTITION BY RANGE` or `LIST` clause, as `SHOW CREATE TABLE` prints it.
struct PartitionList<'a> {
    method: Vec<&'a str>,
    partitions: Vec<&'a str>,
}

impl<'a> PartitionList<'a> {
    fn parse(clause: &'a str) -> Option<Self> {
        let mut method = words(clause);
        method.retain(|word| !word.starts_with("/*!") && *word != "*/");
        let list = method.pop().filter(|list| list.starts_with("(PARTITION "))?;
        let has_bounds = matches!(method[..], [_, _, "RANGE" | "LIST", ..]);
        if has_bounds { Some(Self { method, partitions: items(list) }) } else { None }
    }

    /// Parses two clauses that differ only in their partitions.
    fn pair(actual: &'a str, wanted: &'a str) -> Option<(Self, Self)> {
        Self::parse(actual).zip(Self::parse(wanted)).filter(|(old, new)| old.method == new.method)
    }

    fn reorganization(&self, old: &[&str], new: &[&str]) -> Option<String> {
        if !self.method.contains(&"RANGE") || new.is_empty() {
            return None;
        }
        let names: Option<Vec<_>> = old.iter().map(|it| words(it).get(1).copied()).collect();
        Some(format!("REORGANIZE PARTITION {} INTO ({})", names?.join(", "), new.join(", ")))
    }
}

fn addition(partitions: &[&str]) -> Option<String> {
    if partitions.is_empty() {
        return None;
    }

    Some(format!("ADD PARTITION ({})", partitions.join(", ")))
}

/// Returns the clause that adds the `wanted` partitions which follow the last `actual` one.
pub(super) fn appended(actual: &str, wanted: &str) -> Option<String> {
    let (actual, wanted) = PartitionList::pair(actual, wanted)?;
    let last = wanted.partitions.iter().position(|it| Some(it) == actual.partitions.last())?;
    addition(&wanted.partitions[last + 1..])
}

/// Returns the clauses that turn one partitioning into another, each for a statement of its own.
/// Returns `None` if the table must be rebuilt.
pub(in crate::definitions) fn adjustments(actual: &str, wanted: &str) -> Option<Vec<String>> {
    let (actual, wanted) = PartitionList::pair(actual, wanted)?;
    let mut old = &actual.partitions[..];
    let mut new = &wanted.partitions[..];
    let mut clauses = Vec::new();

    // Two runs of partitions that end with the same one cover the same range.
    while let Some((old_end, new_end)) = first_shared(old, new) {
        if old_end + new_end > 0 {
            clauses.push(actual.reorganization(&old[..=old_end], &new[..=new_end])?);
        }
        old = &old[old_end + 1..];
        new = &new[new_end + 1..];
    }

    if old.is_empty() {
        clauses.extend(addition(new));
    } else {
        clauses.push(actual.reorganization(old, new)?);
    }
    Some(clauses)
}

/// Returns the positions in both lists of the first `old` partition that `new` has too.
fn first_shared(old: &[&str], new: &[&str]) -> Option<(usize, usize)> {
    old.iter().enumerate().find_map(|(at, own)| Some((at, new.iter().position(|it| it == own)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(method: &str, old: &str, new: &str) -> Option<String> {
        let [old, new] = [old, new].map(|names| {
            let list: Vec<_> = names.chars().map(|name| format!("PARTITION {name}")).collect();
            format!("/*!50100 PARTITION BY {method} (`id`) ({}) */", list.join(",\n "))
        });
        Some(adjustments(&old, &new)?.join("; ").replace("PARTITION ", ""))
    }

    #[test]
    fn only_the_changed_ranges_are_rewritten() {
        assert_eq!(plan("RANGE", "abc", "bcd").unwrap(), "REORGANIZE a, b INTO (b); ADD (d)");
        assert_eq!(plan("RANGE", "az", "abz").unwrap(), "REORGANIZE z INTO (b, z)");
        assert_eq!(plan("LIST", "a", "ab").unwrap(), "ADD (b)");
    }

    #[test]
    fn no_adjustment_can_delete_rows() {
        assert_eq!(plan("LIST", "ab", "b"), None);
        assert_eq!(plan("RANGE", "ab", "a"), None);
    }
}
