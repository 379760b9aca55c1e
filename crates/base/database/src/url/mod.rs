//! Splits a database URL, or another form of connection string, into its parts. No error quotes
//! the text, which may hold a password.

mod command;
mod keywords;
pub(crate) mod parameters;
mod pasted;
mod properties;

pub use pasted::unwrapped_url;
use percent_encoding::percent_decode_str;

const INVALID_PORT: &str = "its port is not a number up to 65535";

/// The decoded parts of a URL of the form
/// `SCHEME://[USER[:PASSWORD]@]HOST[:PORT][/DATABASE][?NAME=VALUE&…]`. Absent parts are empty.
///
/// If a URL lists several hosts, `host` and `port` are lists with commas. A string of
/// `NAME=VALUE` pairs has only a scheme and parameters.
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

/// The notations of a connection string.
enum Syntax<'a> {
    /// A URL. `rest` is the text after `://`.
    Url {
        scheme: String,
        rest: &'a str,
    },
    /// A JDBC URL without `://`, such as `jdbc:postgresql:shop`. `rest` follows the scheme's colon.
    Jdbc {
        scheme: String,
        rest: &'a str,
    },
    /// A command line of `psql`, `mysql` or `mariadb`.
    Command {
        scheme: &'static str,
    },
    /// The `USER:PASSWORD@tcp(HOST:PORT)/DATABASE` of Go's MySQL driver.
    Go {
        login: &'a str,
        rest: &'a str,
    },
    /// The `NAME=VALUE;…` of .NET and PHP.
    Properties,
    /// The `NAME=VALUE …` of libpq.
    Keywords,
    Unknown,
}

impl<'a> Syntax<'a> {
    fn of(text: &'a str) -> Self {
        let is_scheme = |(prefix, _): &(&str, &str)| {
            prefix.chars().all(|letter| letter.is_ascii_alphanumeric() || "+:._-".contains(letter))
        };
        if let Some((prefix, rest)) = text.split_once("://").filter(is_scheme) {
            Self::Url { scheme: product_name(prefix), rest }
        } else if let Some((prefix, rest)) =
            text.strip_prefix("jdbc:").and_then(|rest| rest.split_once(':'))
        {
            Self::Jdbc { scheme: product_name(prefix), rest }
        } else if let Some(scheme) = command::scheme(text) {
            Self::Command { scheme }
        } else if properties::is_list(text) {
            Self::Properties
        } else if keywords::is_list(text) {
            Self::Keywords
        } else if let Some((login, rest)) =
            text.rsplit_once("@tcp(").or_else(|| text.rsplit_once("@unix("))
        {
            Self::Go { login, rest }
        } else {
            Self::Unknown
        }
    }
}

/// Returns the name of the database product in a scheme such as `jdbc:postgresql` or
/// `mysql+pymysql`.
fn product_name(scheme: &str) -> String {
    const WRAPPERS: [&str; 6] = ["jdbc", "r2dbc", "pool", "aws", "aws-wrapper", "jtds"];
    let scheme = scheme.to_ascii_lowercase();
    let name = scheme.split(':').find(|part| !WRAPPERS.contains(part)).unwrap_or_default();
    // With +srv, the host is the name of a DNS record that lists the servers.
    let product = name.split('+').next().filter(|_| !name.ends_with("+srv")).unwrap_or(name);
    match product {
        "postgresql" | "postgis" | "pgsql" | "psql" | "pg" | "asyncpg" | "psycopg"
        | "timescale" | "timescaledb" | "timescalegis" => "postgres",
        "mysql2" | "mysqlgis" | "mysql2spatial" | "mysql2rgeo" | "mysql-connector" | "mysqli"
        | "pdo-mysql" | "trilogy" => "mysql",
        other => other,
    }
    .to_owned()
}

/// Returns the database product that a connection string names, such as `postgres` for
/// `postgresql+psycopg://…` or `host=db dbname=shop`. The result is empty if it names none.
pub fn url_scheme(text: &str) -> String {
    let text = unwrapped_url(text);
    match Syntax::of(text) {
        Syntax::Url { scheme, .. } | Syntax::Jdbc { scheme, .. } => scheme,
        Syntax::Command { scheme } => scheme.to_owned(),
        Syntax::Go { .. } => "mysql".to_owned(),
        Syntax::Properties => properties::parse(text).map(|url| url.scheme).unwrap_or_default(),
        Syntax::Keywords => "postgres".to_owned(),
        Syntax::Unknown => String::new(),
    }
}

impl DatabaseUrl {
    /// Returns true if a connection string is a list of properties, such as `Host=db;Database=shop`.
    pub fn is_property_list(text: &str) -> bool {
        matches!(Syntax::of(unwrapped_url(text)), Syntax::Properties)
    }

