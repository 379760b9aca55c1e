//! Plans a webhook with `documents`. No I/O.
//!
//! Such a webhook gets the current state of each document, as a cache or a search index does. It therefore runs as
//! a store, which is the kind of copy that those use. Its store URL is the webhook's URL after `webhook:`.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::DOCUMENTS;
use serde_json::Value;

use crate::file::{DestinationSpec, PipelineSpec};

const STORE_URL_PREFIX: &str = "webhook:";

/// The name of the store's kind. It needs a pipeline file, so the guided start does not offer it.
pub(crate) const DOCUMENT_WEBHOOK: &str = "document_webhook";

/// Returns the URL of the store if the destination is a webhook with documents, and otherwise `url`.
pub(super) fn store_url(destination: &DestinationSpec, url: String) -> String {
    match url.split_once("://").map(|(scheme, rest)| (scheme.to_lowercase(), rest)) {
        Some((scheme, rest))
            if matches!(scheme.as_str(), "http" | "https")
                && destination.of_kind.contains_key(DOCUMENTS) =>
        {
            format!("{STORE_URL_PREFIX}{scheme}://{rest}")
        }
        _ => url.clone(),
    }
}

pub(crate) fn is_store_url(url: &str) -> bool {
    url.starts_with(STORE_URL_PREFIX)
}

/// Returns true for the configuration of a webhook with documents.
pub(crate) fn is_sink(config: &Value) -> bool {
    config["store.url"].as_str().is_some_and(is_store_url)
}

/// Rejects the keys of a webhook that cannot work with documents.
pub(super) fn check(
    spec: &PipelineSpec,
    destination: &DestinationSpec,
) -> Result<(), CommandError> {
    if let Some(mode) = destination.mode.as_ref().filter(|mode| mode.value != "copy") {
        let cause = "documents needs mode: copy, because a document is a state, and not an event";
        return Err(spec.mistake(mode.line, cause, "write mode: copy, or remove documents"));
    }
    if let Some(batch) = &destination.batch {
        let cause = "documents cannot be sent in batches, because each has its own URL";
        return Err(spec.mistake(batch.line, cause, "remove batch, or remove documents"));
    }
    if let Some(format) = destination.of_kind.get("format") {
        let cause = "documents have no format, because the body is the document itself";
        return Err(spec.mistake(format.line, cause, "remove format, or remove documents"));
    }

    match destination.part.url.as_ref().filter(|url| url.value.contains("${")) {
        Some(url) => Err(spec.mistake(
            url.line,
            "the URL of a webhook with documents cannot have references, because it is stored and shown",
            "write the URL itself, and put secrets into password or a setting http.headers.NAME",
        )),
        None => Ok(()),
    }
}
