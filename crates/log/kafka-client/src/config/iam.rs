//! Parses the settings of Amazon MSK's IAM login.

use std::path::PathBuf;

use highwater_net::aws::Credentials;

use super::{Settings, oauth};
use crate::security::iam::{IamLogin, NAMES, REGION};

/// The settings that only this login uses.
pub(super) const SETTINGS: [&str; 9] = [
    REGION,
    NAMES.key_id,
    NAMES.secret_key,
    NAMES.session_token,
    NAMES.metadata_endpoint,
    NAMES.role_arn,
    NAMES.sts_endpoint,
    NAMES.container_endpoint,
    NAMES.token_file,
];

impl Settings {
    /// Returns `None` if no setting asks for this login.
    pub(super) fn iam_login(&self) -> Result<Option<IamLogin>, String> {
        let Some(first) = SETTINGS.into_iter().find(|key| self.given(key).is_some()) else {
            return Ok(None);
        };
        let region =
            self.given(REGION).ok_or_else(|| format!("{REGION} is required with {first}"))?;
        if !region.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')) {
            return Err(format!("{REGION} must be a region such as eu-west-1"));
        }

        let others = ["sasl.jaas.config", "sasl.username", "sasl.password"];
        let mut unused = oauth::SETTINGS.into_iter().chain(others);
        if let Some(key) = unused.find(|key| *key != oauth::CA_FILE && self.given(key).is_some()) {
            return Err(format!("{key} has no effect with {REGION}; remove it"));
        }

        let credentials = Credentials::read(&NAMES, region, |key| self.given(key));
        let credentials = credentials.map_err(|problem| problem.to_string())?.ok_or_else(|| {
            format!(
                "{REGION} needs credentials; set {}, {}, {} or {}",
                NAMES.key_id, NAMES.role_arn, NAMES.container_endpoint, NAMES.metadata_endpoint
            )
        })?;
        let ca_file = self.given(oauth::CA_FILE).map(PathBuf::from);
        Ok(Some(IamLogin { region: region.to_owned(), credentials, ca_file }))
    }

    /// Requires a verified broker, because whoever has a token can use it on every cluster of the
    /// region that the role may use.
    pub(super) fn require_verified_tls_for_iam(&mut self, is_verified: bool) {
        if self.given(REGION).is_some() && !is_verified {
            self.add_problem(format!(
                "{REGION} requires security.protocol=SASL_SSL, with \
                 ssl.endpoint.identification.algorithm left at https"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Security, SecurityError};

    const KEYS: &str = "sasl.aws.region=eu-west-1\nsasl.aws.access.key.id=id\n\
                        sasl.aws.secret.access.key=s3cret\n";

    fn parse(lines: &str) -> Result<Security, SecurityError> {
        Security::parse(&format!("security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n{lines}"))
    }

    #[test]
    fn role_reports_its_default_endpoint_and_its_file() {
        let lines = "sasl.aws.region=eu-west-1\nsasl.aws.role.arn=r\nsasl.aws.token.file=/identity";
        let login = parse(lines).unwrap().sasl.unwrap().token_login().unwrap();
        assert_eq!(login.endpoint(), Some("https://sts.eu-west-1.amazonaws.com"));
        assert_eq!(login.file(), Some("/identity".as_ref()));
    }

    #[test]
    fn mistakes_are_named_without_the_secret() {
        let login = parse(KEYS).unwrap().sasl.unwrap().token_login().unwrap();
        assert!(!format!("{login:?}").contains("s3cret"));

        for (line, part) in [
            ("security.protocol=SASL_PLAINTEXT", "requires security.protocol=SASL_SSL"),
            ("ssl.endpoint.identification.algorithm=", "left at https"),
            ("sasl.aws.region=", "sasl.aws.region is required with"),
            ("sasl.aws.region=a.example/", "must be a region"),
            ("sasl.aws.access.key.id=", "has no effect without sasl.aws.access.key.id"),
            ("sasl.aws.access.key.id=\nsasl.aws.secret.access.key=", "needs credentials"),
            ("sasl.aws.role.arn=r", "cannot be combined with"),
            ("sasl.oauthbearer.scope=a", "has no effect with sasl.aws.region"),
            ("sasl.mechanism=PLAIN", "only with sasl.mechanism=OAUTHBEARER"),
            ("sasl.mechanism=AWS_MSK_IAM", "sasl.mechanism=OAUTHBEARER and sasl.aws.region"),
        ] {
            let problem = parse(&format!("{KEYS}{line}")).unwrap_err().to_string();
            assert!(problem.contains(part) && !problem.contains("s3cret"), "{line}: {problem}");
        }
    }
}
