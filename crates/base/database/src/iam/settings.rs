//! Reads the settings of an IAM login from a connector's keys or a URL's parameters. No I/O.
//!
//! None of these settings is a secret. A secret access key is the login's password, so it is stored,
//! masked and replaced as every other password is.

use std::collections::BTreeMap;

use highwater_connector::Importance::Low;
use highwater_connector::{ConfigKey, KeyType, keys};
use highwater_net::aws::{Credentials, SettingNames};

use crate::DatabaseUrl;
use crate::url::parameters::normalized;

const REGION: &str = "aws.region";

/// The settings, under their names in a URL. A connector's keys have the prefix `database.`.
pub(super) const NAMES: SettingNames = SettingNames {
    key_id: "aws.access.key.id",
    secret_key: "a password with the secret access key",
    session_token: "the session token in the password",
    metadata_endpoint: "aws.metadata.endpoint",
    role_arn: "aws.role.arn",
    sts_endpoint: "aws.sts.endpoint",
    container_endpoint: "aws.container.endpoint",
    token_file: "aws.token.file",
};

pub(crate) const TOKEN_FILE_KEY: &str = "database.aws.token.file";

/// The keys whose values are URLs.
pub(crate) const ENDPOINT_KEYS: [&str; 3] = [
    "database.aws.metadata.endpoint",
    "database.aws.sts.endpoint",
    "database.aws.container.endpoint",
];

/// The keys of an IAM login, which the PostgreSQL and MySQL sources share.
pub const IAM_KEYS: [ConfigKey; 7] = keys! {
    /// The region of an IAM login to Amazon RDS or Aurora. Any database.aws key selects that login,
    /// which needs TLS with a verified host name, and rds://HOST:PORT in worker.allowed_urls. Empty:
    /// the region in database.hostname.
    "database.aws.region": KeyType::String, Some(""), Low;
    /// The access key ID for the IAM login. database.password is then the secret access key, followed
    /// by a colon and the session token if the key is temporary.
    "database.aws.access.key.id": KeyType::String, Some(""), Low;
    /// The instance metadata service that supplies credentials instead of keys, under
    /// worker.allowed_urls. Empty: no such service is contacted.
    "database.aws.metadata.endpoint": KeyType::String, Some(""), Low;
    /// The role that is assumed with the web identity in database.aws.token.file, instead of keys.
    "database.aws.role.arn": KeyType::String, Some(""), Low;
    /// The token service that grants that role, under worker.allowed_urls. Empty: Amazon's in the
    /// region.
    "database.aws.sts.endpoint": KeyType::String, Some(""), Low;
    /// The full URL at which a container's agent supplies credentials instead of keys, under
    /// worker.allowed_urls.
    "database.aws.container.endpoint": KeyType::String, Some(""), Low;
    /// A file in worker.allowed_paths with the web identity, or the token for the container's agent.
    TOKEN_FILE_KEY: KeyType::String, Some(""), Low;
};

/// The validated settings of an IAM login, by their names in a URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IamLogin(pub(crate) BTreeMap<&'static str, String>);

impl IamLogin {
    /// Returns `None` if no setting asks for this login. `text` returns the value of a key such as
    /// `database.aws.region`, or an empty string.
    ///
    /// # Errors
    /// Returns a message that names an invalid or missing setting.
    pub fn read(text: &dyn Fn(&str) -> String) -> Result<Option<Self>, String> {
        let mut settings = BTreeMap::new();
        for key in IAM_KEYS.map(|key| key.name) {
            let value = text(key).trim().to_owned();
            if !value.is_empty() {
                settings.insert(parameter_name(key), value);
            }
        }
        let Some(first) = settings.keys().next().copied() else { return Ok(None) };

        let host = text("database.hostname").to_ascii_lowercase();
        let region = settings.get(REGION).map(String::as_str).or(region_of_host(&host));
        let region = region.ok_or_else(|| format!("{REGION} is required with {first}"))?.to_owned();
        if !region.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
            return Err(format!("{REGION} must be a region such as eu-west-1"));
        }
        settings.insert(REGION, region);

        // A URL is also parsed without its password, so only a connection reports a missing one.
        let login = Self(settings);
        login.credentials("unchecked")?;
        Ok(Some(login))
    }

    /// Returns true if the login's password is a secret access key. Otherwise it is not used.
    pub(crate) fn uses_password(&self) -> bool {
        self.0.contains_key(NAMES.key_id)
    }

    pub(super) fn region(&self) -> &str {
        self.0.get(REGION).map_or("", String::as_str)
    }

    pub(super) fn credentials(&self, password: &str) -> Result<Credentials, String> {
        let mut given: BTreeMap<&str, &str> =
            self.0.iter().map(|(name, value)| (*name, value.as_str())).collect();
        if self.uses_password() {
            // Neither part can contain a colon, because both are in Base64.
            let (secret_key, session_token) = password.split_once(':').unwrap_or((password, ""));
            given.extend([(NAMES.secret_key, secret_key), (NAMES.session_token, session_token)]);
            given.retain(|_, value| !value.is_empty());
        }

        let credentials = Credentials::read(&NAMES, self.region(), |name| given.get(name).copied());
        credentials.map_err(|problem| problem.to_string())?.ok_or_else(|| {
            format!(
                "{REGION} needs credentials; set {}, {}, {} or {}",
                NAMES.key_id, NAMES.role_arn, NAMES.container_endpoint, NAMES.metadata_endpoint
            )
        })
    }
}

