//! The choices of a cut-over. No I/O.

use highwater_cdc::rules::NewNames;
use highwater_cdc::rules::shape::{self, ShapeSpec};
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Difference, Impact, Marker, Rejected, refused};

use super::CutoverOptions;

/// Returns true if the pipeline has a sequel: a way back or moved destinations, which replace it once
/// its target is complete.
pub(super) const fn has_sequel(marker: &Marker) -> bool {
    marker.reversal.is_some() || marker.relocation.is_some()
}

/// Returns true if a command with these options continues the replacement that `marker` plans.
pub(super) const fn continues(marker: &Marker, options: &CutoverOptions) -> bool {
    if options.check || options.apply_changes {
        return false;
    }
    if options.reverse { marker.reversal.is_some() } else { marker.relocation.is_some() }
}

/// Returns true if the pipeline has the name and the setting that `--reverse` gives it in any release.
pub(super) fn is_way_back(pipeline: &Pipeline) -> bool {
    let name = pipeline.source.name.trim_end_matches(|it: char| it.is_ascii_digit());
    name.ends_with("-back") && pipeline.sink.setting("source.check.enabled") == "false"
}

/// Fails unless the cut-over can do without its source. `removal` is the command that ends it.
pub(super) fn refuse_fallback(
    pipeline: &Pipeline,
    options: &CutoverOptions,
    removal: &str,
) -> Result<(), CommandError> {
    let name = &pipeline.source.name;
    if !is_way_back(pipeline) {
        let what =
            format!("pipeline {name} is no way back, so only its source can complete its target");
        return Err(refused(
            &what,
            "name the pipeline that --reverse has created, or omit --source-lost",
        ));
    }

    if options.check || options.finish || options.reverse || options.apply_changes {
        let what = format!("pipeline {name} has given up its source");
        return Err(refused(&what, format!("to remove it, run {removal}")));
    }
    Ok(())
}

/// Returns true if the cut-over creates the whole schema, whatever the sink's level.
pub(super) fn may_raise_schema(pipeline: &Pipeline, marker: Option<&Marker>) -> bool {
    // A way back has the level with which its source was completed. That source may lack the privileges
    // of the old database, which the full level would then revoke.
    !is_way_back(pipeline) && marker.is_none_or(|it| !it.was_done || it.is_schema_raised)
}

fn shape_of(sink: &Connector) -> Result<ShapeSpec, CommandError> {
    let spec = ShapeSpec::parse(sink.config[shape::SETTING].as_str().unwrap_or_default());
    spec.map_err(|cause| {
        let what = format!("the shape of destination {} cannot be read: {cause}", sink.name);
        refused(&what, "correct it")
    })
}

/// Fails if the sink changes values or names.
pub(super) fn refuse_shape(sink: &Connector, options: &CutoverOptions) -> Result<(), CommandError> {
    let name = &sink.name;
    let spec = shape_of(sink)?;
    let obstacles = [
        (
            spec.new_names() == Some(NewNames::Hold),
            "new: hold",
            "only the reviewed tables and columns",
        ),
        (spec.has_masks(), "mask", "masked values"),
        (spec.has_column_lists(), "columns", "only some columns"),
        (spec.has_renames(), "rename", "other names"),
    ];
    if let Some((_, rule, effect)) = obstacles.into_iter().find(|(applies, ..)| *applies) {
        let what = format!("the copy {name} has {effect}, so it cannot replace its source");
        return Err(refused(&what, format!("cut over to a destination without `{rule}`")));
    }
    if spec.has_filters() && options.reverse {
        let what =
            format!("destination {name} filters rows, so --reverse could overwrite the others");
        return Err(refused(&what, "omit --reverse"));
    }
    Ok(())
}

/// Returns a difference for each of the sink's row filters.
pub(super) fn filters(sink: &Connector) -> Result<Vec<Difference>, CommandError> {
    let spec = shape_of(sink)?;
    let filters = spec.0.iter().filter_map(|(table, rules)| {
        let effect = format!("leaves the target only the rows where {}", rules.filter()?);
        Some(Difference::new(&format!("filter of {table}"), &effect, Impact::Essential))
    });
    Ok(filters.collect())
}

/// Returns the pipeline that the options name, or else the one whose addresses match. Returns `None`
/// if that is not exactly one.
pub(super) fn wanted<'a>(
    pipelines: &'a [Pipeline],
    options: &CutoverOptions,
) -> Option<&'a Pipeline> {
    let is_wanted = |pipeline: &&Pipeline| {
        options.name.as_ref().map_or(pipeline.has_same_hosts, |name| pipeline.source.name == *name)
            && options.sink.as_ref().is_none_or(|sink| pipeline.sink.name == *sink)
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
            "destination {} has write.mode={mode}, so applications would see deleted rows in the target",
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
