//! Follows the constants in a routine to a hidden column: through variables, `INSERT` and dynamic SQL.
//! No I/O. All SQL is in lower case.
//!
//! A *hidden value* is one that `where`, `columns` or `mask` keeps out of the copy.
//! A variable is *hiding* if it is assigned such a value anywhere in the routine. The order of statements
//! is ignored. SQL *matches* a column with a value if it compares the two, or assigns the value.
//!
//! The SQL is not parsed. Patterns are matched against its tokens, in which each symbol stands alone, so
//! `:=` is `:` and `=`. A comparison with `=` therefore counts as an assignment too.

use std::collections::BTreeSet;

use super::comments;
use super::hidden::HiddenColumn;
use super::literals::{code_tokens, is_one_of, matches_with, quoted_values};
use crate::definitions::text::mentions;
use crate::shared::types::Engine;

/// The tokens at which the variables and the expression of an assignment end.
const BOUNDARIES: [&str; 20] = [
    ";", "declare", "begin", "set", "if", "elsif", "when", "then", "else", "loop", "select",
    "into", "from", "where", "on", "and", "or", "group", "order", "limit",
];

/// Returns true if `sql` gives `column` of `table` a hidden value, or matches the column with one.
pub(super) fn shows_value(engine: Engine, sql: &str, table: &str, column: &HiddenColumn) -> bool {
    // Dynamic SQL can get its table's name from an argument.
    if !(mentions(sql, table) || mentions(sql, "execute") && mentions(sql, &column.name)) {
        return false;
    }

    // The constants and comments of another language cannot be told from its code.
    if mentions(sql, &column.name) && !comments::is_sql(sql) {
        return true;
    }

    let routine = Routine::new(engine, sql, table, column);
    mentions(sql, table) && routine.has_static_value() || routine.has_dynamic_value()
}

pub(super) fn unquoted(token: &str) -> &str {
    token.trim_matches(['"', '`'])
}

fn is_boundary(token: &str) -> bool {
    // A dollar quote opens the body, and `$1` is an argument.
    is_one_of(&BOUNDARIES, token) || token.matches('$').count() > 1 && token.starts_with('$')
}

/// Returns the number of tokens before the first that `is_end` outside brackets and `CASE ... END`.
/// The end of the statement, or of the brackets around `tokens`, also ends the count.
fn length_until(tokens: &[&str], is_end: impl Fn(&str) -> bool) -> usize {
    let mut open_brackets = 0_usize;
    let mut open_cases = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "(" | "[" => open_brackets += 1,
            ")" | "]" if open_brackets > 0 => open_brackets -= 1,
            ")" | "]" | ";" => return at,
            "case" => open_cases += 1,
            "end" if open_cases > 0 => open_cases -= 1,
            _ if open_brackets == 0 && open_cases == 0 && is_end(token) => return at,
            _ => {}
        }
    }
    tokens.len()
}

/// Removes the parts of an expression that only choose its result: each condition of a `CASE`, and a
/// subquery's clauses after `FROM`.
fn without_conditions<'a>(mut expression: &[&'a str]) -> Vec<&'a str> {
    let mut kept = Vec::new();
    while let [token, rest @ ..] = expression {
        kept.push(*token);
        let skipped = match *token {
            "when" => length_until(rest, |it| it == "then"),
            "from" => length_until(rest, |it| it == "union"),
            _ => 0,
        };
        expression = &rest[skipped..];
    }
    kept
}

/// Returns the expression with which `tokens` begin, without its conditions.
fn first_expression<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    // Within an expression, `if` is MySQL's function.
    let length = length_until(tokens, |it| it == "," || it != "if" && is_boundary(it));
    without_conditions(&tokens[..length])
}

/// Returns the item at `position` of the comma-separated list with which `tokens` begin.
fn list_item<'a>(mut tokens: &[&'a str], position: usize) -> Vec<&'a str> {
    for _ in 0..position {
        match &tokens[length_until(tokens, |it| matches!(it, "," | "from"))..] {
            [",", rest @ ..] => tokens = rest,
            _ => return Vec::new(),
        }
    }
    first_expression(tokens)
}

/// Returns the values of the `SELECT` list with which `tokens` begin, without their conditions.
fn select_list<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let clauses = ["from", "where", "order", "limit", "select"];
    without_conditions(&tokens[..length_until(tokens, |it| clauses.contains(&it))])
}