fn parameter_name(key: &'static str) -> &'static str {
    key.trim_start_matches("database.")
}

/// Returns the region in a name such as `shop.abc123.eu-west-1.rds.amazonaws.com`.
fn region_of_host(host: &str) -> Option<&str> {
    match host.split_once(".rds.")? {
        // In China, the region follows the name of the service.
        (_, after) if after.starts_with("cn-") => after.split('.').next(),
        (before, after) if after.starts_with("amazonaws.com") => before.rsplit('.').next(),
        _ => None,
    }
}

/// Removes the parameters of an IAM login from a URL, and returns them under a connector's keys.
///
/// # Errors
/// If a parameter has a secret, which would be printed with the URL.
pub(crate) fn take_parameters(url: &mut DatabaseUrl) -> Result<BTreeMap<String, String>, String> {
    let mut taken = BTreeMap::new();
    for (name, value) in std::mem::take(&mut url.parameters) {
        let spelling = normalized(&name);
        if matches!(spelling.as_str(), "awssecretaccesskey" | "awssessiontoken") {
            return Err("it has an AWS secret as a parameter; give SECRET_ACCESS_KEY or \
                        SECRET_ACCESS_KEY:SESSION_TOKEN as the password instead"
                .to_owned());
        }

        let mut keys = IAM_KEYS.iter().map(|key| key.name);
        match keys.find(|key| normalized(parameter_name(key)) == spelling) {
            Some(key) => drop(taken.insert(key.to_owned(), value)),
            None => url.parameters.push((name, value)),
        }
    }
    taken.retain(|_, value| !value.is_empty());
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use crate::{Address, ConnectionSettings, DatabaseUrl};

    const HOST: &str = "shop.abc.eu-west-1.rds.amazonaws.com";

    fn settings(url: &str) -> Result<ConnectionSettings, String> {
        ConnectionSettings::for_server(&DatabaseUrl::parse(url)?)
    }

    fn address(url: &str) -> Result<Address, String> {
        Address::of(&settings(url)?)
    }

    #[test]
    fn role_needs_its_database_its_token_service_and_its_file() {
        for (scheme, port) in [("postgres", 5432), ("mysql", 3306)] {
            let url = format!("{scheme}://app@{HOST}/shop?aws.role.arn=r&aws_token_file=/identity");
            let needs = address(&url).unwrap().iam_needs();
            let database = format!("rds://{HOST}:{port}");
            assert_eq!(needs.urls, [database.as_str(), "https://sts.eu-west-1.amazonaws.com"]);
            assert_eq!(needs.token_file.as_deref(), Some("/identity"));
        }
    }

    #[test]
    fn tunnel_needs_both_addresses() {
        let url = format!("postgres://app@{HOST}/shop?hostaddr=::1&aws.access.key.id=id");
        let urls = address(&url).unwrap().iam_needs().urls;
        assert_eq!(urls, [format!("rds://{HOST}:5432"), "rds://[::1]:5432".to_owned()]);
    }

    #[test]
    fn password_is_kept_only_as_a_secret_key() {
        for (parameter, kept) in
            [("aws.access.key.id=id", "s3cret"), ("aws.container.endpoint=http://agent/keys", "")]
        {
            let url = format!("postgres://app:s3cret@{HOST}/shop?{parameter}");
            assert_eq!(settings(&url).unwrap().part("password"), kept);
        }
    }

    #[test]
    fn mistakes_are_named_without_the_secret() {
        for (url, part) in [
            ("postgres://u@h/d?aws.access.key.id=i", "aws.region is required with"),
            ("postgres://u@h/d?aws.region=r", "needs credentials"),
            ("postgres://u@h/d?aws.region=a.example/&aws.access.key.id=i", "must be a region"),
            ("postgres://u@h/d?aws.region=r&aws.role.arn=r", "aws.token.file is required"),
            ("postgres://u@h/d?aws.region=r&aws.access.key.id=i&sslmode=require", "verify-full"),
            ("postgres://u@%2Ftmp/d?aws.region=r&aws.access.key.id=i", "verify-full"),
            (
                "mysql://u@h/d?aws.region=r&aws.access.key.id=i&ssl-mode=verify_ca",
                "verify_identity",
            ),
            ("mysql://u@h/d?aws.region=r&aws.access.key.id=i&socket=/s", "verify_identity"),
            ("mysql://u@h/d?aws_secret_access_key=s3cret", "as the password"),
            (
                "mysql://u@h/d?aws.region=r&aws.container.endpoint=http://u:s3cret%40h",
                "must not have",
            ),
        ] {
            let problem = address(url).unwrap_err();
            assert!(problem.contains(part) && !problem.contains("s3cret"), "{url}: {problem}");
        }
    }
}
