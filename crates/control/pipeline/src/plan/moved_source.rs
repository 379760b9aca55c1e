//! Adapts a file from before a cut-over to the pipeline whose source has moved, so that the rest of
//! the file still applies. No I/O but for the resolution of references.

use highwater_pipeline_traits::connector::{Connector, PASSWORD};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::text::safe;
use serde_json::json;

use super::export::source_url;
use super::url_references::resolve_url;
use crate::file::{PipelineSpec, Text};
use crate::membership::reads;
use crate::model::Context;
use crate::model::pipeline::{ObservedPipelines, Pipeline, form_of};
use crate::source::ADOPT;

/// The setting that a cut-over turns off in each source that it moves.
pub(crate) const BOOKKEEPING_TABLES: &str = "bookkeeping.tables.enabled";

/// The settings under `database.` that do not describe a connection.
const PORTABLE: [&str; 7] = [
    "include.list",
    "exclude.list",
    "whitelist",
    "blacklist",
    "server.id",
    "answer.timeout.ms",
    "query.timeout.ms",
];

/// The parameters of a URL that qualify the file's table names.
const SCHEMA_PARAMETERS: [&str; 3] = ["schema=", "currentSchema=", "search_path="];

/// Returns true for a source's setting that is not valid in another database.
pub(crate) fn is_tied_to_database(key: &str) -> bool {
    key == ADOPT
        || key.starts_with("driver.")
        || key.strip_prefix("database.").is_some_and(|rest| !PORTABLE.contains(&rest))
}

/// Replaces the address that the source has left, and removes the destinations that were cut over or
/// promoted.
pub(crate) fn after_cutover(
    context: Context<'_>,
    spec: &PipelineSpec,
    observed: &ObservedPipelines,
) -> PipelineSpec {
    let mut adapted = spec.clone();
    let Some(pipeline) = observed.pipelines.get(spec.name()) else { return adapted };
    let Some(source) = &pipeline.source else { return adapted };
    let warn = |text: String| context.api.operator().warn(&safe(text));

    let moved = pipeline.record.source_moves().map(|it| (&it.sink, "cut over"));
    let promoted = pipeline.record.promotions.iter().filter(|it| it.is_complete);
    for (sink, fate) in moved.chain(promoted.map(|it| (&it.sink, "promoted"))) {
        let position = adapted.destinations.iter().position(|it| spec.part_name(it) == *sink);
        if let Some(position) = position
            && pipeline.member(sink, false).is_none()
        {
            let key = adapted.destinations.remove(position).key;
            warn(format!(
                "destination {key} is ignored, because it was {fate}; remove it from the file, \
                 and give any new destination another name"
            ));
        }
    }

    if let Some(written) = &spec.source.url
        && let Some(written) = former_database(context, pipeline, &written.value)
        && let Some(form) = form_of(context.kinds, &source.config)
        && let Some(url) = source_url(context, form, source)
    {
        let url = with_schemas_of(url, &written);
        warn(format!(
            "the source's url is ignored, because a cut-over has moved it; write url: {url}"
        ));
        let line = spec.source.line;
        let password = source.shown.get(PASSWORD).filter(|it| !it.is_empty());
        adapted.source.url = Some(Text { value: url, line });
        adapted.source.password = password.map(|it| Text { value: it.clone(), line });
        adapted.source.settings.retain(|key, _| !is_tied_to_database(key));
    }
    adapted
}

/// Returns the database of a file's `url`, if a cut-over has moved the source away from it.
pub(super) fn former_database(
    context: Context<'_>,
    pipeline: &Pipeline,
    url: &str,
) -> Option<Endpoint> {
    let endpoint = |url: &str| Endpoint::new("source", url, &|_| None).ok();
    let urls = pipeline.record.source_moves().flat_map(|it| [&it.source, &it.target]);
    let known: Vec<_> = urls.filter_map(|url| endpoint(url)).collect();
    if known.is_empty() {
        return None;
    }

    let source = pipeline.source.as_ref()?;
    let written = endpoint(&resolve_url(context, url).ok()?)?;
    let is_former = known.iter().any(|it| it.place() == written.place())
        && !reads(&Connector::new(&source.name, json!(source.config)), &written);
    is_former.then_some(written)
}

/// Appends the schema parameter of the `written` URL, if it has one, to `url`.
fn with_schemas_of(url: String, written: &Endpoint) -> String {
    let written = written.url(false);
    let mut parameters = written.split(['?', '&']);
    match parameters.find(|it| SCHEMA_PARAMETERS.iter().any(|name| it.starts_with(name))) {
        Some(schemas) if url.contains('?') => format!("{url}&{schemas}"),
        Some(schemas) => format!("{url}?{schemas}"),
        None => url,
    }
}
