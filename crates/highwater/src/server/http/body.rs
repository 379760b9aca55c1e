//! Buffers HTTP request bodies before any handler runs, and limits their size, total memory and
//! receive time. Without this module, the only limit would be axum's default of 2 MiB.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use futures_util::StreamExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::security::Refusal;

/// Maximum size of a body, in bytes. No configuration is larger.
const MAX_BODY_BYTES: usize = 1 << 20;
/// Request bodies reserve memory from the shared budget in units of this many bytes. A body smaller
/// than one unit reserves nothing, because the connection limit already bounds the total.
const BUDGET_UNIT_BYTES: usize = 16 << 10;
/// Memory budget, in bytes, shared by all request bodies of at least [`BUDGET_UNIT_BYTES`] bytes.
const BUDGET_BYTES: usize = 32 << 20;
/// Timeout for receiving a complete body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory budget that the bodies of all connections share.
#[derive(Clone)]
pub(crate) struct BodyBudget(Arc<Semaphore>);

/// A buffered body, which holds its share of the memory budget until dropped.
#[derive(Debug)]
pub(crate) struct BufferedBody {
    pub(crate) bytes: Bytes,
    pub(crate) share: Option<OwnedSemaphorePermit>,
}

impl BodyBudget {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Semaphore::new(BUDGET_BYTES / BUDGET_UNIT_BYTES)))
    }

    /// Reads the complete body, within the size, memory and time limits.
    pub(crate) async fn gather(&self, body: Body) -> Result<BufferedBody, Refusal> {
        timeout(BODY_TIMEOUT, self.read(body)).await.map_err(|_| Refusal::BodySlow)?
    }

    async fn read(&self, body: Body) -> Result<BufferedBody, Refusal> {
        let mut chunks = body.into_data_stream();
        let mut bytes = Vec::new();
        let mut share = None;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| Refusal::BodyCut)?;
            if bytes.len() + chunk.len() > MAX_BODY_BYTES {
                return Err(Refusal::BodyTooLarge);
            }
            self.reserve(&mut share, bytes.len() + chunk.len())?;
            bytes.extend_from_slice(&chunk);
        }
        Ok(BufferedBody { bytes: bytes.into(), share })
    }

    /// Grows `share` until it covers a body of `bytes`. Fails if the budget is exhausted.
    fn reserve(
        &self,
        share: &mut Option<OwnedSemaphorePermit>,
        bytes: usize,
    ) -> Result<(), Refusal> {
        let held = share.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let missing = (bytes / BUDGET_UNIT_BYTES).saturating_sub(held);
        if missing == 0 {
            return Ok(());
        }
        let missing = u32::try_from(missing).unwrap_or(u32::MAX);
        let more = Arc::clone(&self.0).try_acquire_many_owned(missing);
        let more = more.map_err(|_| Refusal::Busy)?;
        match share {
            Some(share) => share.merge(more),
            None => *share = Some(more),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn gather(bodies: &BodyBudget, size: usize) -> Result<BufferedBody, Refusal> {
        bodies.gather(Body::from(vec![b'x'; size])).await
    }

    #[tokio::test]
    async fn body_size_is_limited() {
        let bodies = BodyBudget::new();
        assert_eq!(gather(&bodies, MAX_BODY_BYTES).await.unwrap().bytes.len(), MAX_BODY_BYTES);
        assert_eq!(gather(&bodies, MAX_BODY_BYTES + 1).await.unwrap_err(), Refusal::BodyTooLarge);
    }

    #[tokio::test]
    async fn total_body_memory_is_limited_and_small_bodies_are_exempt() {
        let bodies = BodyBudget::new();
        let mut held = Vec::new();
        while let Ok(body) = gather(&bodies, MAX_BODY_BYTES).await {
            held.push(body);
        }
        assert_eq!(held.len(), BUDGET_BYTES / MAX_BODY_BYTES);
        assert_eq!(gather(&bodies, BUDGET_UNIT_BYTES).await.unwrap_err(), Refusal::Busy);
        assert!(gather(&bodies, BUDGET_UNIT_BYTES - 1).await.is_ok());
        held.pop();
        assert!(gather(&bodies, MAX_BODY_BYTES).await.is_ok());
    }
}
