//! Classifies a DDL statement by its first words. Its actual effect is read from the dictionary.

use super::ddl_words::{Word, Words, words};
use crate::TableName;

/// An object name as written in a statement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WrittenName {
    /// The owner. `None` if the statement relies on the session's schema.
    pub owner: Option<String>,
    /// The object's name, in the dictionary's spelling.
    pub name: String,
}

/// The kind of a DDL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DdlClass {
    /// A table was created or restored from the recycle bin.
    Create,
    /// Columns of a table changed.
    Columns,
    /// A table's constraints changed, so its key may have changed.
    Constraints,
    /// Supplemental logging of a table changed.
    Logging,
    /// A table was renamed.
    Rename {
        /// The new name.
        to: WrittenName,
    },
    /// A table's partitions changed, which affects its object numbers and possibly its rows.
    Partition,
    /// A table was truncated.
    Truncate,
    /// A table was dropped.
    Drop,
    /// A unique index was created, or an index was dropped or altered, so a table's key may have
    /// changed.
    Index {
        /// The index's name.
        index: WrittenName,
        /// The indexed table, if the statement names it.
        on: Option<WrittenName>,
    },
    /// Neither rows nor their layout changed.
    NoChange,
    /// The DDL statement is not recognized. As a precaution, the connector reads the object IDs and
    /// the table definition again, and publishes the statement to consumers.
    Unknown,
}

impl DdlClass {
    /// Returns true if the table's definition must be read from the data dictionary to learn the
    /// statement's effect.
    pub(crate) const fn reads_layout(&self) -> bool {
        matches!(
            self,
            Self::Create
                | Self::Columns
                | Self::Constraints
                | Self::Logging
                | Self::Index { .. }
                | Self::Unknown
        )
    }

    /// Returns the class's name as used in records and events.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Columns => "columns",
            Self::Constraints => "constraints",
            Self::Logging => "logging",
            Self::Rename { .. } => "rename",
            Self::Partition => "partition",
            Self::Truncate => "truncate",
            Self::Drop => "drop",
            Self::Index { .. } => "index",
            Self::NoChange => "no-change",
            Self::Unknown => "unknown",
        }
    }
}

/// Object kinds whose definition is free text that may contain TABLE, as in
/// `CREATE TYPE t AS TABLE OF NUMBER`.
const OBJECTS_WITH_TEXT: [&str; 10] = [
    "CONTEXT",
    "FUNCTION",
    "INDEX",
    "JAVA",
    "LIBRARY",
    "PACKAGE",
    "PROCEDURE",
    "TRIGGER",
    "TYPE",
    "VIEW",
];
/// Maximum number of words searched between CREATE and TABLE. No Oracle release allows more than
/// five.
const LONGEST_PREFIX: usize = 8;
const CONSTRAINTS: [&str; 5] = ["CONSTRAINT", "PRIMARY", "UNIQUE", "FOREIGN", "CHECK"];
pub(crate) const PARTITIONS: [&str; 4] =
    ["PARTITION", "PARTITIONS", "SUBPARTITION", "SUBPARTITIONS"];
/// First words of ALTER TABLE clauses that affect only storage or access, not the rows' layout.
const STORAGE: [&str; 49] = [
    "ACCESS",
    "ALLOCATE",
    "ANNOTATIONS",
    "CACHE",
    "CLUSTERING",
    "COLUMN",
    "COMPRESS",
    "DEALLOCATE",
    "DEFAULT",
    "FILESYSTEM_LIKE_LOGGING",
    "FLASHBACK",
    "HASHKEYS",
    "ILM",
    "INCLUDING",
    "INDEXING",
    "INITRANS",
    "INMEMORY",
    "LOCATION",
    "LOGGING",
    "MAPPING",
    "MAXTRANS",
    "MEMOPTIMIZE",
    "MINIMIZE",
    "MONITORING",
    "MOVE",
    "NO",
    "NOCACHE",
    "NOCOMPRESS",
    "NOLOGGING",
    "NOMAPPING",
    "NOMINIMIZE",
    "NOMONITORING",
    "NOPARALLEL",
    "NOROWDEPENDENCIES",
    "OVERFLOW",
    "PARALLEL",
    "PCTFREE",
    "PCTTHRESHOLD",
    "PCTUSED",
    "PROJECT",
    "READ",
    "REJECT",
    "REKEY",
    "RESULT_CACHE",
    "ROW",
    "ROWDEPENDENCIES",
    "SHRINK",
    "STORAGE",
    "UPGRADE",
];

