//! Finds out whether the instance records a table's deletes in `sys_audit_delete`.
//!
//! The rules are those of ServiceNow's page "Exploring auditing".

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Finding, Severity};

use super::journal;
use crate::client::Client;
use crate::dictionary;
use crate::error::Error;

/// The property that lists the system tables whose deletes are recorded.
const AUDITED: &str = "glide.ui.audit_deleted_tables";

/// The property that lists further tables whose deletes are not recorded.
const IGNORED: &str = "glide.db.audit.ignore.delete";

/// The tables of users and roles that a new instance has in [`AUDITED`].
const AUDITED_BY_DEFAULT: &str =
    "sys_user,sys_user_group,sys_user_role,sys_user_has_role,sys_user_grmember,sys_group_has_role";

const ATTRIBUTE: &str = "no_audit_delete";

/// The settings that decide about the deletes of some tables, as far as the user may read them.
pub(super) struct DeleteRules {
    properties: BTreeMap<String, String>,
    /// The attributes of each table's own dictionary entry.
    attributes: BTreeMap<String, String>,
}

/// Returns true if a comma-separated list has `item`, either alone or as `item=true`.
fn list_contains(list: &str, item: &str) -> bool {
    list.split(',').any(|it| it.replace(' ', "").trim_end_matches("=true") == item)
}

impl DeleteRules {
    pub(super) async fn read(client: &Client, tables: &[String]) -> Result<Self, Error> {
        let query = format!("nameIN{AUDITED},{IGNORED}");
        Ok(Self {
            attributes: dictionary::table_settings(client, tables, "attributes").await?,
            properties: dictionary::field_by_name(client, "sys_properties", &query, "value")
                .await?,
        })
    }

    fn has_attribute(&self, table: &str) -> bool {
        self.attributes.get(table).is_some_and(|list| list_contains(list, ATTRIBUTE))
    }

    /// Returns the proven reason why a class has no recorded deletes, and the remedy.
    fn why_unrecorded(&self, class: &str) -> Option<(String, String)> {
        let is_in =
            |property: &str| self.properties.get(property).map(|list| list_contains(list, class));
        if self.has_attribute(class) {
            Some((
                format!("it has the attribute {ATTRIBUTE}"),
                format!("remove the attribute from the dictionary entry of {class}"),
            ))
        } else if is_in(IGNORED) == Some(true) {
            Some((format!("it is in {IGNORED}"), format!("remove {class} from that property")))
        } else if class.starts_with("sys_") && is_in(AUDITED) == Some(false) {
            Some((
                format!("it is a system table outside {AUDITED}"),
                format!("add {class} to that property"),
            ))
        } else {
            None
        }
    }

    /// Returns a finding unless the deletes of the table and of all its `classes` are known to be
    /// recorded. `lineage` has the tables that it extends.
    pub(super) fn finding(
        &self,
        table: &str,
        classes: &BTreeSet<String>,
        lineage: &[String],
    ) -> Option<Finding> {
        // The first argument is true if deletes are probably recorded, but that cannot be verified.
        let finding = |is_likely_recorded: bool, what: String, remedy: &str| {
            // Journal entries are rarely deleted, and recording that would burden the instance.
            let severity = if is_likely_recorded || table == journal::TABLE {
                Severity::Note
            } else {
                Severity::Warning
            };
            let reason = "a row that is deleted without a record remains in copies";
            let remedy =
                format!("{remedy}; highwater pipeline repair removes the rows that remain");
            Some(Finding::new(severity, "SOURCE_DELETES", what, reason, remedy))
        };

        if let Some((why, remedy)) = self.why_unrecorded(table) {
            return finding(false, format!("deletes are not captured for {table}: {why}"), &remedy);
        }

        let unrecorded: Vec<_> =
            classes.iter().filter_map(|it| Some((it, self.why_unrecorded(it)?))).collect();
        if let [(class, (why, remedy)), others @ ..] = &unrecorded[..] {
            let mut what =
                format!("deletes are not captured for the rows of {table} in {class}: {why}");
            if !others.is_empty() {
                what += &format!("; nor in {} more of its classes", others.len());
            }
            return finding(false, what, remedy);
        }

        if table.starts_with("sys_") && !self.properties.contains_key(AUDITED) {
            let is_default = list_contains(AUDITED_BY_DEFAULT, table);
            let what = if is_default {
                format!(
                    "deletes of {table} are captured if it is still in {AUDITED}, which the user cannot read"
                )
            } else {
                format!(
                    "deletes are not captured for {table} unless it is in {AUDITED}, which the user cannot read"
                )
            };
            return finding(
                is_default,
                what,
                "check that property, or grant the user read access to it",
            );
        }

        if let Some(parent) = lineage.iter().find(|parent| self.has_attribute(parent)) {
            let what = format!(
                "deletes may not be captured for {table}: it extends {parent}, which has {ATTRIBUTE}"
            );
            return finding(false, what, "check that a deleted row appears in sys_audit_delete");
        }

        let mut family = std::iter::once(table).chain(classes.iter().map(String::as_str));
        if let Some(class) = family.find(|class| !self.attributes.contains_key(*class)) {
            let subject = if class == table { "it" } else { class };
            let what = format!(
                "deletes of {table} are captured unless {subject} has {ATTRIBUTE}, which the user cannot read"
            );
            return finding(true, what, "grant the user read access to sys_dictionary.attributes");
        }

        // `IGNORED` need not exist, so only `AUDITED` shows whether the user can read properties.
        if self.properties.contains_key(AUDITED) {
            return None;
        }
        let what = format!(
            "deletes of {table} are captured unless {IGNORED} or {AUDITED} excludes them, which the user cannot check"
        );
        finding(true, what, "grant the user read access to sys_properties")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletes_are_claimed_only_with_proof() {
        for (table, attributes, property, expected) in [
            ("incident", Some("a=b,no_audit_delete=false"), Some((AUDITED, "sys_user")), None),
            ("incident", Some(""), None, Some(Severity::Note)),
            ("incident", Some("a=b, no_audit_delete=true"), None, Some(Severity::Warning)),
            ("incident", Some("no_audit_delete"), None, Some(Severity::Warning)),
            ("incident", Some(""), Some((IGNORED, "a,incident")), Some(Severity::Warning)),
            ("incident", None, None, Some(Severity::Note)),
            ("sys_user", Some(""), None, Some(Severity::Note)),
            ("sys_user", Some(""), Some((AUDITED, "sys_user_group")), Some(Severity::Warning)),
            ("sys_choice", Some(""), None, Some(Severity::Warning)),
            ("sys_choice", Some(""), Some((AUDITED, "a, sys_choice")), None),
        ] {
            let rules = DeleteRules {
                properties: property
                    .into_iter()
                    .map(|(name, it)| (name.into(), it.into()))
                    .collect(),
                attributes: attributes.into_iter().map(|it| (table.into(), it.into())).collect(),
            };
            let finding = rules.finding(table, &BTreeSet::new(), &[]);
            assert_eq!(
                finding.map(|it| it.severity),
                expected,
                "{table} {attributes:?} {property:?}"
            );
        }
    }

    #[test]
    fn a_class_with_unreadable_attributes_is_named() {
        let rules = DeleteRules {
            properties: [(AUDITED.to_owned(), String::new())].into(),
            attributes: [("task".to_owned(), String::new())].into(),
        };
        let classes = BTreeSet::from(["incident".to_owned(), "task".to_owned()]);
        let finding = rules.finding("task", &classes, &[]).unwrap();
        assert_eq!(finding.severity, Severity::Note);
        assert!(finding.what.contains("unless incident has"), "{}", finding.what);
    }
}
