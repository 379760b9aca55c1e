//! Lists of names in messages.

/// Formats names for a sentence.
pub(crate) fn listed<T: AsRef<str>>(names: &[T]) -> String {
    const MAX_LISTED: usize = 20;
    let shown: Vec<_> = names.iter().take(MAX_LISTED).map(AsRef::as_ref).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
