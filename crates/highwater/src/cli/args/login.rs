//! Client credentials and TLS trust. Secrets come from files and the environment, never from
//! command-line arguments, which every user of the machine can see.

use std::path::{Path, PathBuf};

use axum::http::HeaderValue;
use clap::Args;
use highwater_access::{AuthorizationHeader, Password};
use highwater_net::tls::{ClientTls, Pem, PemPlace};
use highwater_pipeline_traits::error::CommandError;

/// Maximum size of a password or token file, in bytes.
const MAX_SECRET_BYTES: u64 = 64 << 10;

/// Environment variable that contains the token.
const TOKEN: &str = "HIGHWATER_TOKEN";
/// Environment variable that contains the password.
const PASSWORD: &str = "HIGHWATER_LOGIN_PASSWORD";

/// Authentication and TLS flags.
#[derive(Debug, Args)]
#[command(next_help_heading = "Authentication")]
pub(crate) struct LoginArguments {
    /// File that contains the authentication token. Alternatively, set HIGHWATER_TOKEN to the token.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_TOKEN_FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// User name for password authentication.
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "HIGHWATER_LOGIN",
        conflicts_with = "token_file"
    )]
    pub(crate) login: Option<String>,
    /// File that contains the password. Alternatively, set HIGHWATER_LOGIN_PASSWORD to the password.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_LOGIN_PASSWORD_FILE")]
    pub(crate) login_password_file: Option<PathBuf>,
    /// CA certificates to trust, PEM. Defaults to the system's trusted CAs.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CA_FILE")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Client certificate, PEM.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CLIENT_CERT")]
    pub(crate) client_cert: Option<PathBuf>,
    /// Private key of the client certificate, PEM.
    #[arg(long, global = true, value_name = "FILE", env = "HIGHWATER_CLIENT_KEY")]
    pub(crate) client_key: Option<PathBuf>,
}

impl LoginArguments {
    /// Returns the `Authorization` header for requests, or `None` if no credentials are given.
    pub(crate) fn authorization(&self) -> Result<Option<HeaderValue>, CommandError> {
        let variable = |name| std::env::var(name).ok().filter(|text| !text.is_empty());
        let credentials = match (&self.token_file, &self.login) {
            (Some(path), _) => AuthorizationHeader::Bearer(read_secret(path)?.into()),
            (None, Some(name)) => {
                let password = match &self.login_password_file {
                    Some(path) => read_secret(path)?,
                    None => variable(PASSWORD).ok_or_else(no_password)?,
                };
                if name.contains(':') {
                    return Err(CommandError::usage(format!(
                        "user {name} cannot log in with a password over HTTP: its name has a colon"
                    ))
                    .remedy("use a token: highwater user token NAME"));
                }
                AuthorizationHeader::Basic(name.clone(), Password::new(password.as_bytes()))
            }
            (None, None) => match variable(TOKEN) {
                Some(token) => AuthorizationHeader::Bearer(token.into()),
                None => return Ok(None),
            },
        };
        let invalid_characters = || {
            CommandError::usage(
                "the token or user name has characters that are not allowed in an HTTP \
             header",
            )
        };
        let mut value = HeaderValue::try_from(credentials.to_header().as_str())
            .map_err(|_| invalid_characters())?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    /// Returns the client's TLS settings.
    pub(crate) fn tls(&self) -> Result<ClientTls, CommandError> {
        let pem = |setting, path: &Path| Pem { setting, place: PemPlace::File(path.to_owned()) };
        let identity = match (&self.client_cert, &self.client_key) {
            (Some(cert), Some(key)) => Some((pem("--client-cert", cert), pem("--client-key", key))),
            (None, None) => None,
            _ => {
                return Err(CommandError::usage(
                    "--client-cert and --client-key must be used together",
                ));
            }
        };
        let authorities = self.ca_file.as_deref().map(|path| pem("--ca-file", path));
        Ok(ClientTls { authorities, identity, verify_host: true })
    }
}

fn no_password() -> CommandError {
    CommandError::usage("--login requires a password")
        .remedy(format!("add --login-password-file FILE, or set {PASSWORD}"))
}

/// Reads a secret from a file, without trailing line breaks.
fn read_secret(path: &Path) -> Result<String, CommandError> {
    let failed = |why: String| {
        CommandError::usage(format!("{} cannot be read: {why}", path.display()))
            .remedy("specify a file that contains only the secret")
    };
    let metadata = std::fs::metadata(path).map_err(|error| failed(error.to_string()))?;
    if metadata.is_file() && metadata.len() > MAX_SECRET_BYTES {
        return Err(failed("the file is too large for a password or token".to_owned()));
    }
    let text = std::fs::File::open(path)
        .and_then(highwater_connector::files::read_text)
        .map_err(|error| failed(error.to_string()))?;
    let text = text.trim_end_matches(['\n', '\r']);
    if text.is_empty() { Err(failed("the file is empty".to_owned())) } else { Ok(text.to_owned()) }
}
