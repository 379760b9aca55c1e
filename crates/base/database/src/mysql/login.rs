//! Connects, negotiates TLS, authenticates and prepares the session.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use highwater_connector::remedy::RESTART;
use highwater_connector::{ConnectorError, ErrorKind, Retry, advice};
use highwater_net::tls::rustls::Error as TlsError;
use highwater_net::tls::rustls::pki_types::ServerName;
use highwater_net::tls::{
    self, ClientTls, Password, Pem, PemPlace, TlsConnector, certificate_defect, unverified_name,
};
use mysql_common::auth::plugins::{ChallengeResponsePlugin as _, Context};
use mysql_common::constants::CapabilityFlags;
use mysql_common::io::ParseBuf;
use mysql_common::packets::{AuthPlugin, HandshakePacket, HandshakeResponse, SslRequest};
use mysql_common::proto::MySerialize;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpStream, UnixStream};

use super::connection::Transport;
use super::error::{Result, code, connection};
use super::reader::{Reader, lossy};
use super::{ClientError, Connection, Flavor, session_settings};
use crate::iam::IAM_REMEDY;
use crate::postgres::name_and_port;

const CAPABILITIES: CapabilityFlags = CapabilityFlags::CLIENT_LONG_PASSWORD
    .union(CapabilityFlags::CLIENT_PROTOCOL_41)
    .union(CapabilityFlags::CLIENT_TRANSACTIONS)
    .union(CapabilityFlags::CLIENT_SECURE_CONNECTION)
    .union(CapabilityFlags::CLIENT_MULTI_RESULTS)
    .union(CapabilityFlags::CLIENT_PLUGIN_AUTH)
    .union(CapabilityFlags::CLIENT_PLUGIN_AUTH_LENENC_CLIENT_DATA);

const MAX_ALLOWED_PACKET: u32 = 1 << 30;
/// The id of the collation `utf8mb4_general_ci`.
const UTF8MB4: u8 = 45;

const FILES_REMEDY: &str = "set database.ssl.truststore to a PEM file with the server's CA, and \
    database.ssl.keystore to one with the client's certificate and key";

/// The TLS mode of a MySQL connection, as set by `database.ssl.mode`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SslMode {
    /// No TLS.
    Disabled,
    /// TLS if the server offers it.
    Preferred,
    /// TLS without verifying the server.
    Required,
    /// TLS with verification of the server's certificate (`verify_ca` or `verify_identity`).
    Verified,
}

impl SslMode {
    /// The accepted TLS mode names: five from MySQL's driver, followed by four from MariaDB's.
    pub const NAMES: [&str; 9] = [
        "disabled",
        "preferred",
        "required",
        "verify_ca",
        "verify_identity",
        "disable",
        "trust",
        "verify-ca",
        "verify-full",
    ];

    /// Parses a TLS mode name from [`Self::NAMES`]. An unknown name selects the strictest mode,
    /// `Verified`.
    pub fn of(name: &str) -> Self {
        match name {
            "disabled" | "disable" => Self::Disabled,
            "preferred" => Self::Preferred,
            "required" | "trust" => Self::Required,
            _ => Self::Verified,
        }
    }
}

/// Builds the client TLS settings from a `database.ssl.mode` value and the paths of the PEM
/// truststore and keystore.
pub fn client_tls(mode: &str, truststore: Option<&str>, keystore: Option<&str>) -> ClientTls {
    let pem = |setting, path: &str| Pem { setting, place: PemPlace::File(path.into()) };
    let keystore = keystore.map(|path| pem("database.ssl.keystore", path));
    ClientTls {
        authorities: truststore.map(|path| pem("database.ssl.truststore", path)),
        identity: keystore.map(|both| (both.clone(), both)),
        verify_host: matches!(mode, "verify_identity" | "verify-full"),
    }
}

/// The server's address and the credentials. `host` may be a list of `NAME[:PORT]` with commas.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "named after the settings")]
pub struct Login {
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Password,
    pub connect_timeout: Duration,
    pub answer_timeout: Duration,
    pub ssl_mode: SslMode,
    pub tls: ClientTls,
}

/// The inputs of an authentication method.
#[derive(Clone, Copy)]
struct AuthExchange<'a> {
    password: &'a str,
    nonce: &'a [u8],
    is_encrypted: bool,
    is_socket: bool,
}

