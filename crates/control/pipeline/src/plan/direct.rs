//! Chooses the path of the first copy. No I/O.

use highwater_cdc::direct::{SINK_KEY, sink_names};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Draft, TargetKind, name_taken};
use highwater_verify::Engine;
use serde_json::Value;

pub(crate) const SUGGESTION: &str = "If nothing else needs the existing rows from the trail, --copy direct \
    makes the first copy of a new pipeline faster.";

/// Returns true if a source of this engine can copy directly to this kind of target.
pub(crate) fn is_possible(source: Option<Engine>, target: &dyn TargetKind) -> bool {
    source.is_some() && target.takes_direct_copy()
}

/// Returns the value of [`SINK_KEY`] for these sinks, whatever their order is (rule U10). Returns
/// `None` if there is no sink, or the list cannot hold one of the names.
pub(crate) fn sink_list(mut sinks: Vec<&str>) -> Option<String> {
    sinks.sort_unstable();
    let list = sinks.join(",");
    let is_readable = !sinks.is_empty() && sink_names(&list).eq(sinks);
    is_readable.then_some(list)
}

/// Returns the source's setting for `--copy`, if it needs one.
pub(crate) fn source_setting(draft: &Draft) -> Result<Option<(String, Value)>, CommandError> {
    let stored = draft.stored_source.as_ref().map(|it| it[SINK_KEY].as_str().unwrap_or_default());
    let sink = match (draft.options.copies_directly, stored) {
        (Some(true), None) => draft.sink.as_str(),
        (Some(true), Some(stored)) if sink_names(stored).any(|sink| sink == draft.sink) => stored,
        (Some(true), Some(_)) => {
            let what = format!(
                "connector {} already exists, and only a new one can copy directly",
                draft.name
            );
            return Err(name_taken(what, "omit --copy direct"));
        }
        (Some(false), Some(stored)) if !stored.is_empty() => "",
        _ => return Ok(None),
    };
    Ok(Some((SINK_KEY.to_owned(), sink.into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_sorted_and_is_read_back() {
        assert_eq!(sink_list(vec!["shop-lake", "shop-db"]).unwrap(), "shop-db,shop-lake");
        for sinks in [vec![], vec!["a,b"], vec!["a", " b"]] {
            assert_eq!(sink_list(sinks), None);
        }
    }
}
