//! Maps the subject of a client certificate to a user name.

use regex::Regex;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use crate::error::AccessError;

/// The subject and expiry of an X.509 certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Certificate {
    /// The subject as Java prints it (RFC 2253): `CN=ann,OU=sales,O=shop`.
    pub subject: String,
    /// Expiry time in seconds since the Unix epoch.
    pub ends: i64,
}

impl Certificate {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    pub fn read(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let names: Vec<_> = certificate.subject().iter_rdn().collect();
        // The most specific name comes first (RFC 2253, 2.1).
        let names: Option<Vec<String>> = names
            .into_iter()
            .rev()
            .map(|name| {
                let parts: Option<Vec<String>> = name.iter().map(attribute).collect();
                Some(parts?.join("+"))
            })
            .collect();
        let ends = certificate.validity().not_after.timestamp();
        Some(Self { subject: names?.join(","), ends })
    }
}

/// Attribute names from RFC 2253, 2.3, by OID. Other attributes are printed as their OID, as in
/// Java.
const ATTRIBUTE_NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.6", "C"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

fn attribute(attribute: &x509_parser::x509::AttributeTypeAndValue<'_>) -> Option<String> {
    let number = attribute.attr_type().to_id_string();
    let name = ATTRIBUTE_NAMES.into_iter().find(|(known, _)| *known == number);
    let name = name.map_or(number.as_str(), |(_, name)| name);
    Some(format!("{name}={}", escaped(attribute.as_str().ok()?)))
}

/// Escapes an attribute value so that it cannot be mistaken for further attributes (RFC 2253, 2.4).
fn escaped(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    let last = value.chars().count().saturating_sub(1);
    for (at, character) in value.chars().enumerate() {
        let at_an_end =
            (at == 0 && (character == '#' || character == ' ')) || (at == last && character == ' ');
        if at_an_end || matches!(character, ',' | '+' | '"' | '\\' | '<' | '>' | ';' | '=') {
            out.push('\\');
        }
        out.push(character);
    }
    out
}

/// Rules that map a certificate subject to a user name, in the format of Kafka's
/// `ssl.principal.mapping.rules`. Each comma-separated rule is `RULE:pattern/replacement/[LU]` or
/// `DEFAULT`. The first match wins.
#[derive(Clone, Debug)]
pub struct SubjectRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// Uses the whole subject as the user name.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        case: Case,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Case {
    Kept,
    Lower,
    Upper,
}

/// Memory limit in bytes for a compiled pattern, and separately for matching it.
const MAX_PATTERN_BYTES: usize = 1 << 20;

/// Maximum number of certificate mapping rules. Each rule's memory is limited by [`MAX_PATTERN_BYTES`], so
/// this bounds the total.
const MAX_RULES: usize = 64;

impl Default for SubjectRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl SubjectRules {
    /// Parses a list of rules.
    ///
    /// # Errors
    /// Fails if a rule is invalid or there are too many.
    pub fn parse(text: &str) -> Result<Self, AccessError> {
        let mut rest = text.trim();
        let mut rules = Vec::new();
        while !rest.is_empty() {
            if rules.len() == MAX_RULES {
                return Err(invalid_rule(rest, format!("at most {MAX_RULES} rules are allowed")));
            }
            let (rule, after_rule) = rule(rest)?;
            rules.push(rule);
            rest = after_rule.trim_start();
            rest = match rest.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if rest.is_empty() => rest,
                None => return Err(invalid_rule(rest, "rules must be separated by commas")),
            };
        }
        Ok(if rules.is_empty() { Self::default() } else { Self(rules) })
    }

    /// Returns the user name for a subject, or `None` if no rule matches or the result is empty.
    pub fn user(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(subject)).filter(|name| !name.is_empty())
    }
}

impl Rule {
    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { pattern, replacement, case } = self else {
            return Some(subject.to_owned());
        };
        let mut name = String::new();
        pattern.captures(subject)?.expand(replacement, &mut name);
        Some(match case {
            Case::Kept => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        })
    }
}

fn invalid_rule(rule: &str, why: impl Into<String>) -> AccessError {
    AccessError::SubjectRule { rule: rule.to_owned(), why: why.into() }
}

