//! Parses the settings of `sasl.mechanism=OAUTHBEARER`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use highwater_net::http::Uri;
use percent_encoding::percent_decode_str;

use super::Settings;
use crate::Sasl;
use crate::security::iam::REGION;
use crate::security::jaas;
use crate::security::oauth::{ClientCredentials, TokenLogin, TokenSource};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const CLIENT_ID: &str = "sasl.oauthbearer.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.secret";
const JAVA_CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const JAVA_CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const EXTENSIONS: &str = "sasl.oauthbearer.extensions";
const URLENCODE: &str = "sasl.oauthbearer.header.urlencode";
const METHOD: &str = "sasl.oauthbearer.method";
const HANDLER: &str = "sasl.login.callback.handler.class";
pub(super) const CA_FILE: &str = "https.ca.location";

/// The settings that only this mechanism uses.
pub(super) const SETTINGS: [&str; 11] = [
    URL,
    CLIENT_ID,
    CLIENT_SECRET,
    JAVA_CLIENT_ID,
    JAVA_CLIENT_SECRET,
    SCOPE,
    EXTENSIONS,
    URLENCODE,
    METHOD,
    HANDLER,
    CA_FILE,
];

/// The options of `sasl.jaas.config`, by name.
type JaasOptions = BTreeMap<String, String>;

impl Settings {
    pub(super) fn token_login(&self) -> Result<Sasl, String> {
        if let Some(iam) = self.iam_login()? {
            let login = TokenLogin { source: TokenSource::Iam(iam), extensions: BTreeMap::new() };
            return Ok(Sasl::Token(Box::new(login)));
        }

        self.check_token_method()?;
        let options = self.given("sasl.jaas.config").map(jaas::parse_oauth).transpose();
        let options = options.map_err(|problem| format!("sasl.jaas.config {problem}"))?;
        let options = options.unwrap_or_default();

        let url = self.given(URL).ok_or_else(|| {
            format!(
                "{URL} is missing; set it to the identity provider's token URL, or to file:PATH"
            )
        })?;
        let source = match url.strip_prefix("file:") {
            Some(path) => TokenSource::File(token_path(path)?),
            None => TokenSource::Endpoint(self.client_credentials(url, &options)?),
        };

        let login = TokenLogin { source, extensions: self.extensions(&options)? };
        Ok(Sasl::Token(Box::new(login)))
    }

    /// Rejects settings that ask for another way to get tokens.
    fn check_token_method(&self) -> Result<(), String> {
        if self.given(METHOD).is_some_and(|method| !method.eq_ignore_ascii_case("oidc")) {
            return Err(format!("{METHOD} must be oidc"));
        }
        if self.given(HANDLER).is_some_and(|it| !it.ends_with(".OAuthBearerLoginCallbackHandler")) {
            return Err(format!(
                "{HANDLER} names a Java class that Highwater cannot run; remove it, and set {URL}, \
                 or {REGION} for Amazon MSK"
            ));
        }
        if self.given("sasl.username").or_else(|| self.given("sasl.password")).is_some() {
            return Err(format!(
                "OAUTHBEARER has no user or password; set {CLIENT_ID} and {CLIENT_SECRET}"
            ));
        }
        Ok(())
    }

    fn client_credentials(
        &self,
        url: &str,
        options: &JaasOptions,
    ) -> Result<ClientCredentials, String> {
        let is_http = url.parse::<Uri>().is_ok_and(|uri| {
            let has_host = uri.authority().is_some_and(|it| !it.as_str().contains('@'));
            has_host && matches!(uri.scheme_str(), Some("http" | "https"))
        });
        if !is_http {
            return Err(format!("{URL} must be an http, https or file URL without a login"));
        }

        // As in Java, a setting takes precedence over the option of the login module.
        let find = |keys: &[&str], option: &str| {
            let setting = keys.iter().find_map(|key| self.given(key));
            setting.map(str::to_owned).or_else(|| options.get(option).cloned())
        };
        let missing = |key: &str| format!("{key} is missing");
        let mut client_id =
            find(&[CLIENT_ID, JAVA_CLIENT_ID], "clientId").ok_or_else(|| missing(CLIENT_ID))?;
        let mut client_secret = find(&[CLIENT_SECRET, JAVA_CLIENT_SECRET], "clientSecret")
            .ok_or_else(|| missing(CLIENT_SECRET))?;

        let urlencode = self.given(URLENCODE).unwrap_or("false").to_ascii_lowercase();
        if urlencode.parse::<bool>().map_err(|_| format!("{URLENCODE} must be true or false"))? {
            client_id = form_urlencoded::byte_serialize(client_id.as_bytes()).collect();
            client_secret = form_urlencoded::byte_serialize(client_secret.as_bytes()).collect();
        }

        Ok(ClientCredentials {
            url: url.to_owned(),
            client_id,
            client_secret,
            scope: find(&[SCOPE], "scope"),
            ca_file: self.given(CA_FILE).map(PathBuf::from),
        })
    }

