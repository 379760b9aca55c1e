//! Follows hidden values across the calls of routines. No I/O. All SQL is in lower case.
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
use super::literals::{code_tokens, matches_with};
use super::routines::{Routine, unquoted};
use crate::schema::text::mentions;
use crate::types::Engine;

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

/// Returns the tokens up to the parenthesis that closes the one before `tokens`.
fn enclosed<'t, 'a>(tokens: &'t [&'a str]) -> &'t [&'a str] {
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "(" => depth += 1,
            ")" if depth == 0 => return &tokens[..at],
            ")" => depth -= 1,
            _ => {}
        }
    }
    tokens
}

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
    let is_name = |token: &&str| token.starts_with(|it: char| it.is_alphabetic() || it == '_');
    let is_numbered =
        |token: &&str| token.strip_prefix('$').is_some_and(|it| it.parse::<u8>().is_ok());

    let named = enclosed(list).iter().copied().map(unquoted).filter(is_name);
    named.chain(tokens.iter().copied().filter(is_numbered)).collect()
}

impl<'a> CallGraph<'a> {
    pub(super) fn new(engine: Engine, definitions: &'a [Candidate]) -> Self {
        let calls = definitions.iter().map(|it| calls_in(engine, it, definitions)).collect();
        Self { engine, definitions, calls }
    }

    /// Returns the positions of the definitions with a hidden value that a call can bring to `column`.
    pub(super) fn showing_value(&self, table: &str, column: &HiddenColumn) -> BTreeSet<usize> {
        let all = 0..self.definitions.len();
        let users = all.clone().filter(|at| {
            let sql = &self.definitions[*at].sql;
            mentions(sql, table) && (mentions(sql, &column.name) || mentions(sql, "insert"))
        });
        let users: BTreeSet<_> = users.collect();
        if users
            .iter()
            .all(|at| self.definitions[*at].name.is_empty() && self.calls[*at].is_empty())
        {
            return BTreeSet::new();
        }

        let reaching = with_users(self.definitions, users.clone());
        let read = |at: usize| Routine::new(self.engine, &self.definitions[at].sql, table, column);

        let mut showing = BTreeSet::new();
        for caller in all {
            let mut calls = self.calls[caller].iter();
            if calls.any(|it| {
                reaching.contains(&it.routine) && read(caller).passes_value(&it.arguments)
            }) {
                showing.insert(caller);
            }
        }

        for user in &users {
            let sql = &self.definitions[*user].sql;
            for call in &self.calls[*user] {
                if matches_with(self.engine, sql, &column.name, &|token| token == call.start)
                    && read(call.routine).returns_value()
                {
                    showing.insert(call.routine);
                }
            }
        }

        for at in self.receivers(&users, &column.name) {
            if read(at).matches_value(&parameters(self.engine, &self.definitions[at].sql)) {
                showing.insert(at);
            }
        }
        showing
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
