//! Replaces the commands of the features that this build lacks. Each replacement names its feature.

#[cfg(not(feature = "oracle"))]
pub(super) mod oracle {
    use highwater_pipeline_traits::error::CommandError;
    use highwater_pipeline_traits::kind::feature_error;
    use serde_json::{Map, Value};

    use crate::cli::args::Import;
    use crate::server::features::{ORACLE, missing_feature};

    pub(in crate::cli) fn error() -> CommandError {
        feature_error("this command", &missing_feature(ORACLE))
    }

    pub(in crate::cli) fn translated(
        _theirs: &Value,
        _offsets: &Value,
        _arguments: &Import,
    ) -> Result<(Map<String, Value>, Vec<String>), CommandError> {
        Err(error())
    }
}

#[cfg(not(feature = "servicenow"))]
pub(super) mod servicenow {
    use highwater_pipeline_traits::error::CommandError;
    use highwater_pipeline_traits::kind::feature_error;

    use crate::cli::args::servicenow::ServiceNowCommand;
    use crate::output::Output;
    use crate::server::features::{SERVICENOW, missing_feature};

    pub(super) fn error() -> CommandError {
        feature_error("this command", &missing_feature(SERVICENOW))
    }

    pub(in crate::cli) async fn run(_: Output, _: &ServiceNowCommand) -> Result<(), CommandError> {
        Err(error())
    }
}

#[cfg(not(feature = "servicenow"))]
pub(super) mod servicenow_snapshot {
    use std::marker::PhantomData;

    use highwater_pipeline_traits::error::CommandError;
    use serde_json::Value;

    use super::servicenow::error;
    use crate::cli::api::{Api, segment};
    use crate::cli::args::SnapshotArguments;

    /// A ServiceNow source on a server that may have the feature.
    pub(in crate::cli) struct Source<'a>(PhantomData<&'a Api>);

    impl<'a> Source<'a> {
        pub(in crate::cli) async fn find(api: &'a Api, name: &'a str) -> Option<Self> {
            let config = api.get(&format!("/connectors/{}/config", segment(name))).await.ok()?;
            config.get("snow.tables").map(|_| Self(PhantomData))
        }

        pub(in crate::cli) async fn report(&self, _: &[String]) -> Result<Value, CommandError> {
            Err(error())
        }

        pub(in crate::cli) async fn request(
            &self,
            _: &SnapshotArguments,
        ) -> Result<Value, CommandError> {
            Err(error())
        }

        pub(in crate::cli) async fn cancel(&self) -> Result<Value, CommandError> {
            Err(error())
        }
    }
}
