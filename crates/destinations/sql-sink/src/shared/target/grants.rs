//! Finds the triggers and other objects that a MySQL user cannot see.
//!
//! MySQL lists a table's triggers only to a user with the TRIGGER privilege, but fires them for
//! everybody. MariaDB 10.11 lists them to every user who may write the table.

use highwater_cdc::sql::{Syntax, TokenKind, tokens};

/// The first MariaDB release that is known to list triggers without the TRIGGER privilege.
const LISTING_MARIADB: [u32; 2] = [10, 11];

/// Kinds of object that `information_schema` lists only to some users.
pub(crate) struct GuardedKind {
    pub(crate) label: &'static str,
    pub(crate) kinds: &'static [&'static str],
    /// The privileges on a database, each of which shows all such objects in it.
    pub(crate) privileges: &'static [&'static str],
    /// Whether SELECT on the whole server also shows them.
    is_shown_to_readers: bool,
}

const GUARDED: [GuardedKind; 4] = [
    GuardedKind {
        label: "triggers",
        kinds: &["trigger"],
        privileges: &["TRIGGER"],
        is_shown_to_readers: false,
    },
    GuardedKind {
        label: "events",
        kinds: &["event"],
        privileges: &["EVENT"],
        is_shown_to_readers: false,
    },
    GuardedKind {
        label: "views",
        kinds: &["view", "sequence"],
        privileges: &["SELECT"],
        is_shown_to_readers: true,
    },
    GuardedKind {
        label: "routines",
        kinds: &["function", "procedure", "package", "package body"],
        privileges: &["EXECUTE", "ALTER ROUTINE", "CREATE ROUTINE", "SHOW_ROUTINE"],
        is_shown_to_readers: true,
    },
];

/// The lines of SHOW GRANTS, which include the privileges of the user's active roles.
pub(crate) struct ShownGrants {
    lines: Vec<String>,
    folds_case: bool,
}

impl ShownGrants {
    pub(crate) const fn new(lines: Vec<String>, folds_case: bool) -> Self {
        Self { lines, folds_case }
    }

    /// Returns true if a server of this version can hide triggers from a user who writes the table.
    pub(crate) fn are_needed(version: &str) -> bool {
        let release = version.split('.').map_while(|number| number.parse::<u32>().ok());
        !(version.contains("MariaDB") && release.ge(LISTING_MARIADB))
    }

    /// Returns true if the user has the TRIGGER privilege for a table.
    pub(crate) fn has_trigger(&self, database: &str, table: &str) -> bool {
        self.has("TRIGGER", database, table)
    }

    /// Returns true if the user manages accounts but cannot set global variables, as the first user of
    /// a managed service does.
    pub(crate) fn is_restricted_administrator(&self) -> bool {
        self.has("CREATE USER", "", "")
            && !self.has("SUPER", "", "")
            && !self.has("SYSTEM_VARIABLES_ADMIN", "", "")
    }

    /// Returns true if the user may read and write the tables of every database, and call their routines.
    pub(crate) fn covers_all_databases(&self) -> bool {
        ["SELECT", "INSERT", "UPDATE", "DELETE", "EXECUTE"]
            .iter()
            .all(|name| self.has(name, "", "") && !self.is_partly_revoked(name))
    }

    /// Returns true if a global privilege excludes some database. The server's own do not count,
    /// because managed services exclude them for every user.
    fn is_partly_revoked(&self, privilege: &str) -> bool {
        let mut grants = self.lines.iter().filter_map(|line| parse_grant(line, privilege));
        grants.any(|(verb, schema, _)| {
            verb == "REVOKE" && !matches!(schema.as_deref(), Some("mysql" | "sys"))
        })
    }

    /// Lists the kinds of which a database may have objects that the user does not see.
    pub(crate) fn hidden_kinds(&self, database: &str) -> impl Iterator<Item = GuardedKind> {
        // No database and no table has an empty name, so only a wider grant covers it.
        GUARDED.into_iter().filter(move |guarded| {
            let reads_all = self.has("SELECT", "", "") && self.has("SELECT", database, "");
            !(guarded.is_shown_to_readers && reads_all
                || guarded.privileges.iter().any(|privilege| self.has(privilege, database, "")))
        })
    }

    /// Returns true if the user has a privilege for a table, its database or the whole server.
    fn has(&self, privilege: &str, database: &str, table: &str) -> bool {
        let folded = |name: &str| if self.folds_case { name.to_lowercase() } else { name.into() };
        let mut is_global = false;
        let mut is_revoked = false;
        for line in &self.lines {
            // `None` stands for `*`, that is, for all databases or all tables.
            let Some((verb, schema, name)) = parse_grant(line, privilege) else { continue };
            let is_covered = match (&schema, name) {
                (None, _) => true,
                (Some(schema), None) => matches(&folded(schema), &folded(database)),
                (Some(schema), Some(name)) => {
                    folded(schema) == folded(database) && folded(&name) == folded(table)
                }
            };
            match verb {
                _ if !is_covered => {}
                "REVOKE" => is_revoked = true,
                _ if schema.is_none() => is_global = true,
                _ => return true,
            }
        }

        // A partial revoke restricts only a global privilege.
        is_global && !is_revoked
    }
}

