//! Finds the passwords in URLs and connection strings that users paste into other settings.

use std::ops::Range;

/// The number of password parameters after which the rest of a text is masked.
const MAX_PASSWORDS: usize = 16;

/// Returns the passwords in a setting's value.
pub fn url_passwords(value: &str) -> Vec<&str> {
    value_ranges(value).into_iter().map(|range| &value[range]).collect()
}

/// Returns a message with the passwords of the URLs in it replaced by asterisks. A URL in a message
/// ends at white space.
pub fn mask_url_passwords(text: &str) -> String {
    masked(text, word_ranges(text))
}

/// Returns a setting's value or a command-line argument with its passwords replaced by asterisks.
/// The value may be one connection string, whose password may contain white space.
pub fn mask_connection_string(value: &str) -> String {
    masked(value, value_ranges(value))
}

/// Distinguishes URLs and connection strings from text that resembles a login, such as
/// `mailto:a@b`.
pub fn is_connection_string(value: &str) -> bool {
    let lower = value.to_ascii_lowercase();
    ["://", ":thin:", "password="].iter().any(|mark| lower.contains(mark))
        || is_database_string(&lower)
}

fn masked(text: &str, mut ranges: Vec<Range<usize>>) -> String {
    ranges.sort_by_key(|range| range.start);
    let mut masked = String::with_capacity(text.len());
    let mut end = 0;
    for range in ranges {
        // Ranges that overlap or touch share one mask.
        if end == 0 || range.start > end {
            masked.push_str(&text[end..range.start]);
            masked.push_str("********");
        }
        end = end.max(range.end);
    }
    masked + &text[end..]
}

/// Returns false for an empty password, and for a reference to a secret.
fn is_literal(password: &str) -> bool {
    !password.is_empty() && !password.trim_start_matches(['\'', '"']).starts_with("${")
}

/// Returns the byte ranges of the passwords in the whitespace-separated words of `text`. The ranges
/// may overlap.
fn word_ranges(text: &str) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let mut start = 0;
    for word in text.split_inclusive(char::is_whitespace) {
        let is_secret = |name: &str| matches!(name, "password" | "sslpassword" | "pwd");
        let found =
            find_login_password(word).into_iter().chain(parameters(word.trim_end(), is_secret));
        let found = found.filter(|range| is_literal(&word[range.clone()]));
        ranges.extend(found.map(|range| start + range.start..start + range.end));
        start += word.len();
    }
    ranges
}

/// Returns the byte ranges of the passwords in a value that may be one connection string. The ranges
/// may overlap.
fn value_ranges(value: &str) -> Vec<Range<usize>> {
    let mut ranges = word_ranges(value);
    let lower = value.to_ascii_lowercase();
    if !is_database_string(&lower) {
        return ranges;
    }

    let is_secret = |name: &str| {
        let name = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
        let is_aws_secret = name.starts_with("aws")
            && ["secretaccesskey", "sessiontoken"].contains(&name[3..].replace('.', "").as_str());
        is_aws_secret
            || ["password", "passwd", "pwd", "secret", "clientkey", "serverkey"]
                .iter()
                .any(|end| name.ends_with(end))
    };
    let mut found = parameters(value, is_secret);
    found.extend(database_login(&lower));
    if let Some(program) = client_program(&lower) {
        // The shell's quotes can hide any part of a password, so all that follows its start is masked.
        let option = (program != "psql").then(|| password_option(value)).flatten();
        let start = found.iter().map(|range| range.start).chain(option).min();
        found.extend(start.map(|start| start..value.len()));
    }
    ranges.extend(found.into_iter().filter(|range| is_literal(&value[range.clone()])));
    ranges
}

/// Returns the database client whose command line the value is. An assignment may precede it.
fn client_program(lower: &str) -> Option<&str> {
    let is_border = |letter: char| letter.is_whitespace() || "=\"'`“‘<\u{feff}".contains(letter);
    let mut words = lower.split(is_border).filter(|word| !word.is_empty()).take(8);
    let program = words.find(|word| matches!(*word, "psql" | "mysql" | "mariadb"))?;
    // A value such as user=mysql is not a command.
    let after = lower.split_once(program)?.1;
    let first = after.trim_start();
    let is_command = lower.trim_start_matches(is_border).starts_with(program)
        || first.starts_with(['-', '"', '\'']);
    // The lengths differ if white space follows the program's name.
    (is_command && first.len() < after.len()).then_some(program)
}

