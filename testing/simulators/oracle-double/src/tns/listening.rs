//! The configuration of a double.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio_rustls::rustls::ServerConfig;

use crate::tns::wire::message::FieldVersion;

/// The Oracle release whose protocol behaviour the double imitates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// 19c: logon takes five round trips, markers are exchanged before each error, and responses
    /// have no end mark.
    V19,
    /// 23ai: logon takes three round trips, errors are sent without markers, and each response has
    /// an end mark.
    V23,
}

impl Profile {
    pub(crate) fn packet_version(self) -> u16 {
        match self {
            Self::V19 => 318,
            Self::V23 => 319,
        }
    }

    pub(crate) fn field_version(self) -> FieldVersion {
        match self {
            Self::V19 => FieldVersion::V19,
            Self::V23 => FieldVersion::V23,
        }
    }

    /// Returns the version number reported at logon: 19.22 or 23.6.
    pub(crate) fn release(self) -> u32 {
        u32::from_be_bytes(match self {
            Self::V19 => [19, 22, 0, 0],
            Self::V23 => [23, 6, 0, 0],
        })
    }
}

/// The listener and account settings of a double.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// The release to imitate; 19c by default.
    pub profile: Profile,
    /// The port on 127.0.0.1. The default, 0, picks a free port.
    pub port: u16,
    /// Names accepted as a service name or SID, case-insensitively; `ORCL` by default.
    pub services: Vec<String>,
    /// The only account, matched case-insensitively; `c##cdc` by default.
    pub user: String,
    /// The account's password; `secret` by default.
    pub password: String,
    /// The TLS configuration. If set, the protocol is TCPS.
    pub tls: Option<Arc<ServerConfig>>,
    /// The largest session data unit that is granted; 65535 by default, 8192 on most real servers.
    pub largest_packet: u16,
    /// True if the account offers only the 11g password verifier. Every logon then fails.
    pub only_11g_verifier: bool,
    /// True if the accept packet requires native network encryption, which the double does not
    /// implement.
    pub native_encryption: bool,
    /// Redirects clients of a known service to this address, as a cluster's listener does.
    pub redirect: Option<SocketAddr>,
}

impl Default for ListenerConfig {
    fn default() -> Self {
        Self {
            profile: Profile::V19,
            port: 0,
            services: vec!["ORCL".to_owned()],
            user: "c##cdc".to_owned(),
            password: "secret".to_owned(),
            tls: None,
            largest_packet: u16::MAX,
            only_11g_verifier: false,
            native_encryption: false,
            redirect: None,
        }
    }
}
