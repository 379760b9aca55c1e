//! Describes a running copy to its target, from the stored connectors alone.

use std::sync::Arc;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Draft, Settings, Target, TargetKind, setting};
use serde_json::json;

use super::checks::resolve;
use crate::model::pipeline::form_of;
use crate::model::{Context, StoredConnector};

/// A copy with the present values of its secrets.
pub(crate) struct StoredCopy {
    pub(crate) kind: Arc<dyn TargetKind>,
    pub(crate) target: Box<dyn Target>,
    pub(crate) draft: Draft,
    /// The sink's settings.
    pub(crate) resolved: Settings,
}

impl StoredCopy {
    /// Returns `None` if the sink leaves no work to the server. Contacts no database.
    pub(crate) fn open(
        context: Context<'_>,
        source: &StoredConnector,
        sink: &StoredConnector,
    ) -> Result<Option<Self>, CommandError> {
        let Some(kind) = context.kinds.target_of_class(&sink.class) else { return Ok(None) };
        let source_settings = resolve(context, &source.config)?;
        let mut resolved = resolve(context, &sink.config)?;
        resolved.insert("name".to_owned(), sink.name.clone());
        let reader =
            form_of(context.kinds, &source.config).and_then(|it| context.kinds.definitions(it));

        let mut draft = Draft::default();
        draft.name.clone_from(&source.name);
        draft.source_config = json!(source_settings);
        draft.stored_source = Some(json!(source_settings));
        draft.definitions = reader.map(|reader| reader.with_secrets(source_settings));
        draft.trail = setting(&resolved, "topics").to_owned();
        draft.sink.clone_from(&sink.name);
        draft.sink_config = json!(resolved);
        draft.stored_sink = Some(json!(resolved));

        Ok(kind.stored_target(&mut draft)?.map(|target| Self { kind, target, draft, resolved }))
    }
}
