//! A destination whose URLs begin with `fake:`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::SinkConnector;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::host::{Host, Permission};
use highwater_pipeline_traits::kind::{
    CutoverLog, CutoverTarget, Draft, Field, Form, Place, Settings, SinkMatch, SinkUrl, Target,
    TargetKind, Verifier, VerifyOptions, rejected,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::Server;
use serde_json::Value;

use super::{Result, World};

/// The variable with the target's password.
pub(crate) const TOKEN: &str = "FAKE_TOKEN";
/// The sink's setting for that password.
pub(crate) const PASSWORD: &str = "fake.password";
const CLASS: &str = "FakeSink";

impl TargetKind for World {
    fn name(&self) -> &'static str {
        "fake"
    }

    fn scheme(&self) -> &'static str {
        "fake:"
    }

    fn form(&self) -> Form {
        Form::new("fake", Field::new("Fake", ""))
    }

    fn has_class(&self, class: &str) -> bool {
        class == CLASS
    }

    fn connector(&self, _: &Host) -> Option<Arc<dyn SinkConnector>> {
        None
    }

    fn target(&self, url: &str, _: &dyn Operator) -> Result<Box<dyn Target>> {
        Ok(Box::new(FakeTarget { world: self.clone(), url: url.to_owned() }))
    }

    fn stored_verifier(&self, _: &str, _: &Settings, _: &Host) -> Result<Box<dyn Verifier>> {
        unreachable!("a verifier needs a real source")
    }

    fn place(&self, _: &Settings) -> Place {
        Place::new("Fake", None)
    }

    fn url_of(&self, sink: &Settings) -> Option<SinkUrl> {
        Some(SinkUrl::new(sink.get("url")?.clone(), ["url"]))
    }
}

struct FakeTarget {
    world: World,
    url: String,
}

#[async_trait(?Send)]
impl Target for FakeTarget {
    fn url(&self) -> String {
        self.url.clone()
    }

    fn password_key(&self) -> Option<&'static str> {
        Some(PASSWORD)
    }

    fn permissions(&self) -> Vec<Permission> {
        vec![Permission::Variable(TOKEN)]
    }

    fn sink_match(&self, sink: &Value) -> SinkMatch {
        (sink["url"] == self.url).into()
    }

    fn verifier(&self, _: &Endpoint, _: &VerifyOptions) -> Result<Box<dyn Verifier>> {
        unreachable!("a verifier needs a real source")
    }

    fn cutover<'a>(
        &self,
        _: &Endpoint,
        _: &'a CutoverLog<'a>,
        _: Duration,
    ) -> Option<Box<dyn CutoverTarget + 'a>> {
        Some(Box::new(self.world.clone()))
    }

    fn is_sink_current(&self, draft: &Draft) -> Result<bool> {
        Ok(draft.stored_sink.as_ref().is_some_and(|sink| sink["url"] == self.url))
    }

    async fn examine(&mut self, _: &dyn Server, _: &mut Draft) -> Result<()> {
        match self.world.call("examine", |state| state.is_copy_damaged)? {
            true => Err(rejected("the target has other rows", "empty it")),
            false => Ok(()),
        }
    }

    fn sink_config(&self, operator: &dyn Operator, draft: &Draft) -> Result<Value> {
        let mut settings = Settings::from([("url".to_owned(), self.url())]);
        settings.extend(operator.variable(TOKEN).map(|token| (PASSWORD.to_owned(), token)));
        draft.sink_config_for(self, CLASS, settings).map(Value::from)
    }

    async fn prepare(&mut self, _: &dyn Server, _: &Draft) -> Result<()> {
        self.world.call("prepare", |state| assert!(!state.is_running(super::SINK)))
    }
}
