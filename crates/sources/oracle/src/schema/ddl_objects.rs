//! Decides whether a DDL statement may create, drop or replace tables or partitions. After such a
//! statement, the object IDs of the captured tables must be looked up again.

use super::ddl_class::{DdlClass, PARTITIONS, classify};
use super::ddl_words::{Word, words};

/// Verbs of statements that never change an object.
const HARMLESS: [&str; 8] =
    ["COMMENT", "GRANT", "REVOKE", "ANALYZE", "AUDIT", "NOAUDIT", "ASSOCIATE", "DISASSOCIATE"];

/// Kinds of database object that are not tables and contain no tables.
///
/// Materialized views are not listed, because each has a table. Users and tablespaces are not
/// listed, because dropping one drops its tables.
const NOT_TABLES: [&str; 17] = [
    "CONTEXT",
    "DIMENSION",
    "DIRECTORY",
    "FUNCTION",
    "INDEX",
    "INDEXTYPE",
    "LIBRARY",
    "OPERATOR",
    "PACKAGE",
    "PROCEDURE",
    "PROFILE",
    "ROLE",
    "SEQUENCE",
    "SYNONYM",
    "TRIGGER",
    "TYPE",
    "VIEW",
];

/// Words that may appear between CREATE, ALTER or DROP and the object kind.
const MODIFIERS: [&str; 16] = [
    "BITMAP",
    "EDITIONABLE",
    "EDITIONING",
    "EXISTS",
    "FORCE",
    "IF",
    "MULTIVALUE",
    "NO",
    "NOFORCE",
    "NONEDITIONABLE",
    "NOT",
    "OR",
    "PUBLIC",
    "REPLACE",
    "SHARED",
    "UNIQUE",
];

/// Returns true if the object IDs of the captured tables must be looked up again after a DDL
/// statement.
///
/// Returns false only for statements that are known to be harmless. An unnecessary lookup is cheap,
/// but a missed object ID loses that object's changes.
pub(crate) fn refreshes_objects(sql: &str) -> bool {
    match classify(sql) {
        DdlClass::Create
        | DdlClass::Rename { .. }
        | DdlClass::Partition
        | DdlClass::Drop
        | DdlClass::Unknown => true,
        DdlClass::Truncate | DdlClass::Index { .. } => false,
        DdlClass::Columns | DdlClass::Constraints | DdlClass::Logging => names_objects(sql),
        DdlClass::NoChange => is_unfamiliar(sql),
    }
}

/// Returns true if a statement mentions partitions or nested tables, which have their own object
/// numbers.
fn names_objects(sql: &str) -> bool {
    words(sql).any(|word| word.is_any(&PARTITIONS) || word.is("NESTED"))
}

fn is_unfamiliar(sql: &str) -> bool {
    let mut rest = words(sql);
    match rest.next() {
        Some(verb) if verb.is_any(&HARMLESS) => false,
        Some(verb) if verb.is_any(&["CREATE", "ALTER", "DROP"]) => {
            match rest.find(|word| !word.is_any(&MODIFIERS)) {
                Some(Word::Plain(kind)) if kind == "TABLE" => names_objects(sql),
                Some(Word::Plain(kind)) => !NOT_TABLES.contains(&kind.as_str()),
                _ => true,
            }
        }
        _ => true,
    }
}