impl Context for AuthExchange<'_> {
    fn pass(&self) -> &[u8] {
        self.password.as_bytes()
    }

    fn is_ipc_transport(&self) -> bool {
        self.is_socket
    }

    fn is_tls_transport(&self) -> bool {
        self.is_encrypted
    }

    fn scramble(&self) -> &[u8] {
        self.nonce
    }

    fn server_key_pem(&self) -> Option<&[u8]> {
        None
    }
}

impl Login {
    /// Returns `HOST:PORT`, the list of hosts, or the path of the Unix socket.
    pub fn address(&self) -> String {
        match self.is_socket() || self.is_list() {
            true => self.host.clone(),
            false => format!("{}:{}", self.host, self.port),
        }
    }

    fn is_list(&self) -> bool {
        !self.is_socket() && self.host.contains(',')
    }

    /// Returns a login for each server in `host`. They share the connection timeout.
    pub fn servers(&self) -> Vec<Self> {
        if !self.is_list() {
            return vec![self.clone()];
        }

        let count = u32::try_from(self.host.split(',').count()).unwrap_or(u32::MAX);
        let server = |entry: &str| {
            let (host, port) = match entry.trim().split_once("]:") {
                // The bracket at the start of a list may have been trimmed.
                Some((host, port)) => (host.trim_start_matches('['), port.parse().ok()),
                None => name_and_port(entry.trim()),
            };
            Self {
                host: host.to_owned(),
                port: port.unwrap_or(self.port),
                connect_timeout: self.connect_timeout / count,
                ..self.clone()
            }
        };
        self.host.split(',').map(server).collect()
    }

    /// Returns true if `host` is the path of a Unix socket.
    pub(super) fn is_socket(&self) -> bool {
        self.host.starts_with('/')
    }

    /// Opens a connection. Of several hosts, it uses the first that is not read-only.
    pub async fn connect(&self) -> Result<Connection> {
        match self.is_list() {
            true => Box::pin(self.search(None)).await,
            false => self.connect_one().await,
        }
    }

    /// Connects to the listed server with the identity `wanted`, or else to the first writable one.
    /// A read-only server is no fallback, because a privileged user could still write to it.
    async fn search(&self, wanted: Option<&str>) -> Result<Connection> {
        let mut reasons = Vec::new();
        for login in self.servers() {
            match login.connect_if_suitable(wanted).await {
                Ok(opened) => return Ok(opened),
                // A rejected login ends the search (rule R8).
                Err(error) if error.retry == Retry::Never => return Err(error),
                Err(error) => reasons.push(error.what),
            }
        }
        Err(connection(format!("no listed server is suitable: {}", reasons.join("; "))))
    }

    async fn connect_if_suitable(&self, wanted: Option<&str>) -> Result<Connection> {
        // An Aurora replica sets only the second variable.
        const WRITABLE: &str = "SELECT CONCAT(@@GLOBAL.read_only) IN ('0', 'OFF') \
            AND CONCAT(@@GLOBAL.innodb_read_only) IN ('0', 'OFF')";
        let mut opened = self.connect_one().await?;
        let mismatch = match wanted {
            Some(server) => (opened.server != server).then_some("another server"),
            None => (opened.row(WRITABLE).await?.text(0) != "1").then_some("read-only"),
        };
        match mismatch {
            Some(mismatch) => Err(connection(format!("{} is {mismatch}", self.address()))),
            None => Ok(opened),
        }
    }

    async fn connect_one(&self) -> Result<Connection> {
        let timed_out = |_| {
            let address = self.address();
            let millis = self.connect_timeout.as_millis();
            connection(format!("the login to {address} did not finish within {millis} ms"))
        };
        let mut opened =
            tokio::time::timeout(self.connect_timeout, self.open()).await.map_err(timed_out)??;
        // An expired password is reported only now.
        session_settings::apply(&mut opened).await.map_err(|error| self.rejected(error))?;
        let identity = match opened.flavor {
            Flavor::MySql => "SELECT @@server_uuid",
            Flavor::MariaDb => "SELECT CONCAT('server-', @@GLOBAL.server_id)",
        };
        opened.server = opened.row(identity).await?.text(0).to_owned();
        Ok(opened)
    }

    /// Opens an additional connection, and fails unless it reaches the server whose identity is
    /// `server`.
    pub async fn connect_to(&self, server: &str) -> Result<Connection> {
        if self.is_list() {
            return Box::pin(self.search(Some(server))).await;
        }
        let opened = self.connect_one().await?;
        if opened.server != server {
            let address = self.address();
            let other = &opened.server;
            return Err(connection(format!(
                "{address} led to server {server} and then to {other}"
            )));
        }
        Ok(opened)
    }

