//! Parses the text of PostgreSQL's arrays, as constants and rows have it.

use std::borrow::Cow;

/// The elements of an array. `None` is NULL.
pub(in crate::rules::shape) struct ArrayText<'a> {
    /// The elements of all dimensions, in their order.
    pub(in crate::rules::shape) elements: Vec<Option<Cow<'a, str>>>,
    /// The subscript of the first element. `None` if the array has several dimensions.
    first_subscript: Option<i32>,
}

impl<'a> ArrayText<'a> {
    /// Parses a text such as `{1,NULL}` or `[0:1]={a,"b c"}`.
    pub(in crate::rules::shape) fn parse(text: &'a str) -> Option<Self> {
        let (lower_bound, body) = match text.strip_prefix('[') {
            Some(bounds) => (bounds.split_once(':')?.0.parse().ok()?, bounds.split_once('=')?.1),
            None => (1, text),
        };

        let mut array = Self { elements: Vec::new(), first_subscript: Some(lower_bound) };
        let mut rest = body.strip_prefix('{')?.strip_suffix('}')?.trim_ascii_start();
        // Inner braces need not be balanced, because a stored condition such as `'{{1}'` must still
        // parse.
        while !rest.is_empty() {
            while let Some(inside) = rest.strip_prefix('{') {
                array.first_subscript = None;
                rest = inside.trim_ascii_start();
            }

            let (element, after) = element(rest)?;
            array.elements.push(element);
            rest = after.trim_ascii_start();

            while let Some(outside) = rest.strip_prefix('}') {
                rest = outside.trim_ascii_start();
            }
            if !rest.is_empty() {
                rest = rest.strip_prefix(',')?.trim_ascii_start();
                if rest.is_empty() {
                    return None;
                }
            }
        }
        Some(array)
    }

    /// Returns the element with a subscript, or `None` for NULL.
    pub(in crate::rules::shape) fn into_element(self, subscript: i32) -> Option<Cow<'a, str>> {
        let index = usize::try_from(subscript.checked_sub(self.first_subscript?)?).ok()?;
        self.elements.into_iter().nth(index)?
    }
}

/// Returns the first element, with `None` for NULL, and the text after it. The outer `None` means
/// that the text is invalid.
fn element(text: &str) -> Option<(Option<Cow<'_, str>>, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (bare, rest) = text.split_at(text.find([',', '}']).unwrap_or(text.len()));
        let bare = bare.trim_ascii();
        if bare.is_empty() || bare.contains(['\\', '"', '{']) {
            return None;
        }
        let is_null = bare.eq_ignore_ascii_case("null");
        return Some((if is_null { None } else { Some(bare.into()) }, rest));
    };

    let mut content = String::new();
    let mut letters = quoted.chars();
    loop {
        match letters.next()? {
            '"' => return Some((Some(content.into()), letters.as_str())),
            '\\' => content.push(letters.next()?),
            letter => content.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_may_surround_braces() {
        for text in [r#"{{ "a" },{ b }}"#, r#"{ { {"a"} } , { {b} } }"#, r#"{ "a" , b }"#] {
            let array = ArrayText::parse(text).unwrap();
            let elements: Vec<_> = array.elements.iter().map(Option::as_deref).collect();
            assert_eq!(elements, [Some("a"), Some("b")], "{text}");
        }
    }

    #[test]
    fn unbalanced_inner_braces_are_accepted() {
        for text in ["{{1}", "{1}}", "{1},{2}"] {
            assert!(ArrayText::parse(text).is_some(), "{text}");
        }
    }

    #[test]
    fn missing_elements_are_rejected() {
        for text in ["{1,}", "{1, }", "{{1,}}"] {
            assert!(ArrayText::parse(text).is_none(), "{text}");
        }
    }
}
