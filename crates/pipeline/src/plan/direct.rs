//! Chooses the path of the first copy. No I/O.

use highwater_cdc::direct::SINK_KEY;
use highwater_control::endpoint::Endpoint;
use highwater_control::error::CommandError;
use highwater_control::kind::{Draft, name_taken};
use highwater_verify::Engine;
use serde_json::Value;

pub(crate) const SUGGESTION: &str = "If nothing else needs the existing rows from the trail, --copy direct \
    makes the first copy of a new pipeline faster.";

/// Returns true if a direct copy is possible from a source of this engine to the target at `url`.
pub(crate) fn is_possible(source: Option<Engine>, url: &str) -> bool {
    let target = Endpoint::new("target", url, &|_| None).ok().map(|target| target.engine);
    source == Some(Engine::Postgres) && target == source
}

/// Returns the source's setting for `--copy`, if it needs one.
pub(crate) fn setting(draft: &Draft) -> Result<Option<(String, Value)>, CommandError> {
    let stored = draft.stored_source.as_ref().map(|it| it[SINK_KEY].as_str().unwrap_or_default());
    let sink = match (draft.options.copies_directly, stored) {
        (Some(true), Some(stored)) if stored != draft.sink => {
            let what = format!(
                "connector {} already exists, and only a new one can copy directly",
                draft.name
            );
            return Err(name_taken(what, "omit --copy direct"));
        }
        (Some(true), _) => draft.sink.as_str(),
        (Some(false), Some(stored)) if !stored.is_empty() => "",
        _ => return Ok(None),
    };
    Ok(Some((SINK_KEY.to_owned(), sink.into())))
}
