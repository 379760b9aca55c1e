//! The name patterns of rules and masks.

/// Returns true if the whole name matches the pattern, ignoring case. `*` matches any text.
pub(super) fn fits(pattern: &str, name: &str) -> bool {
    // Use upper case, because the lower case of a Greek sigma depends on the following character.
    let pattern = pattern.to_uppercase();
    let name = name.to_uppercase();
    let mut parts = pattern.split('*');
    let (Some(head), Some(tail)) = (parts.next(), parts.next_back()) else {
        return pattern == name;
    };

    // The parts between the first and the last `*` must occur in order in the rest of the name.
    let middle = name.strip_prefix(head).and_then(|rest| rest.strip_suffix(tail));
    middle
        .and_then(|middle| parts.try_fold(middle, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

/// Returns true if one table pattern is the other one with `*.` before it. A pipeline file gives both
/// forms if its source's records may name a container first, so only one of them can match.
pub(super) fn is_other_form(one: &str, other: &str) -> bool {
    one.strip_prefix("*.") == Some(other) || other.strip_prefix("*.") == Some(one)
}

#[cfg(test)]
mod tests {
    use super::*;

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
