//! Matches the names that a user writes with those of tables and columns. Case is ignored.

use highwater_connector::name_parts;

/// Returns true if two names differ at most in case.
pub(super) fn is_same_name(one: &str, other: &str) -> bool {
    if one.is_ascii() && other.is_ascii() {
        return one.eq_ignore_ascii_case(other);
    }
    one.chars().flat_map(char::to_uppercase).eq(other.chars().flat_map(char::to_uppercase))
}

/// Returns true if `written` is the qualified name `table`, or its last parts, in any case.
pub fn is_name_of(written: &str, table: &str) -> bool {
    // A status compares every rule with every table, so names without quotes are not copied.
    if !written.contains('"') && !table.contains('"') {
        return begins_alike(written.rsplit('.'), table.rsplit('.'));
    }
    begins_alike(name_parts(written).iter().rev(), name_parts(table).iter().rev())
}

fn begins_alike<T: AsRef<str>>(
    mut beginning: impl Iterator<Item = T>,
    mut whole: impl Iterator<Item = T>,
) -> bool {
    beginning.all(|own| whole.next().is_some_and(|it| is_same_name(own.as_ref(), it.as_ref())))
}

/// Returns true if the whole name matches the pattern, ignoring case. `*` matches any text.
pub(super) fn fits(pattern: &str, name: &str) -> bool {
    let Some((head, rest)) = pattern.split_once('*') else { return is_same_name(pattern, name) };

    // Use upper case, because the lower case of a Greek sigma depends on the following character.
    let [head, rest, name] = [head, rest, name].map(str::to_uppercase);
    let mut parts = rest.split('*');
    let tail = parts.next_back().unwrap_or_default();

    // The parts between the first and the last `*` must occur in order in the rest of the name.
    let middle = name.strip_prefix(&head).and_then(|rest| rest.strip_suffix(tail));
    middle
        .and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

/// Returns true if one table pattern is the other one with `*.` before it. A pipeline file gives both
/// forms if its source's records may name a container first, so only one of them can match.
pub(super) fn is_other_form(one: &str, other: &str) -> bool {
    one.strip_prefix("*.") == Some(other) || other.strip_prefix("*.") == Some(one)
}

/// Returns true if a topic is named after a qualified table, in exactly its case.
pub(super) fn is_topic_of(topic: &str, table: &str) -> bool {
    topic.strip_suffix(table).is_some_and(|prefix| prefix.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_matches_whole_parts_at_the_end_of_a_qualified_one() {
        for (written, table, expected) in [
            ("ORDERS", "shop.orders", true),
            ("größe", "shop.GRÖSSE", true),
            (r#""a.b""#, r#"shop."A.B""#, true),
            ("b", r#"shop."a.b""#, false),
            ("ders", "shop.orders", false),
            ("db.shop.orders", "shop.orders", false),
        ] {
            assert_eq!(is_name_of(written, table), expected, "{written} {table}");
        }
    }

    #[test]
    fn star_is_the_only_wildcard() {
        for pattern in ["*", "BILL.*", "bill.invoice", "*.inv*e", "bill.invoice*", "b**e"] {
            assert!(fits(pattern, "Bill.Invoice"), "{pattern}");
        }
        assert!(fits("*ΚΩΔΙΚΟΣ*", "κωδικοσχρηστη"));
        for pattern in ["", "bill", "*.inv", "bill.invoice*e", "*voice*inv*", "bill.invoic."] {
            assert!(!fits(pattern, "Bill.Invoice"), "{pattern}");
        }
    }
}
