//! Parses and builds ServiceNow's encoded queries, such as `active=true^priority=1`.
//!
//! `^` means AND, and `^OR` means OR between adjacent terms. `^NQ` means OR between whole queries.

/// The operators that an encoded query may use. Each entry is matched as a prefix, so `IN` also
/// covers `INSTANCEOF`.
///
/// The sources are ServiceNow's page "Operators available for filters and queries",
/// `GlideRecord.addQuery`, and the list filter.
const OPERATORS: &str = "=,!=,<,>,*,!*,%,BETWEEN,LIKE,NOT LIKE,STARTSWITH,ENDSWITH,IN,NOT IN,ISEMPTY,\
    ISNOTEMPTY,EMPTYSTRING,ANYTHING,SAMEAS,NSAMEAS,GT_FIELD,LT_FIELD,GT_OR_EQUALS_FIELD,\
    LT_OR_EQUALS_FIELD,DYNAMIC,ON,NOTON,RELATIVE,DATEPART,MORETHAN,LESSTHAN,CONTAINS,\
    DOES NOT CONTAIN,DOESNOTCONTAIN,NOTLIKE,NOTIN,NOTEMPTY,ISNULL,ISNOTNULL,EXCLUDING,MATCH_PAT,\
    MATCH_RGX,MATCHES,HAS,DOESNOTHAVE,NOT_IN_HIERARCHY,SINCE";

/// The query terms that search ServiceNow's text index instead of a column. See ServiceNow's page
/// "Encoded query strings".
const SEARCHES: [&str; 5] =
    ["123TEXTQUERY321", "123TEXTINDEXGROUP321", "IR_AND_QUERY", "IR_OR_QUERY", "IR_AND_OR_QUERY"];

/// Names that a query can test although they are not columns. The check that queried columns exist
/// skips them.
const PSEUDO_COLUMNS: [&str; 3] = ["variables", "questions", "sys_tags"];

/// A placeholder that replaces `^^`, the escaped form of a literal `^`, while a query is split into
/// terms at each `^`.
const CARET: &str = "\0";

/// Escapes a value for use in a query term.
pub(crate) fn escaped(value: &str) -> String {
    value.replace('^', "^^")
}

/// Returns true if ServiceNow would use `value` unchanged in a query. Returns false if ServiceNow
/// would run it as a script, read it as null, or trim it.
pub(crate) fn is_literal(value: &str) -> bool {
    let lower = value.to_lowercase();
    let is_special = lower.contains("javascript:") || ["", "null", "nil"].contains(&&*lower);
    !is_special && value.trim() == value && !value.contains(char::is_control)
}

/// Returns true for a valid table or column name.
pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '_'))
}

/// A condition on a column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Term {
    pub(crate) column: String,
    /// The part of the condition after the column name: the operator and the value, such as `>=2`.
    pub(crate) test: String,
}

impl Term {
    fn parse(text: &str) -> Result<Self, String> {
        // "Encoded query strings" has an example with a capital first letter.
        let is_in_name = |at: usize, letter: char| {
            matches!(letter, 'a'..='z' | '0'..='9' | '_' | '.')
                || (at == 0 && letter.is_ascii_uppercase())
        };
        let end = text.char_indices().find(|(at, letter)| !is_in_name(*at, *letter));
        let (column, test) = text.split_at(end.map_or(text.len(), |(at, _)| at));
        if column.is_empty() || !OPERATORS.split(',').any(|operator| test.starts_with(operator)) {
            return Err(format!(
                "contains the term {text:?}, which is not a column followed by an operator"
            ));
        }
        Ok(Self { column: column.to_owned(), test: test.to_owned() })
    }

    /// Builds a query that no row can match, to test whether ServiceNow silently ignores conditions
    /// on this term's column. If the query returns rows, the term is ignored.
    ///
    /// The query uses the same kind of operator as this term. ServiceNow requires a different
    /// permission for range and search operators than for equality.
    pub(crate) fn contradiction(&self) -> String {
        let Self { column, test } = self;
        let searches =
            ["LIKE", "NOT LIKE", "STARTSWITH", "ENDSWITH", "*", "!*", "%", "CONTAINS", "DOES"];
        let date_operators = ["ON", "NOTON", "RELATIVE", "DATEPART", "MORETHAN", "LESSTHAN"];
        let between = || test.strip_prefix("BETWEEN")?.split('@').next();
        match test.strip_prefix(['<', '>']).map(|it| it.trim_start_matches('=')).or_else(between) {
            Some(value) => format!("{column}<{value}^{column}>{value}"),
            None if searches.iter().any(|operator| test.starts_with(operator)) => {
                format!("{column}LIKEa^{column}NOT LIKEa")
            }
            None if date_operators.iter().any(|operator| test.starts_with(operator)) => {
                format!("{column}<2000-01-01^{column}>2001-01-01")
            }
            None => format!("{column}ISEMPTY^{column}ISNOTEMPTY"),
        }
    }
}

/// One of the subqueries that `^NQ` (OR) separates in an encoded query. A row matches the query if
/// it matches any subquery.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Branch {
    /// Conditions on the queried table itself, each followed by `^`.
    own: String,
    /// The terms from the first `JOIN` on, each preceded by `^`. They must stay last, because all
    /// conditions after a join apply to the joined table (`JoinQuery` in ServiceNow's PySNC).
    joins: String,
}

