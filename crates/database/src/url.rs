//! Splits a database URL into its parts. No error quotes the URL, which may hold a password.

use percent_encoding::percent_decode_str;

/// The decoded parts of a URL of the form
/// `SCHEME://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE][?NAME=VALUE&…]`. Absent parts are empty.
#[derive(Clone, PartialEq, Eq, Default)]
#[cfg_attr(test, derive(Debug))]
#[expect(missing_docs, reason = "the parts of the syntax above")]
pub struct DatabaseUrl {
    pub scheme: String,
    pub user: String,
    pub password: String,
    pub host: String,
    pub port: String,
    pub database: String,
    pub parameters: Vec<(String, String)>,
}

impl DatabaseUrl {
    /// Splits a URL, which may begin with `jdbc:`.
    ///
    /// # Errors
    /// Returns the reason that the URL is invalid, such as "it has no scheme".
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let text = text.strip_prefix("jdbc:").unwrap_or(text);
        let (scheme, rest) =
            text.split_once("://").ok_or("it has no scheme, such as postgres:// or mysql://")?;
        // People paste passwords without encoding them, so the login ends at the last @ that is not
        // in a parameter.
        let query = rest.find('/').and_then(|slash| Some(slash + rest[slash..].find('?')?));
        let query =
            query.filter(|at| rest[*at..].split('@').next().is_some_and(|it| it.contains('=')));
        let at = rest[..query.unwrap_or(rest.len())].rfind('@');
        let (login, rest) = at.map_or(("", rest), |at| (&rest[..at], &rest[at + 1..]));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
        if address.contains(',') {
            return Err("it lists several hosts; name the primary server only".to_owned());
        }
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port),
            _ => (address, ""),
        };
        if !port.is_empty() && port.parse::<u16>().is_err() {
            return Err("its port is not a number up to 65535".to_owned());
        }
        let parameter = |pair: &str| {
            let (name, value) = pair.split_once('=').ok_or("a parameter has no value")?;
            Ok::<_, String>((decode(name)?, decode(value)?))
        };
        let parameters = query.split('&').filter(|pair| !pair.is_empty()).map(parameter);
        Ok(Self {
            scheme: scheme.to_ascii_lowercase(),
            user: decode(user)?,
            password: decode(password)?,
            host: decode(host.trim_matches(['[', ']']))?,
            port: port.to_owned(),
            database: decode(database.trim_end_matches('/'))?,
            parameters: parameters.collect::<Result<_, _>>()?,
        })
    }

    /// Describes a parameter that is not supported, without quoting a password.
    pub fn unknown(&self, name: &str) -> String {
        // An unencoded & or ? makes part of a password look like a parameter.
        let is_secret = |(name, value): &(String, String)| {
            name == "password" || name.contains('@') || value.contains('@')
        };
        match self.parameters.iter().any(is_secret) {
            true => "an unknown parameter, or a password that needs percent-encoding".to_owned(),
            false => format!("the parameter {name}"),
        }
    }
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded
        .map_err(|_| "it has a %-escape that is not UTF-8; write % itself as %25")?
        .into_owned())
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    use super::*;

    fn parts(text: &str) -> String {
        let url = DatabaseUrl::parse(text).unwrap();
        let DatabaseUrl { user, password, host, port, database, parameters, .. } = url;
        format!("{user}|{password}|{host}|{port}|{database}|{parameters:?}")
    }

    #[test]
    fn urls_are_read_as_people_paste_them() {
        assert_eq!(parts("postgres://db/shop"), "||db||shop|[]");
        assert_eq!(parts("postgres://u:p%40@[::1]:5433/a%20b"), "u|p@|::1|5433|a b|[]");
        assert_eq!(parts("postgres://u:p@s/s?#:w@db/shop"), "u|p@s/s?#:w|db||shop|[]");
        assert_eq!(parts("jdbc:postgresql://db/s?user=a@b"), r#"||db||s|[("user", "a@b")]"#);
        assert_eq!(parts("postgres://%2Frun%2Fpostgresql/s"), "||/run/postgresql||s|[]");
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn an_encoded_password_is_read_back(password in ".{0,20}") {
            let encoded = utf8_percent_encode(&password, NON_ALPHANUMERIC);
            let url = DatabaseUrl::parse(&format!("postgres://u:{encoded}@h/d?a=b")).unwrap();
            prop_assert_eq!(url.password, password);
        }

        #[test]
        fn no_text_panics_or_is_quoted(text in "(postgres://)?([@:/?=&%,\\[\\]é]|s3cret){0,12}") {
            let error = DatabaseUrl::parse(&text).err().unwrap_or_default();
            prop_assert!(!error.contains("s3cret"));
        }
    }
}
