//! The URL of a store. No I/O.

use std::net::Ipv6Addr;

use highwater_pipeline_traits::text::segment;
use percent_encoding::percent_decode_str;

use super::store_kind::{Scheme, authority};

/// The rest of a sentence that begins with "the URL". It never quotes the URL.
type Cause = &'static str;

/// A parsed URL. It has no `Debug`, because of the password.
#[derive(Clone)]
pub(super) struct StoreUrl {
    pub(super) scheme: Scheme,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) path: String,
}

impl StoreUrl {
    pub(super) fn parse(schemes: &[Scheme], text: &str) -> Result<Self, Cause> {
        let (scheme, rest) = schemes
            .iter()
            .find_map(|scheme| Some((*scheme, text.trim().strip_prefix(scheme.start)?)))
            .ok_or("has an incomplete or unknown scheme")?;

        // People paste passwords without encoding them, so the login ends at the last @.
        let (login, location) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        if location.contains(['?', '#']) || user.contains(['/', '?', '#']) {
            return Err("must have no parameters or fragment");
        }
        if !scheme.has_users && !user.is_empty() {
            return Err("must have no user; give the API key as the password");
        }

        let (address, path) = location.split_at(location.find('/').unwrap_or(location.len()));
        let (host, port) = parse_address(address, scheme.default_port)?;
        Ok(Self {
            scheme,
            user: decode(user)?,
            password: decode(password)?,
            host,
            port,
            path: parse_path(path)?,
        })
    }

    /// Returns the URL without its password.
    pub(super) fn shown(&self) -> String {
        let user = self.user.as_deref().map(|user| segment(user) + "@").unwrap_or_default();
        format!("{}{user}{}{}", self.scheme.start, authority(&self.host, self.port), self.path)
    }

    /// Returns the URL that `worker.allowed_urls` must cover.
    pub(super) fn contacted(&self) -> String {
        format!("{}://{}{}", self.scheme.protocol(), authority(&self.host, self.port), self.path)
    }

    /// Returns true if both URLs lead to the same data, whatever their logins and schemes are.
    /// A URL without a path has `default_path`.
    pub(super) fn is_same_store(&self, other: &Self, default_path: &str) -> bool {
        self.host == other.host
            && self.port == other.port
            && self.path_or(default_path) == other.path_or(default_path)
    }

    fn path_or<'a>(&'a self, default_path: &'a str) -> &'a str {
        if self.path.is_empty() { default_path } else { &self.path }
    }
}

fn decode(text: &str) -> Result<Option<String>, Cause> {
    let decoded = percent_decode_str(text).decode_utf8();
    let decoded = decoded.map_err(|_| "has a login that is not UTF-8")?;
    Ok((!decoded.is_empty()).then(|| decoded.into_owned()))
}

fn parse_address(address: &str, default_port: u16) -> Result<(String, u16), Cause> {
    if address.contains(',') {
        return Err("must name only one server");
    }

    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => {
            let port = port.parse().ok().filter(|port| *port > 0);
            (host, port.ok_or("has an invalid port")?)
        }
        _ => (address, default_port),
    };

    let host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(inner) => inner.parse::<Ipv6Addr>().ok().map(|ip| ip.to_string()),
        None => is_plain(host, "-._").then(|| host.to_ascii_lowercase()),
    };
    Ok((host.ok_or("has no valid host")?, port))
}

/// Accepts only paths that the allow-list and a server read alike.
fn parse_path(path: &str) -> Result<String, Cause> {
    let path = path.trim_end_matches('/');
    let mut segments = path.split('/').skip(1);
    match segments.all(|it| is_plain(it, "-._~") && !matches!(it, "." | "..")) {
        true => Ok(path.to_owned()),
        false => Err("has an invalid path"),
    }
}

fn is_plain(text: &str, punctuation: &str) -> bool {
    !text.is_empty()
        && text.chars().all(|it| it.is_ascii_alphanumeric() || punctuation.contains(it))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SCHEMES: [Scheme; 2] =
        [Scheme::plain("redis://", 6379), Scheme::tls("search:https://", 443)];

    fn parse(text: &str) -> Result<StoreUrl, Cause> {
        StoreUrl::parse(&SCHEMES, text)
    }

    #[test]
    fn the_password_is_neither_shown_nor_contacted() {
        for (text, password, shown, contacted) in [
            ("redis://Cache/0/", None, "redis://cache:6379/0", "redis://cache:6379/0"),
            ("redis://@[::1]", None, "redis://[::1]:6379", "redis://[::1]:6379"),
            ("redis://:p@s/s?#@c:1", Some("p@s/s?#"), "redis://c:1", "redis://c:1"),
            (
                "search:https://a%40b:%3A@s/x",
                Some(":"),
                "search:https://a%40b@s:443/x",
                "https://s:443/x",
            ),
        ] {
            let url = parse(text).unwrap();
            assert_eq!(url.password.as_deref(), password, "{text}");
            assert_eq!([url.shown(), url.contacted()], [shown, contacted]);
        }
    }

    #[test]
    fn anything_but_one_server_and_a_plain_path_is_rejected() {
        for text in [
            "redis:cache",
            "search://s",
            "redis://",
            "redis://a:0",
            "redis://a:x",
            "redis://a,b",
            "redis://::1",
            "redis://a?password=p@b",
            "redis://a/0?ssl=true",
            "search:https://s/a/../b",
            "search:https://s/a%2Fb",
            "search:https://s\\a",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_url_without_a_path_has_the_default_one() {
        let bare = parse("redis://h").unwrap();
        for (text, default_path, expected) in
            [("redis://h/0", "/0", true), ("redis://h/1", "/0", false), ("redis://h/0", "", false)]
        {
            assert_eq!(parse(text).unwrap().is_same_store(&bare, default_path), expected, "{text}");
        }
    }

    #[test]
    fn an_api_key_is_not_taken_for_a_user() {
        let schemes = [Scheme::plain("search:http://", 80).without_users()];
        assert!(StoreUrl::parse(&schemes, "search:http://hush@s").is_err());
        assert!(StoreUrl::parse(&schemes, "search:http://:hush@s").is_ok());
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn the_shown_url_is_parsed_to_itself(rest in "[a-cé0-9:@/%.\\[\\]]{0,12}") {
            if let Ok(url) = parse(&format!("redis://{rest}")) {
                let again = parse(&url.shown()).unwrap();
                prop_assert!(again.is_same_store(&url, "") && again.password.is_none());
                prop_assert_eq!(again.user, url.user);
            }
        }
    }
}
