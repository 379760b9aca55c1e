//! Removes the text that surrounds a connection string in a `.env` file, a script or source code.

const QUOTES: [(char, char); 6] =
    [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’'), ('<', '>')];

/// The limit on nested quotes and assignments.
const MAX_LAYERS: usize = 4;

/// Returns a connection string without the quotes around it, and without an assignment such as
/// `export DATABASE_URL=` before it.
pub fn unwrapped_url(text: &str) -> &str {
    let mut text = text.trim_start_matches('\u{feff}').trim();
    for _ in 0..MAX_LAYERS {
        text = json_member_value(text)
            .or_else(|| unquoted(text))
            .or_else(|| assigned_value(text))
            .map_or(text, str::trim);
    }
    text
}

/// Returns the text between quotes. A semicolon, a comma or a comment may follow them.
fn unquoted(text: &str) -> Option<&str> {
    QUOTES.iter().find_map(|&(open, close)| {
        let (inner, after) = text.strip_prefix(open)?.rsplit_once(close)?;
        let after = after.trim_start_matches([';', ',']).trim_start();
        (after.is_empty() || after.starts_with('#')).then_some(inner)
    })
}

/// Returns the value of `NAME=VALUE` or `NAME: VALUE`, unless `NAME` may be a connection parameter.
fn assigned_value(text: &str) -> Option<&str> {
    let prefixes = ["export ", "set ", "$env:"];
    let text = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix)).unwrap_or(text).trim();
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
    let (name, rest) = text.split_at(text.find(|letter| !is_in_name(letter))?);
    let value = rest.trim_start().strip_prefix('=').or_else(|| rest.strip_prefix(": "))?.trim();
    let name = name.to_ascii_lowercase();
    let is_url_name = ["url", "uri", "dsn", "string"].iter().any(|end| name.ends_with(end));
    let start = value.trim_start_matches(['"', '\'']).split_once("://").map(|(start, _)| start);
    let is_url = start.is_some_and(|start| {
        matches!(super::product_name(start).as_str(), "postgres" | "mysql" | "mariadb")
    });
    // A # that an @ or a quote follows may be part of a password.
    let is_comment = |(_, comment): &(&str, &str)| is_url && !comment.contains(['@', '"', '\'']);
    let value = value.split_once(" # ").filter(is_comment).map_or(value, |(url, _)| url);
    (is_url_name || is_url && !super::parameters::is_secret(&name)).then_some(value)
}

/// Returns the value of a JSON member, `"NAME": "VALUE"`, with its quotes.
fn json_member_value(text: &str) -> Option<&str> {
    let (name, value) = text.strip_prefix('"')?.split_once("\":")?;
    let is_name = name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    (is_name && value.trim_start().starts_with('"')).then_some(value)
}
