//! The routes that a grant on a pipeline opens, beyond those of its connectors and streams. No I/O.

use axum::http::Method;
use highwater_access::{
    Operation, Session, has_pipeline_grant, is_pipeline_granted, operates_destination,
};

use super::roles::segments;

/// A grant on a pipeline that permits a route, as an alternative to the permission that `roles` requires.
pub(super) enum PipelineRight {
    /// A grant on any pipeline. The answer lists only what the user may describe.
    Any,
    /// This operation on the named pipeline.
    On(Operation, String),
    /// `alter` on the pipeline of this sink.
    Verify(String),
}

impl PipelineRight {
    pub(super) fn of(method: &Method, path: &str) -> Option<Self> {
        let segments = segments(path);
        let segments: Vec<&str> = segments.iter().map(String::as_str).collect();

        match (method.as_str(), segments.as_slice()) {
            ("GET", ["connectors"] | ["services", "v2", "stream"]) => Some(Self::Any),
            (method, ["highwater", "v1", route @ ..]) => Self::of_own_route(method, route),
            _ => None,
        }
    }

    fn of_own_route(method: &str, route: &[&str]) -> Option<Self> {
        Some(match (method, route) {
            ("GET", ["overview" | "pipelines" | "streams"]) => Self::Any,
            ("GET", ["pipelines", name, "status"]) => {
                Self::On(Operation::Describe, (*name).to_owned())
            }
            ("GET", ["pipelines", name, "file"])
            | ("POST", ["pipelines", name, "pause" | "resume"]) => {
                Self::On(Operation::Alter, (*name).to_owned())
            }
            // `verify` calls `rebuild` and `offsets/plan` to wait for the sink. They change nothing and quote no row.
            ("GET" | "POST" | "DELETE", ["connectors", sink, "verify"])
            | ("GET", ["connectors", sink, "rebuild"])
            | ("POST", ["connectors", sink, "offsets", "plan"]) => Self::Verify((*sink).to_owned()),
            _ => return None,
        })
    }

    pub(super) fn is_held_by(&self, session: &Session) -> bool {
        match self {
            Self::Any => has_pipeline_grant(session),
            Self::On(operation, name) => is_pipeline_granted(session, *operation, name),
            Self::Verify(sink) => operates_destination(session, sink),
        }
    }

    /// Names the grant for a user who lacks it.
    pub(super) fn text(&self) -> String {
        match self {
            Self::Any => "describe on a pipeline".to_owned(),
            Self::On(operation, name) => format!("{operation} on pipeline {name}"),
            Self::Verify(sink) => format!("alter on a pipeline that has the sink {sink}"),
        }
    }
}
