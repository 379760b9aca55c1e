//! Parser for Java `Properties` files.

use std::collections::BTreeMap;

/// The characters that Java properties files treat as whitespace. Other spaces, such as a no-break
/// space, are ordinary characters.
const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

/// Parses `key=value`, `key: value` and `key value` lines. Supports `#` and `!` comments, backslash
/// line continuations, `\n`, `\t`, `\uXXXX` and escaped separators. The last value of a repeated
/// key wins, as in Java. Files are UTF-8.
///
/// # Errors
/// Names the line with an invalid `\u` escape. Other unusual input is read as Java reads it.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    Ok(entries(text)?.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

/// A key and its value in a properties file.
#[derive(Debug)]
pub struct Entry {
    /// One-based number of the line on which the entry starts.
    pub line: usize,
    /// The unescaped key.
    pub key: String,
    /// The unescaped value.
    pub value: String,
    /// True if the parser dropped a backslash that was not part of a known escape sequence, as in
    /// `\d+` or `C:\data`.
    pub lost_backslash: bool,
}

/// Like [`parse`], but returns every entry in file order.
///
/// # Errors
/// See [`parse`].
pub fn entries(text: &str) -> Result<Vec<Entry>, String> {
    let mut entries = Vec::new();
    let text = text.replace("\r\n", "\n");
    let mut lines = text.split(['\n', '\r']).zip(1..);
    while let Some((first, number)) = lines.next() {
        let mut line = first.trim_start_matches(BLANK).to_owned();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }

        while has_continuation(&line) {
            line.pop();
            let (next, _) = lines.next().unwrap_or_default();
            line.push_str(next.trim_start_matches(BLANK));
        }

        let (key, value) = split(&line);
        // The error omits the line's text, which may be a password.
        let wrong = || format!("line {number} has an invalid \\u escape");
        // Without the escaped backslashes, each remaining one must start a known escape.
        let is_lost = |after: &str| after.starts_with(|it| !"ntrfu=:#!\"' \t".contains(it));
        let lost_backslash = value.replace("\\\\", "").split('\\').skip(1).any(is_lost);
        let (key, value) = unescape(key).zip(unescape(value)).ok_or_else(wrong)?;
        entries.push(Entry { line: number, key, value, lost_backslash });
    }
    Ok(entries)
}

/// Returns true if the line ends with an unescaped backslash.
fn has_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Splits a line into key and value at the first unescaped `=`, `:` or whitespace. Whitespace
/// around the separator is skipped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.char_indices().find(|(_, char)| {
        let found = !escaped && (matches!(char, '=' | ':') || BLANK.contains(char));
        escaped = *char == '\\' && !escaped;
        found
    });
    let Some((end, _)) = end else { return (line, "") };
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start_matches(BLANK);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, rest.trim_start_matches(BLANK))
}

/// Resolves escapes. Returns `None` for an invalid `\u` escape.
fn unescape(text: &str) -> Option<String> {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        if char != '\\' {
            plain.push(char);
            continue;
        }
        match chars.next() {
            Some('n') => plain.push('\n'),
            Some('t') => plain.push('\t'),
            Some('r') => plain.push('\r'),
            Some('f') => plain.push('\u{c}'),
            Some('u') => plain.push(unicode(&mut chars)?),
            Some(other) => plain.push(other),
            None => {}
        }
    }
    Some(plain)
}

/// Decodes four hexadecimal digits, or a UTF-16 surrogate pair of two such escapes.
fn unicode(chars: &mut std::str::Chars<'_>) -> Option<char> {
    let first = unit(chars)?;
    if let Some(char) = char::from_u32(first.into()) {
        return Some(char);
    }
    let escaped = chars.next() == Some('\\') && chars.next() == Some('u');
    let second = if escaped { unit(chars)? } else { return None };
    char::decode_utf16([first, second]).next()?.ok()
}

fn unit(chars: &mut std::str::Chars<'_>) -> Option<u16> {
    let mut unit = 0;
    for _ in 0..4 {
        unit = unit << 4 | u16::try_from(chars.next()?.to_digit(16)?).ok()?;
    }
    Some(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_parse_as_in_java() {
        let read = parse(
            "# comment\n! too\n\n  a=1\nb : two words \nc three\nd\\=e=4\nlong=first, \\\n    second\n\
             path=C:\\\\dir\nu=\\u00e9\\n\nempty=\nalone\na=5",
        )
        .unwrap();
        let expected = [
            ("a", "5"),
            ("alone", ""),
            ("b", "two words "),
            ("c", "three"),
            ("d=e", "4"),
            ("empty", ""),
            ("long", "first, second"),
            ("path", "C:\\dir"),
            ("u", "\u{e9}\n"),
        ];
        let read: Vec<(&str, &str)> =
            read.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(read, expected);
    }

    #[test]
    fn line_endings_and_whitespace_follow_java() {
        let read = parse("a=1\rb=2\\\r\n \tc\r\n\r\nd=\u{a0}x\n").unwrap();
        assert_eq!((read["a"].as_str(), read["b"].as_str()), ("1", "2c"));
        assert_eq!(read["d"], "\u{a0}x", "a no-break space may be in a password");
    }

    #[test]
    fn trailing_backslash_at_end_of_input_is_dropped() {
        assert_eq!(parse("a=b\\").unwrap()["a"], "b");
    }

    /// An invalid escape must be an error, because substituting another character would silently
    /// change a password.
    #[test]
    fn invalid_unicode_escape_is_rejected_with_its_line_number() {
        assert_eq!(parse("a=\\ud83d\\ude00").unwrap()["a"], "\u{1f600}");
        for wrong in
            ["\\u00", "\\uzz00", "\\u+0ff", "\\ud83d", "\\ud83dx", "\\ud83d\\u0041", "\\ude00"]
        {
            let error = parse(&format!("a=1\nb=s3cret{wrong}")).unwrap_err();
            assert!(error.starts_with("line 2 ") && !error.contains("s3cret"), "{wrong}: {error}");
        }
    }
}
