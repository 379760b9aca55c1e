//! Broker startup errors.

use std::net::SocketAddr;

/// An error that prevents a broker from starting.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// Another process is listening on the address.
    #[error(
        "address {address} is already in use; choose another address or stop the process that listens on it"
    )]
    AddressTaken {
        /// The configured listen address.
        address: SocketAddr,
    },
    /// The address could not be bound.
    #[error("could not listen on {address}: {source}")]
    Listen {
        /// The configured listen address.
        address: SocketAddr,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The listen address is a wildcard such as `0.0.0.0`, and no address to advertise to clients
    /// is configured.
    #[error(
        "a broker that listens on {address} requires an advertised host and port for its clients to connect to"
    )]
    AdvertiseMissing {
        /// The configured wildcard address.
        address: SocketAddr,
    },
    /// The listen address is reachable from other machines, but TLS or authentication is disabled.
    #[error(
        "address {address} is reachable from other machines, but TLS and authentication are not both enabled; \
         enable both, listen on a loopback address, or explicitly allow insecure access"
    )]
    Unguarded {
        /// The configured listen address.
        address: SocketAddr,
    },
}

impl BrokerError {
    /// Returns an error code that is stable across releases.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::AddressTaken { .. } => "KAFKA_ADDRESS_TAKEN",
            Self::Listen { .. } => "KAFKA_LISTEN_FAILED",
            Self::AdvertiseMissing { .. } => "KAFKA_ADVERTISE_MISSING",
            Self::Unguarded { .. } => "KAFKA_LISTENER_UNGUARDED",
        }
    }

    /// Converts the I/O error from a failed attempt to listen on `address` into a `BrokerError`.
    pub fn listening(address: SocketAddr, source: std::io::Error) -> Self {
        match source.kind() {
            std::io::ErrorKind::AddrInUse => Self::AddressTaken { address },
            _ => Self::Listen { address, source },
        }
    }
}