/// Returns the values that an `INTO` assigns, given the tokens `before` and `after` that keyword.
fn selected_values<'a>(before: &[&'a str], after: &[&'a str]) -> Vec<&'a str> {
    // PL/pgSQL also accepts `SELECT INTO names values`.
    if before.last() == Some(&"select") {
        return select_list(after);
    }

    // `INTO` can follow any clause of its query, and a `UNION` has several lists.
    let mut values = Vec::new();
    for start in (0..before.len()).filter(|at| matches!(before[*at], "select" | "returning")) {
        let query = &before[start + 1..];
        // No semicolon ends the query of a `FOR` loop.
        if length_until(query, |it| matches!(it, "loop" | "returning")) == query.len() {
            values.extend(select_list(query));
        }
    }
    values
}

/// Returns the variables that the tokens `after` an `INTO` list. `new.email` counts as two.
fn target_names<'a>(after: &[&'a str]) -> Vec<&'a str> {
    let mut tokens = after.iter().copied().filter(|it| !matches!(*it, "@" | "strict"));
    let mut names = Vec::from_iter(tokens.next());
    while matches!(tokens.next(), Some("," | ".")) {
        names.extend(tokens.next());
    }
    names
}

/// Returns the words with which `tokens` end, which are a variable's name and maybe its type.
fn last_names<'a>(tokens: &[&'a str]) -> Vec<&'a str> {
    let mut names = Vec::new();
    for (at, token) in tokens.iter().enumerate().rev() {
        let next = tokens.get(at + 1).copied().unwrap_or_default();
        // A comma before a number is inside a type.
        let ends_item = *token == "," && !next.starts_with(|it: char| it.is_ascii_digit());
        if ends_item || is_boundary(token) {
            break;
        }
        if next != "." && token.starts_with(|it: char| it.is_alphabetic() || it == '_') {
            names.push(*token);
        }
    }
    names
}

/// Returns true if the values of a row follow `tokens`, which begin at an `INSERT`'s `VALUES` or `SELECT`.
/// The first row follows that keyword, and each later one follows `), (` or a `UNION`.
fn precedes_row(tokens: &[&str]) -> bool {
    matches!(
        tokens,
        ["select" | "values", "("]
            | ["select"]
            | [.., ")", ",", "("]
            | [.., "union" | "all", "select"]
    )
}

/// The definition of a routine or a view, which is searched for the hidden values of one column.
pub(super) struct Routine<'a> {
    engine: Engine,
    sql: &'a str,
    tokens: Vec<&'a str>,
    /// The name of the column's table, without its schema.
    table: &'a str,
    column: &'a HiddenColumn,
}

impl<'a> Routine<'a> {
    pub(super) fn new(
        engine: Engine,
        sql: &'a str,
        table: &'a str,
        column: &'a HiddenColumn,
    ) -> Self {
        Self { engine, sql, tokens: code_tokens(engine, sql), table, column }
    }

    /// Returns true if `arguments`, which this routine passes to another, have a hidden value.
    pub(super) fn passes_value(&self, arguments: &[&str]) -> bool {
        self.is_hiding(arguments, &self.hiding_variables())
    }

    /// Returns true if this routine matches one of its `parameters` with a hidden value. They are the
    /// parameters in which a caller passes the column.
    pub(super) fn matches_value(&self, parameters: &BTreeSet<&str>) -> bool {
        let variables = self.hiding_variables();
        parameters.iter().any(|name| self.matches_hidden(name, &variables))
    }

    /// Returns true if this routine's result can be a hidden constant, or a variable with one.
    pub(super) fn returns_value(&self) -> bool {
        let variables = self.hiding_variables();
        self.tokens.windows(2).any(|pair| {
            is_one_of(&["select", "return", "then", "else"], pair[0])
                && self.is_hiding(&pair[1..], &variables)
        })
    }

    /// Returns true if `name` is matched with a hidden constant, or with one of the hiding `variables`.
    fn matches_hidden(&self, name: &str, variables: &BTreeSet<&str>) -> bool {
        let is_hidden =
            |token: &str| variables.contains(token) || self.column.hides(self.engine, token);
        matches_with(self.engine, self.sql, name, &is_hidden)
    }

    /// Returns true if a hidden constant, or a variable with one, is matched with the column or inserted.
    fn has_static_value(&self) -> bool {
        let variables = self.hiding_variables();
        self.matches_hidden(&self.column.name, &variables)
            || (0..self.tokens.len()).any(|at| {
                self.inserts_value(at, &variables)
                    || self.matches_case(at, &variables)
                    || self.selects_into_column(at, &variables)
            })
    }

    /// Returns true if the token at `at` is an `INTO` that gives the column a hidden value, as in a
    /// trigger's `SELECT 'acme' INTO new.tenant`.
    fn selects_into_column(&self, at: usize, variables: &BTreeSet<&str>) -> bool {
        let (before, ["into", after @ ..]) = self.tokens.split_at(at) else { return false };
        target_names(after).into_iter().any(|name| unquoted(name) == self.column.name)
            && self.is_hiding(&selected_values(before, after), variables)
    }

