//! Finds the PostgreSQL domains whose checks or defaults quote a hidden value. No I/O.
//!
//! A *hidden value* is one that `where`, `columns` or `mask` keeps out of the copy.
//! A column of such a domain gets the domain's base type instead. If it has no built-in base type, as an
//! array of the domain has none, the domain is created without its default and checks.

use highwater_sink_task::selection::Selection;

use super::hidden::HiddenColumn;
use super::literals::matches_with;
use super::{CopiedValues, TableRules};
use crate::definitions::model::{DefinedColumn, DefinitionCatalog, Prerequisite};
use crate::definitions::text::mentions;
use crate::shared::types::Engine;

/// Returns true if the statement that creates a domain has a hidden value of `column`.
fn shows_value(sql: &str, column: &HiddenColumn) -> bool {
    let engine = Engine::Postgres;
    // The statement has the default before the constraints, in which the keyword `VALUE` is the column.
    let head = sql.split_once(" CONSTRAINT ").map_or(sql, |(head, _)| head);
    head.split_once(" DEFAULT ").is_some_and(|(_, default)| column.is_shown_by(engine, default))
        || matches_with(engine, &sql.to_lowercase(), "value", &|token| column.hides(engine, token))
}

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
fn domain_chain<'a>(all: &'a [Prerequisite], declared: &str) -> Vec<&'a Prerequisite> {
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
    pub(super) fn quoting_domains(&self, selection: &Selection) -> Vec<Prerequisite> {
        let mut domains = Vec::new();
        for table in self.tables.iter().filter(|it| it.columns.iter().any(|own| own.is_custom)) {
            let rules = TableRules::expected(table, selection);
            for (position, column) in table.columns.iter().enumerate() {
                let name = column.name.to_lowercase();
                // A mask or an exclusion hides all values, and a condition only those that fail it.
                let hidden = if rules.values_of(&column.name) == CopiedValues::Original {
                    rules.tested.iter().find(|it| it.name == name).cloned()
                } else {
                    Some(HiddenColumn { name, position, condition: None })
                };

                let Some(hidden) = hidden else { continue };
                let chain = domain_chain(&self.prerequisites, &column.declared);
                domains.extend(chain.into_iter().filter(|it| shows_value(&it.sql, &hidden)));
            }
        }
        with_derived(&self.prerequisites, &domains)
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
    use highwater_cdc::rules::shape::RowCondition;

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

    #[test]
    fn a_domain_may_quote_only_a_value_that_passes_the_condition() {
        let condition = Some(RowCondition::parse("tenant = 7").unwrap());
        let column = HiddenColumn { name: "tenant".to_owned(), position: 0, condition };

        for (clauses, expected) in [
            ("DEFAULT 7 CONSTRAINT c CHECK ((VALUE < 100))", false),
            ("DEFAULT 9", true),
            ("CONSTRAINT c CHECK ((VALUE <> 9))", true),
        ] {
            let sql = format!("CREATE DOMAIN d AS integer {clauses}");
            assert_eq!(shows_value(&sql, &column), expected, "{sql}");
        }
    }
}