    async fn transport(&self) -> std::io::Result<Box<dyn Transport>> {
        if self.is_socket() {
            return Ok(Box::new(UnixStream::connect(&self.host).await?));
        }
        let socket = TcpStream::connect((self.host.as_str(), self.port)).await?;
        // The connection also works without these two options, so errors are ignored.
        let _ = socket.set_nodelay(true);
        let probes = TcpKeepalive::new().with_time(Duration::from_secs(30));
        let _ = SockRef::from(&socket)
            .set_tcp_keepalive(&probes.with_interval(Duration::from_secs(10)));
        Ok(Box::new(socket))
    }

    async fn open(&self) -> Result<Connection> {
        let address = self.address();
        let unreachable = |error| connection(format!("cannot connect to {address}: {error}"));
        let password = Box::pin(self.password_or_token()).await?;
        let stream = self.transport().await.map_err(unreachable)?;
        let mut opened = Connection {
            stream,
            buffer: BytesMut::new(),
            sequence: 0,
            unfinished: None,
            timeout: self.answer_timeout,
            flavor: Flavor::MySql,
            server: String::new(),
        };

        let greeting = opened.message().await.map_err(|error| self.rejected(error))?;
        let greeting = ParseBuf(&greeting).parse::<HandshakePacket<'_>>(()).ok();
        let greeting = greeting.filter(|it| it.protocol_version() == 10);
        let greeting =
            greeting.ok_or_else(|| connection(format!("{address} is not a MySQL server")))?;
        if greeting.server_version_str().contains("MariaDB") {
            opened.flavor = Flavor::MariaDb;
        }

        let mut capabilities =
            CAPABILITIES & (greeting.capabilities() | CapabilityFlags::CLIENT_LONG_PASSWORD);
        let has_tls = greeting.capabilities().contains(CapabilityFlags::CLIENT_SSL);
        // As in the mysql client, a Unix socket is encrypted only if the mode requires it.
        let wants_tls =
            self.ssl_mode > if self.is_socket() { SslMode::Preferred } else { SslMode::Disabled };
        if has_tls && wants_tls {
            capabilities |= CapabilityFlags::CLIENT_SSL;
            self.encrypt(&mut opened, capabilities).await?;
        } else if self.ssl_mode > SslMode::Preferred {
            let remedy = "enable TLS on the server, or set database.ssl.mode=preferred";
            return Err(tls_error(format!("{address} does not offer TLS"), remedy));
        }
        let outcome =
            self.authenticate(&mut opened, &greeting, capabilities, password.reveal()).await;
        outcome.map(|()| opened).map_err(|error| self.rejected(error))
    }

    async fn encrypt(&self, opened: &mut Connection, capabilities: CapabilityFlags) -> Result<()> {
        let config = match self.ssl_mode {
            SslMode::Verified => self.tls.config(),
            _ => self.tls.unverified_config(),
        };
        let connector =
            TlsConnector::from(Arc::new(config.map_err(|what| tls_error(what, FILES_REMEDY))?));
        let name = self.server_name()?;
        opened
            .send(&serialized(&SslRequest::new(capabilities, MAX_ALLOWED_PACKET, UTF8MB4)))
            .await?;
        // Bytes that arrived before the handshake would be taken for encrypted ones.
        opened.buffer.clear();
        let plain = std::mem::replace(&mut opened.stream, Box::new(tokio::io::empty()));
        let encrypted = connector.connect(name, plain).await;
        opened.stream = Box::new(encrypted.map_err(|error| self.handshake_error(&error))?);
        Ok(())
    }

