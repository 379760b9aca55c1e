//! Extracts the enum labels from a column value, so that a later catalog check can detect that a
//! delivered label was renamed.

/// The type of a column that holds enum labels: an enum, an array of enums, or a domain over one of
/// these.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EnumType {
    /// The OID of the enum itself.
    pub(crate) oid: u32,
    pub(crate) is_array: bool,
}

impl EnumType {
    /// Passes each label in the text of a value to `on_label`.
    pub(crate) fn labels(self, text: &str, mut on_label: impl FnMut(&str)) {
        if !self.is_array {
            return on_label(text);
        }

        // Explicit dimensions precede the first brace, as in `[0:1]={a,b}`.
        let mut characters = text.chars().skip_while(|character| *character != '{');
        let mut label = String::new();
        let mut is_in_quotes = false;
        let mut was_quoted = false;
        while let Some(character) = characters.next() {
            match character {
                '\\' => label.extend(characters.next()),
                '"' => (is_in_quotes, was_quoted) = (!is_in_quotes, true),
                '{' | '}' | ',' if !is_in_quotes => {
                    // An empty or `NULL` item is a label only if it was quoted.
                    if std::mem::take(&mut was_quoted) || !["", "NULL"].contains(&&*label) {
                        on_label(&label);
                    }
                    label.clear();
                }
                other => label.push(other),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_array_yields_its_labels_without_quotes_and_nulls() {
        let mut labels = Vec::new();
        let text = r#"[0:1][1:2]={{a,NULL},{"NULL","b\",{c}"}}"#;
        EnumType { oid: 1, is_array: true }.labels(text, |label| labels.push(label.to_owned()));
        assert_eq!(labels, ["a", "NULL", r#"b",{c}"#]);
    }
}