/// Returns the position of the password in the `mysql` client's `-pPASSWORD`.
fn password_option(command: &str) -> Option<usize> {
    let is_option = |at: &usize| {
        command[..*at].ends_with(|letter: char| letter.is_whitespace() || "'\"\\".contains(letter))
            && command[at + 2..].starts_with(|letter: char| !letter.is_whitespace())
    };
    command.match_indices("-p").map(|(at, _)| at).find(is_option).map(|at| at + 2)
}

/// Returns true if the lower-case value is a database's URL, a list of `NAME=VALUE` pairs, or a
/// database client's command line.
fn is_database_string(lower: &str) -> bool {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "_-.:$".contains(letter);
    // A list of pairs starts with a name of at most three words, such as `User Id=`.
    let is_list = lower.split_once('=').is_some_and(|(name, _)| {
        let name = name.trim_start_matches(|letter| !is_in_name(letter));
        name.split_whitespace().count() <= 3
            && name.chars().all(|letter| {
                is_in_name(letter) || letter.is_whitespace() || "'\"".contains(letter)
            })
    });
    is_list
        || lower.contains("jdbc:")
        || database_start(lower).is_some()
        || client_program(lower).is_some()
}

/// Returns the position at which the login of a database's URL or of Go's MySQL driver may begin.
fn database_start(lower: &str) -> Option<usize> {
    const PRODUCTS: [&str; 10] = [
        "postg",
        "pg",
        "psql",
        "psycopg",
        "timescale",
        "sql",
        "maria",
        "trilogy",
        "oracle",
        "jdbc",
    ];
    let is_database =
        |(scheme, _): &(&str, &str)| PRODUCTS.iter().any(|name| scheme.contains(name));
    let url = lower.split_once("://").filter(is_database).map(|(scheme, _)| scheme.len() + 3);
    // Go's form, `user:password@tcp(host)`, has no scheme and starts with the login.
    (lower.contains("@tcp(") || lower.contains("@unix(")).then_some(0).or(url)
}

/// Finds the password before the last `@` of a database's URL. It may contain any character.
fn database_login(lower: &str) -> Option<Range<usize>> {
    let start = database_start(lower)?;
    let end = lower.rfind('@')?;
    let login = lower.get(start..end)?;
    // The user may be a reference such as ${env:USER}.
    let reference_end = if login.starts_with("${") { login.find('}')? } else { 0 };
    Some(start + reference_end + login[reference_end..].find(':')? + 1..end)
}

/// Finds the password of `[scheme://]user:password@host` or Oracle's `jdbc:oracle:thin:user/password@host`.
fn find_login_password(word: &str) -> Option<Range<usize>> {
    // The password may contain an @ that was not encoded.
    let end = word.rfind('@')?;
    let before = &word[..end];
    let (user_start, separator) = match (before.find("://"), before.find(":thin:")) {
        (Some(scheme), _) => (scheme + 3, ':'),
        (_, Some(driver)) => (driver + 6, '/'),
        _ => (0, ':'),
    };
    let user_length = before[user_start..].find(separator)?;
    let is_user = !before[user_start..user_start + user_length].contains(['/', '{', '[', '(']);
    is_user.then_some(user_start + user_length + 1..end)
}

/// Finds the values of the parameters whose normalized names `is_secret` accepts.
fn parameters(text: &str, is_secret: impl Fn(&str) -> bool) -> Vec<Range<usize>> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "_-.%".contains(letter);
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for (at, _) in text.match_indices('=') {
        let named = text[..at].trim_end();
        let before = named.trim_end_matches(is_in_name);
        // The limit keeps the time linear in the length of the text.
        if ranges.len() == MAX_PASSWORDS {
            ranges.push(at..text.len());
            break;
        }
        if is_secret(&normalized(&named[before.len()..])) {
            let value = text[at + 1..].trim_start();
            let start = text.len() - value.len();
            ranges.push(start..start + value_length(value, before, text));
        }
    }
    ranges
}

/// Returns a parameter's name decoded, in lower case and without `-` and `_`.
fn normalized(name: &str) -> String {
    let mut parts = name.split('%');
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let byte = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok());
        decoded.extend(byte.map(char::from));
        decoded.push_str(part.get(2..).unwrap_or_default());
    }
    decoded.to_ascii_lowercase().replace(['-', '_', ' '], "")
}

