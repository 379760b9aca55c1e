//! Finds variables that are written as in a shell or a Compose file, such as `${TOKEN}`. They have
//! no provider, so their text would be used as the value.

use highwater_pipeline_traits::error::CommandError;

use super::PipelineSpec;

/// Returns the name of the first such variable. The placeholders of connectors, such as `${topic}`,
/// are in lower case.
fn variable_in(value: &str) -> Option<&str> {
    let is_in_name = |it: char| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_';
    value.split("${").skip(1).find_map(|rest| {
        let (inner, _) = rest.split_once('}')?;
        let inner = inner.trim().trim_start_matches("ENV:").trim_start_matches("env.");
        // A default can follow the name.
        let name = inner.split(":-").next()?.split(":?").next()?;
        let is_name = name.starts_with(|it: char| it.is_ascii_uppercase());
        (is_name && name.chars().all(is_in_name)).then_some(name)
    })
}

/// Returns the variable that a password consists of. A password can contain any text, so only the whole
/// value counts. A word that is no name in upper case may be the secret, and is reported as `NAME`.
fn variable_as_secret(value: &str) -> Option<&str> {
    let inner = value.trim().strip_prefix("${")?.strip_suffix('}')?;
    let is_word = inner.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    variable_in(value).or(is_word.then_some("NAME"))
}

/// Returns the name in a mask key such as `$MASK_KEY`. Whoever reads the file would know that key.
fn variable_without_braces(value: &str) -> Option<&str> {
    let name = value.trim().strip_prefix('$')?;
    let is_in_name = |it: char| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_';
    (!name.is_empty() && name.chars().all(is_in_name)).then_some(name)
}

impl PipelineSpec {
    /// Fails at the first variable that lacks its provider.
    pub(crate) fn require_providers(&self) -> Result<(), CommandError> {
        let mut found = Vec::new();
        for secret in self.destinations.iter().flat_map(|it| &it.secret) {
            found.push((secret.line, variable_as_secret(&secret.value)));
        }

        for part in self.parts() {
            let secrets = part.password.iter().chain(&part.mask_key);
            found.extend(secrets.map(|it| (it.line, variable_as_secret(&it.value))));
            if let Some(key) = &part.mask_key {
                found.push((key.line, variable_without_braces(&key.value)));
            }
            if let Some(url) = &part.url {
                found.push((url.line, variable_in(&url.value).or(variable_as_secret(&url.value))));
            }

            // An edit only repeats stored settings, and a transform names the groups of its pattern.
            for (key, text) in &part.settings {
                if !self.is_edit && !key.starts_with("transforms.") {
                    found.push((text.line, variable_in(&text.value)));
                }
            }
        }

        match found.into_iter().filter_map(|(line, name)| Some((line, name?))).min() {
            Some((line, name)) => Err(self.mistake(
                line,
                format!("${{{name}}} has no provider, so it would be used as plain text"),
                format!("write ${{env:{name}}} for an environment variable, or ${{file:PATH}} for a file"),
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_variable_differs_from_references_placeholders_and_passwords() {
        for value in ["${TOKEN}", "Bearer ${TOKEN}", "${TOKEN:-s3cret}", "${ENV:TOKEN}"] {
            assert_eq!(variable_in(value), Some("TOKEN"), "{value}");
        }
        for value in ["${env:TOKEN}", "${url-login:${env:URL}}", "${topic}", "${1}", "${TOKEN"] {
            assert_eq!(variable_in(value), None, "{value}");
        }

        assert_eq!(variable_as_secret("${token}"), Some("NAME"));
        assert_eq!(variable_as_secret("s3${CR}et"), None);
    }
}
