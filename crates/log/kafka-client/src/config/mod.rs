//! Parses client security settings, which are named as in Kafka's Java clients or in librdkafka.
//!
//! Dependency rule: this module may import the `security` module.

mod iam;
mod oauth;
pub mod properties;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::security::iam::REGION as AWS_REGION;
use crate::security::oauth::MECHANISM as OAUTHBEARER;
use crate::security::{Pem, PemPlace, Tls, jaas};
use crate::{Mechanism, Password, PasswordLogin, Sasl, Security};
use highwater_config::{files, nearest};

/// Maximum size of a client properties file, in bytes.
const FILE_LIMIT: u64 = 1 << 20;

/// Maximum length of an unknown property key that an error message may quote. A longer key could be
/// part of a secret.
const MAX_QUOTED_KEY_BYTES: usize = 64;

/// Maximum number of unknown settings that an error lists individually.
const MAX_LISTED_UNKNOWN: usize = 20;

/// The supported security settings.
const KNOWN: [&str; 23] = [
    "security.protocol",
    "sasl.mechanism",
    "sasl.mechanisms",
    "sasl.jaas.config",
    "sasl.username",
    "sasl.password",
    "ssl.truststore.location",
    "ssl.truststore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.password",
    "ssl.keystore.location",
    "ssl.keystore.type",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.endpoint.identification.algorithm",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.key.location",
    "ssl.key.pem",
];

/// Settings that are unrelated to security and are accepted but ignored.
const IGNORED_SETTINGS: [&str; 3] = ["bootstrap.servers", "client.id", "client.dns.lookup"];

/// Settings that supply the client certificate and private key separately, instead of in one
/// keystore file.
const SEPARATE_IDENTITY_SETTINGS: [&str; 6] = [
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.keystore.key",
    "ssl.key.location",
    "ssl.key.pem",
];

/// Security protocols as (name, uses TLS, uses SASL).
const PROTOCOLS: [(&str, bool, bool); 4] = [
    ("PLAINTEXT", false, false),
    ("SSL", true, false),
    ("SASL_PLAINTEXT", false, true),
    ("SASL_SSL", true, true),
];

/// An error that lists every problem found in the client's security settings. Its messages contain
/// no secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", problems.join("; "))]
pub struct SecurityError {
    /// One message per problem, each naming the setting.
    pub problems: Vec<String>,
}

impl SecurityError {
    fn one(problem: String) -> Self {
        Self { problems: vec![problem] }
    }
}

impl Security {
    /// Reads a client properties file and validates the files that it refers to.
    ///
    /// # Errors
    /// Fails if any of these files is unreadable or invalid.
    pub fn load(path: &Path) -> Result<Self, SecurityError> {
        let unreadable =
            |why: String| SecurityError::one(format!("{} cannot be read: {why}", path.display()));
        let metadata = std::fs::metadata(path).map_err(|error| unreadable(error.to_string()))?;
        if !metadata.is_file() || metadata.len() > FILE_LIMIT {
            return Err(unreadable(format!("not a regular file of at most {FILE_LIMIT} bytes")));
        }
        let text = std::fs::File::open(path)
            .and_then(files::read_text)
            .map_err(|error| unreadable(error.to_string()))?;
        let security = Self::parse(&text)?;
        security.tls.as_ref().map_or(Ok(()), Tls::check).map_err(SecurityError::one)?;
        Ok(security)
    }

    /// Parses client settings.
    ///
    /// # Errors
    /// The error names each setting that is unknown, invalid, missing or without effect.
    pub fn parse(text: &str) -> Result<Self, SecurityError> {
        let values = properties::parse(text).map_err(SecurityError::one)?;
        let mut settings = Settings { values, problems: Vec::new() };
        settings.refuse_unknown();
        let security = settings.security();
        match settings.problems {
            problems if problems.is_empty() => Ok(security),
            problems => Err(SecurityError { problems }),
        }
    }
}

struct Settings {
    values: BTreeMap<String, String>,
    problems: Vec<String>,
}

