//! Broker startup and shutdown.

use std::net::SocketAddr;
use std::time::Duration;

use highwater_broker::{BrokerConfig, BrokerError, Endpoint, Reach};
use highwater_protocol::{FetchRequest, FetchResponse, MetadataRequest};

use crate::support::client::{NEVER, SOON, fetch};
use crate::support::server::Server;

#[tokio::test]
async fn address_in_use_error_names_the_address() {
    let server = Server::start().await;
    let address = server.broker.local_addr();
    let error = server.another(BrokerConfig::new(address)).await.unwrap_err();
    assert!(matches!(error, BrokerError::AddressTaken { .. }));
    assert!(error.to_string().contains(&address.to_string()), "{error}");
}

/// Checks that listening on a wildcard address without TLS and authentication requires
/// `Reach::Anywhere` (rule A2) and an advertised address (rule L9).
#[tokio::test]
async fn non_loopback_address_requires_explicit_settings() {
    let server = Server::start().await;
    let wildcard = SocketAddr::from(([0, 0, 0, 0], 0));
    let mut config = BrokerConfig::new(wildcard);
    let error = server.another(config.clone()).await.unwrap_err();
    assert!(matches!(error, BrokerError::Unguarded { .. }));
    config.reach = Reach::Anywhere;
    let error = server.another(config.clone()).await.unwrap_err();
    assert!(matches!(error, BrokerError::AdvertiseMissing { .. }));
    config.advertise = Some(Endpoint { host: "here".to_owned(), port: 9092 });
    server.another(config).await.unwrap().shutdown().await;
}

#[tokio::test]
async fn a_shutdown_ends_polls_and_idle_connections_at_once() {
    let server = Server::start_with(|config| config.limits.shutdown = NEVER).await;
    server.topic("t");
    let (mut idle, mut polling) = (server.client().await, server.client().await);
    idle.call(9, &MetadataRequest::default()).await;
    let request = FetchRequest { max_wait_ms: i32::MAX, ..fetch("t", 0) };
    let poll = polling.send(11, &request).await;
    polling.begun(&server).await;
    let address = server.broker.local_addr();
    let shutdown = tokio::time::timeout(SOON, server.broker.shutdown());
    shutdown.await.expect("the shutdown does not wait for the poll");
    let response: FetchResponse = polling.receive(11, poll).await;
    assert!(response.error_code.is_ok(), "what there is");
    assert_eq!(polling.frame().await, None);
    assert_eq!(idle.frame().await, None);
    assert!(tokio::net::TcpStream::connect(address).await.is_err(), "nobody listens");
}

#[tokio::test]
async fn a_shutdown_is_bounded() {
    let server = Server::start_with(|config| {
        config.limits.shutdown = Duration::from_millis(100);
        config.limits.stall = NEVER;
    })
    .await;
    server.topic_with("t", 1, &[("max.message.bytes", "40000000")]);
    let mut client = server.client().await;
    client.produce(9, "t", crate::support::client::large(30_000_000)).await;
    // Request a response larger than the socket buffers, and never read it.
    client.send(11, &fetch("t", 0)).await;
    client.begun(&server).await;
    let shutdown = tokio::time::timeout(SOON, server.broker.shutdown());
    shutdown.await.expect("the shutdown does not wait for the reader");
}