    fn extensions(&self, options: &JaasOptions) -> Result<BTreeMap<String, String>, String> {
        let from_jaas = options.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(jaas::EXTENSION)?, value.as_str()))
        });
        let listed = self.given(EXTENSIONS).into_iter().flat_map(|list| list.split(','));
        let from_librdkafka = listed.map(|pair| pair.trim().split_once('=').unwrap_or_default());

        let mut extensions = BTreeMap::new();
        for (name, value) in from_jaas.chain(from_librdkafka) {
            let is_word = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
            if !is_word || name == "auth" || value.contains(char::is_control) {
                return Err("an OAUTHBEARER extension must be NAME=VALUE, with a name of letters other than auth".to_owned());
            }
            extensions.insert(name.to_owned(), value.to_owned());
        }
        Ok(extensions)
    }
}

/// Reads the rest of `file:/path` or `file:///path`.
fn token_path(rest: &str) -> Result<PathBuf, String> {
    let path = percent_decode_str(rest.strip_prefix("//").unwrap_or(rest)).decode_utf8_lossy();
    if !path.starts_with('/') {
        return Err(format!("{URL} must have an absolute path, as in file:///run/secrets/token"));
    }
    Ok(PathBuf::from(path.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Security, SecurityError};

    fn parse(lines: &str) -> Result<TokenLogin, SecurityError> {
        let text = format!("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n{lines}");
        let security = Security::parse(&text)?;
        Ok(security.sasl.unwrap().token_login().unwrap())
    }

    #[test]
    fn java_and_librdkafka_settings_give_the_same_login() {
        let java = parse(&format!(
            "{URL}=https://id.example/token\n\
             {HANDLER}=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler\n\
             sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
             required clientId='app' clientSecret='s3cret' scope='a b' extension_pool='p-1';"
        ));
        let librdkafka = parse(&format!(
            "{URL}=https://id.example/token\n{METHOD}=OIDC\n{CLIENT_ID}=app\n\
             {CLIENT_SECRET}=s3cret\n{SCOPE}=a b\n{EXTENSIONS}=pool=p-1"
        ));
        assert_eq!(java, librdkafka);

        let login = java.unwrap();
        assert_eq!(login.first_message(&"t".into()), b"n,,\x01auth=Bearer t\x01pool=p-1\x01\x01");
        assert!(!format!("{login:?}").contains("s3cret"));
    }

    #[test]
    fn token_file_is_read_from_each_form_of_url() {
        for url in ["file:/run/my token", "file:///run/my%20token"] {
            let login = parse(&format!("{URL}={url}")).unwrap();
            assert_eq!(login.file(), Some("/run/my token".as_ref()));
        }
    }

    #[test]
    fn mistakes_are_named_without_the_secret() {
        for (lines, part) in [
            (String::new(), "endpoint.url is missing"),
            (format!("{URL}=https://app:s3cret@id.example/"), "without a login"),
            (format!("{URL}=https://id.example/\n{CLIENT_SECRET}=s3cret"), "client.id is missing"),
            (format!("{URL}=file:token"), "absolute path"),
            (format!("{URL}=file:/t\n{EXTENSIONS}=s3cret"), "NAME=VALUE"),
            (format!("{HANDLER}=com.example.Handler"), "cannot run"),
            (format!("sasl.mechanism=PLAIN\n{CLIENT_SECRET}=s3cret"), "only with sasl.mechanism"),
        ] {
            let problem = parse(&lines).unwrap_err().to_string();
            assert!(problem.contains(part) && !problem.contains("s3cret"), "{problem}");
        }
    }
}