/// Classifies a DDL statement.
pub(crate) fn classify(sql: &str) -> DdlClass {
    let mut rest = words(sql);
    let Some(Word::Plain(verb)) = rest.next() else { return DdlClass::Unknown };
    match verb.as_str() {
        "CREATE" => create(rest),
        "ALTER" => alter(rest),
        "DROP" => drop_object(rest),
        "TRUNCATE" if rest.next().is_some_and(|word| word.is("TABLE")) => DdlClass::Truncate,
        "RENAME" => rename(rest),
        "FLASHBACK" => flashback(rest),
        "COMMENT" | "GRANT" | "REVOKE" | "ANALYZE" | "AUDIT" | "NOAUDIT" | "PURGE"
        | "ASSOCIATE" | "DISASSOCIATE" => DdlClass::NoChange,
        _ => DdlClass::Unknown,
    }
}

/// Returns the name of the first table that a DDL statement mentions, if the statement is about a
/// table.
pub(crate) fn table_named(sql: &str) -> Option<WrittenName> {
    let mut rest = words(sql);
    if !rest.next()?.is("RENAME") && !matches!(object(&mut rest), Object::Table) {
        return None;
    }
    name(&mut rest)
}

/// Returns true if a statement exchanges a partition of the table `altered` with the table `other`.
///
/// The redo does not have the session's schema. Unless the statement implies that schema, a name
/// without an owner matches a table of any owner.
pub(crate) fn exchanges_with(sql: &str, altered: &TableName, other: &TableName) -> bool {
    let mut rest = words(sql);
    if !["ALTER", "TABLE"].iter().all(|keyword| rest.next().is_some_and(|word| word.is(keyword))) {
        return false;
    }
    let Some(first) = name(&mut rest) else { return false };
    let is_exchange = begins_with(&rest, &["EXCHANGE"]) && rest.any(|word| word.is("TABLE"));
    let Some(second) = name(&mut rest).filter(|_| is_exchange) else { return false };
    let is_any_owner = second.owner.is_none() && first.owner.is_some();
    second.beside(if is_any_owner { other } else { altered }) == *other && altered.pdb == other.pdb
}

/// The kind of object that CREATE or DROP names.
enum Object {
    Table,
    UniqueIndex,
    Index,
    Other,
}

/// Consumes the words that name an object kind, and returns that kind.
fn object(rest: &mut Words<'_>) -> Object {
    let mut is_unique = false;
    let mut is_materialized = false;
    for word in rest.clone().take(LONGEST_PREFIX) {
        rest.next();
        match word {
            Word::Plain(word) if word == "TABLE" => return Object::Table,
            Word::Plain(word) if word == "MATERIALIZED" => is_materialized = true,
            // A materialized view stores its rows in a table of the same name.
            Word::Plain(word) if word == "VIEW" && is_materialized => return view(rest),
            Word::Plain(word) if word == "UNIQUE" => is_unique = true,
            Word::Plain(word) if word == "INDEX" && is_unique => return Object::UniqueIndex,
            Word::Plain(word) if word == "INDEX" => return Object::Index,
            Word::Plain(word) if !OBJECTS_WITH_TEXT.contains(&word.as_str()) => {}
            _ => return Object::Other,
        }
    }
    Object::Other
}

fn view(rest: &Words<'_>) -> Object {
    let is_log = rest.clone().next().is_some_and(|word| word.is("LOG"));
    if is_log { Object::Other } else { Object::Table }
}

fn create(mut rest: Words<'_>) -> DdlClass {
    match object(&mut rest) {
        Object::Table => DdlClass::Create,
        Object::UniqueIndex => create_index(rest).unwrap_or(DdlClass::Unknown),
        Object::Index | Object::Other => DdlClass::NoChange,
    }
}

fn create_index(mut rest: Words<'_>) -> Option<DdlClass> {
    let index = name(&mut rest)?;
    let on = rest.find(|word| word.is("ON")).and_then(|_| name(&mut rest));
    Some(DdlClass::Index { index, on })
}

fn drop_object(mut rest: Words<'_>) -> DdlClass {
    match object(&mut rest) {
        Object::Table => classify_table_drop(rest),
        Object::Index | Object::UniqueIndex => classify_index_change(rest),
        Object::Other => DdlClass::NoChange,
    }
}

