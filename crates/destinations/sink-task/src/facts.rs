//! Edits the named texts of a task's status.

use highwater_connector::Fact;

/// Adds an item to a fact that is a list, unless the list has it.
pub(crate) fn append_fact(facts: &mut Vec<Fact>, name: &'static str, item: &str) {
    match facts.iter_mut().find(|(own, _)| *own == name) {
        Some((_, list)) if list.is_empty() => list.push_str(item),
        Some((_, list)) if list.split(", ").any(|known| known == item) => {}
        Some((_, list)) => list.extend([", ", item]),
        None => facts.push((name, item.to_owned())),
    }
}
