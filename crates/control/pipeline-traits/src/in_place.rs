//! A change of a connector's settings that a plan refuses, but an operator can make in place.
//!
//! An example is the new address of a database that has moved. In place means that the connector
//! keeps its stored position. Only the operator knows whether that position is still valid, so the
//! refusal carries the change and prints the command that makes it.

use std::collections::BTreeMap;

use highwater_connector::advice;
use highwater_connector::remedy::Advice;

use crate::error::CommandError;
use crate::text::{safe, shell_word};

/// The settings with which a connector could continue from its position.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct InPlaceChange {
    /// The start of the remedy: its alternatives, and the condition under which the change is right.
    pub advice: String,
    /// A command that must run first.
    pub prerequisite: Option<String>,
    /// The connector's name.
    pub connector: String,
    /// The new values. `None` removes a setting.
    pub settings: BTreeMap<String, Option<String>>,
    /// The login that belongs to a new address. It is never printed.
    pub login: BTreeMap<String, Option<String>>,
}

impl InPlaceChange {
    /// Returns the remedy that ends with `command`, which makes the change.
    pub fn remedy(&self, command: &str) -> Advice {
        let first = self.prerequisite.as_ref().map(|it| format!("{it} && ")).unwrap_or_default();
        advice!("{} run: <command>{first}{command}</command>", self.advice).map(|text| safe(text))
    }

    /// Attaches the change to a refusal, with the remedy for a pipeline that has no file.
    pub fn offer(self, error: CommandError) -> CommandError {
        let mut words = vec!["highwater connector patch".to_owned(), shell_word(&self.connector)];
        words.extend(self.settings.iter().map(|(key, value)| match value {
            Some(value) => shell_word(&format!("{key}={value}")),
            None => format!("--unset {}", shell_word(key)),
        }));

        let mut error = error.remedy(self.remedy(&words.join(" ")));
        error.details.in_place = Some(self);
        error
    }
}

impl std::fmt::Debug for InPlaceChange {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = formatter.debug_struct("InPlaceChange");
        fields.field("connector", &self.connector).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_prints_the_settings_but_not_the_login() {
        let change = InPlaceChange {
            advice: "if it has moved,".to_owned(),
            prerequisite: Some("first".to_owned()),
            connector: "shop".to_owned(),
            settings: [("port".to_owned(), None)].into(),
            login: [("password".to_owned(), Some("s3cret".to_owned()))].into(),
        };
        let error = change.offer(CommandError::usage("it has moved"));

        let expected = "if it has moved, run: first && highwater connector patch shop --unset port";
        assert_eq!(error.remedy, expected);
        assert!(error.details.in_place.is_some() && !format!("{error:?}").contains("s3cret"));
    }
}