/// Classifies a DROP of a table or materialized view. With PRESERVE TABLE, the view's table
/// remains.
fn classify_table_drop(mut rest: Words<'_>) -> DdlClass {
    let is_named = name(&mut rest).is_some();
    if is_named && begins_with(&rest, &["PRESERVE"]) { DdlClass::NoChange } else { DdlClass::Drop }
}

fn classify_index_change(mut rest: Words<'_>) -> DdlClass {
    let index = name(&mut rest).map(|index| DdlClass::Index { index, on: None });
    index.unwrap_or(DdlClass::Unknown)
}

fn rename(mut rest: Words<'_>) -> DdlClass {
    let to = name(&mut rest).and_then(|_| rest.find(|word| word.is("TO")));
    renamed(to.and_then(|_| name(&mut rest)))
}

fn renamed(to: Option<WrittenName>) -> DdlClass {
    to.map_or(DdlClass::Unknown, |to| DdlClass::Rename { to })
}

/// Classifies a FLASHBACK. A restore from the recycle bin creates the table, whereas a flashback to
/// an SCN changes its rows one by one.
fn flashback(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        Some(word) if word.is("TABLE") && rest.any(|word| word.is("DROP")) => DdlClass::Create,
        _ => DdlClass::NoChange,
    }
}

fn alter(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        Some(Word::Plain(word)) if word == "TABLE" => alter_table(rest),
        Some(Word::Plain(word)) if word == "INDEX" => alter_index(rest),
        _ => DdlClass::NoChange,
    }
}

/// Classifies an ALTER INDEX. A table's record key may be its first usable unique index by name, so
/// RENAME, REBUILD or UNUSABLE may change the key.
fn alter_index(rest: Words<'_>) -> DdlClass {
    let mut after = rest.clone();
    let may_change_key = name(&mut after)
        .and_then(|_| after.next())
        .is_some_and(|word| word.is_any(&["RENAME", "UNUSABLE", "REBUILD"]));
    if may_change_key { classify_index_change(rest) } else { DdlClass::NoChange }
}

fn alter_table(mut rest: Words<'_>) -> DdlClass {
    if name(&mut rest).is_none() {
        return DdlClass::Unknown;
    }

    let clauses = rest.clone();
    let Some(Word::Plain(verb)) = rest.next() else { return DdlClass::Unknown };
    match verb.as_str() {
        "ADD" => add(rest),
        "DROP" => drop_part(rest),
        "MODIFY" => modify(rest),
        "RENAME" => rename_part(rest),
        "SET" => set(rest),
        "SPLIT" | "MERGE" | "EXCHANGE" | "TRUNCATE" => DdlClass::Partition,
        "COALESCE" if begins_with(&rest, &PARTITIONS) => DdlClass::Partition,
        "COALESCE" => DdlClass::NoChange,
        "ENABLE" | "DISABLE" | "VALIDATE" | "NOVALIDATE" => enable(rest),
        verb if STORAGE.contains(&verb) => storage(verb, clauses),
        _ => DdlClass::Unknown,
    }
}

fn begins_with(rest: &Words<'_>, keywords: &[&str]) -> bool {
    rest.clone().next().is_some_and(|word| word.is_any(keywords))
}

/// Classifies ALTER TABLE ADD. Parentheses may contain columns, constraints or both.
fn add(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        Some(Word::Open) if begins_with(&rest, &CONSTRAINTS) => DdlClass::Constraints,
        Some(Word::Open) if begins_with(&rest, &["SUPPLEMENTAL"]) => DdlClass::Logging,
        Some(word) if word.is_any(&CONSTRAINTS) => DdlClass::Constraints,
        Some(word) if word.is("SUPPLEMENTAL") => DdlClass::Logging,
        Some(word) if word.is_any(&PARTITIONS) => DdlClass::Partition,
        Some(word) if word.is_any(&["CLUSTERING", "OVERFLOW"]) => DdlClass::NoChange,
        Some(_) => DdlClass::Columns,
        None => DdlClass::Unknown,
    }
}