impl Settings {
    fn refuse_unknown(&mut self) {
        let supported = || KNOWN.into_iter().chain(oauth::SETTINGS).chain(iam::SETTINGS);
        let is_known =
            |key: &str| supported().any(|name| name == key) || IGNORED_SETTINGS.contains(&key);
        let unknown: Vec<&String> = self.values.keys().filter(|key| !is_known(key)).collect();
        let unlisted_count = unknown.len().saturating_sub(MAX_LISTED_UNKNOWN);
        for key in unknown.into_iter().take(MAX_LISTED_UNKNOWN) {
            let problem = match nearest(key, supported()) {
                Some(nearest) => format!("{key} is not a known setting; did you mean {nearest}?"),
                None => format!(
                    "{} is not a known setting; only security.protocol, sasl.* and ssl.* settings are supported",
                    quotable_key(key)
                ),
            };
            self.problems.push(problem);
        }

        if unlisted_count > 0 {
            self.add_problem(format!("{unlisted_count} more settings are unknown"));
        }
    }

    /// Returns a setting's trimmed value, or `None` if it is unset or empty.
    fn given(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    fn add_problem(&mut self, problem: impl Into<String>) {
        self.problems.push(problem.into());
    }

    fn security(&mut self) -> Security {
        let name = self.given("security.protocol").unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let Some((name, tls, sasl)) = PROTOCOLS.into_iter().find(|protocol| protocol.0 == name)
        else {
            let names = PROTOCOLS.map(|protocol| protocol.0).join(", ");
            self.add_problem(format!("security.protocol must be one of {names}"));
            return Security::default();
        };
        self.refuse_unused(name, "sasl.", sasl);
        self.refuse_unused(name, "https.", sasl);
        self.refuse_unused(name, "ssl.", tls);
        let tls = tls.then(|| self.tls());
        self.require_verified_tls_for_iam(tls.as_ref().is_some_and(|tls| tls.verify_host));
        Security { tls, sasl: if sasl { self.sasl() } else { None } }
    }

    /// Reports an error for a setting that starts with `prefix`, such as `sasl.`, if the security
    /// protocol does not use such settings. `is_used` is true if the protocol uses them.
    ///
    /// Ignoring the setting would be misleading. For example, a user who sets `sasl.password`
    /// expects the client to authenticate.
    fn refuse_unused(&mut self, protocol: &str, prefix: &str, is_used: bool) {
        let first_key = self.values.keys().find(|key| key.starts_with(prefix)).cloned();
        if let (Some(key), false) = (first_key, is_used) {
            self.add_problem(format!(
                "{key} has no effect with security.protocol={protocol}; change the protocol or remove the \
                 setting"
            ));
        }
    }

    /// Reports an error if the alternative settings `first` and `second` are both present, because
    /// one would be ignored.
    fn refuse_both(&mut self, first: &str, second: &str) {
        if self.given(first).and(self.given(second)).is_some() {
            self.add_problem(format!(
                "{first} and {second} configure the same thing; remove one of them"
            ));
        }
    }

    fn sasl(&mut self) -> Option<Sasl> {
        self.refuse_both("sasl.mechanism", "sasl.mechanisms");
        for setting in ["sasl.username", "sasl.password"] {
            self.refuse_both("sasl.jaas.config", setting);
        }

        let mechanism_name = self.given("sasl.mechanism").or_else(|| self.given("sasl.mechanisms"));
        let mechanism_name = mechanism_name.unwrap_or("GSSAPI").to_ascii_uppercase();
        if mechanism_name == OAUTHBEARER {
            return self.token_login().map_err(|problem| self.add_problem(problem)).ok();
        }
        if mechanism_name == "AWS_MSK_IAM" {
            self.add_problem(format!(
                "for Amazon MSK's IAM login, set sasl.mechanism={OAUTHBEARER} and {AWS_REGION}"
            ));
            return None;
        }
        let mut token_settings = oauth::SETTINGS.into_iter().chain(iam::SETTINGS);
        if let Some(key) = token_settings.find(|key| self.given(key).is_some()) {
            self.add_problem(format!("{key} has an effect only with sasl.mechanism={OAUTHBEARER}"));
        }

        let mechanism =
            Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == mechanism_name);
        let Some(mechanism) = mechanism else {
            let names = Mechanism::ALL.map(Mechanism::name).join(", ");
            self.add_problem(format!("sasl.mechanism must be one of {names}, {OAUTHBEARER}"));
            return None;
        };

        let (username, password) = match self.given("sasl.jaas.config") {
            Some(text) => match jaas::parse(text) {
                Ok(login) if login.fits(mechanism) => (login.username, login.password),
                Ok(_) => {
                    let name = mechanism.name();
                    self.add_problem(format!(
                        "the login module in sasl.jaas.config does not match sasl.mechanism={name}"
                    ));
                    return None;
                }
                Err(problem) => {
                    self.add_problem(format!("sasl.jaas.config {problem}"));
                    return None;
                }
            },
            None => self.username_and_password()?,
        };
        if username.contains('\0') {
            self.add_problem("the SASL user name contains a NUL character");
        }
        Some(Sasl::Password(PasswordLogin { mechanism, username, password }))
    }

