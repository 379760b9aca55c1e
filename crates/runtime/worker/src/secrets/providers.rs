//! Resolves secret references. A reference can read only the files and environment variables that
//! the server's settings allow.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::{self, Read as _};
use std::path::{Component, Path};
use std::sync::Arc;
use std::{env, fmt};

use highwater_connector::text::shell_word;
use highwater_connector::{AllowedPaths, Problem, files, mask_connection_string, url_passwords};
use highwater_kafka_client::properties;

use super::redact::Redactor;
use super::references::{Piece, Provider, Reference, UrlReference, has_reference, pieces};
use crate::plugins::Properties;

/// Maximum size of a referenced file, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Configuration keys whose values cannot contain a secret reference. These values become parts of
/// other keys or of Kafka's responses, where a secret could not be redacted.
const LITERAL_KEYS: [&str; 4] =
    ["transforms", "predicates", "topic.creation.groups", "offsets.storage.topic"];

/// Extracts connector settings from a database URL. The arguments are the password's key, the URL
/// and, for `${url-login:…}`, the connector's configuration.
type LoginReader =
    Arc<dyn Fn(&str, &str, Option<&Properties>) -> Result<Properties, String> + Send + Sync>;

/// Lets `providers` resolve `${url-login:…}` and `${url-password:…}`. The worker knows no database, so
/// `read` parses the URL.
pub fn read_logins_with(
    providers: &mut SecretProviders,
    read: impl Fn(&str, &str, Option<&Properties>) -> Result<Properties, String> + Send + Sync + 'static,
) {
    providers.logins = Some(Arc::new(read));
}

/// The allowed sources of secrets: files below certain folders, and listed environment variables.
/// Nothing is cached between resolutions.
#[derive(Clone)]
pub struct SecretProviders {
    paths: AllowedPaths,
    /// Name of the server setting that lists the allowed environment variables, for use in errors.
    setting: &'static str,
    names: Arc<[String]>,
    environment: fn(&str) -> Option<OsString>,
    logins: Option<LoginReader>,
}

impl SecretProviders {
    /// Allows files below `paths` and the environment variables `names`. `setting` is the server
    /// setting that lists the names, for use in errors.
    pub fn new(
        paths: AllowedPaths,
        setting: &'static str,
        names: impl IntoIterator<Item = String>,
    ) -> Self {
        let environment = |name: &str| env::var_os(name);
        Self { paths, setting, names: names.into_iter().collect(), environment, logins: None }
    }

    /// Replaces the lookup of environment variables.
    #[cfg(test)]
    pub(crate) fn with_environment(mut self, environment: fn(&str) -> Option<OsString>) -> Self {
        self.environment = environment;
        self
    }

    /// Resolves a configuration's references, for a command that connects to a source itself.
    ///
    /// # Errors
    /// Returns a problem for each reference that cannot be resolved.
    pub fn reveal(&self, given: &Properties) -> Result<Properties, Vec<Problem>> {
        self.resolve(given).map(|resolved| resolved.properties)
    }

    /// Rejects a change of a user that a referenced URL would override at each login.
    ///
    /// # Errors
    /// Returns the ignored key, with the setting that lets it take effect.
    pub(crate) fn check_changed_user(
        &self,
        stored: &Properties,
        given: &Properties,
    ) -> Result<(), Vec<Problem>> {
        for (key, user) in given.iter().filter(|(key, value)| stored.get(*key) != Some(value)) {
            let Some(prefix) = key.strip_suffix("user").or_else(|| key.strip_suffix("username"))
            else {
                continue;
            };

            let password_key = format!("{prefix}password");
            if let Some(reference) = given.get(&password_key).and_then(|it| UrlReference::parse(it))
                && reference.is_login
                && self.reveal(given)?.get(key) != Some(user)
            {
                let message = format!(
                    "would have no effect, because the URL in {password_key} gives the user; change \
                     that URL's value, or set {password_key} too"
                );
                return Err(vec![Problem { key: key.clone(), message }]);
            }
        }
        Ok(())
    }

