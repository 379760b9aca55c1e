//! Parses the command lines of `psql`, `mysql` and `mariadb`, which hosting providers print as
//! connection strings.

use super::parameters::is_variable;
use super::{DatabaseUrl, Syntax, unwrapped_url};

const UNKNOWN_OPTION: &str = "its command has an option that is not about the connection";

/// Returns the URL scheme for a command line that starts with `psql`, `mysql` or `mariadb`, or
/// `None` for any other text.
pub(super) fn scheme(text: &str) -> Option<&'static str> {
    let first = text.split_once(char::is_whitespace)?.0;
    let program = match is_assignment(first) {
        true => words(text).ok()?.into_iter().find(|word| !is_assignment(word))?,
        false => first.to_owned(),
    };
    match program.as_str() {
        "psql" => Some("postgres"),
        "mysql" => Some("mysql"),
        "mariadb" => Some("mariadb"),
        _ => None,
    }
}

/// Returns the command's options as the parameters of a URL.
pub(super) fn parse(scheme: &str, text: &str) -> Result<DatabaseUrl, String> {
    let is_psql = scheme == "postgres";
    let mut words = words(text)?.into_iter();
    let mut options = Vec::new();
    let mut operands = Vec::new();
    // This also consumes the program's name.
    for assignment in words.by_ref().take_while(|word| is_assignment(word)) {
        options.extend(assignment.split_once('=').map(|(name, value)| pair(name, value)));
    }

    while let Some(word) = words.next() {
        let (name, attached) = match (word.strip_prefix("--"), word.strip_prefix('-')) {
            (Some(long), _) => long.split_once('=').unwrap_or((long, "")),
            (_, Some(short)) => {
                let (letter, attached) = short.split_at_checked(1).ok_or(UNKNOWN_OPTION)?;
                (long_name(letter, is_psql).ok_or(UNKNOWN_OPTION)?, attached)
            }
            _ => {
                operands.push(word);
                continue;
            }
        };
        let value = match (name, attached) {
            // These options control the password prompt.
            ("password" | "no-password", "") => continue,
            // These options configure the interactive client.
            ("no-auto-rehash" | "no-psqlrc", "") => continue,
            (_, "") if is_switch(name) => "true".to_owned(),
            (_, "") => words.next().ok_or("an option of its command has no value")?,
            _ => attached.to_owned(),
        };
        match name {
            "dbname" => operands.insert(0, value),
            "set" => options.extend(value.split_once('=').map(|(name, value)| pair(name, value))),
            _ => options.push(pair(name, &value)),
        }
    }

    // The first operand is the database. In psql, the second is the user.
    let mut operands = operands.into_iter();
    let database = operands.next().unwrap_or_default();
    options.extend(operands.next().filter(|_| is_psql).map(|user| pair("user", &user)));
    let mut url = match Syntax::of(unwrapped_url(&database)) {
        Syntax::Url { .. } | Syntax::Keywords if is_psql => DatabaseUrl::parse(&database)?,
        _ => DatabaseUrl { scheme: scheme.to_owned(), database, ..DatabaseUrl::default() },
    };
    // In psql, a connection string overrides the other options.
    options.retain(|(name, _)| match name.as_str() {
        "host" => url.host.is_empty(),
        "port" => url.port.is_empty(),
        "user" | "username" => url.user.is_empty(),
        _ => true,
    });
    url.parameters.splice(..0, options);
    Ok(url)
}

/// Returns true for a word such as `PGPASSWORD=…`, which sets a variable for the command after it.
fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| is_variable(name))
}

/// Returns true if a long option of the `mysql` client takes no value.
fn is_switch(name: &str) -> bool {
    const SWITCHES: [&str; 5] =
        ["ssl", "ssl-verify-server-cert", "compress", "get-server-public-key", "local-infile"];
    SWITCHES.contains(&name)
        || ["skip-", "no-", "enable-", "disable-"].iter().any(|start| name.starts_with(start))
}

fn pair(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

fn long_name(letter: &str, is_psql: bool) -> Option<&'static str> {
    Some(match (letter, is_psql) {
        ("h", _) => "host",
        ("p", true) | ("P", false) => "port",
        ("U", true) | ("u", false) => "user",
        ("d", true) | ("D", false) => "dbname",
        ("W" | "w", true) | ("p", false) => "password",
        ("S", false) => "socket",
        ("C", false) => "compress",
        ("A", false) => "no-auto-rehash",
        ("X", true) => "no-psqlrc",
        _ => return None,
    })
}

/// Splits a command line as a POSIX shell does, without expanding anything.
fn words(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        let literal = match (letter, quote) {
            // A quote mark closes or opens a quotation, and adds no character to the word.
            _ if quote == Some(letter) => quote.take().and(None),
            ('\'' | '"', None) => quote.replace(letter).and(None),
            ('\\', None) if letters.next_if_eq(&'\n').is_some() => continue,
            ('\\', None) => letters.next(),
            // Inside double quotes, a backslash escapes only these characters.
            ('\\', Some('"')) => letters.next_if(|next| "\"\\$`".contains(*next)).or(Some(letter)),
            (_, None) if letter.is_whitespace() => {
                words.extend(word.take());
                continue;
            }
            _ => Some(letter),
        };
        // The word is created even without a character, because `''` is an empty word.
        word.get_or_insert_default().extend(literal);
    }
    words.extend(word);
    quote.map_or(Ok(words), |_| Err("a quote has no closing quote".to_owned()))
}
