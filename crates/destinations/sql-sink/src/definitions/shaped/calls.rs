//! Follows hidden values across the calls of routines. No I/O. All SQL is in lower case.
//!
//! A *hidden value* is one that `where`, `columns` or `mask` keeps out of the copy. A definition is
//! known by its position in the list. The *users* of a column are the definitions that can read or
//! write it.
//!
//! A value and its column can be in different definitions in three ways:
//!
//! | The caller has | The routine has | Left out |
//! |---|---|---|
//! | `purge('acme')` | `tenant = $1` | the caller |
//! | `is_vip(tenant)` | `$1 = 'acme'` | the routine |
//! | `tenant = vip()` | `RETURN 'acme'` | the routine |

use std::collections::BTreeSet;

use super::gaps::{Candidate, with_users};
use super::hidden::HiddenColumn;
use super::literals::{code_tokens, enclosed, matches_with};
use super::routines::{Routine, unquoted};
use crate::definitions::text::mentions;
use crate::shared::types::Engine;

/// The definitions that can call each other.
pub(super) struct CallGraph<'a> {
    engine: Engine,
    definitions: &'a [Candidate],
    /// The calls in each definition.
    calls: Vec<Vec<Call<'a>>>,
}

struct Call<'a> {
    /// The position of the routine's definition.
    routine: usize,
    /// The token with which the call begins: the routine's schema, or else its name.
    start: &'a str,
    arguments: Vec<&'a str>,
}

/// Returns the calls in `caller`. Overloads are not told apart, so each gets a call of its name.
fn calls_in<'a>(engine: Engine, caller: &'a Candidate, all: &[Candidate]) -> Vec<Call<'a>> {
    let tokens = code_tokens(engine, &caller.sql);
    let mut calls = Vec::new();
    for at in 0..tokens.len() {
        let [name, "(", rest @ ..] = &tokens[at..] else { continue };
        let start = if let [.., schema, "."] = tokens[..at] { schema } else { *name };
        // A routine's head looks like a call.
        if matches!(
            tokens[..at],
            [.., "function" | "procedure"] | [.., "function" | "procedure", _, "."]
        ) && unquoted(name) == caller.name
        {
            continue;
        }

        for routine in (0..all.len()).filter(|it| all[*it].name == unquoted(name)) {
            calls.push(Call { routine, start, arguments: enclosed(rest).to_vec() });
        }
    }
    calls
}

/// Returns every token by which a routine's body can refer to a parameter, and the words of their types.
fn parameters(engine: Engine, sql: &str) -> BTreeSet<&str> {
    let tokens = code_tokens(engine, sql);
    let list = tokens.iter().position(|it| *it == "(").map_or(&[][..], |at| &tokens[at + 1..]);

    let named = enclosed(list).iter().copied().map(unquoted).filter(|token| is_name(token));
    named.chain(tokens.iter().copied().filter(|token| is_numbered_parameter(token))).collect()
}

fn is_name(token: &str) -> bool {
    token.starts_with(|it: char| it.is_alphabetic() || it == '_')
}

/// Returns true for a token such as `$1`.
fn is_numbered_parameter(token: &str) -> bool {
    token.strip_prefix('$').is_some_and(|it| it.parse::<u8>().is_ok())
}

impl<'a> CallGraph<'a> {
    pub(super) fn new(engine: Engine, definitions: &'a [Candidate]) -> Self {
        let calls = definitions.iter().map(|it| calls_in(engine, it, definitions)).collect();
        Self { engine, definitions, calls }
    }

    /// Returns the positions of the definitions with a hidden value that a call can bring to `column`.
    pub(super) fn showing_value(&self, table: &str, column: &HiddenColumn) -> BTreeSet<usize> {
        let users = self.users_of(table, &column.name);
        if users.iter().all(|at| self.is_isolated(*at)) {
            return BTreeSet::new();
        }

        let mut showing = self.passing_value(&users, table, column);
        showing.extend(self.matching_value(&users, table, column));
        showing.extend(self.returning_value(&users, table, column));
        showing
    }

    /// Returns the definitions that can read or write a column. An `INSERT` need not name it.
    fn users_of(&self, table: &str, column: &str) -> BTreeSet<usize> {
        let users = (0..self.definitions.len()).filter(|at| {
            let sql = &self.definitions[*at].sql;
            mentions(sql, table) && (mentions(sql, column) || mentions(sql, "insert"))
        });
        users.collect()
    }

    /// Returns true if a definition calls nothing, and has no name by which it could be called.
    fn is_isolated(&self, at: usize) -> bool {
        self.definitions[at].name.is_empty() && self.calls[at].is_empty()
    }

