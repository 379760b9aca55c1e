//! Finds the kind of a source or a destination, by its URL or its connector's class.

use std::sync::Arc;

use highwater_connector::{
    FEATURE_MISSING, MissingClass, MissingFeature, SourceConnector, UrlForm,
};
use highwater_database::{DatabaseUrl, url_scheme};
use highwater_verify::Engine;

use super::{DefinitionReader, TargetKind};
use crate::endpoint::{Endpoint, invalid_url};
use crate::error::{CommandError, Exit};
use crate::operator::Operator;

/// The schemes of the targets that the kind with an empty scheme gets.
const DATABASES: [&str; 3] = ["postgres", "mysql", "mariadb"];

/// The kinds of source and destination that a program has.
#[derive(Clone, Default)]
pub struct Kinds {
    sources: Vec<Arc<dyn SourceConnector>>,
    targets: Vec<Arc<dyn TargetKind>>,
    missing_features: Vec<MissingFeature>,
}

/// Registers the features that the program lacks, so that errors can name them.
pub fn set_missing_features(kinds: &mut Kinds, missing: Vec<MissingFeature>) {
    kinds.missing_features = missing;
}

/// Returns the error for a `subject` that needs a missing feature.
pub fn feature_error(subject: &str, missing: &MissingFeature) -> CommandError {
    let what = format!("{subject} {}", missing.requirement());
    CommandError::unchanged(Exit::Refused, FEATURE_MISSING, what).remedy(missing.remedy.clone())
}

/// Fails if a connector's class belongs to a missing feature.
pub fn require_class(kinds: &Kinds, connector: &str, class: &str) -> Result<(), CommandError> {
    if kinds.source_of_class(class).is_some() || kinds.target_of_class(class).is_some() {
        return Ok(());
    }

    match MissingClass::find(&kinds.missing_features, class) {
        Some(found) => Err(feature_error(&format!("connector {connector}"), found.missing)),
        None => Ok(()),
    }
}

impl Kinds {
    /// Registers a source. It can be named by a URL if it has a [`UrlForm`].
    pub fn add_source(&mut self, connector: Arc<dyn SourceConnector>) {
        self.sources.push(connector);
    }

    /// Replaces the sources, for example with a server's own, which share its limits.
    pub fn replace_sources(&mut self, sources: Vec<Arc<dyn SourceConnector>>) {
        self.sources = sources;
    }

    /// Registers a destination.
    pub fn add_target(&mut self, kind: impl TargetKind + 'static) {
        self.targets.push(Arc::new(kind));
    }

    /// Returns the destinations in the order of their registration.
    pub fn targets(&self) -> impl Iterator<Item = &dyn TargetKind> {
        self.targets.iter().map(|kind| &**kind)
    }

    /// Returns the URL syntax of the source that accepts the URL's scheme.
    pub fn source(&self, url: &str) -> Result<&'static dyn UrlForm, CommandError> {
        self.require_source_feature(url)?;