    /// Returns true if the token at `at` is the column, and is matched with a `CASE` that can yield a
    /// hidden value.
    fn matches_case(&self, at: usize, variables: &BTreeSet<&str>) -> bool {
        if unquoted(self.tokens[at]) != self.column.name {
            return false;
        }
        let (["=", value @ ..] | [":", "=", value @ ..]) = &self.tokens[at + 1..] else {
            return false;
        };

        let expression = first_expression(value);
        expression.contains(&"case") && self.is_hiding(&expression, variables)
    }

    /// Returns true if an expression has a hidden constant, or one of the `variables` that hold one.
    fn is_hiding(&self, expression: &[&str], variables: &BTreeSet<&str>) -> bool {
        expression.iter().any(|token| variables.contains(token))
            || quoted_values(expression).iter().any(|token| self.column.hides(self.engine, token))
    }

    /// Returns the variables that get a hidden constant, directly or from one another.
    fn hiding_variables(&self) -> BTreeSet<&'a str> {
        let mut variables = BTreeSet::new();
        loop {
            let known = variables.len();
            for at in 0..self.tokens.len() {
                let (names, expression) = self.assignment_at(at);
                if self.is_hiding(&expression, &variables) {
                    variables.extend(names.into_iter().filter(|name| *name != self.column.name));
                }
            }
            if variables.len() == known {
                return variables;
            }
        }
    }

    /// Returns the variables and the expression of the assignment whose operator is at `at`, if any.
    fn assignment_at(&self, at: usize) -> (Vec<&'a str>, Vec<&'a str>) {
        match self.tokens.split_at(at) {
            // The `=` of `<=` or `>=` assigns nothing.
            ([.., "<" | ">"], _) => (Vec::new(), Vec::new()),
            // `name := value`, `name type DEFAULT value` or `FOR name IN SELECT value`.
            (before, ["=" | "default", after @ ..] | ["in", "select" | "array", after @ ..]) => {
                (last_names(before), first_expression(after))
            }
            // `SELECT values ... INTO names` or `RETURNING values INTO names`.
            (before, ["into", after @ ..]) => (target_names(after), selected_values(before, after)),
            _ => (Vec::new(), Vec::new()),
        }
    }

    /// Returns true if the token at `at` is the table of an `INSERT` that gives the column a hidden value.
    fn inserts_value(&self, at: usize, variables: &BTreeSet<&str>) -> bool {
        // The keyword is at most three tokens back, as in `INTO schema . table`. The `INSERT ON` of a
        // trigger inserts nothing.
        let mut before = self.tokens[..at].iter().rev().take(3).take_while(|it| **it != "on");
        if unquoted(self.tokens[at]) != self.table
            || !before.any(|it| matches!(*it, "into" | "insert"))
        {
            return false;
        }

        let statement = self.tokens[at + 1..].split(|it| *it == ";").next().unwrap_or_default();
        let Some(start) = statement.iter().position(|it| matches!(*it, "values" | "select")) else {
            return false;
        };
        let (head, rows) = statement.split_at(start);
        // The column's place in a row is that in the statement's list of columns, or else in the table.
        // A bracket directly before `SELECT` encloses the query, and opens no such list.
        let head = &head[..head.iter().rposition(|it| *it != "(").map_or(0, |last| last + 1)];
        let position = match head.iter().position(|it| *it == "(") {
            Some(open) => head[open..]
                .split(|it| *it == ",")
                .position(|item| item.iter().any(|it| unquoted(it) == self.column.name)),
            None => Some(self.column.position),
        };

        position.is_some_and(|position| {
            (1..=rows.len()).any(|row| {
                precedes_row(&rows[..row])
                    && self.is_hiding(&list_item(&rows[row..], position), variables)
            })
        })
    }

    /// Returns true if the routine runs SQL that it builds for the column, and has a hidden constant.
    /// Any such constant could become a part of that SQL.
    fn has_dynamic_value(&self) -> bool {
        let is_dynamic = self.tokens.windows(2).any(|pair| match pair {
            // `CREATE TRIGGER` ends with these words, which run no dynamic SQL.
            ["execute", "function" | "procedure"] => false,
            _ => pair[0] == "execute",
        });
        let reaches_column = mentions(self.sql, &self.column.name) || mentions(self.sql, "insert");
        is_dynamic
            && reaches_column
            && quoted_values(&self.tokens).into_iter().any(|token| self.is_dynamic_value(token))
    }

    /// Returns true if a constant is a hidden value, or is SQL that has one.
    fn is_dynamic_value(&self, constant: &str) -> bool {
        let text = constant.strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
        let text = text.unwrap_or(constant).replace("''", "'").replace("\\'", "'");
        // A piece of a concatenated statement usually begins or ends with a space.
        let is_sql = mentions(&text, self.table)
            || mentions(&text, &self.column.name)
            || text.trim() != text;
        if !is_sql {
            return self.column.hides(self.engine, constant);
        }

        Routine::new(self.engine, &text, self.table, self.column).has_static_value()
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::shape::RowCondition;

    use super::*;

    #[test]
    fn a_constant_counts_only_if_it_can_reach_the_column() {
        let condition = Some(RowCondition::parse("tenant = 'own'").unwrap());
        let column = HiddenColumn { name: "tenant".to_owned(), position: 1, condition };

        for (sql, expected) in [
            ("declare t text := 'acme'; begin delete from notes where tenant = t; end", true),
            (
                "-- it's\ndeclare t varchar(9) default 'acme'; select 1 from notes where t = tenant",
                true,
            ),
            ("set @a = 'acme'; set b = @a; select 1 from notes n where n.tenant in (b)", true),
            ("select 'acme' into t; update notes set tenant = t", true),
            ("select 'acme' from u into t; update notes set tenant = t", true),
            ("select 1, 'acme' from u limit 1 into @s, @t; update notes set tenant = @t", true),
            ("select 'acme' from u union select p into t; update notes set tenant = t", true),
            ("select into strict t 'acme' from u; update notes set tenant = t", true),
            ("delete from u returning 'acme' into t; update notes set tenant = t", true),
            ("notes; select 'acme' from u into new.tenant", true),
            ("select 'own' from u into t; update notes set tenant = t", false),
            ("select a from u where s = 'paid' into t; update notes set tenant = t", false),
            ("select 'paid'; select a from u into t; update notes set tenant = t", false),
            ("for r in select 'paid' loop select p into t; update notes set tenant = t", false),
            ("insert into u select 'paid' returning a into t; update notes set tenant = t", false),
            ("t := 'acme'; select replace(tenant, t, '') from notes", true),
            ("select replace(tenant, 'own', '') from notes", false),
            ("select 1 from notes where tenant = coalesce(p, 'acme')", true),
            ("insert into public.notes (id, tenant) values (1, 'own'), (2, 'acme')", true),
            ("insert into notes select 1, 'acme'", true),
            ("insert into notes (select 1, 'acme')", true),
            ("insert into notes (select 1, 'own')", false),
            ("insert into notes (tenant, id) (select 'acme', p)", true),
            ("insert into notes select 1, 'own' union all select 2, 'acme'", true),
            ("insert into notes values (1, case when p then 'acme' end)", true),
            ("insert into notes values (case when p then 1 else 2 end, 'acme')", true),
            ("insert into notes values ((select max(id) from u), 'acme')", true),
            ("insert into notes values (1, case when s = 'paid' then 'own' end)", false),
            ("t := case when p then 'acme' end; delete from notes where tenant = t", true),
            ("t := case when s = 'paid' then p end; delete from notes where tenant = t", false),
            ("set t = if(p, 'acme', q); delete from notes where tenant = t", true),
            ("t := coalesce((select a from u), 'acme'); update notes set tenant = t", true),
            ("t := (select a from u where s = 'paid'); update notes set tenant = t", false),
            ("select case when p then 'acme' end into t; update notes set tenant = t", true),
            ("update notes set tenant = case when p then q else 'acme' end", true),
            ("/* it's */ insert into notes values (1, 'acme')", true),
            ("/* it's */ declare t text := 'acme'; delete from notes where tenant = t", true),
            ("insert into notes values (1 /* id, first */, 'acme')", true),
            ("/* insert into notes values (1, 'acme') */ select 1", true),
            ("/* it's */ insert into notes values (1, 'own')", false),
            ("delete from notes where tenant = /* theirs */ 'acme'", true),
            ("delete from notes where tenant -- theirs\n = 'acme'", true),
            ("execute 'select 1 from notes where tenant = ''acme'''", true),
            ("execute format('select 1 from %i where tenant = %l', name, 'acme')", true),
            ("declare t text := 'own'; begin delete from notes where tenant = t; end", false),
            (
                "declare s text := 'paid'; select 1 from notes where tenant = p and status = s",
                false,
            ),
            (
                "f(p text, n int default 10) as $$ select 1 from notes where tenant = p limit n $$",
                false,
            ),
            ("select 1 from notes n join u on n.tenant = u.tenant where u.status = 'paid'", false),
            ("insert into notes (tenant, status) values (p, 'new')", false),
            ("execute 'select 1 from notes where tenant = $1' using p", false),
        ] {
            assert_eq!(shows_value(Engine::Postgres, sql, "notes", &column), expected, "{sql}");
        }
    }
}