    /// Resolves a configuration's references to their current values.
    ///
    /// # Errors
    /// Returns a problem for each reference that cannot be resolved. It has the key, the reference
    /// and the cause, but never a secret.
    pub(crate) fn resolve(&self, given: &Properties) -> Result<Resolved, Vec<Problem>> {
        let mut resolver =
            SecretResolver { providers: self, files: BTreeMap::new(), found: Vec::new() };
        let mut properties = given.clone();
        let mut problems = Vec::new();
        for (key, value) in properties.iter_mut().filter(|(_, value)| has_reference(value)) {
            let resolved = if LITERAL_KEYS.contains(&key.as_str()) {
                Err("cannot be a reference, because it names keys or a topic, which are displayed; specify \
                     the value directly".to_owned())
            } else if UrlReference::parse(value).is_some() {
                continue;
            } else {
                resolver.value(value)
            };
            match resolved {
                Ok(resolved) => *value = resolved,
                Err(message) => problems.push(Problem { key: key.clone(), message }),
            }
        }

        // URL references come last, because a login is compared with the resolved address.
        for (key, value) in given {
            let Some(reference) = UrlReference::parse(value) else { continue };
            match resolver.login(key, &reference, &properties) {
                Ok(login) => properties.extend(login),
                Err(message) => problems.push(Problem { key: key.clone(), message }),
            }
        }

        // Passwords that are written directly in URLs are masked too.
        let inline_passwords =
            properties.values().flat_map(|value| url_passwords(value)).map(str::to_owned);
        let redactor = Redactor::of(resolver.found.into_iter().chain(inline_passwords));
        if problems.is_empty() { Ok(Resolved { properties, redactor }) } else { Err(problems) }
    }
}

impl fmt::Debug for SecretProviders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretProviders")
            .field("paths", &self.paths)
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

/// A configuration with its secrets resolved. The type does not implement `Debug`, so that the
/// secrets cannot be logged by accident.
pub(crate) struct Resolved {
    pub(crate) properties: Properties,
    /// Removes the secrets from messages.
    pub(crate) redactor: Redactor,
}

/// One pass over a configuration's references. Each properties file is read once, so that a user
/// name and password from it are consistent.
struct SecretResolver<'a> {
    providers: &'a SecretProviders,
    files: BTreeMap<String, Properties>,
    /// The resolved secrets, which messages must mask.
    found: Vec<String>,
}

