//! Resolves and connects to a server's address, and determines the name that its TLS certificate
//! must have.

use std::io;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, lookup_host};

/// The delay between connection attempts to successive IP addresses of one host.
const STAGGER: Duration = Duration::from_millis(50);

/// A placeholder host name that replaces the `*` in a configured name such as `*.example.com`. The
/// result is a valid name that a wildcard certificate matches.
const ANY_LABEL: &str = "any-host-of-this-domain";

/// The address of a SQL Server, from the configuration or from a redirect during login.
pub(super) struct Address {
    /// The server's name for the login packet. After a redirect, it can be `HOST\INSTANCE`.
    pub(super) server: String,
    pub(super) port: u16,
}

impl Address {
    /// Returns the host without an instance name.
    pub(super) fn host(&self) -> &str {
        self.server.split('\\').next().unwrap_or(&self.server)
    }

    /// Connects to whichever address of the host answers first. The listener of an availability
    /// group has an address in each subnet, and the offline ones do not answer at all.
    pub(super) async fn connect(&self) -> io::Result<TcpStream> {
        let attempt = |(index, address)| async move {
            if index > 0 {
                tokio::time::sleep(STAGGER * index).await;
            }
            TcpStream::connect(address).await
        };
        let addresses = lookup_host((self.host(), self.port)).await?;
        let mut attempts: FuturesUnordered<_> = (0_u32..).zip(addresses).map(attempt).collect();
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
        while let Some(result) = attempts.next().await {
            match result {
                Ok(socket) => return configured(socket),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Returns the name for which the server's certificate must be valid. `configured` is the value
    /// of `hostNameInCertificate`, which can be a wildcard such as `*.database.windows.net`.
    pub(super) fn certificate_name(&self, configured: Option<&str>) -> String {
        let host = self.host();
        let Some(name) = configured else { return host.to_owned() };
        match name.strip_prefix("*.") {
            None => name.to_owned(),
            Some(domain)
                if host.to_lowercase().ends_with(&format!(".{}", domain.to_lowercase())) =>
            {
                host.to_owned()
            }
            // A private endpoint has another address, but the same wildcard certificate.
            Some(domain) => format!("{ANY_LABEL}.{domain}"),
        }
    }
}

/// Disables Nagle's algorithm and enables keepalive probes.
fn configured(socket: TcpStream) -> io::Result<TcpStream> {
    socket.set_nodelay(true)?;
    let probes = TcpKeepalive::new().with_time(Duration::from_secs(30));
    SockRef::from(&socket).set_tcp_keepalive(&probes.with_interval(Duration::from_secs(10)))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_the_host_only_inside_its_domain() {
        let name = |server: &str| {
            Address { server: server.to_owned(), port: 1 }.certificate_name(Some("*.db.example"))
        };
        assert_eq!(name("shop.DB.example"), "shop.DB.example");
        assert_eq!(name(r"node.worker.db.example\b3f1"), "node.worker.db.example");
        assert_eq!(name("otherdb.example"), format!("{ANY_LABEL}.db.example"));
    }
}