    /// Splits a connection string, which may be in quotes or follow `NAME=`. The scheme of the
    /// result is that of [`url_scheme`].
    ///
    /// # Errors
    /// Returns the reason that the text is invalid, such as "it has no scheme".
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = unwrapped_url(text);
        match Syntax::of(text) {
            Syntax::Url { scheme, rest } => Self::split(scheme, rest),
            Syntax::Jdbc { scheme, rest } if scheme == "postgres" => {
                Self::split(scheme, &format!("/{}", rest.trim_start_matches('/')))
            }
            Syntax::Command { scheme } => command::parse(scheme, text),
            Syntax::Go { login, rest } => Self::parse_go_dsn(login, rest),
            Syntax::Properties => properties::parse(text),
            Syntax::Keywords => Ok(Self::of_parameters("postgres", keywords::parse(text)?)),
            Syntax::Jdbc { .. } | Syntax::Unknown => {
                Err("it has no scheme, such as postgres:// or mysql://".to_owned())
            }
        }
    }

    fn of_parameters(scheme: &str, parameters: Vec<(String, String)>) -> Self {
        Self { scheme: scheme.to_owned(), parameters, ..Self::default() }
    }

    /// Splits the part of a URL after `://`.
    fn split(scheme: String, rest: &str) -> Result<Self, String> {
        // People paste passwords without encoding them, so the login ends at the last @ that is not
        // in a parameter.
        let at = rest[..query_start(rest).unwrap_or(rest.len())].rfind('@');
        let (login, rest) = at.map_or(("", rest), |at| (&rest[..at], &rest[at + 1..]));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        // MySQL Shell puts a socket's path in parentheses.
        // Go's migration tools do the same with any address, after the name of its network.
        let enclosed = ["(", "tcp(", "unix("].iter().find_map(|start| rest.strip_prefix(start));
        let socket = enclosed.and_then(|rest| rest.split_once(")/"));
        let (addresses, database) = socket.or_else(|| rest.split_once('/')).unwrap_or((rest, ""));
        // Connector/J also separates the properties of one host with commas.
        let is_mysql_list =
            matches!(scheme.as_str(), "mysql" | "mariadb") && !addresses.contains(['=', '(']);
        if addresses.contains(',') && scheme != "postgres" && !is_mysql_list {
            return Err("it lists several hosts; name the primary server only".to_owned());
        }

        let (hosts, ports): (Vec<_>, Vec<_>) = addresses.split(',').map(host_and_port).unzip();
        if ports.iter().any(|port| !port.is_empty() && port.parse::<u16>().is_err()) {
            return Err(INVALID_PORT.to_owned());
        }

        Ok(Self {
            scheme,
            user: decode(user)?,
            password: decode(password)?,
            host: decode(&hosts.join(","))?,
            port: ports.join(","),
            database: decode(database.trim_end_matches('/'))?,
            parameters: query_parameters(query)?,
        })
    }

    /// Splits a string of Go's MySQL driver, whose login is not percent-encoded. `rest` begins with
    /// the address.
    fn parse_go_dsn(login: &str, rest: &str) -> Result<Self, String> {
        let (address, rest) = rest.split_once(')').ok_or("a ( has no matching )")?;
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (database, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (host, port) = host_and_port(address);
        Ok(Self {
            scheme: "mysql".to_owned(),
            user: user.to_owned(),
            password: password.to_owned(),
            host: host.to_owned(),
            port: port.to_owned(),
            database: decode(database.trim_start_matches('/'))?,
            parameters: query_parameters(query)?,
        })
    }

    /// Returns a phrase for error messages that describes the unsupported URL parameter `name`. The
    /// phrase never contains a password.
    pub fn unknown(&self, name: &str) -> String {
        // An unencoded & or ?, or an unquoted space, makes part of a password look like a parameter.
        let earlier = self.parameters.iter().take_while(|(other, _)| other != name);
        let follows_password = earlier.map(|(other, _)| other).any(|it| parameters::is_secret(it));
        let is_in_login =
            self.parameters.iter().any(|(name, value)| name.contains('@') || value.contains('@'));
        let is_word = name.chars().all(|it| it.is_ascii_alphanumeric() || "_-. ".contains(it));
        match follows_password || is_in_login || !is_word {
            true => "an unknown parameter, or a password that needs percent-encoding or quotes"
                .to_owned(),
            false => format!("the parameter {name}"),
        }
    }
}

/// Returns the position of the `?` that begins the query, if it can be told from a `?` in a
/// password.
fn query_start(rest: &str) -> Option<usize> {
    const COMMON: [&str; 7] =
        ["?user=", "?password=", "?host=", "?dbname=", "?sslmode=", "?options=", "?application_"];
    // A `?` after the path begins the query if a `=` follows it before any `@`.
    let after_path = rest.find('/').and_then(|slash| Some(slash + rest[slash..].find('?')?));
    let after_path =
        after_path.filter(|at| rest[*at..].split('@').next().is_some_and(|it| it.contains('=')));
    COMMON.iter().filter_map(|start| rest.find(start)).chain(after_path).min()
}

/// Splits `HOST[:PORT]`, and removes the brackets of an IPv6 address.
pub(crate) fn host_and_port(address: &str) -> (&str, &str) {
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (address, ""),
    };
    (host.trim_matches(['[', ']']), port)
}

/// Parses a port number.
pub(crate) fn port_number(text: &str) -> Result<u16, String> {
    text.trim().parse().map_err(|_| INVALID_PORT.to_owned())
}

fn query_parameters(query: &str) -> Result<Vec<(String, String)>, String> {
    let parameter = |pair: &str| {
        // PostgreSQL's JDBC driver reads a bare `ssl` as true.
        let bare = (pair == "ssl").then_some((pair, "true"));
        let (name, value) = pair.split_once('=').or(bare).ok_or("a parameter has no value")?;
        // A URL from an XML file has `&amp;` between its parameters.
        Ok((decode(name.trim_start_matches("amp;"))?, decode(value)?))
    };
    query.split('&').filter(|pair| !pair.is_empty()).map(parameter).collect()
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
        assert_eq!(parts("postgres://a:1,[::1],b:2/s"), "||a,::1,b|1,,2|s|[]");
        assert_eq!(parts("postgres://db?password=a@b"), r#"||db|||[("password", "a@b")]"#);
        assert_eq!(parts("u:p@%41@tcp(db:1)/s"), "u|p@%41|db|1|s|[]");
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
