//! Client TLS settings that refer to PEM files or PEM text.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

use super::pem::{self, MAX_FILE_BYTES, ReadError};
use super::{ClientConfig, TlsConnector, TlsStream, Verification, client_config, system_roots};

/// Advice on converting a Java key store or an encrypted key to PEM.
pub const CONVERT_JAVA_STORE: &str = "convert certificates with keytool -list -rfc -keystore FILE > FILE.pem \
     or a key with openssl pkcs12 -in FILE -nodes -out FILE.pem, and set the store type to PEM";

/// A client's TLS settings. The PEM files are read again for each connection, so a renewed
/// certificate takes effect without a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTls {
    /// The trusted certificate authorities. With `None`, the operating system's authorities are
    /// trusted.
    pub authorities: Option<Pem>,
    /// The client's certificate chain and its key.
    pub identity: Option<(Pem, Pem)>,
    /// Whether the server's certificate must name the host.
    pub verify_host: bool,
}

impl Default for ClientTls {
    fn default() -> Self {
        Self { authorities: None, identity: None, verify_host: true }
    }
}

impl ClientTls {
    /// Checks that the configured certificates and key can be read and used.
    ///
    /// # Errors
    /// Returns a message that names the unusable setting.
    pub fn check(&self) -> Result<(), String> {
        self.config().map(drop)
    }

    /// Reads the files and builds a client configuration.
    ///
    /// # Errors
    /// A message that names the unusable setting.
    pub fn config(&self) -> Result<ClientConfig, String> {
        let verify = if self.verify_host { Verification::Full } else { Verification::Chain };
        self.config_with(verify(self.roots()?))
    }

    /// Builds a client configuration that does not verify the server's certificate.
    ///
    /// # Errors
    /// Returns a message that names the unusable setting.
    pub fn unverified_config(&self) -> Result<ClientConfig, String> {
        self.config_with(Verification::None)
    }

    fn config_with(&self, verification: Verification) -> Result<ClientConfig, String> {
        let Some((chain, key)) = &self.identity else {
            let config = client_config(verification, None);
            return config.map_err(|error| format!("TLS cannot be used: {error}"));
        };
        let certificates = chain.certificates()?;
        let private = pem::private_key(&key.read()?).ok_or_else(|| {
            let missing = "contains no unencrypted PEM private key";
            format!("{} {missing}: {CONVERT_JAVA_STORE}", key.setting)
        })?;
        client_config(verification, Some((certificates, private)))
            .map_err(|error| format!("{} and {} do not match: {error}", chain.setting, key.setting))
    }

    /// Performs the handshake with `host` on an open connection.
    ///
    /// # Errors
    /// If the settings are unusable or the handshake fails.
    pub async fn encrypt<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
    ) -> Result<TlsStream<S>, String> {
        let connector = TlsConnector::from(Arc::new(self.config()?));
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("{host} is not a valid host name or IP address"))?;
        connector
            .connect(name, stream)
            .await
            .map_err(|error| format!("TLS handshake with {host} failed: {error}"))
    }

    fn roots(&self) -> Result<RootCertStore, String> {
        let Some(pem) = &self.authorities else {
            let empty = "the system trust store cannot be used (set ssl.truststore.location to use another): \
                 no root trust anchors were provided";
            return Some(system_roots()).filter(|it| !it.is_empty()).ok_or_else(|| empty.into());
        };
        let mut roots = RootCertStore::empty();
        let added = pem.certificates()?.into_iter().try_for_each(|it| roots.add(it));
        added.map_err(|error| format!("{} cannot be used: {error}", pem.setting))?;
        Ok(roots)
    }
}

/// PEM data that is configured as a file or as text, together with the setting's name for error
/// messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pem {
    /// The name of the setting, such as `ssl.truststore.location`.
    pub setting: &'static str,
    /// The file path or the PEM text that the setting contains.
    pub place: PemPlace,
}

/// The source of PEM data: a file, or the text of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PemPlace {
    /// The path of a PEM file.
    File(PathBuf),
    /// PEM text that is given directly as the setting's value.
    Text(Password),
}

impl Pem {
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        pem::certificates(&self.read()?).map_err(|_| {
            format!("{} contains no PEM certificates; {CONVERT_JAVA_STORE}", self.name())
        })
    }

    fn read(&self) -> Result<Vec<u8>, String> {
        let reason = match &self.place {
            PemPlace::Text(text) => return Ok(text.reveal().replace("\\n", "\n").into_bytes()),
            PemPlace::File(path) => match pem::read_file(path) {
                Ok(bytes) => return Ok(bytes),
                Err(ReadError::Io(error)) => error.to_string(),
                Err(_) => format!("not a regular file of at most {MAX_FILE_BYTES} bytes"),
            },
        };
        Err(format!("{} cannot be read: {reason}", self.name()))
    }

    fn name(&self) -> String {
        match &self.place {
            PemPlace::File(path) => format!("{} {}", self.setting, path.display()),
            PemPlace::Text(_) => self.setting.to_owned(),
        }
    }
}

/// A secret that `Debug` does not print.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    text: String,
    token_settings: BTreeMap<&'static str, String>,
}

impl Password {
    /// Returns the secret.
    pub fn reveal(&self) -> &str {
        &self.text
    }

    /// Returns the settings of a login that signs tokens instead of sending this secret. They are
    /// empty for an ordinary password.
    pub const fn token_settings(&self) -> &BTreeMap<&'static str, String> {
        &self.token_settings
    }

    /// Sets the [`Self::token_settings`].
    pub fn set_token_settings(&mut self, settings: BTreeMap<&'static str, String>) {
        self.token_settings = settings;
    }

    /// Replaces the secret, and keeps the way in which it is used.
    pub fn renew(&mut self, text: String) {
        self.text = text;
    }
}

impl From<String> for Password {
    fn from(text: String) -> Self {
        Self { text, token_settings: BTreeMap::new() }
    }
}

impl From<&str> for Password {
    fn from(text: &str) -> Self {
        Self::from(text.to_owned())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}
