//! Decides which requests may use a file's `overwrite: true` (rule R15). No I/O.
//!
//! Consent to overwrite covers one act, so a server that applies the file again after a restart must not reuse it.
//! A takeover is the setup of a pipeline by `--recover`. It is recognized by a setting of the source.

use highwater_pipeline_traits::kind::setting;

use crate::file::PipelineSpec;
use crate::model::pipeline::Pipeline;
use crate::plan::changes::Changes;

/// The source's setting while `--recover` sets a pipeline up again.
const RECOVERY_GAP: &str = "recovery.gap.enabled";

/// Returns true if a restart can repeat the request. An edit and a takeover come from a person.
pub(crate) fn is_from_file(spec: &PipelineSpec, changes: &Changes<'_>) -> bool {
    !spec.is_edit && !is_takeover(changes)
}

/// Returns true while `--recover` sets the pipeline up again. It gives every copy `overwrite: true`.
pub(crate) fn is_takeover(changes: &Changes<'_>) -> bool {
    setting(&changes.source.after, RECOVERY_GAP).eq_ignore_ascii_case("true")
}

/// Returns true for the file that `--recover` sends. It cannot resolve a URL's references, so it may give a
/// webhook `overwrite: true` too.
pub(crate) fn is_takeover_file(spec: &PipelineSpec) -> bool {
    spec.source.settings.get(RECOVERY_GAP).is_some_and(|it| it.value.eq_ignore_ascii_case("true"))
}

/// Returns true for each change that `--recover` makes, including the last, which removes its settings.
pub(crate) fn is_part_of_takeover(changes: &Changes<'_>) -> bool {
    let mut configs = changes.source.before.iter().chain([&changes.source.after]);
    configs.any(|config| setting(config, RECOVERY_GAP).eq_ignore_ascii_case("true"))
}

/// Returns true if a file has created this sink, and the pipeline's connectors were deleted since, as
/// `highwater cutover --finish` does. Release 0.4.0 leaves no other trace of that in the data folder.
pub(crate) fn was_applied(pipeline: &Pipeline, sink: &str) -> bool {
    pipeline.source.is_none() && pipeline.record.known_keys.contains_key(sink)
}