/// Parses a line of SHOW GRANTS that concerns a privilege. Returns its first word, its
/// database and its table. `None` stands for `*`.
fn parse_grant<'a>(
    line: &'a str,
    privilege: &str,
) -> Option<(&'a str, Option<String>, Option<String>)> {
    let (verb, rest) = line.split_once(' ')?;
    let (privileges, object) = rest.split_once(" ON ")?;
    if !privileges.split(',').any(|name| [privilege, "ALL PRIVILEGES"].contains(&name.trim())) {
        return None;
    }
    let (schema, rest) = split_identifier(object)?;
    let (table, _) = split_identifier(rest.strip_prefix('.')?)?;
    Some((verb, schema, table))
}

/// Splits a quoted identifier or `*` from the start of `text`.
fn split_identifier(text: &str) -> Option<(Option<String>, &str)> {
    if let Some(rest) = text.strip_prefix('*') {
        return Some((None, rest));
    }

    let name = tokens(text, Syntax::PORTABLE).next()?;
    (name.kind == TokenKind::QuotedName && name.is_closed)
        .then(|| (Some(name.value()), &text[name.text.len()..]))
}

/// Returns true if a name matches the database of a grant, which can have the wildcards of LIKE.
fn matches(pattern: &str, name: &str) -> bool {
    let mut wanted = pattern.chars();
    let mut given = name.chars();
    let is_same = match wanted.next() {
        None => return name.is_empty(),
        Some('%') => {
            let rest = wanted.as_str().trim_start_matches('%');
            return (0..=name.len()).filter_map(|at| name.get(at..)).any(|end| matches(rest, end));
        }
        Some('_') => given.next().is_some(),
        Some('\\') => wanted.next() == given.next(),
        literal => literal == given.next(),
    };
    is_same && matches(wanted.as_str(), given.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_privilege_on_the_whole_database_shows_every_object() {
        for (grant, expected) in [
            ("ALL PRIVILEGES ON `a`.*", ""),
            ("SELECT ON *.*", "triggers events"),
            ("SELECT, TRIGGER ON `a`.*", "events routines"),
            ("ALL PRIVILEGES ON `a`.`t`", "triggers events views routines"),
            ("EXECUTE ON PROCEDURE `a`.`p`", "triggers events views routines"),
        ] {
            let grants = ShownGrants::new(vec![format!("GRANT {grant} TO `u`@`%`")], false);
            let hidden: Vec<_> = grants.hidden_kinds("a").map(|own| own.label).collect();
            assert_eq!(hidden.join(" "), expected, "{grant}");
        }
    }

    #[test]
    fn a_partial_revoke_leaves_a_database_uncovered() {
        for (schema, expected) in [("mysql", true), ("audit", false)] {
            let lines = vec![
                "GRANT ALL PRIVILEGES ON *.* TO `u`@`%`".to_owned(),
                format!("REVOKE INSERT, DROP ON `{schema}`.* FROM `u`@`%`"),
            ];
            assert_eq!(ShownGrants::new(lines, false).covers_all_databases(), expected, "{schema}");
        }
    }

    #[test]
    fn the_privilege_is_found_at_each_level() {
        for (lines, expected) in [
            ("GRANT ALL PRIVILEGES ON *.* TO `u`@`%`", true),
            ("GRANT SELECT, TRIGGER ON `a_b`.* TO `u`@`%`", true),
            ("GRANT TRIGGER ON `a\\_%`.* TO `u`@`%`", true),
            ("GRANT SELECT (`id`), TRIGGER ON \"a_b\".\"t`1\" TO \"u\"@\"%\"", true),
            ("GRANT TRIGGER ON `a_b`.`t``1` TO `u`@`%`", true),
            ("GRANT TRIGGER ON `a_b`.`t` TO `u`@`%`", false),
            ("GRANT TRIGGER ON `a_`.* TO `u`@`%`", false),
            ("GRANT SELECT, INSERT ON *.* TO `u`@`%`\nGRANT `r`@`%` TO `u`@`%`", false),
            ("GRANT TRIGGER ON *.* TO `u`@`%`\nREVOKE TRIGGER ON `a_b`.* FROM `u`@`%`", false),
        ] {
            let grants = ShownGrants {
                lines: lines.lines().map(str::to_owned).collect(),
                folds_case: false,
            };
            assert_eq!(grants.has_trigger("a_b", "t`1"), expected, "{lines}");
        }
    }
}
