//! Parses Kafka Connect's `${provider:path:key}` references in configuration values.

use highwater_connector::url_passwords;

/// The provider that resolves a reference.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Provider {
    /// `${file:path:key}`: a key in a Java properties file. Without a key, the entire file.
    File,
    /// `${env:name}`: an environment variable.
    Env,
    /// `${dir:path:name}`: a file in a folder.
    Dir,
}

impl Provider {
    const ALL: [Self; 3] = [Self::File, Self::Env, Self::Dir];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Env => "env",
            Self::Dir => "dir",
        }
    }
}

/// A parsed `${provider:path:key}` reference.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Reference<'a> {
    pub(crate) provider: Provider,
    /// The path. Empty if only one part follows the provider.
    pub(crate) path: &'a str,
    pub(crate) key: &'a str,
    /// The reference's original text.
    pub(crate) text: &'a str,
}

/// A part of a configuration value: literal text or a reference.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Piece<'a> {
    Text(&'a str),
    Reference(Reference<'a>),
}

/// Splits a value into text and references. As in Kafka Connect, a reference to an unknown provider
/// remains text.
pub(crate) fn pieces(value: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut rest = value;
    let mut from = 0;
    while let Some(begin) = rest[from..].find("${").map(|at| from + at) {
        match reference(&rest[begin..]) {
            Some(reference) => {
                if begin > 0 {
                    pieces.push(Piece::Text(&rest[..begin]));
                }
                pieces.push(Piece::Reference(reference));
                (rest, from) = (&rest[begin + reference.text.len()..], 0);
            }
            None => from = begin + "${".len(),
        }
    }

    if !rest.is_empty() {
        pieces.push(Piece::Text(rest));
    }
    pieces
}

/// Parses the reference at the start of `text`, if there is one.
fn reference(text: &str) -> Option<Reference<'_>> {
    let end = text.find('}')?;
    let (provider, rest) = text.get("${".len()..end)?.split_once(':')?;
    let provider = Provider::ALL.into_iter().find(|known| known.name() == provider)?;
    if rest.contains(['\n', '\r']) {
        return None;
    }
    let (path, key) = rest.split_once(':').unwrap_or(("", rest));
    Some(Reference { provider, path, key, text: &text[..=end] })
}

/// A value of the form `${url-login:URL}` or `${url-password:URL}`, whose URL has references. It stands
/// for the password in that URL.
pub(crate) struct UrlReference<'a> {
    pub(crate) url: &'a str,
    /// Whether the URL also gives the user, and must name the connector's database.
    pub(crate) is_login: bool,
}

impl<'a> UrlReference<'a> {
    pub(crate) fn parse(value: &'a str) -> Option<Self> {
        let (part, url) = value.strip_prefix("${url-")?.strip_suffix('}')?.split_once(':')?;
        let is_known = matches!(part, "login" | "password") && has_reference(url);
        is_known.then_some(Self { url, is_login: part == "login" })
    }
}

/// Returns true if the value contains a reference.
pub(crate) fn has_reference(value: &str) -> bool {
    pieces(value).iter().any(|piece| matches!(piece, Piece::Reference(_)))
}

/// Returns true if the value consists of references, with no letters or digits around them.
pub(crate) fn is_reference(value: &str) -> bool {
    if let Some(reference) = UrlReference::parse(value) {
        return url_passwords(reference.url).is_empty();
    }

    let is_reference_or_separator = |piece: &Piece<'_>| match piece {
        Piece::Text(text) => !text.contains(char::is_alphanumeric),
        Piece::Reference(_) => true,
    };
    has_reference(value) && pieces(value).iter().all(is_reference_or_separator)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parts(value: &str) -> Vec<(Provider, &str, &str)> {
        let parts = |piece| match piece {
            Piece::Reference(found) => Some((found.provider, found.path, found.key)),
            Piece::Text(_) => None,
        };
        pieces(value).into_iter().filter_map(parts).collect()
    }

    #[test]
    fn references_are_parsed_as_in_kafka_connect() {
        use Provider::{Dir, Env, File};
        for (value, expected) in [
            ("${file:/run/db.properties:password}", vec![(File, "/run/db.properties", "password")]),
            ("${file:/run/password}", vec![(File, "", "/run/password")]),
            ("${env:PGPASSWORD}", vec![(Env, "", "PGPASSWORD")]),
            ("${dir:/run/secrets:pg}", vec![(Dir, "/run/secrets", "pg")]),
            ("a${env:A}b${env:B}", vec![(Env, "", "A"), (Env, "", "B")]),
            // A key may contain colons, but a path may not.
            ("${file:/a:b:c}", vec![(File, "/a", "b:c")]),
            ("${file::a}", vec![(File, "", "a")]),
            ("${a} ${env:A}", vec![(Env, "", "A")]),
            ("${vault:a:b}", vec![]),
            ("${ENV:A}", vec![]),
            ("${env}", vec![]),
            ("$env:A}", vec![]),
            ("${env:A", vec![]),
            ("${env:A\n}", vec![]),
        ] {
            assert_eq!(parts(value), expected, "{value}");
        }
    }

    #[test]
    fn value_of_only_references_is_not_a_literal() {
        for alone in ["${env:A}", "${env:A}:${env:B}", " ${dir:/a:b}", "${url-login:${env:A}}"] {
            assert!(is_reference(alone), "{alone}");
        }
        for literal in [
            "",
            ":",
            "s3cret",
            "${vault:a}",
            "s3cret${env:A}",
            "${env:A}x",
            "${url-login:mysql://u:s3cret@${env:A}}",
        ] {
            assert!(!is_reference(literal), "{literal}");
        }
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn pieces_concatenate_to_the_original_value(value in "[${}:a env\n]{0,40}|(\\$\\{(env|file|dir):[a:]{0,4}\\}|x){0,6}") {
            let text = |piece| match piece {
                Piece::Text(text) => text,
                Piece::Reference(found) => found.text,
            };
            prop_assert_eq!(pieces(&value).into_iter().map(text).collect::<String>(), value);
        }
    }
}
