//! Reads the definitions of a source that operations cannot query, through its connector.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::{Retry, SourceConnector};
use serde_json::Value;

use crate::connector::PASSWORD;
use crate::error::{CommandError, Exit};
use crate::operator::Operator;
use crate::remedy;
use crate::remedy::{RETRY, Remedy};
use crate::text::{plain, printable};

const TIMEOUT: Duration = Duration::from_secs(120);

/// A source connector that runs in the operation's own process, with the operator's password.
#[derive(Clone)]
pub struct DefinitionReader {
    connector: Arc<dyn SourceConnector>,
    secrets: BTreeMap<String, String>,
}

impl DefinitionReader {
    pub(super) fn of(connector: &Arc<dyn SourceConnector>) -> Self {
        Self { connector: Arc::clone(connector), secrets: BTreeMap::new() }
    }

    /// Sets the values that replace the configuration's masked secrets and references. Without a
    /// password among them, the operator's variable supplies it.
    #[must_use]
    pub fn with_secrets(self, secrets: BTreeMap<String, String>) -> Self {
        Self { secrets, ..self }
    }

    /// Reads the definitions of the tables that a source connector's configuration selects.
    pub async fn read(
        &self,
        operator: &dyn Operator,
        config: &Value,
        detail: Detail,
    ) -> Result<Definitions, CommandError> {
        let failed = |exit, code, cause: &str| {
            let what = format!("the source's definitions cannot be read: {cause}");
            CommandError::unchanged(exit, code, printable(what.as_bytes()))
        };
        let unsupported = || failed(Exit::Failed, "CONFIG_INVALID", "its connector reads none");
        let form = self.connector.url_form().ok_or_else(unsupported)?;
        let variable = form.password_variable();

        // A login with a masked password would fail, and could lock the account.
        let password = self.secrets.get(form.key(PASSWORD)).cloned();
        let password = password.or_else(|| operator.variable(variable));
        let Some(password) = password.filter(|text| !text.is_empty()) else {
            return Err(failed(Exit::Failed, "CONFIG_INVALID", "its password is not known")
                .remedy(Remedy::password(variable, "the password")));
        };

        // The worker's own keys are unknown to the connector.
        let keys = self.connector.config();
        let is_connector_key = |name: &str| keys.keys().iter().any(|key| key.covers(name));
        let settings = config.as_object().into_iter().flatten();
        let settings = settings.filter(|(key, value)| is_connector_key(key) && !value.is_null());
        let mut values: BTreeMap<_, _> =
            settings.map(|(key, value)| (key.clone(), plain(value))).collect();
        values.extend(self.secrets.clone().into_iter().filter(|(key, _)| is_connector_key(key)));
        values.insert(form.key(PASSWORD).to_owned(), password);
        let config = keys.parse(&values, &[]).map_err(|problems| {
            let problems = problems.iter().map(|it| format!("{} {}", it.key, it.message));
            failed(Exit::Failed, "CONFIG_INVALID", &problems.collect::<Vec<_>>().join("; "))
                .remedy("correct the source's settings")
        })?;

        match tokio::time::timeout(TIMEOUT, self.connector.definitions(&config, detail)).await {
            Ok(Ok(definitions)) => definitions.ok_or_else(unsupported),
            Ok(Err(error)) => {
                let is_transient = error.retry == Retry::Backoff;
                let exit = if is_transient { Exit::Unreachable } else { Exit::Failed };
                Err(failed(exit, error.code, &error.what).remedy(remedy![
                    "check that this machine can log in to the source, then ",
                    RETRY
                ]))
            }
            Err(_) => Err(failed(Exit::Unreachable, "SOURCE_SILENT", "it does not answer")
                .remedy(remedy!["wait until its locks or its load have ended, then ", RETRY])),
        }
    }
}
