//! A handle with which a caller waits for a coordinator's response.

use tokio::sync::oneshot;

/// A handle to a response that may not be ready yet.
#[derive(Debug)]
pub struct Pending<T>(oneshot::Receiver<T>);

impl<T> Pending<T> {
    /// Creates a handle whose response is already available.
    pub(crate) fn ready(answer: T) -> Self {
        let (sender, waiting) = Self::channel();
        let _ = sender.send(answer);
        waiting
    }

    pub(crate) fn channel() -> (oneshot::Sender<T>, Self) {
        let (sender, receiver) = oneshot::channel();
        (sender, Self(receiver))
    }

    /// Waits for the response. Returns `None` if the coordinator has stopped.
    pub async fn answer(self) -> Option<T> {
        self.0.await.ok()
    }
}