/// Parses the rule at the start of `text`. Returns the rule and the remaining text.
fn rule(text: &str) -> Result<(Rule, &str), AccessError> {
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Default, rest));
    }

    let parts = text
        .strip_prefix("RULE:")
        .ok_or_else(|| invalid_rule(text, "a rule must start with RULE: or be DEFAULT"))?;
    let unfinished =
        || invalid_rule(text, "expected RULE:pattern/replacement/, optionally followed by L or U");
    let (pattern, rest) = until_slash(parts).ok_or_else(unfinished)?;
    let (replacement, rest) = until_slash(rest).ok_or_else(unfinished)?;
    let (case, rest) = match rest.strip_prefix('L') {
        Some(rest) => (Case::Lower, rest),
        None => match rest.strip_prefix('U') {
            Some(rest) => (Case::Upper, rest),
            None => (Case::Kept, rest),
        },
    };
    // Anchor the pattern, so that a partial match of the subject cannot authenticate.
    let pattern = regex::RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(MAX_PATTERN_BYTES)
        .dfa_size_limit(MAX_PATTERN_BYTES)
        .build()
        .map_err(|error| invalid_rule(text, error.to_string()))?;
    Ok((Rule::Replace { pattern, replacement: brace_group_references(&replacement), case }, rest))
}

/// Splits `text` at the first unescaped slash.
fn until_slash(text: &str) -> Option<(String, &str)> {
    let mut part = String::new();
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '/' => return Some((part, &text[at + 1..])),
            '\\' => {
                let (_, next) = characters.next()?;
                if next != '/' {
                    part.push('\\');
                }
                part.push(next);
            }
            character => part.push(character),
        }
    }
    None
}

/// Rewrites group references such as `$1` to `${1}` in a regex replacement. As in Java, `$1abc`
/// then means group 1 followed by `abc`.
fn brace_group_references(replacement: &str) -> String {
    let mut out = String::new();
    let mut characters = replacement.chars().peekable();
    while let Some(character) = characters.next() {
        out.push(character);
        if character == '$' {
            out.push('{');
            while let Some(digit) = characters.next_if(char::is_ascii_digit) {
                out.push(digit);
            }
            out.push('}');
        }
    }
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::*;

    fn subject(parts: &[(DnType, &str)]) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in parts {
            params.distinguished_name.push(kind.clone(), *value);
        }
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        Certificate::read(certificate.der()).unwrap().subject
    }

    #[test]
    fn subject_is_formatted_as_in_java() {
        let parts = [
            (DnType::CountryName, "DE"),
            (DnType::OrganizationName, "Shop, Inc."),
            (DnType::OrganizationalUnitName, "sales"),
            (DnType::CommonName, "ann"),
        ];
        assert_eq!(subject(&parts), "CN=ann,OU=sales,O=Shop\\, Inc.,C=DE");
        assert_eq!(subject(&[(DnType::CommonName, " #a=b ")]), "CN=\\ #a\\=b\\ ");
        assert_eq!(Certificate::read(b"nonsense"), None);
    }

    fn user(rules: &str, subject: &str) -> Option<String> {
        SubjectRules::parse(rules).unwrap().user(subject)
    }

    #[test]
    fn first_matching_rule_wins() {
        let rules =
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, RULE:^.*[Cc][Nn]=([a-z.]*).*$/$1@x/U,DEFAULT";
        assert_eq!(user(rules, "CN=Svc,OU=ServiceUsers,O=a").as_deref(), Some("svc"));
        assert_eq!(user(rules, "OU=x,CN=ann,O=a").as_deref(), Some("ANN@X"));
        assert_eq!(user(rules, "O=a").as_deref(), Some("O=a"));
        assert_eq!(user("", "CN=ann").as_deref(), Some("CN=ann"));
        assert_eq!(user("RULE:CN=ann/x/", "CN=ann,O=a"), None, "the whole subject has to fit");
        assert_eq!(user("RULE:CN=(a)n\\/n/$1b/", "CN=an/n").as_deref(), Some("ab"));
        assert_eq!(user("RULE:CN=()/$1/", "CN="), None, "nobody has an empty name");
    }

    #[test]
    fn invalid_rules_are_rejected() {
        for text in ["RULE:a", "RULE:a/b", "RULE:(/b/", "rule:a/b/", "DEFAULTx", "DEFAULT DEFAULT"]
        {
            assert!(SubjectRules::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn too_many_rules_are_rejected() {
        let rules = |count| vec!["RULE:CN=a/a/"; count].join(",");
        assert!(SubjectRules::parse(&rules(MAX_RULES)).is_ok());
        let error = SubjectRules::parse(&rules(MAX_RULES + 1)).unwrap_err().to_string();
        assert!(error.contains("64 rules"), "{error}");
    }
}
