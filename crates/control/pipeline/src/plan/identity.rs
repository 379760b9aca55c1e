//! Decides which stored pipeline a file describes, if its `name` has changed. No I/O but for the
//! resolution of references.
//!
//! A name is part of the slot, the trail and every position, so a pipeline cannot be renamed. A
//! second pipeline under the new name would deliver each change again, with another id.

use highwater_api::lifecycle::Phase;
use highwater_connector::patterns;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, SinkMatch, setting};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::url_flag;
use highwater_pipeline_traits::text::{safe, shell_word};
use serde_json::json;

use super::exclusions::with_values;
use super::wanted::{WEBHOOK_URL, Wanted};
use crate::file::{DestinationSpec, PipelineSpec};
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline, StoredDestination};
use crate::model::selection::{Lists, missing_from, to_lists};
use crate::model::{Context, refused};
use crate::source::spelling::Spelling;

/// The source that a file's URL describes.
pub(super) struct FileSource {
    pub(super) spelling: Spelling,
    keys: Settings,
}

impl FileSource {
    /// Reads only the URL, so that no other mistake matters.
    pub(super) fn of(context: Context<'_>, spec: &PipelineSpec) -> Option<Self> {
        let mut alone = PipelineSpec { name: spec.name.clone(), ..PipelineSpec::default() };
        alone.source.url.clone_from(&spec.source.url);

        let wanted = Wanted::of(context, &alone, true).ok()?;
        Some(Self { spelling: wanted.spelling?, keys: wanted.source.keys })
    }

    fn is_database_of(&self, context: Context<'_>, stored: &Settings) -> bool {
        let form = self.spelling.form;
        let port = form.key("database.port");
        let first = |settings, key| {
            patterns(&with_values(context, setting(settings, key))).into_iter().next()
        };
        let is_same = |key| first(&self.keys, key) == first(stored, key);

        is_same(form.key("database.hostname"))
            && is_same(form.database_key())
            && (is_same(port) || !stored.contains_key(port))
    }

    fn shares_tables(&self, spec: &PipelineSpec, stored: &Settings) -> bool {
        let [listed_in_file, ..] = to_lists(&self.spelling, &spec.source.selection);
        let listed_in_file = patterns(&listed_in_file);
        let stored = Lists::of(stored, Some(self.spelling.form)).tables;

        // An empty list selects all tables. Otherwise at least one entry must be in both lists.
        listed_in_file.is_empty()
            || stored.is_empty()
            || missing_from(&stored, &listed_in_file).len() < listed_in_file.len()
    }
}

/// Returns true if a file's destination has the target or the receiver of a stored one.
pub(super) fn has_same_url(
    context: Context<'_>,
    given: &DestinationSpec,
    member: &StoredDestination,
) -> bool {
    let Some(url) = &given.part.url else { return false };
    let url = with_values(context, &url.value);
    let stored = &member.stored.config;

    match member.kind {
        Kind::Webhook => with_values(context, setting(stored, WEBHOOK_URL)) == url,
        Kind::Copy => {
            let stored = context.platform.resolve(stored).unwrap_or_else(|_| stored.clone());
            let target = context.kinds.target(&url).and_then(|kind| kind.target(&url, &()));
            target.is_ok_and(|target| target.sink_match(&json!(stored)) == SinkMatch::Exact)
        }
        Kind::Stream | Kind::Sink => false,
    }
}

/// The overlap between a file with a new name and a stored pipeline.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    /// It is that pipeline's file.
    Renamed,
    /// It describes another pipeline at the same path.
    SamePath,
    /// It sends the same tables to the same place.
    SameRoute,
}

/// A file among the stored pipelines.
pub(crate) struct FileIdentity<'a> {
    context: Context<'a>,
    spec: &'a PipelineSpec,
    named: Option<&'a Pipeline>,
    similar: Vec<(Likeness, &'a Pipeline)>,
}