    /// Returns the credentials from librdkafka's `sasl.username` and `sasl.password`.
    fn username_and_password(&mut self) -> Option<(String, Password)> {
        let username = self.given("sasl.username").map(str::to_owned);
        let password = self.values.get("sasl.password").cloned().map(Password::from);
        if username.is_none() || password.is_none() {
            self.add_problem(
                "sasl.jaas.config is missing; set it, or set both sasl.username and sasl.password",
            );
        }
        username.zip(password)
    }

    fn tls(&mut self) -> Tls {
        for setting in ["ssl.truststore.password", "ssl.keystore.password", "ssl.key.password"] {
            if self.given(setting).is_some() {
                self.add_problem(format!(
                    "{setting} applies to encrypted files, which are not supported: {}",
                    highwater_net::tls::CONVERT_JAVA_STORE
                ));
            }
        }

        self.check_type("ssl.truststore.type", "ssl.truststore.location");
        self.check_type("ssl.keystore.type", "ssl.keystore.location");
        let authorities = self.pem(&[
            ("ssl.truststore.location", true),
            ("ssl.truststore.certificates", false),
            ("ssl.ca.location", true),
            ("ssl.ca.pem", false),
        ]);
        Tls { authorities, identity: self.identity(), verify_host: self.verify_host() }
    }

    fn check_type(&mut self, setting: &str, file: &str) {
        let Some(kind) = self.given(setting).map(str::to_ascii_uppercase) else { return };
        if kind != "PEM" {
            let file = self.given(file).unwrap_or("FILE");
            let how = conversion_commands(setting.contains("truststore"), &kind, file);
            self.add_problem(format!("{setting} must be PEM; convert the store with: {how}"));
        }
    }

    /// Returns the client certificate and key, from one keystore file or from separate settings.
    fn identity(&mut self) -> Option<(Pem, Pem)> {
        if let Some(keystore) = self.pem(&[("ssl.keystore.location", true)]) {
            for other in SEPARATE_IDENTITY_SETTINGS {
                self.refuse_both("ssl.keystore.location", other);
            }
            return Some((keystore.clone(), keystore));
        }

        let chain = self.pem(&[
            ("ssl.keystore.certificate.chain", false),
            ("ssl.certificate.location", true),
            ("ssl.certificate.pem", false),
        ]);
        let key = self.pem(&[
            ("ssl.keystore.key", false),
            ("ssl.key.location", true),
            ("ssl.key.pem", false),
        ]);
        match (&chain, &key) {
            (Some(chain), None) => {
                let setting = chain.setting;
                self.add_problem(format!(
                    "{setting} requires a key; set ssl.keystore.key or ssl.key.location"
                ));
            }
            (None, Some(key)) => {
                let setting = key.setting;
                self.add_problem(format!(
                    "{setting} requires a certificate; set ssl.keystore.certificate.chain or \
                     ssl.certificate.location"
                ));
            }
            _ => {}
        }
        chain.zip(key)
    }

