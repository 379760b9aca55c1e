//! Marks row data in messages for operators, so that it can be hidden from users who may not read
//! it.
//!
//! A message wraps each key or value that it quotes with [`row_data`]. The markers stay in the text
//! until the HTTP listener shows or hides the data, depending on the user.

use std::fmt::Display;

/// The marker that precedes row data in a message.
pub const ROW_DATA_START: &str = "⟦⟦";

const ROW_DATA_END: &str = "⟧⟧";

/// The text that replaces row data for a user who may not read it.
pub const ROW_DATA_HIDDEN: &str = "[row data hidden]";

/// Marks a key, a value, or a text that may quote one.
///
/// ```
/// use highwater_connect_data::text::{hide_row_data, row_data, show_row_data};
///
/// let message = format!("row {} is too large", row_data("ann"));
/// assert_eq!(show_row_data(&message), "row ann is too large");
/// assert_eq!(hide_row_data(&message), "row [row data hidden] is too large");
/// ```
pub fn row_data(data: impl Display) -> String {
    // Escaping keeps the data from ending its own mark.
    let data = show_row_data(&data.to_string()).replace('⟦', r"\u27e6").replace('⟧', r"\u27e7");
    format!("{ROW_DATA_START}{data}{ROW_DATA_END}")
}

/// Removes the markers around row data in a message, leaving the data visible.
pub fn show_row_data(message: &str) -> String {
    replace(message, |data| data)
}

/// Replaces marked row data with [`ROW_DATA_HIDDEN`].
pub fn hide_row_data(message: &str) -> String {
    replace(message, |_| ROW_DATA_HIDDEN)
}

/// Returns true if `head`, the first part of a message, ends inside marked row data. The message
/// must not be split there.
pub fn ends_in_row_data(head: &str) -> bool {
    // `None` is less than any position, so a start marker without an end marker also counts.
    head.rfind(ROW_DATA_START) > head.rfind(ROW_DATA_END)
}

fn replace(mut rest: &str, shown: fn(&str) -> &str) -> String {
    let mut out = String::with_capacity(rest.len());
    while let Some((before, marked)) = rest.split_once(ROW_DATA_START) {
        // A truncated message has lost its end mark, so everything that remains is row data.
        let (data, after) = marked.split_once(ROW_DATA_END).unwrap_or((marked, ""));
        out.extend([before, shown(data)]);
        rest = after;
    }
    out + rest
}

/// Quotes a word of a command for a POSIX shell, unless it needs no quotes.
pub fn shell_word(text: &str) -> String {
    let is_plain = |char: char| char.is_alphanumeric() || "-_./:=@,+".contains(char);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn neither_marks_nor_truncation_reveal_row_data(
            [before, after] in ["[a⟦⟧]{0,4}", "[a⟦⟧]{0,4}"],
            data in "[Z⟦⟧\n]{0,8}",
            length in 0_usize..80,
        ) {
            let message = format!("{before}{}{after}{}", row_data(&data), row_data(row_data(&data)));
            let truncated: String = message.chars().take(length).collect();
            prop_assert!(!hide_row_data(&truncated).contains('Z'));
            let shown = show_row_data(&message);
            prop_assert_eq!(shown.matches('Z').count(), 2 * data.matches('Z').count());
        }
    }
}
