//! Advises on the capture instances of a table. No I/O.
//!
//! SQL Server does not record who reads a capture instance, so no remedy has a statement that drops
//! one.
//!
//! A *capture instance* records the changes of a fixed set of a table's columns, and a table can
//! have two. A *candidate* is an instance that the settings allow. One is *wider* than another if
//! it has all of that one's selected columns, and more. `age` is greater for the newer instance. An
//! instance *has begun* at an LSN if it has the changes from there on.

use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{Finding, Severity, advice};

use super::sql_warning;
use super::tables::not_captured;
use crate::catalog::instances::Candidate;
use crate::catalog::{Catalog, Database};
use crate::client::sql::remedy;
use crate::error::code;
use crate::offset::Lsn;
use crate::schema::TableName;
use crate::settings::{EXCLUDED_INSTANCES, INCLUDED_INSTANCES, Settings};

const UNDELIVERED: &str = "their values are not delivered";

/// A table, and the capture instance from which it is read.
pub(super) struct Usage<'a> {
    pub(super) settings: &'a Settings,
    pub(super) database: &'a Database,
    pub(super) catalog: &'a Catalog,
    pub(super) table: &'a TableName,
    /// The instance that the connector reads once it has caught up.
    pub(super) used: Candidate<'a>,
    /// The lowest unread LSN.
    pub(super) first: Lsn,
}

impl Usage<'_> {
    /// Returns a warning if the instance lacks selected columns, or else a note about an instance
    /// that it has replaced.
    pub(super) fn finding(&self) -> Option<Finding> {
        let Self { catalog, table, used, .. } = *self;
        let mut candidates = catalog.candidates(table).into_iter();
        let other_candidate = candidates.find(|other| other.instance.id != used.instance.id);
        if used.lacking.is_empty() {
            return self.outdated_note(other_candidate?);
        }

        let columns: Vec<_> = used.lacking.iter().map(|column| column.name.as_str()).collect();
        let what = format!(
            "capture instance {} lacks these columns of {table}: {}",
            used.instance.name,
            columns.join(", ")
        );
        // An instance that the settings exclude is no candidate, but it counts towards the limit.
        let mut same_table =
            catalog.instances.iter().filter(|it| it.source == used.instance.source);
        let second_instance = same_table.find(|it| it.id != used.instance.id);
        let finding = match (other_candidate, second_instance) {
            (Some(other), _) if other.is_wider_than(used) => self.use_wider(&what, other),
            (Some(other), _) if self.is_still_read(other) => {
                let remedy = format!(
                    "a table can have only two capture instances, and the connector still reads {}; \
                     check again when it has caught up",
                    other.instance.name
                );
                Finding::new(Severity::Warning, code::ADVICE, what, UNDELIVERED, remedy)
            }
            (_, Some(other)) => {
                let remedy = format!(
                    "exclude these columns, or make room for a new capture instance: a table can have \
                     only two, and the connector does not read {}. If no other tool reads it either, \
                     drop it and check again",
                    other.name
                );
                Finding::new(Severity::Warning, code::ADVICE, what, UNDELIVERED, remedy)
            }
            (_, None) => self.add_instance(what),
        };
        Some(not_captured(finding))
    }

    /// Returns true if the oldest unread changes are only in `other`.
    fn is_still_read(&self, other: Candidate<'_>) -> bool {
        other.is_readable && other.has_begun(self.first) && !self.used.has_begun(self.first)
    }

    /// Returns a note if `other` is an outdated instance whose changes have all been read.
    fn outdated_note(&self, other: Candidate<'_>) -> Option<Finding> {
        let Self { table, used, first, .. } = *self;
        let is_outdated =
            other.is_readable && other.age() < used.age() && used.is_wider_than(other);
        if !is_outdated || !used.has_begun(first) {
            return None;
        }

        let name = &other.instance.name;
        let what = format!("the connector does not need capture instance {name} of {table}");
        let reason = "it takes space, and a table can have only two";
        let remedy = "if no other tool reads it, drop it";
        Some(Finding::new(Severity::Note, code::ADVICE, what, reason, remedy))
    }

    /// Advises on what keeps the connector from `wider`, an instance that has more of the columns.
    fn use_wider(&self, what: &str, wider: Candidate<'_>) -> Finding {
        let name = &wider.instance.name;
        let own = &self.used.instance.name;
        let choice = match self.settings.instances.include.is_empty() {
            true => self.add_to_list(EXCLUDED_INSTANCES, own).into(),
            false => advice!("remove {own} from {INCLUDED_INSTANCES}"),
        };
        if wider.is_readable {
            // A preflight check would choose `wider`, so only a running task gets here. Its status
            // shows no remedy, so `what` has the advice too.
            let what = format!(
                "{what}; the older {name} has more columns, and is read if the settings exclude {own}, \
                 as {EXCLUDED_INSTANCES} does"
            );
            return Finding::new(Severity::Warning, code::ADVICE, what, UNDELIVERED, choice);
        }

        let error = self.catalog.access_error(wider.instance, self.database);
        let what = format!("{what}; {name} has more columns, but {}", error.what);
        let mut remedy = error.remedy;
        if wider.age() < self.used.age() {
            remedy += advice!("; then: {choice}");
        }
        let finding = Finding::new(Severity::Warning, code::ADVICE, what, UNDELIVERED, remedy);
        Finding { sql: error.sql, ..finding }
    }

    /// Returns the command that adds a capture instance to the list `key`. The other list must be empty.
    fn add_to_list(&self, key: &str, instance: &str) -> Action {
        // The list has regular expressions, in which a dot matches any special character.
        let pattern =
            instance.replace(|letter: char| !letter.is_alphanumeric() && letter != '_', ".");
        match self.settings.instance_list.as_str() {
            "" => Action::set(key, pattern),
            list => Action::set(key, format!("{list},{pattern}")),
        }
    }

    /// Advises to create a second instance, which has all columns.
    fn add_instance(&self, what: String) -> Finding {
        let Self { settings, database, catalog, table, used, .. } = *self;
        let taken: Vec<_> = catalog.instances.iter().map(|it| it.name.as_str()).collect();
        let name = next_name(&used.instance.name, &taken);
        let sql = vec![remedy::add_instance(table, used.instance, &name)];
        let mut finding = sql_warning(what, UNDELIVERED, database, sql);
        if settings.instances.exclude.matches(&name) {
            finding.remedy += &format!("; then change {EXCLUDED_INSTANCES}, which matches {name}");
        } else if !settings.instances.accepts(&name) {
            finding.remedy += advice!("; then: {}", self.add_to_list(INCLUDED_INSTANCES, &name));
        }
        finding.remedy += advice!(
            "; then, if the status reports the table as stale, read it again, {DISCARDS}: {}",
            Action::snapshot(table)
        );
        finding
    }
}

