//! Recognizes the intended differences between a source's definitions and those of a copy with `where`.
//! No I/O.
//!
//! Such a copy must not show the values of the rows that it lacks. It therefore has no comments, and has
//! text in place of an enum whose labels could show them. In PostgreSQL, that is a domain of the same name.
//!
//! A *gap* is one difference. An item's `content` is the text that is compared, and its `creation` is the
//! statement that creates it.

use super::compare::DefinitionGap;
use super::item::{DefinitionItem, ItemClass};
use super::spelling::tokens;
use crate::definitions::shaped::{comments, mysql_text_type};
use crate::definitions::text::mentions;
use crate::shared::types::Engine;

/// Removes the gaps that are only a removed comment, or an enum that the copy has as text.
pub(super) fn remove_intended(engine: Engine, gaps: &mut Vec<DefinitionGap<'_>>) {
    let enums: Vec<_> = gaps.iter().filter_map(replaced_enum).collect();
    // An item with a `commented_kind` is a comment on an object.
    gaps.retain(|gap| match gap {
        DefinitionGap::Surplus(_) => true,
        DefinitionGap::Missing(source) => source.commented_kind.is_none(),
        DefinitionGap::Changed { source, target } => {
            source.commented_kind.is_none()
                && !has_same_code(engine, source, target)
                && !is_enum_as_text(source, target, &enums)
        }
    });
}

/// Returns the name of a PostgreSQL enum that is a domain in the copy.
fn replaced_enum(gap: &DefinitionGap<'_>) -> Option<String> {
    let DefinitionGap::Changed { source, target } = gap else { return None };
    // The content of a type begins with its `typtype`: `e{LABELS}` for an enum, `d(BASE,` for a domain.
    let is_replaced = source.class() == ItemClass::Type
        && source.content.starts_with("e{")
        && target.content.starts_with("d(text,");
    is_replaced.then(|| source.name.clone())
}

/// Returns true for a routine or a trigger that differs only in its comments and spacing.
pub(super) fn has_same_code(
    engine: Engine,
    source: &DefinitionItem,
    target: &DefinitionItem,
) -> bool {
    if !matches!(source.class(), ItemClass::Routine | ItemClass::Action) || source.is_unreadable {
        return false;
    }

    // MySQL's content is a list of tokens, in which comments can no longer be recognized.
    let is_mysql = engine == Engine::MySql;
    let definitions = [source, target].map(|it| if is_mysql { &it.creation } else { &it.content });
    let [original, copied] = definitions.map(|sql| comments::without(engine, sql));
    !original.is_empty()
        && sql_modes(source) == sql_modes(target)
        && tokens(&original, is_mysql) == tokens(&copied, is_mysql)
}

/// Returns the modes of a MySQL routine, without the one that no copy gets.
fn sql_modes(item: &DefinitionItem) -> Vec<&str> {
    let modes = item.sql_mode.iter().flat_map(|modes| modes.split(','));
    modes.filter(|mode| *mode != "NO_AUTO_CREATE_USER").collect()
}

fn is_enum_as_text(source: &DefinitionItem, target: &DefinitionItem, enums: &[String]) -> bool {
    match source.class() {
        ItemClass::Type => enums.contains(&source.name),
        // MySQL has no named types. A column's content is its type and its collation.
        ItemClass::Column => is_mysql_replacement(&source.content, &target.content),
        // A routine's body is stored as it was written.
        ItemClass::Routine => false,
        // PostgreSQL prints an expression on a domain with additional casts.
        _ => {
            enums.iter().any(|name| mentions(&source.content, name))
                && without_casts(&source.content, enums) == without_casts(&target.content, enums)
        }
    }
}

/// Returns true if `copied` is exactly the type that replaces an enum or a set. Both end with a collation.
fn is_mysql_replacement(original: &str, copied: &str) -> bool {
    let Some((declared, collation)) = original.rsplit_once(')') else { return false };
    (declared.starts_with("enum(") || declared.starts_with("set("))
        && copied.strip_suffix(collation) == Some(mysql_text_type(declared))
}

/// Returns the tokens of `sql`, except those that a cast to text or to one of the `enums` can have.
fn without_casts<'a>(sql: &'a str, enums: &[String]) -> Vec<&'a str> {
    let has_escapes = false;
    let mut of_casts = tokens("()::text[]", has_escapes);
    of_casts.extend(enums.iter().flat_map(|name| tokens(name, has_escapes)));
    let mut rest = tokens(sql, has_escapes);
    rest.retain(|token| !of_casts.contains(token));
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_replacement_of_a_mysql_enum_is_intended() {
        let original = "enum('a)','b')utf8mb4_bin";
        assert!(is_mysql_replacement(original, "varchar(255)utf8mb4_bin"));
        assert!(is_mysql_replacement("set('a')latin1_bin", "varchar(2000)latin1_bin"));
        assert!(!is_mysql_replacement(original, "varchar(1)utf8mb4_bin"));
        assert!(!is_mysql_replacement(original, "varchar(255)latin1_bin"));
    }
}
