//! Accepts connections up to the connection limits.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_net::{ConnectionLimiter, ConnectionSlot, Eviction};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::connection::{self, ConnectionError};
use crate::counters::{self, OpenConnection};
use crate::node::Node;

/// Accepts connections until the broker stops, then waits for the open connections to end.
pub(crate) async fn run(node: Arc<Node>, listener: TcpListener) {
    let mut connections = JoinSet::new();
    let limits = &node.config.limits;
    let limit = limits.connections;
    let per_address = limits.connections_per_address;
    let mut limiter = ConnectionLimiter::with_places_per_address(
        "Kafka",
        limit,
        per_address,
        counters::connection_rejected,
    );
    loop {
        tokio::select! {
            biased;
            () = node.stopped() => break,
            Some(ended) = connections.join_next() => report_panic(ended),
            accepted = listener.accept() => {
                if let Some((stream, peer, slot)) = limiter.admit(accepted).await {
                    connections.spawn(serve(Arc::clone(&node), stream, peer, slot));
                }
            }
        }
    }

    drop(listener);
    while let Some(ended) = connections.join_next().await {
        report_panic(ended);
    }
}

async fn serve(
    node: Arc<Node>,
    stream: TcpStream,
    peer: SocketAddr,
    slot: (ConnectionSlot, Eviction),
) {
    let _open = OpenConnection::count();
    match connection::serve(node, stream, peer, slot).await {
        Ok(()) => {}
        Err(ConnectionError::Replaced) => {
            counters::replaced();
            // Log at debug level, or a flood of connections would drown out other messages.
            tracing::debug!(%peer, error = %ConnectionError::Replaced, "connection closed");
        }
        Err(error) => {
            counters::closed_for_cause();
            tracing::info!(%peer, %error, "connection closed");
        }
    }
}

fn report_panic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended {
        tracing::error!(%error, "connection closed by an internal broker error");
    }
}
