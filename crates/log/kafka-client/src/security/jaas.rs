//! Parser for `sasl.jaas.config`: one login module with its flag and options, in Java's syntax.

use std::collections::BTreeMap;

use crate::{Mechanism, Password};

/// Login module of the PLAIN mechanism.
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
/// Login module of the SCRAM mechanisms.
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
/// Login module of the OAUTHBEARER mechanism.
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
/// Prefix of the options that are sent to the broker with a token.
pub(crate) const EXTENSION: &str = "extension_";

/// The credentials and module type from a JAAS configuration.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) username: String,
    pub(crate) password: Password,
    scram: bool,
}

impl Login {
    /// Returns true if the login module matches `mechanism`.
    pub(crate) const fn fits(&self, mechanism: Mechanism) -> bool {
        self.scram != matches!(mechanism, Mechanism::Plain)
    }
}

/// Parses a JAAS configuration. Errors never quote text that may be secret.
pub(crate) fn parse(text: &str) -> Result<Login, String> {
    let (module, rest) = split_module(text)?;
    let scram = match module {
        PLAIN => false,
        SCRAM => true,
        _ => return Err(format!("names a login module that is neither {PLAIN} nor {SCRAM}")),
    };

    let mut username = None;
    let mut password = None;
    for (name, value) in options(rest)? {
        match name {
            "username" => username = Some(value),
            "password" => password = Some(value),
            "tokenauth" => return Err("uses tokenauth, which is not supported".to_owned()),
            // The error omits the option's name, which could be part of an unquoted password.
            _ => return Err("has an option other than username and password".to_owned()),
        }
    }

    let username = username.filter(|name| !name.is_empty()).ok_or("has no username")?;
    let password = Password::from(password.ok_or("has no password")?);
    Ok(Login { username, password, scram })
}

/// Returns the options of the OAUTHBEARER login module.
pub(crate) fn parse_oauth(text: &str) -> Result<BTreeMap<String, String>, String> {
    let (module, rest) = split_module(text)?;
    if module != OAUTH {
        return Err(format!("must name the login module {OAUTH}"));
    }

    let mut accepted = BTreeMap::new();
    for (name, value) in options(rest)? {
        if !["clientId", "clientSecret", "scope"].contains(&name) && !name.starts_with(EXTENSION) {
            return Err(
                "has an option other than clientId, clientSecret, scope and extension_NAME"
                    .to_owned(),
            );
        }
        accepted.insert(name.to_owned(), value);
    }
    Ok(accepted)
}

/// Returns the name of the login module, and the text after it.
fn split_module(text: &str) -> Result<(&str, &str), String> {
    let text = text.trim().strip_suffix(';').ok_or("must end with a semicolon")?;
    Ok(text.split_once(char::is_whitespace).unwrap_or((text, "")))
}

/// Checks a login module's flag, and returns the options after it.
fn options(text: &str) -> Result<Vec<(&str, String)>, String> {
    let text = text.trim_start();
    let (flag, mut rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    if !["required", "requisite", "sufficient", "optional"].contains(&flag) {
        return Err("must have the flag required after the login module".to_owned());
    }

    let mut options = Vec::new();
    while !rest.trim_start().is_empty() {
        let (name, value, after_option) = option(rest.trim_start())?;
        options.push((name, value));
        rest = after_option;
    }
    Ok(options)
}

/// Parses one `name="value"` option. Returns the name, the value and the remaining text.
fn option(text: &str) -> Result<(&str, String, &str), String> {
    let (name, rest) =
        text.split_once('=').ok_or("has an option that is not in the form NAME=\"VALUE\"")?;
    let name = name.trim_end();
    let rest = rest.trim_start();
    let quote = rest.chars().next().filter(|char| matches!(char, '"' | '\''));
    let Some(quote) = quote else {
        let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        let (value, remaining) = rest.split_at(end);
        if value.contains(['"', '\'', ';', '=', '\\']) {
            return Err("has a value that must be quoted".to_owned());
        }
        return Ok((name, value.to_owned(), remaining));
    };

    let mut value = String::new();
    let mut chars = rest.char_indices().skip(1);
    while let Some((at, char)) = chars.next() {
        match char {
            '\\' => value.push(escaped(chars.next().map(|(_, char)| char))?),
            char if char == quote => {
                let remaining = rest.get(at + 1..).unwrap_or_default();
                return Ok((name, value, remaining));
            }
            char => value.push(char),
        }
    }
    Err("has an unterminated quote".to_owned())
}

/// Resolves the character after a backslash as Java's `StreamTokenizer` does.
fn escaped(sign: Option<char>) -> Result<char, String> {
    match sign {
        Some('n') => Ok('\n'),
        Some('t') => Ok('\t'),
        Some('r') => Ok('\r'),
        Some('f') => Ok('\u{c}'),
        Some('b') => Ok('\u{8}'),
        Some('a') => Ok('\u{7}'),
        Some('v') => Ok('\u{b}'),
        Some('0'..='7') => Err("has an octal escape, which is not supported".to_owned()),
        Some(other) => Ok(other),
        None => Err("has an unterminated quote".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(options: &str) -> Result<Login, String> {
        parse(&format!("{SCRAM} required {options};"))
    }

    #[test]
    fn a_user_and_a_password_are_read() {
        let read = login("username=\"app\" password=\"a\\\"b;c = d\\\\\"").unwrap();
        assert_eq!((read.username.as_str(), read.password.reveal()), ("app", "a\"b;c = d\\"));
        assert!(read.fits(Mechanism::ScramSha256) && !read.fits(Mechanism::Plain));
        let bare = parse(&format!("  {PLAIN}\n  required\n  password='x y'\n  username=app ; "));
        assert_eq!(bare.unwrap().password.reveal(), "x y");
        assert_eq!(login("username=a password=\"b\\tc\"").unwrap().password.reveal(), "b\tc");
    }

    #[test]
    fn errors_do_not_reveal_the_password() {
        for (options, part) in [
            ("username=\"app\"", "no password"),
            ("password=\"s3cret\"", "no username"),
            ("username=\"app\" password=\"s3cret", "unterminated quote"),
            ("username=\"app\" password=\"s3cret\" tokenauth=true", "tokenauth"),
            ("username=\"app\" s3cret", "not in the form NAME"),
            ("username=\"app\" password=my s3cret=x", "other than username and password"),
            ("username=app; password=s3cret", "must be quoted"),
            ("username=app password=s3cret\"x", "must be quoted"),
            ("username=app password=\"s3cret\\101\"", "octal"),
        ] {
            let wrong = login(options).unwrap_err();
            assert!(wrong.contains(part) && !wrong.contains("s3cret"), "{wrong}");
        }

        assert!(parse("x required").unwrap_err().contains("semicolon"));
        let other = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true;";
        assert!(parse(other).unwrap_err().contains("neither"));
        assert!(parse(&format!("{SCRAM} username=a;")).unwrap_err().contains("required"));
    }
}