    /// Returns the PEM text or file given by one of several alternative settings. Each element of
    /// `settings` is a setting name and whether its value is a file path.
    fn pem(&mut self, settings: &[(&'static str, bool)]) -> Option<Pem> {
        let given = settings.iter().filter_map(|(setting, is_file)| {
            let value = self.given(setting)?;
            let place = if *is_file {
                PemPlace::File(PathBuf::from(value))
            } else {
                PemPlace::Text(Password::from(value))
            };
            Some(Pem { setting, place })
        });
        let given: Vec<Pem> = given.collect();
        if let [first, second, ..] = given.as_slice() {
            self.refuse_both(first.setting, second.setting);
        }
        given.into_iter().next()
    }

    /// Returns whether to verify the broker's host name, according to
    /// `ssl.endpoint.identification.algorithm`.
    ///
    /// Verification is on by default, as in Java. An empty value or librdkafka's `none` turns it
    /// off.
    fn verify_host(&mut self) -> bool {
        const SETTING: &str = "ssl.endpoint.identification.algorithm";
        match self.values.get(SETTING).map(|value| value.trim()) {
            None => true,
            Some(value) if value.eq_ignore_ascii_case("https") => true,
            Some("" | "none") => false,
            Some(_) => {
                self.add_problem(format!(
                    "{SETTING} must be https, or empty to disable host name verification"
                ));
                true
            }
        }
    }
}

/// Returns `key` for an error message if it looks like a setting name, and otherwise a placeholder.
///
/// The properties parser can mistake a line of a multi-line private key or password for a key. Such
/// a line must not appear in the message.
fn quotable_key(key: &str) -> &str {
    let is_word = |sign: char| sign.is_ascii_lowercase() || matches!(sign, '.' | '-' | '_');
    let is_name =
        key.len() <= MAX_QUOTED_KEY_BYTES && key.contains('.') && key.chars().all(is_word);
    if is_name { key } else { "a line that does not begin with the name of a setting" }
}

/// Returns the shell commands that convert a Java keystore or truststore to PEM, for an error
/// message.
fn conversion_commands(is_trust: bool, kind: &str, file: &str) -> String {
    let stem = Path::new(file).with_extension("").display().to_string();
    if is_trust {
        return format!("keytool -list -rfc -keystore {file} > {stem}.pem");
    }
    let pkcs12 = if kind == "JKS" { format!("{stem}.p12") } else { file.to_owned() };
    let to_pem = format!("openssl pkcs12 -in {pkcs12} -nodes -out {stem}.pem");
    if kind == "JKS" {
        return format!(
            "keytool -importkeystore -srckeystore {file} -destkeystore {pkcs12} -deststoretype \
             PKCS12, then {to_pem}"
        );
    }
    to_pem
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRAM: &str = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
                         required username=\"app\" password=\"s3cret\";\n";

    fn problems(text: &str) -> String {
        let problems = Security::parse(text).unwrap_err().to_string();
        assert!(!problems.contains("s3cret"), "{problems}");
        problems
    }

    #[test]
    fn java_and_librdkafka_settings_are_equivalent() {
        let java = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n{SCRAM}\
             ssl.truststore.type=PEM\nssl.truststore.location=/ca.pem\n"
        );
        let java = Security::parse(&java).unwrap();
        let Some(Sasl::Password(sasl)) = &java.sasl else { panic!("no password") };
        assert_eq!((sasl.mechanism, sasl.username.as_str()), (Mechanism::ScramSha512, "app"));
        let librdkafka = "security.protocol=sasl_ssl\nsasl.mechanisms=SCRAM-SHA-512\n\
                          sasl.username=app\nsasl.password=s3cret\nssl.ca.location=/ca.pem";
        let librdkafka = Security::parse(librdkafka).unwrap();
        assert_eq!(librdkafka.sasl, java.sasl);
        let places = [&java, &librdkafka].map(|security| {
            security.tls.as_ref().and_then(|tls| tls.authorities.clone()).map(|pem| pem.place)
        });
        assert_eq!(places[0], places[1]);
        assert_eq!(Security::parse("bootstrap.servers=a:1\n").unwrap(), Security::default());
    }

    #[test]
    fn host_name_is_verified_unless_disabled() {
        let tls = |line: &str| {
            Security::parse(&format!("security.protocol=SSL\n{line}")).unwrap().tls.unwrap()
        };
        assert!(tls("").verify_host);
        assert!(!tls("ssl.endpoint.identification.algorithm=").verify_host);
        assert!(tls("ssl.endpoint.identification.algorithm=HTTPS").verify_host);
    }

    #[test]
    fn unknown_setting_error_suggests_the_nearest_name() {
        let named = problems("security.protocl=SSL\nlinger.ms=5");
        assert!(
            named.contains(
                "security.protocl is not a known setting; did you mean security.protocol?"
            )
        );
        assert!(named.contains("linger.ms is not a known setting; only"), "{named}");
    }

    #[test]
    fn multi_line_secret_does_not_appear_in_errors() {
        let lines = ["MIIEvQIBADANs3cretBgkqhkiG9w0B", "s3cret", "S3cret.s3cret", "s3cret.x y"];
        let text = format!("security.protocol=SSL\nssl.key.pem=-----BEGIN\n{}", lines.join("\n"));
        assert!(problems(&text).contains("a line that does not begin with the name of a setting"));
        let many: String = (0..500).map(|number| format!("{number}.a={number}\n")).collect();
        assert!(problems(&many).contains("480 more settings are unknown"));
        let long = format!("{}=1", "a.".repeat(400_000));
        assert!(problems(&long).len() < 200);
    }

    #[test]
    fn invalid_settings_are_reported_with_a_remedy() {
        for (text, part) in [
            ("security.protocol=TLS", "PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL"),
            ("sasl.username=a\nsasl.password=s3cret", "no effect with security.protocol=PLAINTEXT"),
            ("security.protocol=SASL_SSL", "sasl.mechanism must be one of PLAIN, SCRAM-SHA-256"),
            ("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN", "sasl.jaas.config is missing"),
            ("security.protocol=SSL\nssl.endpoint.identification.algorithm=x", "must be https"),
            ("security.protocol=SSL\nssl.key.pem=s3cret", "ssl.key.pem requires a certificate"),
            ("security.protocol=SSL\nssl.certificate.location=/c", "requires a key"),
            ("security.protocol=SSL\nssl.ca.location=/a\nssl.ca.pem=b", "configure the same thing"),
            ("security.protocol=SSL\nssl.key.password=s3cret", "openssl"),
        ] {
            assert!(problems(text).contains(part), "{text}: {}", problems(text));
        }

        let text = format!("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{SCRAM}");
        assert!(problems(&text).contains("does not match sasl.mechanism"));
        assert!(problems("sasl.password=s3cret\\u00").contains("line 1 has an invalid \\u"));
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        let sasl = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n";
        for (text, first, second) in [
            (format!("{sasl}{SCRAM}sasl.password=x"), "sasl.jaas.config", "sasl.password"),
            (format!("{sasl}{SCRAM}sasl.mechanisms=PLAIN"), "sasl.mechanism", "sasl.mechanisms"),
            (
                "security.protocol=SSL\nssl.keystore.location=/a\nssl.key.location=/b".to_owned(),
                "ssl.keystore.location",
                "ssl.key.location",
            ),
        ] {
            let said = format!("{first} and {second} configure the same thing; remove one of them");
            assert!(problems(&text).contains(&said), "{text}: {}", problems(&text));
        }
    }

    #[test]
    fn java_store_is_rejected_with_a_conversion_command() {
        let trust =
            "security.protocol=SSL\nssl.truststore.type=JKS\nssl.truststore.location=/t.jks";
        let named = problems(trust);
        assert!(named.contains("keytool -list -rfc -keystore /t.jks > /t.pem"), "{named}");
        let key = "security.protocol=SSL\nssl.keystore.type=PKCS12\nssl.keystore.location=/k.p12";
        let named = problems(key);
        assert!(named.contains("openssl pkcs12 -in /k.p12 -nodes -out /k.pem"), "{named}");
    }
}