fn drop_part(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        Some(Word::Open) => DdlClass::Columns,
        Some(word) if word.is_any(&["COLUMN", "COLUMNS", "PERIOD"]) => DdlClass::Columns,
        Some(word) if word.is_any(&["UNUSED", "CLUSTERING"]) => DdlClass::NoChange,
        Some(word) if word.is_any(&CONSTRAINTS) => DdlClass::Constraints,
        Some(word) if word.is("SUPPLEMENTAL") => DdlClass::Logging,
        Some(word) if word.is_any(&PARTITIONS) => DdlClass::Partition,
        _ => DdlClass::Unknown,
    }
}

fn modify(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        // `MODIFY LOB (c) (...)`, and not a column of that name.
        Some(word) if word.is("LOB") && matches!(rest.clone().next(), Some(Word::Open)) => {
            DdlClass::NoChange
        }
        Some(word) if word.is_any(&["VARRAY", "NESTED", "OPAQUE", "CLUSTERING"]) => {
            DdlClass::NoChange
        }
        Some(word) if word.is_any(&CONSTRAINTS) => DdlClass::Constraints,
        Some(word) if word.is_any(&PARTITIONS) => DdlClass::Partition,
        Some(word) if word.is_any(&["DEFAULT", "NONPARTITIONED"]) => DdlClass::Partition,
        Some(_) => DdlClass::Columns,
        None => DdlClass::Unknown,
    }
}

fn rename_part(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        Some(word) if word.is("TO") => renamed(name(&mut rest)),
        Some(word) if word.is("COLUMN") => DdlClass::Columns,
        Some(word) if word.is("CONSTRAINT") || word.is_any(&PARTITIONS) => DdlClass::NoChange,
        _ => DdlClass::Unknown,
    }
}

/// Classifies ALTER TABLE SET, which concerns either unused columns or future partitions.
fn set(mut rest: Words<'_>) -> DdlClass {
    match rest.next() {
        Some(word) if word.is("UNUSED") => DdlClass::Columns,
        Some(word) if word.is_any(&["INTERVAL", "STORE", "SUBPARTITION", "PARTITIONING"]) => {
            DdlClass::Partition
        }
        _ => DdlClass::Unknown,
    }
}

fn enable(rest: Words<'_>) -> DdlClass {
    match rest.clone().find(|word| !word.is_any(&["VALIDATE", "NOVALIDATE"])) {
        Some(word) if word.is_any(&CONSTRAINTS) => DdlClass::Constraints,
        // LOGICAL REPLICATION controls supplemental logging.
        Some(word) if word.is("LOGICAL") => DdlClass::Logging,
        Some(_) => DdlClass::NoChange,
        None => DdlClass::Unknown,
    }
}

/// Classifies an ALTER TABLE statement whose first clause concerns storage.
///
/// If ADD, MODIFY or DROP appears later, the statement is classified as a column change. This does
/// not apply after ILM, NO or ANNOTATIONS, because those clauses contain the same keywords.
fn storage(verb: &str, clauses: Words<'_>) -> DdlClass {
    let has_own_keywords = matches!(verb, "ILM" | "NO" | "ANNOTATIONS");
    let has_column_clause = !has_own_keywords
        && outside_parentheses(clauses).any(|word| word.is_any(&["ADD", "MODIFY", "DROP"]));
    if has_column_clause { DdlClass::Columns } else { DdlClass::NoChange }
}

/// Returns the words outside parentheses.
fn outside_parentheses(words: Words<'_>) -> impl Iterator<Item = Word> {
    let mut depth = 0_usize;
    words.filter(move |word| {
        match word {
            Word::Open => depth = depth.saturating_add(1),
            Word::Close => depth = depth.saturating_sub(1),
            Word::Plain(_) | Word::Name(_) => return depth == 0,
        }
        false
    })
}

/// Parses the next name, skipping IF EXISTS or IF NOT EXISTS.
fn name(rest: &mut Words<'_>) -> Option<WrittenName> {
    skip_condition(rest);
    let mut parts = rest.next()?.into_name()?;
    let name = parts.pop()?;
    Some(WrittenName { owner: parts.pop(), name })
}

fn skip_condition(rest: &mut Words<'_>) {
    for condition in [&["IF", "EXISTS"][..], &["IF", "NOT", "EXISTS"]] {
        let mut ahead = rest.clone();
        if condition.iter().all(|keyword| ahead.next().is_some_and(|word| word.is(keyword))) {
            *rest = ahead;
            return;
        }
    }
}

#[cfg(test)]
mod tests;