/// Returns the name for the successor of the capture instance `old`. A name has at most 100
/// characters, and must be unique in the database.
fn next_name(old: &str, taken: &[&str]) -> String {
    let numbered = old.rsplit_once("_v");
    let numbered = numbered.and_then(|(stem, number)| Some((stem, number.parse::<u16>().ok()?)));
    let (stem, number) = numbered.unwrap_or((old, 1));
    // This leaves room for the suffix.
    let stem: String = stem.chars().take(90).collect();
    let mut names = (u32::from(number) + 1..).map(|number| format!("{stem}_v{number}"));
    names.find(|name| !taken.iter().any(|it| it.eq_ignore_ascii_case(name))).unwrap_or_default()
}

/// Returns the warnings about the settings that list capture instances.
pub(super) fn list_warnings(settings: &Settings, catalog: &Catalog) -> Vec<Finding> {
    let (key, patterns) = match settings.instances.include.is_empty() {
        true => (EXCLUDED_INSTANCES, &settings.instances.exclude),
        false => (INCLUDED_INSTANCES, &settings.instances.include),
    };
    let mut findings = Vec::new();
    if !catalog.unlisted.is_empty() {
        let tables: Vec<_> = catalog.unlisted.iter().map(ToString::to_string).collect();
        let what = format!("{key} leaves no capture instance for {}", tables.join(", "));
        let reason = "their rows are not delivered";
        let remedy = "change that list, or exclude the tables";
        findings.push(not_captured(Finding::new(
            Severity::Warning,
            code::ADVICE,
            what,
            reason,
            remedy,
        )));
    }

    // With several databases (`version_base` is not 0), a pattern may be meant for another one.
    if settings.version_base == 0 {
        let names: Vec<_> = catalog.instances.iter().map(|it| it.name.clone()).collect();
        findings.extend(patterns.unmatched(&names).into_iter().map(|pattern| {
            let what = format!("the pattern {pattern} of {key} matches no capture instance");
            let remedy = "correct or remove it; cdc.change_tables lists the names";
            Finding::new(Severity::Warning, code::ADVICE, what, "it has no effect", remedy)
        }));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_instance_gets_a_name_that_no_table_uses() {
        assert_eq!(next_name("dbo_t", &["dbo_t"]), "dbo_t_v2");
        assert_eq!(next_name("dbo_t_v9", &["dbo_t_v9"]), "dbo_t_v10");
        assert_eq!(next_name("dbo_t", &["dbo_t", "DBO_T_V2"]), "dbo_t_v3");
        assert!(next_name(&"x".repeat(100), &[]).len() <= 100);
    }
}