/// The parsed query from a table's configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct BaseQuery {
    branches: Vec<Branch>,
    /// The conditions on the table's own columns and on the columns that it references.
    pub(crate) terms: Vec<Term>,
}

impl BaseQuery {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut query = Self::default();
        let text = text.trim().replace("^^", CARET);
        text.split("^NQ").try_for_each(|branch| query.add_branch(branch))?;
        if query.branches.len() > 1 && query.branches.contains(&Branch::default()) {
            return Err("has an empty alternative before or after ^NQ".to_owned());
        }
        Ok(query)
    }

    fn add_branch(&mut self, text: &str) -> Result<(), String> {
        let mut branch = Branch::default();
        let mut open_blocks = Vec::new();
        // GROUPBY only arranges a list on the screen.
        let has_effect = |term: &&str| !matches!(*term, "" | "EQ") && !term.starts_with("GROUPBY");
        for term in text.split('^').filter(has_effect) {
            let term = term.replace(CARET, "^^");
            if term.starts_with("ORDERBY") {
                return Err(
                    "must not contain ORDERBY; rows are always ordered by timestamp and ID"
                        .to_owned(),
                );
            }

            if term.starts_with("JOIN") || !branch.joins.is_empty() {
                branch.joins.extend(["^", &term]);
                continue;
            }

            let condition = term.strip_prefix("OR").unwrap_or(&term);
            let condition = condition.strip_prefix("GOTO").unwrap_or(condition);
            // The terms between RLQUERY or SUBQUERY and its END are about another table, so they are not parsed.
            open_blocks
                .extend(["RLQUERY", "SUBQUERY"].into_iter().find(|it| condition.starts_with(it)));
            if open_blocks.is_empty() {
                self.add_condition(condition)?;
            }
            open_blocks.pop_if(|name| term.strip_prefix("END") == Some(*name));
            branch.own.extend([&term, "^"]);
        }
        self.branches.push(branch);
        open_blocks
            .pop()
            .map_or(Ok(()), |name| Err(format!("has {name} without a matching END{name}")))
    }

    fn add_condition(&mut self, condition: &str) -> Result<(), String> {
        if condition.starts_with("javascript:") {
            return Err("must not be a script, because the source adds its own conditions; use \
                        javascript: only in values"
                .to_owned());
        }
        if !SEARCHES.iter().any(|search| condition.starts_with(search)) {
            let term = Term::parse(condition)?;
            if !term.column.split('.').any(|part| PSEUDO_COLUMNS.contains(&part)) {
                self.terms.push(term);
            }
        }
        Ok(())
    }

    /// Returns this query restricted by the further conditions `terms`. They are added to each
    /// subquery that `^NQ` (OR) separates.
    pub(crate) fn and(&self, terms: &str) -> String {
        let narrowed = |Branch { own, joins }: &Branch| format!("{own}{terms}{joins}");
        self.branches.iter().map(narrowed).collect::<Vec<_>>().join("^NQ")
    }

    /// Returns the query for the rows that match both queries.
    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let both = |one: &Branch, other: &Branch| Branch {
            own: format!("{}{}", one.own, other.own),
            joins: format!("{}{}", one.joins, other.joins),
        };
        let pairs =
            self.branches.iter().flat_map(|one| other.branches.iter().map(move |it| both(one, it)));
        Self { branches: pairs.collect(), terms: [&*self.terms, &other.terms].concat() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_are_added_to_each_alternative() {
        let and = |text| BaseQuery::parse(text).unwrap().and("t>1");
        assert_eq!(and(""), "t>1");
        assert_eq!(and("a=1^ORa=2^EQ^NQb=x^^NQy^"), "a=1^ORa=2^t>1^NQb=x^^NQy^t>1");
        assert_eq!(and("RLQUERYx.y,>=1^z=1^ENDRLQUERY"), "RLQUERYx.y,>=1^z=1^ENDRLQUERY^t>1");
    }

    #[test]
    fn documented_forms_are_accepted_unchanged() {
        for text in [
            "short_descriptionCONTAINSdisk",
            "short_descriptionDOES NOT CONTAINdisk",
            "GOTO123TEXTQUERY321=disk",
            "GOTOnumber>=INC1",
            "123TEXTINDEXGROUP321=portal",
            "IR_AND_OR_QUERY=disk full",
            "Assigned_to.roles=itil",
            "sys_class_nameINSTANCEOFtask",
            "variables.0a1b=x^sys_tags.0c2d=0c2d",
            "SUBQUERYsys_id,task,task_sla^stage=x^ENDSUBQUERY",
            "opened_atONToday@javascript:gs.beginningOfToday()@javascript:gs.endOfToday()",
        ] {
            assert_eq!(BaseQuery::parse(text).unwrap().and("t>1"), format!("{text}^t>1"));
        }
    }

    #[test]
    fn added_terms_stay_out_of_a_join() {
        let query = BaseQuery::parse("a=1^JOINx.sys_id=y.z!b=2^c=3^GROUPBYa").unwrap();
        assert_eq!(query.and("t>1"), "a=1^t>1^JOINx.sys_id=y.z!b=2^c=3");
        assert_eq!(query.terms.len(), 1);
    }

    #[test]
    fn terms_that_the_instance_would_drop_are_rejected() {
        for text in
            ["active", "javascript:f()", "a = 1", "aLIEKb", "a=1^ORDERBYa", "a=1^NQ", "RLQUERYa"]
        {
            assert!(BaseQuery::parse(text).is_err(), "{text}");
        }
    }
}
