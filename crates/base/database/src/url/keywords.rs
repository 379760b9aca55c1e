//! Parses libpq's keyword/value strings, such as `host=db password='a b'`.

/// Returns true if the text begins with `NAME=`.
pub(super) fn is_list(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, _)| is_name(name.trim_end()))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

/// Returns the names and values. A backslash escapes the next character, also inside quotes.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut rest = text;
    let mut pairs = Vec::new();
    while !rest.is_empty() {
        let (name, after) =
            rest.split_once('=').filter(|(name, _)| is_name(name.trim_end())).ok_or(
                "it has a word that is not NAME=VALUE; put a value with spaces in single quotes",
            )?;
        let (value, after) = value(after.trim_ascii_start())?;
        pairs.push((name.trim_end().to_owned(), value));
        rest = after.trim_ascii_start();
    }
    Ok(pairs)
}

/// Returns the value at the start of `text`, and the text after it.
fn value(text: &str) -> Result<(String, &str), String> {
    let quoted = text.strip_prefix('\'');
    let mut letters = quoted.unwrap_or(text).chars();
    let mut value = String::new();
    loop {
        match (letters.next(), quoted) {
            (None, Some(_)) => return Err("a quote has no closing quote".to_owned()),
            (None, None) | (Some('\''), Some(_)) => return Ok((value, letters.as_str())),
            (Some(space), None) if space.is_ascii_whitespace() => {
                return Ok((value, letters.as_str()));
            }
            (Some('\\'), _) => value.extend(letters.next()),
            (Some(letter), _) => value.push(letter),
        }
    }
}
