//! The TNS listener: a client names a service and is accepted, refused or redirected.

use std::io;
use std::net::SocketAddr;

use crate::tns::wire::link::Link;
use crate::tns::wire::packet::{self, Framing, HEADER};
use crate::tns::wire::reader::{Reader, malformed, text};
use crate::tns::wire::writer::Writer;
use crate::tns::{ListenerConfig, Profile};

/// The oldest supported version: that of 12c, the first with four-byte packet lengths.
const OLDEST_VERSION: u16 = 315;
const SMALLEST_UNIT: u16 = 512;
/// Maximum length of a connect descriptor, which keeps a redirect within one packet.
const LONGEST_DESCRIPTOR: u16 = 16 << 10;
const UNKNOWN_SID: u32 = 12505;
const UNKNOWN_SERVICE: u32 = 12514;

const ACCEPT_LENGTH: u16 = 45;
/// The value 1 in the server's byte order.
const ONE: [u8; 2] = [1, 0];
/// Without this flag, the Node.js driver would negotiate native encryption.
const NO_NATIVE_SERVICES: u8 = 0x04;
const NATIVE_SERVICES_REQUIRED: u8 = 0x10;
const NONE_LINKED: u8 = 0x08;
const FAST_LOGON: u32 = 0x1000_0000;
const MARKS_ENDS: u32 = 0x0200_0000;
/// The two reason bytes of a refusal: the application reason is set and the system reason is zero.
const REFUSED_BY_LISTENER: [u8; 2] = [0x22, 0];
const WITH_DESCRIPTOR: u8 = 0x02;

/// A client's first packet.
pub(crate) struct Connect {
    version: u16,
    unit: u16,
    descriptor: String,
}

impl Connect {
    pub(crate) fn read(link: &mut Link) -> io::Result<Self> {
        let packet = link.receive()?;
        let mut body = &packet.body[..];
        let mut input = Reader::new(&mut body);
        // Skipped fields: the lowest version and options; then another unit size and three legacy
        // words.
        let (version, _, unit) = (input.word()?, input.array::<4>()?, input.word()?);
        let (_, length, offset) = (input.array::<8>()?, input.word()?, input.word()?);
        if packet.kind != packet::CONNECT || version < OLDEST_VERSION || length > LONGEST_DESCRIPTOR
        {
            return Err(malformed("not the connect of a client of 12c or later"));
        }
        let inside = packet.body.get(usize::from(offset).saturating_sub(HEADER)..);
        let descriptor = match inside.and_then(|rest| rest.get(..length.into())) {
            Some(descriptor) => descriptor.to_vec(),
            // A long descriptor follows in a data packet.
            None => Reader::new(link).raw(length.into())?,
        };
        Ok(Self { version, unit, descriptor: text(descriptor)? })
    }

    /// Returns the requested service, or the error number with which to refuse the connection.
    pub(crate) fn service<'a>(&self, services: &'a [String]) -> Result<&'a String, u32> {
        let (name, refusal) = match self.parameter("SID") {
            Some(sid) => (sid, UNKNOWN_SID),
            None => (self.parameter("SERVICE_NAME").unwrap_or_default(), UNKNOWN_SERVICE),
        };
        services.iter().find(|service| service.eq_ignore_ascii_case(name)).ok_or(refusal)
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs = self.descriptor.split(['(', ')']).filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    /// Returns the largest session data unit (SDU) that both sides support.
    pub(crate) fn unit(&self, listening: &ListenerConfig) -> u16 {
        self.unit.min(listening.largest_packet).max(SMALLEST_UNIT)
    }

    /// Returns true if both sides support fast logon and end-of-response marks.
    pub(crate) fn is_modern(&self, profile: Profile) -> bool {
        self.version.min(profile.packet_version()) >= Profile::V23.packet_version()
    }

    pub(crate) fn accept(&self, listening: &ListenerConfig) -> Vec<u8> {
        let (profile, unit) = (listening.profile, self.unit(listening));
        let required = listening.native_encryption;
        let services = if required { NATIVE_SERVICES_REQUIRED } else { NO_NATIVE_SERVICES };
        let flags = if self.is_modern(profile) { FAST_LOGON | MARKS_ENDS } else { 0 };
        let mut out = Writer::default();
        // No options, and therefore no out-of-band breaks. No data follows the packet.
        out.word(self.version.min(profile.packet_version())).word(0).word(unit).word(unit);
        out.raw(&ONE).word(0).word(ACCEPT_LENGTH).raw(&[services, NONE_LINKED]).zeros(8);
        // The unit sizes again as four-byte values, and no compression.
        out.word(0).word(unit).word(0).word(unit).zeros(1).raw(&flags.to_be_bytes());
        Framing::Connecting.packet(packet::ACCEPT, 0, &out.0)
    }

    pub(crate) fn redirect(&self, to: SocketAddr, tls: bool) -> Vec<u8> {
        let (protocol, host, port) = (if tls { "tcps" } else { "tcp" }, to.ip(), to.port());
        let address = format!("(ADDRESS=(PROTOCOL={protocol})(HOST={host})(PORT={port}))");
        let data = format!("{address}\0{}", self.descriptor);
        let length = (data.len() as u16).to_be_bytes();
        let redirect = Framing::Connecting.packet(packet::REDIRECT, WITH_DESCRIPTOR, &length);
        [redirect, Framing::Connecting.data(data.as_bytes(), false)].concat()
    }
}

pub(crate) fn refuse(number: u32) -> Vec<u8> {
    let stack = format!("(ERROR_STACK=(ERROR=(CODE={number})(EMFI=4)))");
    let reason = format!("(DESCRIPTION=(TMP=)(VSNNUM=0)(ERR={number}){stack})");
    let mut out = Writer::default();
    out.raw(&REFUSED_BY_LISTENER).word(reason.len() as u16).raw(reason.as_bytes());
    Framing::Connecting.packet(packet::REFUSE, 0, &out.0)
}
