//! A ready-made [`Target`] and [`Verifier`] for a destination that needs no login and no steps of its own.

use std::time::Duration;

use async_trait::async_trait;
use highwater_verify::StreamedTarget;
use serde_json::Value;

use super::{
    Comparison, Draft, Inventory, Refill, ReplicateOptions, Settings, SinkMatch, SourceTables,
    Target, TargetCheck, Verifier, VerifyOptions,
};
use crate::connector::Connector;
use crate::endpoint::Endpoint;
use crate::error::CommandError;
use crate::host::Permission;
use crate::operator::Operator;

/// A target whose URL stands for a few settings of its sink.
pub struct Location<R> {
    url: String,
    class: &'static str,
    reader: R,
    settings: Settings,
    permissions: Vec<Permission>,
}

impl<R> Location<R> {
    /// Describes a target whose sinks have this `class`. `url` must hold no secret. `reader` reads
    /// what the sink has committed, and must open nothing before its methods are called.
    pub const fn new(url: String, class: &'static str, reader: R) -> Self {
        Self { url, class, reader, settings: Settings::new(), permissions: Vec::new() }
    }

    /// Adds a setting that identifies the target.
    #[must_use]
    pub fn with_setting(mut self, key: &str, value: impl ToString) -> Self {
        self.settings.insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds something that the server must allow.
    #[must_use]
    pub fn with_permission(mut self, permission: Permission) -> Self {
        self.permissions.push(permission);
        self
    }
}

impl<R: Inventory + Verifier + Clone + 'static> Target for Location<R> {
    fn url(&self) -> String {
        self.url.clone()
    }

    fn permissions(&self) -> Vec<Permission> {
        self.permissions.clone()
    }

    fn address_settings(&self) -> Settings {
        self.settings.clone()
    }

    fn sink_match(&self, sink: &Value) -> SinkMatch {
        self.settings.iter().all(|(key, value)| sink[key] == *value).into()
    }

    fn verifier(
        &self,
        _source: &Endpoint,
        options: &VerifyOptions,
    ) -> Result<Box<dyn Verifier>, CommandError> {
        if options.copy.base.table_format.is_some() || !options.sink_settings.is_empty() {
            let what = "--table-format and --sink-set do not apply to this target";
            return Err(CommandError::usage(what).remedy("omit them"));
        }
        Ok(Box::new(self.reader.clone()))
    }

    fn accept(&self, options: &ReplicateOptions) -> Result<(), CommandError> {
        match self.settings.keys().find(|key| options.sink_settings.contains_key(*key)) {
            Some(key) => Err(CommandError::usage(format!("{key} cannot be given as a setting"))
                .remedy("put it in the target URL")),
            None => Ok(()),
        }
    }

    fn sink_config(&self, _operator: &dyn Operator, draft: &Draft) -> Result<Value, CommandError> {
        draft.sink_config_for(self, self.class, self.settings.clone()).map(Value::from)
    }

    fn copies<'a>(&'a mut self, draft: &'a Draft) -> Box<dyn TargetCheck + 'a> {
        Box::new(Refill::new(Some(&self.reader), &draft.source_config, &draft.sink_config))
    }
}

/// Verifies the tables of a sink that commits each batch at once.
#[async_trait(?Send)]
impl<T: StreamedTarget> Verifier for T {
    async fn compare(
        &mut self,
        operator: &dyn Operator,
        source: SourceTables<'_>,
        _sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        let comparison = source.compare_streamed(operator, self, Duration::ZERO).await?;
        Ok(Comparison { commit_interval: None, ..comparison })
    }
}
