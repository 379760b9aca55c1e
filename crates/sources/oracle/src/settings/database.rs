//! The database's address and login settings.

use std::fmt;
use std::path::PathBuf;

use highwater_connector::{Config, Problem};

/// The address of the database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// A service name on a host.
    Service {
        /// The listener's host name or address.
        host: String,
        /// The listener's port.
        port: u16,
        /// The service name.
        service: String,
    },
    /// An instance on a host, identified by its SID.
    Sid {
        /// The listener's host name or address.
        host: String,
        /// The listener's port.
        port: u16,
        /// The instance's SID.
        sid: String,
    },
    /// A connect string or descriptor (`cdc.database.url`), without the JDBC prefix.
    ConnectString(String),
}

/// The database's address and login settings.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseSettings {
    /// The address of the database.
    pub target: Target,
    /// The user that runs LogMiner.
    pub user: String,
    /// The user's password.
    pub password: String,
    /// Directory of the TLS wallet, if one is used.
    pub wallet: Option<PathBuf>,
    /// Password of the wallet's private key. Empty if it has none.
    pub wallet_password: String,
    /// Pluggable databases whose tables are captured; empty without containers.
    pub pdbs: Vec<String>,
}

impl fmt::Debug for DatabaseSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.user, self.target)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Service { host, port, service } => write!(f, "{host}:{port}/{service}"),
            Self::Sid { host, port, sid } => write!(f, "{host}:{port}:{sid}"),
            Self::ConnectString(text) => f.write_str(text),
        }
    }
}

/// JDBC prefixes that are stripped from a connect string.
const JDBC_PREFIXES: [&str; 2] = ["jdbc:oracle:thin:@//", "jdbc:oracle:thin:@"];

impl DatabaseSettings {
    /// Reads the `cdc.database.*` keys.
    ///
    /// # Errors
    /// Fails if the address is missing or ambiguous, or a wallet is set for a URL without TLS.
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let text = |name: &str| config.text(name).to_owned();
        let wallet = Some(text("cdc.database.wallet.location")).filter(|path| !path.is_empty());
        let target = target(config)?;
        if wallet.is_some() && target.is_in_clear() {
            let what = "requires TLS, but cdc.database.url does not use TLS; use tcps in the URL";
            return Err(Problem::new("cdc.database.wallet.location", what));
        }
        Ok(Self {
            target,
            user: text("cdc.database.user"),
            password: text("cdc.database.password"),
            wallet: wallet.map(PathBuf::from),
            wallet_password: text("cdc.database.wallet.password"),
            pdbs: config.list("cdc.database.pdbs").into_iter().map(str::to_owned).collect(),
        })
    }
}

impl Target {
    /// Returns true for a connect string that visibly does not use TLS. An alias gives no
    /// indication, so it returns false.
    fn is_in_clear(&self) -> bool {
        let Self::ConnectString(text) = self else { return false };
        text.contains(['/', ':', '(']) && !text.to_ascii_lowercase().contains("tcps")
    }

    /// Parses the connect string in `key`.
    ///
    /// # Errors
    /// Fails if it contains credentials, because the string is printed in messages.
    pub(super) fn of_url(config: &Config, key: &str) -> Result<Self, Problem> {
        let url = config.text(key).trim();
        let plain = JDBC_PREFIXES.iter().find_map(|prefix| url.strip_prefix(prefix)).unwrap_or(url);
        let is_descriptor = plain.starts_with('(');
        if !is_descriptor && plain.contains('@') {
            return Err(Problem::new(key, "must not contain a user name; use cdc.database.user"));
        }

        if plain.to_ascii_lowercase().replace(char::is_whitespace, "").contains("password=") {
            return Err(Problem::new(
                key,
                "must not contain a password; use cdc.database.password",
            ));
        }

        let parts: Vec<_> = plain.split(':').collect();
        Ok(match (&parts[..], parts.get(1).and_then(|port| port.parse().ok())) {
            // Only JDBC drivers understand the form `host:port:sid`.
            ([host, _, sid], Some(port)) if !is_descriptor && !plain.contains(['/', '[']) => {
                Self::Sid { host: (*host).to_owned(), port, sid: (*sid).to_owned() }
            }
            _ => Self::ConnectString(plain.to_owned()),
        })
    }
}

fn target(config: &Config) -> Result<Target, Problem> {
    let text = |name: &str| config.text(name).trim().to_owned();
    if !text("cdc.database.url").is_empty() {
        return Target::of_url(config, "cdc.database.url");
    }

    let host = text("cdc.database.host");
    if host.is_empty() {
        let what = "is required unless cdc.database.url is set";
        return Err(Problem::new("cdc.database.host", what));
    }

    let port = u16::try_from(config.int("cdc.database.port")).unwrap_or(1521);
    match (text("cdc.database.service"), text("cdc.database.sid")) {
        (service, sid) if sid.is_empty() && !service.is_empty() => {
            Ok(Target::Service { host, port, service })
        }
        (service, sid) if service.is_empty() && !sid.is_empty() => {
            Ok(Target::Sid { host, port, sid })
        }
        _ => {
            let what = "or cdc.database.sid is required with cdc.database.host; set exactly one of the two";
            Err(Problem::new("cdc.database.service", what))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::sample::config;

    fn read(pairs: &[(&str, &str)]) -> Result<DatabaseSettings, Problem> {
        DatabaseSettings::read(&config(pairs))
    }

    fn target(pairs: &[(&str, &str)]) -> String {
        read(pairs).unwrap().target.to_string()
    }

    #[test]
    fn the_database_is_found_by_service_sid_or_connect_string() {
        assert_eq!(target(&[]), "db:1521/ORCL");
        let sid = [("cdc.database.service", ""), ("cdc.database.sid", "XE")];
        assert_eq!(target(&sid), "db:1521:XE");
        for url in ["jdbc:oracle:thin:@//a:1/b", "jdbc:oracle:thin:@a:1/b", "a:1/b"] {
            assert_eq!(target(&[("cdc.database.url", url)]), "a:1/b");
        }
    }

    #[test]
    fn missing_or_ambiguous_address_is_rejected() {
        let fault = |pairs: &[(&str, &str)]| read(pairs).unwrap_err().key;
        let login = [("cdc.database.url", "jdbc:oracle:thin:me/hush@a:1/b")];
        assert_eq!(fault(&login), "cdc.database.url");
        assert_eq!(fault(&[("cdc.database.host", "")]), "cdc.database.host");
        assert_eq!(fault(&[("cdc.database.service", "")]), "cdc.database.service");
        assert_eq!(fault(&[("cdc.database.sid", "XE")]), "cdc.database.service");
    }

    #[test]
    fn url_must_have_no_password_and_must_use_tls_with_a_wallet() {
        let with = |url, wallet| {
            read(&[("cdc.database.url", url), ("cdc.database.wallet.location", wallet)])
        };
        assert_eq!(with("a:1/b?user=me&Password=hush", "").unwrap_err().key, "cdc.database.url");
        assert_eq!(with("a:1/b", "/w").unwrap_err().key, "cdc.database.wallet.location");
        assert!(with("tcps://a:1/b", "/w").is_ok() && with("shop_high", "/w").is_ok());
    }

    #[test]
    fn a_password_is_not_printed() {
        let settings = read(&[("cdc.database.password", "hush")]).unwrap();
        assert_eq!(settings.password, "hush");
        assert!(!format!("{settings:?}").contains("hush"));
    }
}
