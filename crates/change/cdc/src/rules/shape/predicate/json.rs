//! Finds the members of JSON values. A member keeps the text that the database has for it.
//!
//! `Image` splits any JSON object into its keys and the JSON texts of their values, in order.

use serde_json::value::RawValue;

use super::expression::Undecidable;
use crate::decode::Image;
use crate::rules::shape::parser::{JsonResult, JsonStep};

/// The way to a member, by the rules of one database.
#[derive(Debug)]
pub(in crate::rules::shape) enum JsonAccess {
    Postgres {
        step: JsonStep,
        result: JsonResult,
        is_jsonb: bool,
    },
    /// `is_mariadb` is `None` if the table's description does not tell the two servers apart.
    MySql {
        keys: Vec<String>,
        result: JsonResult,
        is_mariadb: Option<bool>,
    },
}

impl JsonAccess {
    /// Returns the member, or `None` for NULL.
    pub(super) fn read(&self, document: &str) -> Result<Option<String>, Undecidable> {
        let document = document.trim_ascii();
        match self {
            Self::Postgres { step, result, is_jsonb } => {
                match (postgres_member(document, step, *is_jsonb)?, result) {
                    (Some(json), JsonResult::Json) => Ok(Some(json.to_owned())),
                    (None | Some("null"), _) => Ok(None),
                    (Some(json), _) => unquoted(json).map(Some),
                }
            }
            Self::MySql { keys, result, is_mariadb } => {
                match (mysql_member(document, keys)?, result) {
                    (Some(json), JsonResult::Json) => Ok(Some(json.to_owned())),
                    (None, _) | (Some("null"), JsonResult::Scalar) => Ok(None),
                    // For an object or an array, `JSON_VALUE` returns NULL in MariaDB, and its text in MySQL.
                    (Some(json), JsonResult::Scalar) if json.starts_with(['{', '[']) => {
                        match is_mariadb {
                            Some(true) => Ok(None),
                            Some(false) => Ok(Some(json.to_owned())),
                            None => Err(Undecidable),
                        }
                    }
                    // Unlike PostgreSQL's `->>`, `JSON_UNQUOTE` returns a JSON null as the text `null`.
                    (Some(json), _) => unquoted(json).map(Some),
                }
            }
        }
    }
}

fn postgres_member<'a>(
    json: &'a str,
    step: &JsonStep,
    is_jsonb: bool,
) -> Result<Option<&'a str>, Undecidable> {
    match (step, json.as_bytes().first()) {
        // Of equal keys, the last one counts.
        (JsonStep::Key(key), Some(b'{')) => {
            let Image(members) = parse(json)?;
            Ok(members.iter().rev().find(|(name, _)| name == key).map(|(_, value)| *value))
        }
        (JsonStep::Index(index), Some(b'[')) => {
            let elements: Vec<&RawValue> = parse(json)?;
            let distance = index.unsigned_abs() as usize;
            let at = if *index < 0 { elements.len().checked_sub(distance) } else { Some(distance) };
            Ok(at.and_then(|at| elements.get(at).copied()).map(RawValue::get))
        }
        // `jsonb` stores a scalar as an array of one element.
        (JsonStep::Index(0 | -1), Some(first)) if is_jsonb && *first != b'{' => Ok(Some(json)),
        _ => Ok(None),
    }
}

fn mysql_member<'a>(mut json: &'a str, keys: &[String]) -> Result<Option<&'a str>, Undecidable> {
    for key in keys {
        if !json.starts_with('{') {
            return Ok(None);
        }
        let Some(member) = parse::<Image<'a>>(json)?.value(key) else { return Ok(None) };
        json = member;
    }
    Ok(Some(json))
}

/// Returns true if `key` is a key of the object, a string in the array, or the string itself.
pub(super) fn has_key(json: &str, key: &str) -> Result<bool, Undecidable> {
    let is_key = |json: &str| parse::<String>(json).is_ok_and(|text| text == key);
    Ok(match json.as_bytes().first() {
        Some(b'{') => parse::<Image<'_>>(json)?.value(key).is_some(),
        Some(b'[') => parse::<Vec<&RawValue>>(json)?.iter().any(|it| is_key(it.get())),
        _ => is_key(json),
    })
}

fn unquoted(json: &str) -> Result<String, Undecidable> {
    if json.starts_with('"') { parse(json) } else { Ok(json.to_owned()) }
}

fn parse<'a, T: serde::Deserialize<'a>>(json: &'a str) -> Result<T, Undecidable> {
    serde_json::from_str(json).map_err(|_| Undecidable)
}