/// Returns the length of the password with which `value` begins. `before` is the text before the
/// parameter's name, and `text` is the whole connection string.
fn value_length(value: &str, before: &str, text: &str) -> usize {
    let quoted = quoted_length(value);
    let rest = &value[quoted..];
    let length_up_to = |end: Option<usize>| quoted + end.unwrap_or(rest.len());
    let mut is_escaped = false;
    let space = rest.find(|letter: char| {
        let is_end = !is_escaped && letter.is_ascii_whitespace();
        is_escaped = !is_escaped && letter == '\\';
        is_end
    });
    let is_in_query =
        before.contains('?') && before.ends_with(['?', '&']) || before.ends_with("&amp;");
    let length = if is_in_query {
        // An & that begins no parameter is part of the password.
        let begins_parameter =
            |at: &usize| rest[at + 1..].split('&').next().is_some_and(|it| it.contains('='));
        length_up_to(rest.match_indices('&').map(|(at, _)| at).find(begins_parameter))
    } else if text.contains(';') || text.contains("sql:") {
        // In .NET's and PHP's notations, a value may contain spaces.
        length_up_to(space).max(length_up_to(rest.find(';')))
    } else {
        length_up_to(space)
    };
    // The quote that closes the whole string stays visible.
    let is_closing_quote = |quote: &char| {
        length == value.len() && quoted == 0 && before.matches(*quote).count() % 2 == 1
    };
    value
        .chars()
        .next_back()
        .filter(|last| "'\"".contains(*last))
        .filter(is_closing_quote)
        .map_or(length, |_| length - 1)
}

/// Returns the length of the quoted text with which `value` begins, or 0. A backslash or a second
/// closing quote escapes a closing quote.
fn quoted_length(value: &str) -> usize {
    let close = match value.bytes().next() {
        Some(b'{') => b'}',
        Some(quote @ (b'\'' | b'"')) => quote,
        _ => return 0,
    };
    let bytes = value.as_bytes();
    let mut at = 1;
    while let Some(&byte) = bytes.get(at) {
        let is_doubled = byte == close && bytes.get(at + 1) == Some(&close);
        if byte == close && !is_doubled {
            return at + 1;
        }
        at += if byte == b'\\' || is_doubled { 2 } else { 1 };
    }
    value.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn each_form_is_masked() {
        for text in [
            "cannot reach postgres://app:PW@db:5432/shop today",
            "app:PW@db",
            "jdbc:postgresql://db/shop?user=app&password=PW&ssl=true",
            "jdbc:oracle:thin:app/PW@//db:1521/pdb",
            "host=db password=PW user=app",
        ] {
            let password = if text.contains("=PW") { "s3/c:r#t" } else { "s3@/c:r#t" };
            let masked = mask_url_passwords(&text.replace("PW", password));
            assert_eq!(masked, text.replace("PW", "********"));
        }
    }

    #[test]
    fn each_connection_string_is_masked() {
        for (text, password) in [
            ("postgres://app:PW@db/shop", "a b@c/d?e f"),
            ("DATABASE_URL=\"postgresql+psycopg://db/shop?password=PW\"", "a b&c"),
            ("postgres://db/shop?pass%77ord=PW&sslpassword=PW&password=PW&a=b", "a;b"),
            ("host=db password = PW user=app", r"'a \' b'"),
            ("'password=PW host=db'", r"a\ b&c"),
            ("Host=db;User Id=app;Pwd=PW", "a b"),
            ("Host=db; Password=PW", r#""a;"" b""#),
            ("jdbc:sqlserver://db;password=PW", "{a;}} b}"),
            ("app:PW@tcp(db:3306)/shop", "a://b c"),
            ("mysql -h db -pPW", "'a b' shop"),
            ("psql 'host=db password=PW", r"'\''a b'\'''"),
        ] {
            let value = text.replace("PW", password);
            assert!(is_connection_string(&value), "{value}");
            assert_eq!(mask_connection_string(&value), text.replace("PW", "********"));
        }
        let both = mask_connection_string("postgres://db:5432/shop?password=a@b");
        assert_eq!(both, "postgres://db:********");
    }

    #[test]
    fn text_without_a_password_is_unchanged() {
        for text in [
            "postgres://app@db:5432/shop",
            "https://db/path:1@2",
            "jdbc:oracle:thin:@//db:1521/pdb",
            "https://app:${env:PASSWORD}@db",
            "set database.password=NEW; write to ann@example.com",
        ] {
            assert_eq!(mask_url_passwords(text), text);
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn no_text_panics(text in "([@:/?&é ';{%=\\\\]|mysql|-p|://|:thin:|password=){0,16}") {
            prop_assert_eq!(url_passwords(&text).is_empty(), mask_connection_string(&text) == text);
        }
    }
}
