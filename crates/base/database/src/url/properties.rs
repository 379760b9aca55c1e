//! Parses the connection strings of .NET (`Host=db;User Id=app`) and of PHP's PDO
//! (`pgsql:host=db;dbname=shop`).

use super::DatabaseUrl;
use super::parameters::normalized;

/// Returns the scheme of a PDO string, and the text after its prefix.
fn pdo(text: &str) -> Option<(&'static str, &str)> {
    let prefixes = [("pgsql:", "postgres"), ("mysql:", "mysql")];
    let found = |(prefix, scheme)| Some((scheme, text.strip_prefix::<&str>(prefix)?));
    prefixes.into_iter().find_map(found).filter(|(_, rest)| super::keywords::is_list(rest))
}

/// Returns true if the text begins with one `NAME=VALUE` and a semicolon, or with PDO's prefix.
pub(super) fn is_list(text: &str) -> bool {
    let first = text.split_once(';').and_then(|(first, _)| first.split_once('='));
    // A further = before the semicolon means that the semicolon is in one of libpq's values.
    let is_property = |(name, value): (&str, &str)| {
        is_name(name) && !value.contains('=') && !value.trim_start().starts_with('\'')
    };
    pdo(text).is_some() || first.is_some_and(is_property)
}

fn is_name(text: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_alphanumeric() || " _-".contains(letter))
}

/// Returns the properties as the parameters of a URL.
pub(super) fn parse(text: &str) -> Result<DatabaseUrl, String> {
    let mut rest = pdo(text).map_or(text, |(_, rest)| rest);
    let mut pairs = Vec::new();
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').filter(|(name, _)| is_name(name)).ok_or(
            "it has a property that is not NAME=VALUE; put a value with a semicolon in double quotes",
        )?;
        let (value, after) = value(after.trim_start()).ok_or("a quote has no closing quote")?;
        pairs.push((name.trim().to_owned(), value));
        rest = after.trim_start_matches(|letter: char| letter == ';' || letter.is_whitespace());
    }
    let scheme = pdo(text).map(|(scheme, _)| scheme).or_else(|| scheme(&pairs));
    let scheme = scheme.ok_or("it does not show the kind of database; write it as a URL")?;
    Ok(DatabaseUrl::of_parameters(scheme, pairs))
}

/// Returns the value at the start of `text`, and the text after it. In a quoted value, a doubled
/// quote stands for one.
fn value(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let (value, rest) = text.split_once(';').unwrap_or((text, ""));
        return Some((value.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    let mut rest = &text[1..];
    loop {
        let (part, after) = rest.split_once(quote)?;
        value += part;
        let Some(after) = after.strip_prefix(quote) else { return Some((value, after)) };
        value.push(quote);
        rest = after;
    }
}

/// Infers the database product, which a .NET string does not name. The port is the best evidence,
/// then a hosting provider's domain, then the spelling that each driver's manual uses.
fn scheme(pairs: &[(String, String)]) -> Option<&'static str> {
    let property = |wanted: &str| {
        let pair = pairs.iter().find(|(name, _)| normalized(name) == wanted);
        pair.map(|(_, value)| value.as_str())
    };
    let host = property("host").or_else(|| property("server")).unwrap_or_default();
    let host_contains = |parts: &[&str]| parts.iter().any(|part| host.contains(part));
    let mode = property("sslmode").unwrap_or_default().to_ascii_lowercase();
    match property("port") {
        Some("5432" | "6432" | "6543") => Some("postgres"),
        Some("3306") => Some("mysql"),
        _ if host_contains(&["postgres", ".supabase.", ".neon.tech"]) => Some("postgres"),
        _ if host_contains(&["mysql", "mariadb"]) => Some("mysql"),
        // Npgsql and MySQL's drivers spell their TLS modes differently.
        _ if ["required", "preferred", "none"].iter().any(|end| mode.ends_with(end)) => {
            Some("mysql")
        }
        _ if ["require", "prefer", "disable"].contains(&mode.as_str()) => Some("postgres"),
        _ if property("userid").is_some_and(|user| user.starts_with("postgres")) => {
            Some("postgres")
        }
        _ if property("host").is_some() => Some("postgres"),
        // SQL Server's driver has no Port property.
        Some(_) if property("uid").is_some() => Some("mysql"),
        _ => None,
    }
}
