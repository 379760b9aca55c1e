//! Keeps the checks and defaults of held PostgreSQL domains out of a copy. No I/O.
//!
//! A column of such a domain gets the domain's base type instead. If it has no built-in base type, as an
//! array of the domain has none, the domain is created without its default and checks.

use super::review::HeldClauses;
use crate::definitions::model::{DefinedColumn, DefinitionCatalog, Prerequisite};
use crate::definitions::text::mentions;

impl Prerequisite {
    /// Returns true if this is the domain of `column`, and a built-in type can replace it.
    pub(super) fn is_domain_of(&self, column: &DefinedColumn) -> bool {
        !column.base.is_empty()
            && self.sql.starts_with("CREATE DOMAIN")
            && self.references.contains(&column.declared)
    }

    /// Returns true if the type `declared` is this one, or an array of it.
    pub(super) fn is_named_in(&self, declared: &str) -> bool {
        self.references.iter().any(|name| mentions(declared, name))
    }

    /// Returns a domain's statement without its default and checks.
    fn unconstrained_sql(&self) -> &str {
        let ends = [" DEFAULT ", " CONSTRAINT "].into_iter().filter_map(|it| self.sql.find(it));
        &self.sql[..ends.min().unwrap_or(self.sql.len())]
    }

    /// Returns the type over which a domain is defined.
    fn underlying_type(&self) -> &str {
        self.unconstrained_sql().split_once(" AS ").map_or("", |(_, declared)| declared)
    }
}

/// Lists the domains whose checks apply to a value of the type `declared`, from the outermost one.
pub(super) fn domain_chain<'a>(all: &'a [Prerequisite], declared: &str) -> Vec<&'a Prerequisite> {
    let mut chain: Vec<&Prerequisite> = Vec::new();
    loop {
        let inner = chain.last().map_or(declared, |last| last.underlying_type());
        let next = all.iter().find(|it| {
            it.sql.starts_with("CREATE DOMAIN") && it.is_named_in(inner) && !chain.contains(it)
        });
        let Some(next) = next else { return chain };
        chain.push(next);
    }
}

/// Lists the `quoting` domains, and those that are defined over them.
fn with_derived(all: &[Prerequisite], quoting: &[&Prerequisite]) -> Vec<Prerequisite> {
    if quoting.is_empty() {
        return Vec::new();
    }

    let mut domains = Vec::new();
    for domain in all.iter().filter(|it| it.sql.starts_with("CREATE DOMAIN")) {
        let underlying = domain_chain(all, domain.underlying_type());
        if quoting.contains(&domain) || underlying.iter().any(|it| quoting.contains(it)) {
            domains.push(domain.clone());
        }
    }
    domains
}

impl DefinitionCatalog {
    /// Lists the domains of an unshaped catalog that no column of a copy may have.
    pub(super) fn quoting_domains(&self, held: &HeldClauses) -> Vec<Prerequisite> {
        let domains = self.prerequisites.iter().filter(|it| held.has_domain(&it.sql));
        with_derived(&self.prerequisites, &domains.collect::<Vec<_>>())
    }

    /// Removes the defaults and checks of the `domains`, which an array can still bring into the copy.
    pub(super) fn unconstrain_domains(&mut self, domains: &[Prerequisite]) {
        for domain in self.prerequisites.iter_mut().filter(|it| domains.contains(it)) {
            let length = domain.unconstrained_sql().len();
            domain.sql.truncate(length);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn domain(name: &str, definition: &str) -> Prerequisite {
        Prerequisite {
            references: vec![name.to_owned()],
            sql: format!("CREATE DOMAIN {name} AS {definition}"),
            ..Prerequisite::default()
        }
    }

    #[test]
    fn a_check_applies_through_arrays_and_other_domains() {
        let all = [
            domain("s.firm", "text DEFAULT 'a' CONSTRAINT c CHECK ((VALUE <> 'b'))"),
            domain("s.firms", "s.firm[]"),
            domain("s.other", "text CONSTRAINT c CHECK ((VALUE <> 's.firm'))"),
        ];

        assert_eq!(domain_chain(&all, "s.firm[]"), [&all[0]]);
        assert_eq!(domain_chain(&all, "s.firms"), [&all[1], &all[0]]);
        assert_eq!(with_derived(&all, &[&all[0]]), all[..2].to_vec());
        assert_eq!(all[0].unconstrained_sql(), "CREATE DOMAIN s.firm AS text");
    }
}
