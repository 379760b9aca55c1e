//! The operator's list of URLs that the sink may post to.

use std::fmt;

use highwater_connector::Problem;
use highwater_connector::text::shell_word;
use percent_encoding::percent_decode_str;
use reqwest::Url;

/// The server setting that lists the URLs to which webhooks may send.
pub const ALLOWED_URLS: &str = "worker.allowed_urls";

/// The schemes of the servers that do not speak HTTP.
const SERVER_SCHEMES: [&str; 6] = ["kafka", "rds", "redis", "rediss", "valkey", "valkeys"];

/// The URL prefixes to which a webhook may post. A URL matches a prefix if the scheme, host,
/// port and leading path segments are equal. The default list allows no URL.
///
/// An entry `kafka://HOST:PORT` allows a broker. Its host can begin with `*.`, because managed
/// clusters add brokers without notice. An entry `rds://HOST:PORT`, in the same form, allows IAM
/// logins to a database. Entries for Redis have the same form, and can end in the
/// number of the only allowed database.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AllowedUrls(Vec<Url>);

impl AllowedUrls {
    /// Parses the entries of [`ALLOWED_URLS`].
    ///
    /// # Errors
    /// If an entry is not an HTTP URL, or has a user, password, query, fragment or wildcard.
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<Self, Problem> {
        let entry = |(number, text): (usize, &str)| {
            let problem = |why: &str| Problem::new(ALLOWED_URLS, format!("entry {number} {why}"));
            let scheme = text.trim().split(':').next().unwrap_or_default();
            if SERVER_SCHEMES.contains(&scheme) {
                let why = format!("must be {scheme}://HOST:PORT or {scheme}://*.DOMAIN:PORT");
                return server_entry(text).ok_or_else(|| problem(&why));
            }

            let url = http_url(text).map_err(problem)?;
            if has_login(&url) || url.query().or(url.fragment()).is_some() || text.contains('*') {
                return Err(problem("must not have a user, password, query, fragment or wildcard"));
            }
            Ok(url)
        };
        (1..).zip(entries).map(entry).collect::<Result<_, _>>().map(Self)
    }

    /// Checks that `url` is under an allowed prefix.
    ///
    /// # Errors
    /// The message explains how to allow the URL. It shows only the scheme, host and port, because
    /// many services put a secret token in the path.
    pub fn check(&self, url: &Url) -> Result<(), String> {
        if self.0.iter().any(|prefix| covers(prefix, url)) {
            return Ok(());
        }
        let origin = shell_word(&match server_address(url) {
            Some(address) => format!("{}://{address}", url.scheme()),
            None => url.origin().ascii_serialization(),
        });
        Err(format!(
            "is not under any URL in the server setting {ALLOWED_URLS}; add it there, or start the \
             server with --allow-url {origin}"
        ))
    }
}

impl fmt::Display for AllowedUrls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls: Vec<_> = self.0.iter().map(Url::as_str).collect();
        if urls.is_empty() { f.write_str("none") } else { f.write_str(&urls.join(", ")) }
    }
}

/// Parses an `http` or `https` URL and resolves its `.` and `..` path segments. The error message
/// never quotes the URL, which may contain a secret.
pub(crate) fn http_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or("must be a URL that begins with https:// or http://")
}

pub(crate) fn has_login(url: &Url) -> bool {
    !url.username().is_empty() || url.password().is_some()
}

/// Returns `HOST:PORT` of a URL with one of the [`SERVER_SCHEMES`].
fn server_address(url: &Url) -> Option<String> {
    if !SERVER_SCHEMES.contains(&url.scheme()) {
        return None;
    }
    Some(format!("{}:{}", url.host_str()?.to_ascii_lowercase(), url.port()?))
}

/// Parses `SCHEME://HOST:PORT[/NUMBER]`. Returns `None` if anything else follows, or if a `*` is not
/// the leading `*.`.
fn server_entry(text: &str) -> Option<Url> {
    let url = Url::parse(text.trim().trim_end_matches('/')).ok()?;
    let address = server_address(&url)?;
    let has_database = url.scheme() != "kafka"
        && url.path().strip_prefix('/').is_some_and(|number| number.parse::<u32>().is_ok());
    let path = if has_database { url.path() } else { "" };
    let is_bare = url.as_str().eq_ignore_ascii_case(&format!("{}://{address}{path}", url.scheme()));
    (is_bare && !address.strip_prefix("*.").unwrap_or(&address).contains('*')).then_some(url)
}

