//! The settings and the address of a webhook.

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_http_sink::deletes_collection;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, setting};
use http::Uri;
use serde_json::Value;

pub(crate) const WEBHOOK_URL: &str = "http.url";
pub(crate) const WEBHOOK_PATH: &str = "http.url.path";
pub(crate) const WEBHOOK_DELETE_URL: &str = "http.delete.url";
pub(crate) const WEBHOOK_DELETE_PATH: &str = "http.delete.url.path";
const WEBHOOK_DELETE_METHOD: &str = "http.delete.method";
pub(crate) const WEBHOOK_BODY: &str = "http.body";
pub(crate) const WEBHOOK_MODE: &str = "http.mode";
pub(crate) const WEBHOOK_SECRET: &str = "http.signing.secrets";
pub(crate) const WEBHOOK_RULES: &str = "http.rules";

/// The value of a file's `secret` with which requests are not signed. Its setting is empty.
pub(crate) const NO_SECRET: &str = "none";

/// The start of every generated secret. It sets them apart from an operator's, which are never shown.
const GENERATED_PREFIX: &str = "whsec_auto";

/// A new webhook retries a 404 for ten minutes, because proxies answer so during a deployment.
pub(crate) const NOT_FOUND_KEY: &str = "http.retry.not.found.ms";
pub(crate) const NOT_FOUND_MS: &str = "600000";

/// The setting that records an operator's consent to DELETE requests without a key. Without it, the
/// webhook stops before the first one.
pub(crate) const DELETE_CONSENT: (&str, &str) = (WEBHOOK_DELETE_METHOD, "DELETE");

/// The parts of a webhook's URL that an allow-list compares.
pub(crate) struct Address {
    pub(crate) origin: String,
    /// It may contain a token, so it is never printed.
    pub(crate) path: String,
}

impl Address {
    pub(crate) fn parse(url: &str) -> Result<Self, CommandError> {
        let parsed = url.trim().parse::<Uri>().ok().and_then(|uri| {
            let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))?;
            // A login before the host is not part of the origin.
            let host = uri.authority()?.as_str().rsplit('@').next()?;
            // An entry of the list can have neither a comma nor an asterisk.
            let segments = uri.path().split_inclusive('/');
            let path = segments.take_while(|segment| !segment.contains([',', '*'])).collect();
            Some(Self { origin: format!("{scheme}://{host}"), path })
        });
        parsed.filter(|address| !address.path.contains('{')).ok_or_else(|| {
            CommandError::usage("--webhook must be a URL that begins with https:// or http://, without placeholders")
                .remedy("correct the URL; give placeholders as --webhook-set 'http.url.path=/{table}/{key}'")
        })
    }
}

/// Returns a new signing secret.
pub(crate) fn generate_secret() -> Result<String, CommandError> {
    // The prefix is the base64 of three further bytes.
    let mut bytes = [0; 29];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| std::io::Error::other("no random numbers are available"))?;
    Ok(format!("{GENERATED_PREFIX}{}", BASE64_STANDARD.encode(bytes)))
}

/// Returns a webhook's signing secret, if Highwater has generated it.
pub(crate) fn generated_secret(config: &Settings) -> Option<&str> {
    let secret = setting(config, WEBHOOK_SECRET);
    // During a rotation, the setting also lists a secret of the operator's.
    let is_single = secret.matches("whsec_").count() == 1 && !secret.contains("${");
    (secret.starts_with(GENERATED_PREFIX) && is_single).then_some(secret)
}

/// Gives a webhook whose file has no secret a generated one, which then stays.
pub(crate) fn complete_secret(
    before: Option<&Settings>,
    after: &mut Settings,
) -> Result<(), CommandError> {
    if !after.contains_key(WEBHOOK_SECRET) {
        let kept = before.and_then(generated_secret).map(str::to_owned);
        after.insert(WEBHOOK_SECRET.to_owned(), kept.map_or_else(generate_secret, Ok)?);
    }
    Ok(())
}

/// Returns the setting for a `secret` as it is written.
pub(crate) fn secret_setting(written: &str) -> &str {
    if written == NO_SECRET { "" } else { written }
}

/// Returns true if a change makes a webhook need a DELETE of a collection that it has not needed before.
/// `before` is empty for a new webhook.
pub(crate) fn starts_deleting_collection(before: &Settings, after: &Settings) -> bool {
    let [did, does] = [before, after].map(|config| deletes_collection(|key| setting(config, key)));
    does && (!did || has_moved(before, after))
}

/// Returns true if `before` has a [`DELETE_CONSENT`] for other requests than `after` sends.
pub(crate) fn outlives_delete_consent(before: &Settings, after: &Settings) -> bool {
    let (method, delete) = DELETE_CONSENT;
    let needs_consent = |config: &Settings| {
        deletes_collection(|key| if key == method { "" } else { setting(config, key) })
    };
    setting(before, method) == delete
        && needs_consent(before)
        && (has_moved(before, after) || !needs_consent(after))
}

fn has_moved(before: &Settings, after: &Settings) -> bool {
    let keys = [WEBHOOK_URL, WEBHOOK_PATH, WEBHOOK_DELETE_URL, WEBHOOK_DELETE_PATH];
    keys.into_iter().any(|key| setting(before, key) != setting(after, key))
}

pub(crate) fn has_mode(config: &Value, mode: &str) -> bool {
    config[WEBHOOK_MODE].as_str().is_some_and(|value| value.trim().eq_ignore_ascii_case(mode))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_secret(secret: &str) -> Settings {
        [(WEBHOOK_SECRET.to_owned(), secret.to_owned())].into()
    }

    fn completed(before: Option<&Settings>, mut after: Settings) -> Settings {
        complete_secret(before, &mut after).unwrap();
        after
    }

    #[test]
    fn a_webhook_is_signed_unless_it_opts_out() {
        let first = completed(None, Settings::new());
        let encoded = generated_secret(&first).unwrap().strip_prefix("whsec_").unwrap();
        assert_eq!(BASE64_STANDARD.decode(encoded).unwrap().len(), 32);
        assert_eq!(completed(Some(&first), Settings::new()), first);

        let unsigned = with_secret(secret_setting(NO_SECRET));
        assert_eq!(completed(Some(&first), unsigned.clone()), with_secret(""));

        for before in [Settings::new(), unsigned, with_secret("whsec_own")] {
            let after = completed(Some(&before), Settings::new());
            assert!(generated_secret(&after).is_some() && after != first);
        }
    }

    #[test]
    fn an_operators_secret_never_counts_as_generated() {
        for secret in ["whsec_own", "whsec_autoA,whsec_own", "whsec_autoA ${env:NEXT}"] {
            assert_eq!(generated_secret(&with_secret(secret)), None);
        }
    }
}
