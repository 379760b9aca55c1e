//! The settings and the token of Amazon MSK's IAM login.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_net::aws::{Credentials, SettingNames};

use super::Password;

/// The setting that selects this login.
pub(crate) const REGION: &str = "sasl.aws.region";

pub(crate) const NAMES: SettingNames = SettingNames {
    key_id: "sasl.aws.access.key.id",
    secret_key: "sasl.aws.secret.access.key",
    session_token: "sasl.aws.session.token",
    metadata_endpoint: "sasl.aws.metadata.endpoint",
    role_arn: "sasl.aws.role.arn",
    sts_endpoint: "sasl.aws.sts.endpoint",
    container_endpoint: "sasl.aws.container.endpoint",
    token_file: "sasl.aws.token.file",
};

/// A login with URLs that AWS credentials have signed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct IamLogin {
    pub(crate) region: String,
    pub(crate) credentials: Credentials,
    /// The CA of the service that supplies the credentials.
    pub(crate) ca_file: Option<std::path::PathBuf>,
}

/// Returns the bearer token for a signed URL that has no scheme.
pub(crate) fn token(signed_url: &str) -> Password {
    let version = env!("CARGO_PKG_VERSION");
    let url = format!("https://{signed_url}&User-Agent=highwater%2F{version}");
    Password::from(URL_SAFE_NO_PAD.encode(url))
}