fn covers(prefix: &Url, url: &Url) -> bool {
    if let Some((allowed, address)) = server_address(prefix).zip(server_address(url)) {
        return prefix.scheme() == url.scheme()
            && (prefix.path().is_empty() || prefix.path() == url.path())
            && allowed.strip_prefix('*').map_or(allowed == address, |end| address.ends_with(end));
    }

    let folder = prefix.path().trim_end_matches('/');
    // Some servers decode `..%2F`, or drop the parameter of `..;`, before they resolve the path.
    let stays_below = |rest: &str| {
        let rest = percent_decode_str(rest).decode_utf8_lossy();
        folder.is_empty() || !rest.split(['/', '\\', ';']).any(|segment| segment == "..")
    };
    let is_below = |rest: &str| rest.is_empty() || rest.starts_with('/') && stays_below(rest);
    prefix.origin() == url.origin() && url.path().strip_prefix(folder).is_some_and(is_below)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_compared_by_their_parts() {
        let allowed =
            AllowedUrls::parse(["https://app.example/hooks/", "http://[::1]:81"]).unwrap();
        for (url, expected) in [
            ("https://app.example/hooks", true),
            ("HTTPS://user:word@APP.example:443/hooks/a?b=/../c", true),
            ("http://[0::1]:81/any/path", true),
            ("http://app.example/hooks", false),
            ("https://app.example:444/hooks", false),
            ("https://app.example.other.example/hooks", false),
            ("https://app.example@other.example/hooks", false),
            ("https://app.example/", false),
            ("https://app.example/hooks2", false),
            ("https://app.example/hooks/../a", false),
            ("https://app.example/hooks/%2e%2E/a", false),
            ("https://app.example/hooks/..%2Fa", false),
            ("https://app.example/hooks/..%5ca", false),
            ("https://app.example/hooks/..;/a", false),
        ] {
            let url = http_url(url).unwrap();
            assert_eq!(allowed.check(&url).is_ok(), expected, "{url}");
            assert!(AllowedUrls::default().check(&url).is_err());
        }
    }

    #[test]
    fn brokers_are_compared_by_host_and_port() {
        let allowed = AllowedUrls::parse(["kafka://One:1", "kafka://*.bus.example:2"]).unwrap();
        for (url, expected) in [
            ("kafka://one:1", true),
            ("kafka://b7.bus.example:2", true),
            ("kafka://one:2", false),
            ("kafka://omnibus.example:2", false),
            ("http://one:1", false),
        ] {
            assert_eq!(allowed.check(&url.parse().unwrap()).is_ok(), expected, "{url}");
        }

        for entry in ["kafka://a", "kafka://*:1", "kafka://u:p@a:1", "kafka://a:1/topic"] {
            assert!(AllowedUrls::parse([entry]).is_err(), "{entry}");
        }
    }

    #[test]
    fn an_entry_has_only_parts_that_are_compared() {
        for entry in ["*", "a.example", "ftp://a", "http://*.a", "http://u:s3cret@a", "http://a/?b"]
        {
            let message = AllowedUrls::parse(["http://a", entry]).unwrap_err().message;
            assert!(message.starts_with("entry 2 ") && !message.contains("s3cret"), "{message}");
        }
    }

    #[test]
    fn redis_entry_allows_its_scheme_and_database() {
        let allowed = AllowedUrls::parse(["redis://one:1", "rediss://two:2/3"]).unwrap();
        for (url, is_allowed) in [
            ("redis://one:1/7", true),
            ("kafka://one:1", false),
            ("rediss://two:2/3", true),
            ("rediss://two:2/4", false),
            ("redis://two:2/3", false),
        ] {
            assert_eq!(allowed.check(&url.parse().unwrap()).is_ok(), is_allowed, "{url}");
        }
    }
}
