//! How the HTTP listener is guarded: its settings, and what is looked at again while the server runs.

use std::sync::Arc;
use std::time::Duration;

use highwater_access::{Access, SubjectRules};
use highwater_connector::{Config, ConfigKey, Finding, Importance, KeyType, Problem};
use highwater_net::tls::{ServerTls, TlsFiles};

use super::access::HttpAccess;
use super::listener_tls::{self, Listener, ListenerTls};
use super::user_store::UserStore;
use crate::error::CliError;

/// How often the files are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(crate) const FORWARD_USERS: &str = "worker.forward_users";

const LOGIN: &str = "Whether HTTP requests must authenticate. users: authentication is required when access.users_file is set. none: no authentication; anyone who can reach the listener has full access. Clients authenticate with a password (Basic), a token (Bearer, from highwater user token) or a client certificate.";

/// The keys of the configuration file.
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

/// The users that are servers are known by their certificates.
fn servers(config: &Config) -> Result<Vec<String>, Problem> {
    let servers: Vec<String> = config.list(FORWARD_USERS).into_iter().map(str::to_owned).collect();
    if !servers.is_empty() && config.text("http.tls.client_auth") == "none" {
        return Err(Problem::new(FORWARD_USERS, "requires http.tls.client_auth"));
    }
    Ok(servers)
}

/// How the HTTP listener is guarded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HttpSecurity {
    tls: Option<TlsFiles>,
    rules: String,
    /// Users that are other servers, which bring requests.
    servers: Vec<String>,
    /// Whether requests say who they come from.
    login: bool,
    pub(crate) has_console: bool,
}

impl HttpSecurity {
    /// Reads the settings; else the key that is wrong, and what is.
    pub(crate) fn of(config: &Config, has_users: bool) -> Result<Self, Problem> {
        let login = has_users && config.text("http.login") == "users";
        let tls = listener_tls::files(Listener::Http, config, login)?;
        let rules = listener_tls::principal_rules(config, "http.tls.principal_rules")?;
        let has_console = config.flag("http.console");
        Ok(Self { tls, rules, servers: servers(config)?, login, has_console })
    }

    /// Whether nobody comes in from another machine without TLS and a login (rule A2).
    pub(crate) const fn is_whole(&self) -> bool {
        self.tls.is_some() && self.login
    }

    /// Whether it has TLS.
    pub(crate) const fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    /// Whether requests have to say who they come from.
    pub(crate) const fn asks(&self) -> bool {
        self.login
    }

    /// What `highwater server --check` says.
    pub(crate) fn text(&self) -> String {
        let login = if self.login { "authentication required" } else { "no authentication" };
        match &self.tls {
            Some(files) => format!("TLS with {}, {login}", files.cert.display()),
            None => format!("no TLS, {login}"),
        }
    }

    /// Reads the files.
    pub(crate) fn open(&self, users: &UserStore) -> Result<OpenHttpSecurity, CliError> {
        let load = |files| ListenerTls::load(Listener::Http, files);
        Ok(OpenHttpSecurity {
            settings: self.clone(),
            users: users.clone(),
            tls: self.tls.clone().map(load).transpose()?,
        })
    }
}

/// A guard whose files were read.
#[derive(Clone)]
pub(crate) struct OpenHttpSecurity {
    settings: HttpSecurity,
    users: UserStore,
    tls: Option<ListenerTls>,
}

impl OpenHttpSecurity {
    /// What stands in front of the handlers.
    pub(crate) fn access(&self) -> HttpAccess {
        let access =
            if self.settings.login { self.users.access() } else { Arc::new(Access::open()) };
        // The settings parsed them.
        let rules = SubjectRules::parse(&self.settings.rules).unwrap_or_default();
        HttpAccess::new(access, rules, self.settings.servers.clone())
    }

    /// What stands in front of the connections.
    pub(crate) fn tls(&self) -> Option<Arc<ServerTls>> {
        self.tls.as_ref().map(ListenerTls::tls)
    }

    /// Whether a listener with it may be reached from other machines.
    pub(crate) const fn is_whole(&self) -> bool {
        self.settings.is_whole()
    }

    /// Looks at the files again and again.
    pub(crate) async fn follow(self) {
        let this = Arc::new(self);
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let guard = Arc::clone(&this);
            // Files may lie on a disk that takes its time.
            let _ = tokio::task::spawn_blocking(move || guard.look()).await;
        }
    }

    fn look(&self) {
        self.users.look();
        if let Some(tls) = &self.tls {
            tls.look();
        }
    }

    /// What is wrong with the users and the certificate, or will be.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let tls = self.tls.iter().flat_map(ListenerTls::findings);
        self.users.finding().into_iter().chain(tls).collect()
    }
}
