//! Parses a pipeline file into a tree whose nodes have line numbers.

use std::collections::HashSet;

use highwater_connector::files::MAX_BYTES;
use highwater_connector::yaml;
pub(super) use highwater_connector::yaml::{YamlContent, YamlNode};

use super::Mistake;

/// Returns the file's only document.
pub(super) fn parse(text: &str) -> Result<YamlNode, Mistake> {
    if text.len() as u64 > MAX_BYTES {
        let cause = format!("the file is larger than {MAX_BYTES} bytes");
        return Err(Mistake::new(1, cause, "name several tables at once with *"));
    }

    let mut documents = yaml::documents(text, &["stream"])
        .map_err(|error| Mistake::new(error.line, error.cause, error.suggestion))?;
    documents.iter().try_for_each(reject_repeated_keys)?;
    if let Some(second) = documents.get(1) {
        let suggestion = "keep one pipeline in each file";
        return Err(Mistake::new(second.line, "a second document begins", suggestion));
    }
    documents
        .pop()
        .ok_or_else(|| Mistake::new(1, "the file is empty", "begin with name: and source:"))
}

fn reject_repeated_keys(node: &YamlNode) -> Result<(), Mistake> {
    match &node.content {
        YamlContent::Null | YamlContent::Text { .. } => Ok(()),
        YamlContent::List(items) => items.iter().try_for_each(reject_repeated_keys),
        YamlContent::Map(members) => {
            let mut keys = HashSet::new();
            for (key, member) in members {
                reject_repeated_keys(member)?;
                if !keys.insert(key) {
                    let cause = format!("the key {} is repeated", super::fields::shown(key));
                    return Err(Mistake::new(member.line, cause, "keep only one"));
                }
            }
            Ok(())
        }
    }
}