    fn server_name(&self) -> Result<ServerName<'static>> {
        let host = if self.is_socket() { "localhost" } else { &self.host };
        if self.ssl_mode != SslMode::Verified {
            return Ok(unverified_name(host));
        }
        ServerName::try_from(host.to_owned()).map_err(|_| {
            tls_error(format!("{host} is not a valid name for TLS"), "fix database.hostname")
        })
    }

    fn handshake_error(&self, error: &std::io::Error) -> ConnectorError {
        let address = self.address();
        let what = format!("the TLS handshake with {address} failed: {error}");
        let Some(cause) = tls::cause(error) else { return connection(what) };

        if let TlsError::InvalidCertificate(why) = cause
            && let Some(defect) = certificate_defect(why)
        {
            let remedy = "give the server a new key and a CA-signed X.509 version 3 certificate that is \
                not itself a CA certificate";
            return tls_error(format!("the certificate of server {address} {defect}"), remedy);
        }

        let remedy = format!(
            "{FILES_REMEDY}. The certificate that a server generates for itself names no host, so it \
             needs database.ssl.mode=verify_ca"
        );
        tls_error(what, &remedy)
    }

    async fn authenticate(
        &self,
        opened: &mut Connection,
        greeting: &HandshakePacket<'_>,
        capabilities: CapabilityFlags,
        password: &str,
    ) -> Result<(), ClientError> {
        let is_encrypted = capabilities.contains(CapabilityFlags::CLIENT_SSL);
        // The server asks for another method if the account has one.
        let mut plugin = match greeting.auth_plugin() {
            Some(AuthPlugin::CachingSha2Password) => AuthPlugin::CachingSha2Password,
            _ => AuthPlugin::MysqlNativePassword,
        };
        let mut nonce = greeting.nonce();
        let mut challenge = nonce.clone();
        let mut method = plugin.init().ok();
        for round in 0..8 {
            let exchange =
                AuthExchange { password, nonce: &nonce, is_encrypted, is_socket: self.is_socket() };
            let response = method.as_mut().and_then(|it| it.run(exchange, &challenge).ok());
            let response = response.ok_or_else(|| self.unsupported(&plugin))?;
            if round == 0 {
                let user = Some(self.user.as_bytes());
                let plugin = Some(plugin.borrow());
                let login = HandshakeResponse::new(
                    response.data(),
                    (8, 0, 0),
                    user,
                    None::<&[u8]>,
                    plugin,
                    capabilities,
                    None,
                    MAX_ALLOWED_PACKET,
                );
                opened.send(&serialized(&login)).await?;
            } else if let Some(data) = response.data() {
                opened.send(data).await?;
            }

            match &opened.message().await?[..] {
                // An OK packet: the login is accepted.
                [0, ..] => return Ok(()),
                // An AuthSwitchRequest: the server asks for another method.
                [0xFE, switch @ ..] => {
                    let mut reader = Reader(switch);
                    plugin = AuthPlugin::from_bytes(reader.terminated()?).into_owned();
                    // Except with Ed25519, the nonce has 20 bytes, which a zero byte follows.
                    let size = if plugin == AuthPlugin::Ed25519 { 32 } else { 20 };
                    nonce = reader.0.iter().copied().take(size).collect();
                    let is_safe = match plugin {
                        AuthPlugin::MysqlClearPassword => is_encrypted || self.is_socket(),
                        _ => plugin != AuthPlugin::MysqlOldPassword && !nonce.is_empty(),
                    };
                    // An unsafe method becomes `None`, which the next round reports as unsupported.
                    (challenge, method) = (nonce.clone(), plugin.init().ok().filter(|_| is_safe));
                }
                // The next challenge of the same method, with or without the AuthMoreData prefix.
                [1, more @ ..] | more => challenge = more.to_vec(),
            }
        }
        Err(self.unsupported(&plugin))
    }

    fn unsupported(&self, plugin: &AuthPlugin<'_>) -> ClientError {
        ClientError::Broken(self.login_error(
            &format!("authentication with {} is not possible", lossy(plugin.as_bytes())),
            "use an account with caching_sha2_password, mysql_native_password, sha256_password or \
             ed25519. mysql_clear_password, and a password of more than 200 bytes, need TLS",
        ))
    }

    /// Converts a login failure to a `ConnectorError`. A rejected login is not retried, because
    /// that could lock the account (rule R8).
    fn rejected(&self, error: ClientError) -> ConnectorError {
        let error = ConnectorError::from(error);
        match error.code {
            code::PRIVILEGE if self.iam().is_some() => self.login_error(&error.what, IAM_REMEDY),
            code::PRIVILEGE | code::STATEMENT => self.login_error(
                &error.what,
                "check database.user, database.password, database.ssl.mode and the account's host",
            ),
            _ => error,
        }
    }

    fn login_error(&self, why: &str, remedy: &str) -> ConnectorError {
        ConnectorError::stop(
            code::LOGIN,
            ErrorKind::Source,
            format!("user {} cannot log in to {}: {why}", self.user, self.address()),
            advice!("{remedy}; {RESTART}"),
        )
    }
}

fn serialized(packet: &impl MySerialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.serialize(&mut bytes);
    bytes
}

fn tls_error(what: String, remedy: &str) -> ConnectorError {
    ConnectorError::stop(code::TLS, ErrorKind::Source, what, remedy)
        .keeping("the stored position and everything already in the log; no password was sent")
}
