//! The sink's setting `documents`, which must be complete and within the limits. No I/O.

use highwater_connector::{Config, ConfigKey, Importance, KeyType, Problem};
use highwater_pipeline_traits::kind::{DOCUMENTS, DocumentOutline, OutlineMember, member_key};

/// The name of the setting.
pub const SETTING: &str = DOCUMENTS;

/// The definition of the setting.
pub const KEY: ConfigKey = ConfigKey::new(
    SETTING,
    KeyType::String,
    Some(""),
    Importance::Medium,
    "The rows of other tables that each table's documents contain, as JSON. Empty: plain rows.",
);

/// The most levels below a document's root.
pub(crate) const MAX_DEPTH: usize = 3;
/// The most members of one root, on all levels.
pub(crate) const MAX_MEMBERS: usize = 64;
/// The size of the largest document. A larger one is deleted and reported.
pub const MAX_DOCUMENT_BYTES: usize = 4 << 20;

/// Reads the setting. Returns `None` if it has no documents.
///
/// # Errors
/// If the setting is invalid.
pub fn read_outline(config: &Config) -> Result<Option<DocumentOutline>, Problem> {
    let outline = parse_complete(config.text(SETTING))
        .map_err(|cause| Problem::new(SETTING, format!("is invalid: {cause}")))?;
    Ok((!outline.roots.is_empty()).then_some(outline))
}

/// Returns the table of each member, on all levels.
pub(crate) fn member_tables(members: &[OutlineMember]) -> Vec<&str> {
    members.iter().flat_map(OutlineMember::tables).collect()
}

fn parse_complete(json: &str) -> Result<DocumentOutline, String> {
    let outline = DocumentOutline::parse(json)?;
    for (table, members) in &outline.roots {
        check_members(members, table, 1)?;
        if member_tables(members).len() > MAX_MEMBERS {
            return Err(format!("{table} has more than {MAX_MEMBERS} members"));
        }
    }
    Ok(outline)
}

fn check_members(members: &[OutlineMember], outer_path: &str, depth: usize) -> Result<(), String> {
    for member in members {
        let path = member_key(outer_path, &member.name);
        if depth > MAX_DEPTH {
            return Err(format!("{path} is nested more than {MAX_DEPTH} levels deep"));
        }
        if member.name.is_empty() {
            return Err(format!("a member of {outer_path} has no name"));
        }
        if member.by.is_empty() {
            return Err(format!("{path} needs a column in `by`"));
        }
        if !member.to.is_empty() {
            return Err(format!("{path} cannot have `to`, which the source's foreign key decides"));
        }
        check_members(&member.members, &path, depth + 1)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(depth: usize) -> String {
        let open = r#"{"m":{"one":"s.t","by":["a"],"with":"#.repeat(depth);
        format!(r#"{{"s.t":{open}{{}}{}}}"#, "}}".repeat(depth))
    }

    #[test]
    fn a_mistake_is_named() {
        assert!(parse_complete(&nested(MAX_DEPTH)).is_ok());
        for (json, cause) in [
            (nested(MAX_DEPTH + 1).as_str(), "s.t.m.m.m.m is nested more than 3 levels"),
            (r#"{"t":{"m":{"by":["a"]}}}"#, "t.m needs either"),
            (r#"{"t":{"m":{"one":"u"}}}"#, "t.m needs a column"),
            (r#"{"t":{"m":{"one":"u","by":["a"],"on":1}}}"#, "t.m: unknown field `on`"),
        ] {
            let error = parse_complete(json).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
