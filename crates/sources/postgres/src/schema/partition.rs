//! Parses partition bounds, and links partitions to their parent tables.

use highwater_cdc::sql::{Syntax, TokenKind, tokens};
use highwater_connector::{Bounds, Limit};
use serde::{Deserialize, Serialize};

/// A partition's parent table, and its bounds within that parent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PartitionLink {
    /// The OID of the partitioned table.
    pub(crate) parent: u32,
    /// The partition's bounds, if they can be delivered to consumers.
    ///
    /// `None` if the partition key is an expression, includes an excluded or masked column, or
    /// could sort differently in a target database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bounds: Option<Bounds>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_default: bool,
}

impl PartitionLink {
    /// Parses a partition's `FOR VALUES` clause. `key` has the names of the parent's partition key
    /// columns.
    ///
    /// The caller passes an empty `key` if the partition key is an expression, or if a target
    /// database could compare its values differently.
    pub(crate) fn new(parent: u32, clause: &str, key: Vec<String>) -> Self {
        Self { parent, bounds: bounds(clause, key), is_default: clause == "DEFAULT" }
    }

    /// Returns true if consumers can identify the partition's rows from its bounds.
    pub(crate) const fn is_selectable(&self) -> bool {
        matches!(self.bounds, Some(Bounds::Range { .. } | Bounds::List { .. }))
    }
}

/// A constant or a keyword in a `FOR VALUES` clause.
enum BoundItem {
    Quoted(String),
    Bare(String),
}

impl BoundItem {
    /// Returns the partition bound in the text format that row values use.
    fn text(self) -> String {
        match self {
            Self::Bare(word) if word == "true" => "t".to_owned(),
            Self::Bare(word) if word == "false" => "f".to_owned(),
            Self::Quoted(text) | Self::Bare(text) => text,
        }
    }

    fn limit(self) -> Limit {
        match self {
            Self::Bare(word) if word == "MINVALUE" => Limit::Min,
            Self::Bare(word) if word == "MAXVALUE" => Limit::Max,
            constant => Limit::Value(constant.text()),
        }
    }

    fn value(self) -> Option<String> {
        match self {
            Self::Bare(word) if word == "NULL" => None,
            constant => Some(constant.text()),
        }
    }
}

fn bounds(clause: &str, key: Vec<String>) -> Option<Bounds> {
    let column = key.first()?.clone();
    if clause == "DEFAULT" {
        return Some(Bounds::Default { columns: key });
    }

    if let Some(hash) = clause.strip_prefix("FOR VALUES WITH (modulus ") {
        let (modulus, remainder) = hash.strip_suffix(')')?.split_once(", remainder ")?;
        let modulus = modulus.parse().ok()?;
        let remainder = remainder.parse().ok()?;
        return Some(Bounds::Hash { columns: key, modulus, remainder });
    }

    if let Some(list) = clause.strip_prefix("FOR VALUES IN (") {
        let values = items(list)?.0.into_iter().map(BoundItem::value).collect();
        return Some(Bounds::List { column, values });
    }

    let (from, rest) = items(clause.strip_prefix("FOR VALUES FROM (")?)?;
    let (to, _) = items(rest.strip_prefix(" TO (")?)?;
    let [from, to] = [from, to].map(|limits| limits.into_iter().map(BoundItem::limit).collect());
    Some(Bounds::Range { columns: key, from, to })
}

/// Parses a list up to its closing parenthesis. Returns its items and the text after it.
fn items(mut text: &str) -> Option<(Vec<BoundItem>, &str)> {
    let mut found = Vec::new();
    loop {
        let first = tokens(text, Syntax::POSTGRES).next()?;
        let (item, length) = if first.kind == TokenKind::String {
            (BoundItem::Quoted(first.value()), first.text.len())
        } else {
            let length = text.find([',', ')'])?;
            (BoundItem::Bare(text[..length].to_owned()), length)
        };
        found.push(item);

        let rest = &text[length..];
        match rest.strip_prefix(", ") {
            Some(next) => text = next,
            None => return Some((found, rest.strip_prefix(')')?)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(clause: &str, key: &[&str]) -> Option<Bounds> {
        PartitionLink::new(1, clause, key.iter().map(|name| (*name).to_owned()).collect()).bounds
    }

    #[test]
    fn constants_become_the_text_of_rows() {
        let values = [Some("a'), b"), None, Some("NULL"), Some(""), Some("t"), Some("7")];
        let values = values.map(|value| value.map(str::to_owned)).to_vec();
        assert_eq!(
            parsed("FOR VALUES IN ('a''), b', NULL, 'NULL', '', true, 7)", &["k"]),
            Some(Bounds::List { column: "k".to_owned(), values })
        );
        let value = |text: &str| Limit::Value(text.to_owned());
        assert_eq!(
            parsed("FOR VALUES FROM ('-1', MINVALUE) TO (5, MAXVALUE)", &["a", "b"]),
            Some(Bounds::Range {
                columns: vec!["a".to_owned(), "b".to_owned()],
                from: vec![value("-1"), Limit::Min],
                to: vec![value("5"), Limit::Max],
            })
        );
    }

    #[test]
    fn other_partitions_cannot_be_selected_by_value() {
        for clause in ["DEFAULT", "FOR VALUES WITH (modulus 2, remainder 0)"] {
            let place = PartitionLink::new(1, clause, vec!["k".to_owned()]);
            assert!(place.bounds.is_some() && !place.is_selectable(), "{clause}");
        }
        assert_eq!(parsed("FOR VALUES IN ('a", &["k"]), None);
        assert_eq!(parsed("FOR VALUES IN (1)", &[]), None);
    }
}