        let forms: Vec<_> = self.sources.iter().filter_map(|source| source.url_form()).collect();
        let scheme = url_scheme(url);
        forms.iter().copied().find(|form| form.schemes().contains(&scheme.as_str())).ok_or_else(
            || {
                let known = forms.iter().flat_map(|form| form.schemes());
                let known =
                    known.map(|scheme| format!("{scheme}://")).collect::<Vec<_>>().join(", ");
                let cause = match scheme.is_empty() {
                    // A list of properties has no scheme, and its parser knows the cause.
                    true => (DatabaseUrl::parse(url).err())
                        .filter(|_| DatabaseUrl::is_property_list(url))
                        .unwrap_or_else(|| format!("it has no scheme, such as {known}")),
                    false => format!("only {known} are supported"),
                };
                let syntax =
                    forms.first().map_or("SCHEME://USER@HOST:PORT/DATABASE", |form| form.syntax());
                invalid_url("database", &cause).remedy(format!("write it as {syntax}"))
            },
        )
    }

    /// Returns the source that has this class name, in any of its spellings.
    pub fn source_of_class(&self, class: &str) -> Option<&dyn SourceConnector> {
        let has_class = |source: &&Arc<dyn SourceConnector>| {
            source.classes().iter().any(|own| own.eq_ignore_ascii_case(class.trim()))
        };
        self.sources.iter().find(has_class).map(|source| &**source)
    }

    /// Returns the reader of definitions of the source with this URL syntax, if it has one.
    pub fn definitions(&self, form: &dyn UrlForm) -> Option<DefinitionReader> {
        self.listing(form).filter(|_| form.kind().has_definitions())
    }

    /// Does what [`Self::definitions`] does, also for a source that lists only tables and columns.
    pub fn listing(&self, form: &dyn UrlForm) -> Option<DefinitionReader> {
        let has_form = |source: &&Arc<dyn SourceConnector>| {
            source.url_form().is_some_and(|own| own.schemes() == form.schemes())
        };
        let source = self.sources.iter().find(has_form).filter(|_| form.kind().lists_columns());
        source.map(DefinitionReader::of)
    }

    /// Returns the SQL dialect of the source with this canonical class name, if it can be queried.
    pub fn engine_of_class(&self, class: &str) -> Option<Engine> {
        let form =
            self.sources.iter().find(|source| source.classes().contains(&class))?.url_form()?;
        match *form.schemes().first().filter(|_| form.kind().is_queryable())? {
            "postgres" => Some(Engine::Postgres),
            "mysql" => Some(Engine::MySql),
            _ => None,
        }
    }

    /// Returns the kind of the sinks with this canonical class name, if they keep copies of tables.
    pub fn target_of_class(&self, class: &str) -> Option<Arc<dyn TargetKind>> {
        self.targets.iter().find(|kind| kind.has_class(class)).cloned()
    }

    /// Returns the kind of a target's URL.
    pub fn target(&self, url: &str) -> Result<&dyn TargetKind, CommandError> {
        // The longest matching scheme wins. An empty scheme matches every URL, and is the fallback.
        let schemes =
            self.targets().flat_map(|kind| kind.schemes().into_iter().map(move |it| (it, kind)));
        let matching = schemes.filter(|(scheme, _)| url.starts_with(scheme));
        let kind = matching.max_by_key(|(scheme, _)| scheme.len()).map(|(_, kind)| kind);
        if kind.is_none_or(|kind| kind.scheme().is_empty()) {
            self.require_target_feature(url)?;
        }

        let kind = kind.ok_or_else(|| self.unknown_scheme())?;
        if !kind.scheme().is_empty() {
            return Ok(kind);
        }

        if let Some(error) = self.unqueryable_error("target", url) {
            return Err(error);
        }
        // For a text without a scheme, the database's parser has the more exact message.
        let scheme = url_scheme(url);
        if kind.form().is_database && !scheme.is_empty() && !DATABASES.contains(&scheme.as_str()) {
            return Err(self.unknown_scheme());
        }
        Ok(kind)
    }

    fn unknown_scheme(&self) -> CommandError {
        let mut known = Vec::new();
        for scheme in self.targets().flat_map(TargetKind::schemes) {
            match scheme {
                "" => known.extend(DATABASES.map(|name| format!("{name}:"))),
                _ => known.push(scheme.to_owned()),
            }
        }
        invalid_url("target", "no destination has its scheme")
            .remedy(format!("begin it with one of {}", known.join(", ")))
    }

    /// Parses the URL of a source that the operation must query.
    pub fn source_database(
        &self,
        url: &str,
        operator: &dyn Operator,
    ) -> Result<Endpoint, CommandError> {
        self.require_source_feature(url)?;
        if let Some(error) = self.unqueryable_error("source", url) {
            return Err(error);
        }
        match self.target(url) {
            Ok(kind) if !kind.form().is_database => Err(Self::read_only(kind, "source")),
            _ => Endpoint::parse("source", url, operator),
        }
    }

    /// Returns the error for a copy that is named where applications' own database is needed.
    pub fn read_only(kind: &dyn TargetKind, role: &str) -> CommandError {
        let label = kind.form().choice.label;
        let what = format!(
            "{label} tables cannot be the {role} of this command, because they are a read-only copy"
        );
        CommandError::usage(what).remedy(
            "use them as the target of highwater replicate or highwater verify; to wait for the last \
             changes, run highwater replicate with --until-caught-up",
        )
    }

    fn require_source_feature(&self, url: &str) -> Result<(), CommandError> {
        let scheme = url_scheme(url);
        let has_scheme = |schemes: &[&str]| schemes.contains(&scheme.as_str());
        let mut forms = self.sources.iter().filter_map(|source| source.url_form());
        if forms.any(|form| has_scheme(form.schemes())) {
            return Ok(());
        }

        match self.missing_features.iter().find(|it| has_scheme(it.feature.source_schemes)) {
            Some(missing) => Err(feature_error("the source URL", missing)),
            None => Ok(()),
        }
    }

    fn require_target_feature(&self, url: &str) -> Result<(), CommandError> {
        let has_scheme = |missing: &&MissingFeature| {
            missing.feature.target_schemes.iter().any(|scheme| url.starts_with(scheme))
        };
        match self.missing_features.iter().find(has_scheme) {
            Some(missing) => Err(feature_error("the target URL", missing)),
            None => Ok(()),
        }
    }

    /// Returns an error if `url` names a source that operations cannot query directly.
    fn unqueryable_error(&self, role: &str, url: &str) -> Option<CommandError> {
        let kind = self.source(url).ok()?.kind();
        let product = kind.product();
        let cause = format!(
            "this command does not support {product}, only PostgreSQL, MySQL and MariaDB; {product} \
             can be the source of highwater capture, replicate and verify"
        );
        (!kind.is_queryable()).then(|| invalid_url(role, &cause))
    }
}