    /// Returns the callers that pass a hidden value towards one of the `users`, as `purge('acme')` does.
    fn passing_value(
        &self,
        users: &BTreeSet<usize>,
        table: &str,
        column: &HiddenColumn,
    ) -> BTreeSet<usize> {
        // These are the users, and the definitions that call one of them, directly or not.
        let reaching = with_users(self.definitions, users.clone());

        let mut callers = BTreeSet::new();
        for (caller, calls) in self.calls.iter().enumerate() {
            let sql = &self.definitions[caller].sql;
            if calls.iter().any(|call| {
                reaching.contains(&call.routine)
                    && Routine::new(self.engine, sql, table, column).passes_value(&call.arguments)
            }) {
                callers.insert(caller);
            }
        }
        callers
    }

    /// Returns the routines that receive the column and match it with a hidden value, as in `$1 = 'acme'`.
    fn matching_value(
        &self,
        users: &BTreeSet<usize>,
        table: &str,
        column: &HiddenColumn,
    ) -> BTreeSet<usize> {
        let mut routines = BTreeSet::new();
        for at in self.receivers(users, &column.name) {
            let sql = &self.definitions[at].sql;
            let names = parameters(self.engine, sql);
            if Routine::new(self.engine, sql, table, column).matches_value(&names) {
                routines.insert(at);
            }
        }
        routines
    }

    /// Returns the routines whose hidden result one of the `users` matches, as in `tenant = vip()`.
    fn returning_value(
        &self,
        users: &BTreeSet<usize>,
        table: &str,
        column: &HiddenColumn,
    ) -> BTreeSet<usize> {
        let mut routines = BTreeSet::new();
        for user in users {
            let sql = &self.definitions[*user].sql;
            for call in &self.calls[*user] {
                let called = &self.definitions[call.routine].sql;
                if matches_with(self.engine, sql, &column.name, &|token| token == call.start)
                    && Routine::new(self.engine, called, table, column).returns_value()
                {
                    routines.insert(call.routine);
                }
            }
        }
        routines
    }

    /// Returns the routines to which `users` pass `column`, and those to which these pass a parameter.
    fn receivers(&self, users: &BTreeSet<usize>, column: &str) -> BTreeSet<usize> {
        let mut waiting: Vec<_> = users.iter().map(|at| (*at, BTreeSet::from([column]))).collect();
        let mut receivers = BTreeSet::new();
        while let Some((caller, names)) = waiting.pop() {
            for call in &self.calls[caller] {
                if call.arguments.iter().any(|it| names.contains(unquoted(it)))
                    && receivers.insert(call.routine)
                {
                    let sql = &self.definitions[call.routine].sql;
                    waiting.push((call.routine, parameters(self.engine, sql)));
                }
            }
        }
        receivers
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::shape::RowCondition;

    use super::*;

    #[test]
    fn a_value_is_followed_through_arguments_and_results() {
        let condition = Some(RowCondition::parse("tenant = 'own'").unwrap());
        let column = HiddenColumn { name: "tenant".to_owned(), position: 1, condition };
        let cases = [
            ("purge", "(t text) as $$ delete from notes where tenant = t $$", false),
            ("relay", "(t text) as $$ select purge(t) $$", false),
            ("direct", "() as $$ select public.purge('acme') $$", true),
            ("indirect", "() as $$ declare t text := 'acme'; begin perform relay(t); end $$", true),
            ("own", "() as $$ select purge('own') $$", false),
            ("is_vip", "(t text) as $$ select inner_vip(t) $$", false),
            ("inner_vip", "(text) as $$ select $1 in ('acme') $$", true),
            ("tidy", "(t text) as $$ select replace(t, 'x', 'y') $$", false),
            ("vip", "() as $$ select 'acme' $$", true),
            ("me", "() as $$ select current_setting('app.tenant') $$", false),
            ("log", "(t text) as $$ select t = 'start' $$", false),
            (
                "one",
                "() as $$ select tidy(tenant), log('start') from notes where is_vip(tenant) $$",
                false,
            ),
            (
                "two",
                "() as $$ select 1 from notes where tenant = public.vip() or tenant = me() $$",
                false,
            ),
        ];

        let definitions = cases.map(|(name, rest, _)| Candidate {
            name: name.to_owned(),
            sql: format!("create function public.{name}{rest}"),
        });
        let showing =
            CallGraph::new(Engine::Postgres, &definitions).showing_value("notes", &column);
        for (at, (name, _, expected)) in cases.into_iter().enumerate() {
            assert_eq!(showing.contains(&at), expected, "{name}");
        }
    }
}