impl SecretResolver<'_> {
    fn value(&mut self, value: &str) -> Result<String, String> {
        let mut resolved = String::with_capacity(value.len());
        for piece in pieces(value) {
            match piece {
                Piece::Text(text) => resolved.push_str(text),
                Piece::Reference(reference) => {
                    let found = self.require(&reference)?;
                    resolved.push_str(&found);
                    self.found.push(found);
                }
            }
        }
        Ok(resolved)
    }

    /// Returns the settings that a referenced URL gives to the connector with `config`.
    fn login(
        &mut self,
        key: &str,
        reference: &UrlReference<'_>,
        config: &Properties,
    ) -> Result<Properties, String> {
        let url = self.url(reference.url)?;
        let read = self.providers.logins.as_ref().ok_or("can be resolved only by a server")?;
        let login = read(key, url.trim(), reference.is_login.then_some(config)).map_err(|why| {
            let shown = mask_connection_string(reference.url);
            let problem = format!("refers to {shown}, but {why}");
            if read(key, url.trim(), None).is_err() {
                return problem;
            }

            // The URL is valid, but does not match the configuration. If the reference itself contains
            // the old address, no change of the address keys alone can succeed.
            let setting = shell_word(&format!("{key}=${{url-password:{shown}}}"));
            format!("{problem}; if this URL still has the old address, also set {setting}")
        })?;

        // The other parts of the URL are stored and shown, so they are not masked.
        self.found.extend(login.get(key).cloned());
        self.found.push(url);
        Ok(login)
    }

    /// Resolves the references in a URL. A reference that makes up the whole password is percent-encoded.
    fn url(&mut self, written: &str) -> Result<String, String> {
        let mut url = String::new();
        let mut rest = pieces(written).into_iter().peekable();
        while let Some(piece) = rest.next() {
            let is_password = url.contains("://")
                && url.ends_with(':')
                && matches!(rest.peek(), Some(Piece::Text(next)) if next.starts_with('@'));
            match piece {
                Piece::Text(text) => url.push_str(text),
                Piece::Reference(reference) if is_password => {
                    url.extend(
                        self.require(&reference)?.bytes().map(|byte| format!("%{byte:02X}")),
                    );
                }
                Piece::Reference(reference) => url.push_str(&self.require(&reference)?),
            }
        }
        Ok(url)
    }

    fn require(&mut self, reference: &Reference<'_>) -> Result<String, String> {
        self.find(reference)
            .map_err(|why| format!("refers to {}, which cannot be resolved: {why}", reference.text))
    }

    fn find(&mut self, reference: &Reference<'_>) -> Result<String, String> {
        let Reference { provider, path, key, .. } = *reference;
        match provider {
            Provider::Env if path.is_empty() => self.providers.variable(key),
            Provider::Env => Err("an environment variable reference cannot have a path".to_owned()),
            Provider::File if path.is_empty() => {
                let text = self.providers.file(Path::new(key))?;
                let line =
                    text.strip_suffix('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
                Ok(line.unwrap_or(&text).to_owned())
            }
            Provider::File => {
                let found = self.properties(path)?.get(key).cloned();
                found.ok_or_else(|| format!("{path} has no key {key}"))
            }
            // As in Kafka Connect, a trailing newline is kept, and the name must not be a path.
            Provider::Dir if is_file_name(key) => self.providers.file(&Path::new(path).join(key)),
            Provider::Dir => Err(format!("{key:?} is not a valid file name")),
        }
    }

    fn properties(&mut self, path: &str) -> Result<&Properties, String> {
        match self.files.entry(path.to_owned()) {
            Entry::Occupied(read) => Ok(read.into_mut()),
            Entry::Vacant(unread) => {
                let text = self.providers.file(Path::new(path))?;
                let read = properties::parse(&text).map_err(|why| format!("{path}: {why}"))?;
                Ok(unread.insert(read))
            }
        }
    }
}

fn is_file_name(key: &str) -> bool {
    let mut parts = Path::new(key).components();
    matches!((parts.next(), parts.next()), (Some(Component::Normal(name)), None) if name == key)
}

impl SecretProviders {
    fn variable(&self, name: &str) -> Result<String, String> {
        if !self.names.iter().any(|known| known == name) {
            return Err(format!("the server setting {} does not list {name}", self.setting));
        }
        let value = (self.environment)(name)
            .ok_or("the variable is not set in the server's environment")?;
        value.into_string().map_err(|_| "the value is not valid UTF-8".to_owned())
    }

    /// Reads an entire file as text.
    fn file(&self, path: &Path) -> Result<String, String> {
        let describe_error = |error: io::Error| match error.kind() {
            // These errors need no path added.
            io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput => error.to_string(),
            _ => format!("{}: {error}", path.display()),
        };
        let file = self.paths.open(path, OpenOptions::new().read(true)).map_err(describe_error)?;
        let mut bytes = Vec::new();
        // Limit the read, because the file may grow after it is opened.
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(describe_error)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(format!("{} is larger than {MAX_FILE_BYTES} bytes", path.display()));
        }
        files::decode(&bytes).map_err(|cause| format!("{}: {cause}", path.display()))
    }
}

#[cfg(test)]
mod tests;
