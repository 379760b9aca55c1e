//! Fault injection for responses.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use crate::tns::wire::link::{Link, cut};
use crate::tns::wire::message;
use crate::tns::wire::packet::{DATA, DATA_HEADER, HEADER, KIND};

/// A fault injected into a response. Except with `Refuse`, the request has already been executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection is closed before the response.
    Cut,
    /// The connection is closed after half of the response.
    CutInside,
    /// The server freezes for this long and ignores even a break.
    Delay(Duration),
    /// Corruption that a client must detect: an unknown message type, or an accept packet with
    /// version 0.
    Corrupt,
    /// Inverts the byte at this offset, modulo the length of the response including headers. The
    /// protocol has no checksum, so a client may read a wrong value or wait forever for more data.
    Flip(usize),
    /// A connect is refused with this error number. Any other request fails with this ORA error.
    Refuse(u32),
}

/// The response counter for all connections, and the faults planned by response number.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) answers: u64,
    pub(crate) faults: HashMap<u64, Fault>,
}

impl Plan {
    /// Assigns the next response number and returns the fault planned for it.
    pub(crate) fn draw(&mut self) -> Option<Fault> {
        self.answers += 1;
        self.faults.remove(&(self.answers - 1))
    }
}

/// A response to a client.
pub(crate) struct Answer {
    /// True if break and reset markers are exchanged before the response.
    pub(crate) resets: bool,
    pub(crate) packets: Vec<u8>,
}

impl Answer {
    pub(crate) fn plain(packets: Vec<u8>) -> Self {
        Self { resets: false, packets }
    }

    pub(crate) fn deliver(mut self, fault: Option<Fault>, link: &mut Link) -> io::Result<()> {
        let length = self.packets.len();
        match fault {
            Some(Fault::Cut) => return Err(cut()),
            Some(Fault::CutInside) => self.packets.truncate(length / 2),
            Some(Fault::Delay(wait)) => link.freeze(wait),
            Some(Fault::Corrupt) => self.corrupt(),
            Some(Fault::Flip(at)) => self.packets[at % length] ^= u8::MAX,
            Some(Fault::Refuse(_)) | None => {}
        }
        self.send(link)?;
        if fault == Some(Fault::CutInside) { Err(cut()) } else { Ok(()) }
    }

    fn send(&self, link: &mut Link) -> io::Result<()> {
        if self.resets {
            link.reset()?;
        }
        link.send(&self.packets)
    }

    fn corrupt(&mut self) {
        if self.packets[KIND] == DATA {
            self.packets[DATA_HEADER] = message::UNKNOWN;
        } else {
            self.packets[HEADER..][..size_of::<u16>()].fill(0);
        }
    }
}
