//! Security of the HTTP listener: its settings, and the reloading of its users and TLS files.

use std::sync::Arc;
use std::time::Duration;

use highwater_access::{Access, SubjectRules};
use highwater_connector::{Config, ConfigKey, Finding, Importance, KeyType, Problem};
use highwater_net::tls::{ServerTls, TlsFiles};
use highwater_pipeline_traits::error::CommandError;

use super::access::HttpAccess;
use super::listener_tls::{self, Listener, ListenerTls};
use super::user_store::UserStore;

/// Interval at which the users file and TLS files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) const FORWARD_USERS: &str = "worker.forward_users";

const LOGIN: &str = "Whether HTTP requests must authenticate. users: authentication is required when access.users_file is set. none: no authentication; anyone who can reach the listener has full access. Clients authenticate with a password (Basic), a token (Bearer, from highwater user token) or a client certificate.";

/// Returns the configuration keys for the HTTP listener's security.
pub(crate) fn keys() -> Vec<ConfigKey> {
    use Importance::{High, Low, Medium};
    let key = ConfigKey::new;
    let text = KeyType::String;
    vec![
        key("http.login", KeyType::Choice(&["users", "none"]), Some("users"), High, LOGIN),
        key(
            "http.console",
            KeyType::Boolean,
            Some("true"),
            Medium,
            "Whether the HTTP listener serves the web console at /console/.",
        ),
        key(
            "http.tls.cert",
            KeyType::Path,
            Some(""),
            High,
            "Certificate chain of the HTTP listener, PEM. Empty: no TLS. The certificate and key are reloaded within three seconds of a change; if the new files are invalid or do not match, the previous ones stay in use. Flag --http-tls-cert.",
        ),
        key(
            "http.tls.key",
            KeyType::Path,
            Some(""),
            High,
            "Private key of the HTTP listener's certificate, PEM. Flag --http-tls-key.",
        ),
        key(
            "http.tls.client_auth",
            KeyType::Choice(&["none", "optional", "required"]),
            Some("none"),
            Medium,
            "Whether HTTP clients present a certificate. optional: a client with a certificate is authenticated as its user, unless the request has other credentials. required: clients without a certificate cannot connect. Kafka Connect's listeners.https.ssl.client.auth.",
        ),
        key(
            "http.tls.client_ca",
            KeyType::Path,
            Some(""),
            Medium,
            "CA certificates that verify HTTP client certificates, PEM.",
        ),
        key(
            "http.tls.principal_rules",
            text,
            Some("DEFAULT"),
            Low,
            "Rules that map a client certificate to a user, in the format of kafka.tls.principal_rules.",
        ),
    ]
}

/// Returns `worker.forward_users`. These users authenticate by certificate, so
/// `http.tls.client_auth` is required.
fn forward_users(config: &Config) -> Result<Vec<String>, Problem> {
    let forward_users: Vec<String> =
        config.list(FORWARD_USERS).into_iter().map(str::to_owned).collect();
    if !forward_users.is_empty() && config.text("http.tls.client_auth") == "none" {
        return Err(Problem::new(FORWARD_USERS, "requires http.tls.client_auth"));
    }
    Ok(forward_users)
}

/// The security settings of the HTTP listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HttpSecurity {
    tls: Option<TlsFiles>,
    rules: String,
    /// The user names under which other servers may forward requests.
    forward_users: Vec<String>,
    /// Whether requests must authenticate.
    login: bool,
    pub(crate) has_console: bool,
}

impl HttpSecurity {
    /// Parses the settings. An error names the invalid key.
    pub(crate) fn of(config: &Config, has_users: bool) -> Result<Self, Problem> {
        let login = has_users && config.text("http.login") == "users";
        let tls = listener_tls::files(Listener::Http, config, login)?;
        let rules = listener_tls::principal_rules(config, "http.tls.principal_rules")?;
        let has_console = config.flag("http.console");
        Ok(Self { tls, rules, forward_users: forward_users(config)?, login, has_console })
    }

    /// Returns true if both TLS and authentication are enabled, as access from other machines
    /// requires (rule A2).
    pub(crate) const fn has_tls_and_login(&self) -> bool {
        self.tls.is_some() && self.login
    }

    /// Returns true if TLS is enabled.
    pub(crate) const fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns true if requests must authenticate.
    pub(crate) const fn requires_login(&self) -> bool {
        self.login
    }

    /// Returns the summary that `highwater server --check` prints.
    pub(crate) fn text(&self) -> String {
        let login = if self.login { "authentication required" } else { "no authentication" };
        match &self.tls {
            Some(files) => format!("TLS with {}, {login}", files.cert.display()),
            None => format!("no TLS, {login}"),
        }
    }

    /// Loads the TLS files.
    pub(crate) fn open(&self, users: &UserStore) -> Result<OpenHttpSecurity, CommandError> {
        let load = |files| ListenerTls::load(Listener::Http, files);
        Ok(OpenHttpSecurity {
            settings: self.clone(),
            users: users.clone(),
            tls: self.tls.clone().map(load).transpose()?,
        })
    }
}

/// The HTTP listener's security settings with their files loaded.
#[derive(Clone)]
pub(crate) struct OpenHttpSecurity {
    settings: HttpSecurity,
    users: UserStore,
    tls: Option<ListenerTls>,
}

impl OpenHttpSecurity {
    /// Returns the access check that runs before every handler.
    pub(crate) fn access(&self) -> HttpAccess {
        let access =
            if self.settings.login { self.users.access() } else { Arc::new(Access::open()) };
        // The rules were validated when the settings were parsed.
        let rules = SubjectRules::parse(&self.settings.rules).unwrap_or_default();
        HttpAccess::new(access, rules, self.settings.forward_users.clone())
    }

    /// Returns the TLS configuration for new connections, or `None` without TLS.
    pub(crate) fn tls(&self) -> Option<Arc<ServerTls>> {
        self.tls.as_ref().map(ListenerTls::tls)
    }

    /// Returns true if the listener may be exposed to other machines.
    pub(crate) const fn has_tls_and_login(&self) -> bool {
        self.settings.has_tls_and_login()
    }

    /// Reloads the users file and the TLS files whenever they change. Never returns.
    pub(crate) async fn follow(self) {
        let this = Arc::new(self);
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let guard = Arc::clone(&this);
            // The files may be on a slow disk.
            let _ = tokio::task::spawn_blocking(move || guard.reload()).await;
        }
    }

    fn reload(&self) {
        self.users.reload();
        if let Some(tls) = &self.tls {
            tls.reload();
        }
    }

    /// Returns the doctor's findings about the users file and the certificate.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let tls = self.tls.iter().flat_map(ListenerTls::findings);
        self.users.finding().into_iter().chain(tls).collect()
    }
}
