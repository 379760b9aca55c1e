//! Sends a request that any broker can answer, without waiting for a broker that hangs.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_protocol::Request;
use tokio::time::timeout;

use super::connection::{CallError, Connection};
use super::pool::Pool;

/// Time after which the next broker is asked too. The earlier request stays open, so a slow cluster
/// still has the whole timeout.
const HEAD_START: Duration = Duration::from_millis(500);

/// Asks the brokers in order, and returns the first response with its connection. Several brokers
/// may receive the request, so it must be safe to repeat.
pub(super) async fn first_response<R: Request>(
    pool: &Pool,
    addresses: Vec<String>,
    request: &R,
) -> Result<(Arc<Connection>, R::Response), CallError> {
    let mut untried = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last_error = CallError::Lost("no broker address is configured".to_owned());
    loop {
        // Do not send rejected credentials to further brokers.
        let is_denied = matches!(last_error, CallError::Denied(_));
        if !is_denied && let Some(address) = untried.next() {
            attempts.push(ask(pool, address, request));
        }

        match timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(response))) => return Ok(response),
            Ok(Some(Err(error))) if !is_denied => last_error = error,
            // Every attempt has failed, and no further broker may be asked.
            Ok(None) => return Err(last_error),
            // A later failure must not hide a denial. Otherwise the head start has passed.
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

async fn ask<R: Request>(
    pool: &Pool,
    address: String,
    request: &R,
) -> Result<(Arc<Connection>, R::Response), CallError> {
    let connection = pool.connection(&address).await?;
    let response = connection.call(request).await?;
    Ok((connection, response))
}
