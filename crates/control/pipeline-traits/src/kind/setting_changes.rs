//! Compares an existing sink's settings with its next ones, so that no change is silently ignored.

use std::collections::BTreeSet;

use highwater_connector::ConfigDef;
use serde_json::Value;

use super::Draft;
use crate::error::{CommandError, Exit};
use crate::in_place::InPlaceChange;
use crate::operator::Operator;
use crate::text::safe;

const BEGIN_KEY: &str = "begin";

const NEW_COPY_REMEDY: &str = "restore the earlier value; or, to copy the tables again, give the \
                        destination another name and an empty target";

/// Fails with `error`. A command only warns, because its released versions accept the request.
pub fn refuse_or_warn(operator: &dyn Operator, error: CommandError) -> Result<(), CommandError> {
    if !operator.is_local() {
        return Err(error);
    }

    operator.warn(&error.what);
    Ok(())
}

/// The settings of an existing sink, before and after an operation.
pub struct SettingChanges<'a> {
    /// The receiver of warnings.
    pub operator: &'a dyn Operator,
    /// The sink's keys, with their defaults.
    pub definition: ConfigDef,
    /// The stored configuration, including the settings that the operation removes.
    pub before: &'a Value,
    /// The next configuration.
    pub after: &'a Value,
}

impl SettingChanges<'_> {
    /// Returns the old and the new value of a setting, if they differ.
    pub fn of(&self, key: &str) -> Option<[&str; 2]> {
        let known = self.definition.keys().iter().find(|known| known.name == key);
        let default = known.and_then(|known| known.default).unwrap_or_default();
        let [old, new] =
            [self.before, self.after].map(|config| config[key].as_str().unwrap_or(default).trim());

        // Only the new value's references are resolved, so an old `${provider:…}` cannot be compared.
        // A placeholder such as `${source.table}` has no colon.
        let is_reference = old.split("${").skip(1).any(|rest| rest.contains(':'));
        // The settings with a default are flags and choices, which ignore case.
        let is_same = old == new || !default.is_empty() && old.eq_ignore_ascii_case(new);
        (!is_reference && !is_same).then_some([old, new])
    }

    /// Returns the keys of all changed settings.
    pub fn keys(&self) -> BTreeSet<&str> {
        let settings = [self.before, self.after].into_iter().filter_map(Value::as_object).flatten();
        settings.map(|(key, _)| key.as_str()).filter(|key| self.of(key).is_some()).collect()
    }

    /// Rejects a change with which the sink cannot continue its tables.
    pub fn refuse(&self, key: &str, reason: &str) -> Result<(), CommandError> {
        refuse_or_warn(self.operator, refusal(key, reason).remedy(NEW_COPY_REMEDY))
    }

    /// Rejects a change that would reach only later rows or tables, and names the command with which
    /// an operator can accept that.
    pub fn refuse_partial(&self, key: &str, reason: &str) -> Result<(), CommandError> {
        let change = InPlaceChange {
            advice: format!("{NEW_COPY_REMEDY}; or, to leave the existing copy as it is,"),
            connector: self.after["name"].as_str().unwrap_or_default().to_owned(),
            settings: [(key.to_owned(), self.after[key].as_str().map(str::to_owned))].into(),
            ..InPlaceChange::default()
        };
        refuse_or_warn(self.operator, change.offer(refusal(key, reason)))
    }

    /// Rejects another starting point, which the sink's position would override.
    pub fn refuse_other_start(&self) -> Result<(), CommandError> {
        match self.of(BEGIN_KEY) {
            Some([_, new]) if !new.is_empty() => {
                self.refuse_partial(BEGIN_KEY, "the sink continues from its stored position")
            }
            _ => Ok(()),
        }
    }

    /// Schedules a rebuild of `tables` because of a changed setting. A command only warns.
    pub fn rebuild(&self, draft: &mut Draft, key: &str, tables: impl IntoIterator<Item = String>) {
        let mut tables = tables.into_iter().peekable();
        if !self.operator.is_local() {
            draft.keys_to_rebuild.extend(tables.peek().map(|_| key.to_owned()));
            draft.tables_to_rebuild.extend(tables);
            draft.tables_to_rebuild.sort();
            draft.tables_to_rebuild.dedup();
        } else if tables.peek().is_some() {
            self.operator.warn(&safe(format!(
                "this command does not rebuild the existing tables, so their rows may not reflect \
                 the new {key}"
            )));
        }
    }
}

fn refusal(key: &str, reason: &str) -> CommandError {
    let what =
        format!("the change of {key} cannot be applied to the existing copy, because {reason}");
    CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", safe(what)).about_keys([key])
}
