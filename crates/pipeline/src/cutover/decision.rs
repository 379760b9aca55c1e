//! The choices of a cut-over. No I/O.

use highwater_control::connector::{Connector, Pipeline};
use highwater_control::error::CommandError;
use highwater_control::kind::{Marker, Phase, Rejected, refused};

use super::CutoverOptions;

/// The point at which a run begins.
#[derive(Debug)]
pub(super) enum Entry {
    /// The target must catch up and be verified.
    Prepare,
    /// An interrupted run has verified the target and stopped the sink.
    Switch(Marker),
    /// Applications may be using the target.
    Repeat(Marker),
    /// Only `--finish` may continue.
    RemovalBegun,
    /// There is no cut-over after which changes could be applied.
    NotCutOver,
}

pub(super) fn entry(
    marker: Option<Marker>,
    is_sink_stopped: bool,
    options: &CutoverOptions,
) -> Entry {
    match marker {
        Some(marker) if is_sink_stopped && marker.phase == Phase::Removing => Entry::RemovalBegun,
        Some(marker) if marker.is_final() => Entry::Repeat(marker),
        _ if options.apply_changes => Entry::NotCutOver,
        // A sink that still runs may have written since the verification.
        Some(marker) if is_sink_stopped && marker.phase == Phase::Verified => Entry::Switch(marker),
        _ => Entry::Prepare,
    }
}

/// Returns the pipeline of the source connector `name`, or else the one whose addresses match.
/// Returns `None` if that is not exactly one.
pub(super) fn wanted<'a>(pipelines: &'a [Pipeline], name: Option<&str>) -> Option<&'a Pipeline> {
    let is_wanted = |pipeline: &&Pipeline| {
        name.map_or(pipeline.has_same_hosts, |name| pipeline.source.name == name)
    };
    let mut wanted: Vec<_> = pipelines.iter().filter(is_wanted).collect();
    if wanted.len() > 1 {
        wanted.retain(|pipeline| pipeline.has_same_hosts);
    }
    let [pipeline] = wanted.try_into().ok()?;
    Some(pipeline)
}

/// Fails if the sink keeps the rows that the source has deleted.
pub(super) fn refuse_kept_rows(sink: &Connector) -> Result<(), CommandError> {
    if let mode @ ("history" | "soft_delete") = sink.setting("write.mode").as_str() {
        let what = format!(
            "connector {} has write.mode={mode}, so applications would see deleted rows in the target",
            sink.name
        );
        return Err(refused(&what, "replicate into another target with the default write.mode"));
    }
    Ok(())
}

/// Returns true if the cut-over may succeed without the `rejected` definitions.
pub(super) fn tolerates(rejected: &[&Rejected], options: &CutoverOptions) -> bool {
    options.accept_rejected || !rejected.iter().any(|object| options.strict || object.is_essential)
}
