//! Finds the sources that a cut-over concerns, and the readers of their trails.

use std::collections::BTreeMap;

use highwater_api::lifecycle::PipelineStatus;
use highwater_cdc::rules::shape;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::error::Exit;
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_pipeline_traits::server::{Server, fetch};
use highwater_pipeline_traits::{Client, TopicUser};

use super::Result;
use crate::model::pipeline::attributes;
use crate::model::selection::{STREAM_KEYS, WEBHOOK_KEYS, list_keys};
use crate::model::{route, settings_of};
use crate::source::plan::TRAIL;

/// The settings with which a SQL sink reads the definitions of the source's tables.
pub(super) const DEFINITIONS_URL: &str = "schema.source.url";
pub(super) const DEFINITIONS_PASSWORD: &str = "schema.source.password";

/// A sink or a stream.
#[derive(Default)]
pub(super) struct TrailReader {
    pub(super) name: String,
    pub(super) is_stream: bool,
    /// A sink's settings, or a stream's attributes.
    pub(super) settings: Settings,
    /// The reason why it cannot move, as a clause.
    pub(super) obstacle: Option<String>,
    /// The selected columns that cause it, by table. An empty list stands for the whole table.
    pub(super) lacking: BTreeMap<String, Vec<String>>,
}

impl TrailReader {
    pub(super) fn reads_definitions(&self) -> bool {
        !setting(&self.settings, DEFINITIONS_URL).is_empty()
    }

    /// Returns true if it may leave out or mask a table, a row or a column.
    pub(super) fn is_selective(&self) -> bool {
        let lists = list_keys(None).into_iter().chain([shape::SETTING]);
        let mut keys = lists.chain(WEBHOOK_KEYS).chain(STREAM_KEYS);
        keys.any(|key| !["", "[]", "{}", "null"].contains(&setting(&self.settings, key)))
    }
}

/// Returns true if a source with these readers moves. A sink with an obstacle is then stopped, but a
/// stream cannot be.
pub(super) fn can_move(readers: &[TrailReader]) -> bool {
    readers.iter().any(|reader| reader.obstacle.is_none())
        && !readers.iter().any(|reader| reader.is_stream && reader.obstacle.is_some())
}

/// Returns the sinks and streams that read a source's trail.
pub(super) async fn readers_of(
    api: &dyn Server,
    connectors: &[Connector],
    source: &Connector,
) -> Result<Vec<TrailReader>> {
    let trail = source.config[TRAIL].as_str().unwrap_or_default();
    let mut readers = Vec::new();
    for Connector { name, config, .. } in connectors {
        let settings = settings_of(config);
        if TopicUser::connector(name, &settings).reads(trail) {
            let name = name.clone();
            readers.push(TrailReader { name, settings, ..TrailReader::default() });
        }
    }

    let streams = match Client::new(api).streams().await {
        Err(error) if matches!(error.exit, Exit::NotFound | Exit::Denied) => Vec::new(),
        streams => streams?,
    };
    for stream in streams {
        if TopicUser::stream(&stream.name, &stream.definition).reads(trail) {
            let settings = attributes(&stream.definition);
            let name = stream.name;
            readers.push(TrailReader { name, is_stream: true, settings, ..TrailReader::default() });
        }
    }
    Ok(readers)
}

/// Returns the sources that an earlier cut-over has moved, if `way_back` is its way back or a later
/// pipeline of that series, such as `shop-back2`.
pub(super) async fn moved_sources<'a>(
    api: &dyn Server,
    connectors: &'a [Connector],
    way_back: &str,
) -> Result<Vec<&'a Connector>> {
    let series = series_of(way_back);
    let mut moved = Vec::new();
    if !series.ends_with("-back") {
        return Ok(moved);
    }

    for source in connectors.iter().filter(|it| it.name != way_back && it.config[TRAIL].is_string())
    {
        let status = match fetch::<PipelineStatus>(api, &route(&source.name, "status")).await {
            Err(error) if matches!(error.exit, Exit::NotFound | Exit::Denied) => continue,
            status => status?,
        };
        if let Some(cutover) = status.cutover
            && cutover.moves_source
            && cutover.way_back.as_deref().map(series_of) == Some(series)
        {
            moved.push(source);
        }
    }
    Ok(moved)
}

/// Removes the number from the name of a way back: `shop-back2` becomes `shop-back`.
fn series_of(name: &str) -> &str {
    name.trim_end_matches(|letter: char| letter.is_ascii_digit())
}