impl<'a> FileIdentity<'a> {
    /// `is_followed` is true for the file of `highwater run`, and those of the followed folder.
    pub(crate) fn of(
        context: Context<'a>,
        spec: &'a PipelineSpec,
        observed: &'a ObservedPipelines,
        is_followed: bool,
    ) -> Self {
        let named = observed.pipelines.get(spec.name());
        let mut identity = Self { context, spec, named, similar: Vec::new() };

        if named.is_none() && !observed.pipelines.is_empty() {
            let source = FileSource::of(context, spec);
            for other in observed.pipelines.values() {
                if let Some(likeness) = identity.likeness(other, source.as_ref(), is_followed) {
                    identity.similar.push((likeness, other));
                }
            }
        }
        identity
    }

    fn likeness(
        &self,
        other: &Pipeline,
        source: Option<&FileSource>,
        is_followed: bool,
    ) -> Option<Likeness> {
        let Self { context, spec, .. } = *self;
        let stored = &other.source.as_ref()?.config;
        let file = other.record.file.as_ref();
        let is_same_database = source.is_none_or(|it| it.is_database_of(context, stored));
        let has_url = |member| spec.destinations.iter().any(|it| has_same_url(context, it, member));
        let has_key =
            |member: &StoredDestination| spec.destinations.iter().any(|it| it.key == member.key);

        // A script can write one pipeline after another to the same path.
        if file == Some(&spec.path) {
            let is_kept = |it| has_url(it) || (it.kind == Kind::Stream && has_key(it));
            let is_renamed = is_same_database && (is_followed || other.members.iter().any(is_kept));
            return Some(if is_renamed { Likeness::Renamed } else { Likeness::SamePath });
        }

        let is_same_route = is_same_database
            && source?.shares_tables(spec, stored)
            && other.members.iter().any(has_url);
        let has_moved = is_followed && file.is_some_and(|file| !context.platform.follows(file));
        is_same_route.then_some(if has_moved { Likeness::Renamed } else { Likeness::SameRoute })
    }

    fn renamed(&self) -> Option<&'a Pipeline> {
        self.similar.iter().find(|(likeness, _)| *likeness == Likeness::Renamed).map(|it| it.1)
    }

    /// Returns the pipeline that the file governs, unless it allows no change.
    pub(crate) fn governed(&self) -> Option<&'a Pipeline> {
        let pipeline = self.named.or_else(|| self.renamed());
        pipeline.filter(|it| !matches!(it.record.phase, Phase::Deleting | Phase::Other(_)))
    }

    /// Fails if the file renames a pipeline. Otherwise returns the warnings about similar ones.
    pub(crate) fn refuse_rename(&self) -> Result<Vec<String>, CommandError> {
        let new = self.spec.name();
        let url_option = url_flag(self.context.api);
        let deletion = |name| format!("highwater pipeline delete {}{url_option}", shell_word(name));

        if let Some(Pipeline { name, .. }) = self.renamed() {
            let what = format!(
                "pipeline {name} cannot be renamed to {new}, and both together would deliver \
                 every change twice"
            );
            let steps = if self.context.platform.follows(&self.spec.path) {
                format!("move the file out of the folder; {}; then move it back", deletion(name))
            } else {
                format!("{}; then {RETRY}", deletion(name))
            };
            let remedy = format!(
                "write name: {name} again. Or start over, without the changes that {name} has not \
                 delivered: add overwrite: true to each copy; {steps}"
            );
            return Err(self.spec.locate(self.spec.name.line, refused(what, safe(remedy))));
        }

        let warnings = self.similar.iter().map(|(likeness, Pipeline { name, .. })| {
            let fact = if *likeness == Likeness::SamePath {
                "came from this file, and keeps running"
            } else {
                "has the same source and destination, which may get each change twice"
            };
            safe(format!("pipeline {name} {fact}. If {new} replaces it: {}", deletion(name)))
        });
        Ok(warnings.collect())
    }
}
