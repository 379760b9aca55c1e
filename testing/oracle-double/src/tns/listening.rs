//! What a double pretends to be.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio_rustls::rustls::ServerConfig;

use crate::tns::wire::message::FieldVersion;

/// The release whose manners the double has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// 19c: a logon of five answers, an exchange of markers before each error, and answers whose
    /// end only parsing finds.
    V19,
    /// 23ai: a logon of three answers, errors at once, and a mark at the end of each answer.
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

    /// 19.22 or 23.6, as a logon reports it.
    pub(crate) fn release(self) -> u32 {
        u32::from_be_bytes(match self {
            Self::V19 => [19, 22, 0, 0],
            Self::V23 => [23, 6, 0, 0],
        })
    }
}

/// How a double listens, and for whom.
#[derive(Clone, Debug)]
pub struct Listening {
    /// 19c by default.
    pub profile: Profile,
    /// The port on 127.0.0.1; by default 0, which is any.
    pub port: u16,
    /// Names that are known both as service and as SID, in any case; `ORCL` by default.
    pub services: Vec<String>,
    /// The one account, in any case; `c##cdc` by default.
    pub user: String,
    /// `secret` by default.
    pub password: String,
    /// With this the protocol is TCPS.
    pub tls: Option<Arc<ServerConfig>>,
    /// The largest session data unit that is granted; 65535 by default, 8192 on most real servers.
    pub largest_packet: u16,
    /// The account offers the verifier of 11g alone. No logon succeeds then.
    pub only_11g_verifier: bool,
    /// The accept demands native network encryption, which the double cannot go on to speak.
    pub native_encryption: bool,
    /// Clients of a known service are sent on to this address, as by the listener of a cluster.
    pub redirect: Option<SocketAddr>,
}

impl Default for Listening {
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
