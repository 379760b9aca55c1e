//! Lets an operator send a request from the list of attempts again.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use highwater_connector::{Attempt, AttemptContent, RequestRepeater};

use super::engine::Engine;
use crate::request::{Purpose, Request};

/// A request in the list of attempts. It does not keep its task alive.
pub(super) struct RecentRequest {
    engine: Weak<Engine>,
    request: Arc<Request>,
}

impl RecentRequest {
    /// Returns a request's content, with the means to send it again if that is safe.
    pub(super) fn content(engine: &Arc<Engine>, request: &Arc<Request>) -> AttemptContent {
        let mut content = request.content();
        if engine.allows_repeats {
            let recent = Self { engine: Arc::downgrade(engine), request: Arc::clone(request) };
            content.repeater = Some(Arc::new(recent));
        }
        content
    }
}

#[async_trait]
impl RequestRepeater for RecentRequest {
    async fn repeat(&self) -> Option<(Attempt, AttemptContent)> {
        let engine = self.engine.upgrade()?;
        let mut request = Request::clone(&self.request);
        request.purpose = Purpose::Replay;
        let attempt = request.send(&*engine.transport, Some(&*engine.context)).await.attempt;

        let content = Self::content(&engine, &self.request);
        engine.context.note_attempt(attempt.clone(), content.clone());
        Some((attempt, content))
    }
}
