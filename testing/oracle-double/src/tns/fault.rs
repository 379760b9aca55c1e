//! What can befall an answer, and the plan of which does.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use crate::tns::wire::link::{Link, cut};
use crate::tns::wire::message;
use crate::tns::wire::packet::{DATA, DATA_HEADER, HEADER, KIND};

/// What befalls an answer. The request has been carried out by then, unless it is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The connection ends before the answer.
    Cut,
    /// The connection ends behind half of the answer.
    CutInside,
    /// The server is frozen for this long, and does not even heed a break.
    Delay(Duration),
    /// Damage that a client must notice: a message of no known type, or an accept of version 0.
    Corrupt,
    /// The byte at this place, modulo the length of the answer with its headers, is inverted. The
    /// protocol has no checksum: a client may take a wrong value, or wait for more for ever.
    Flip(usize),
    /// A connect is refused with this number; any other request fails with this ORA error.
    Refuse(u32),
}

/// Counts the answers of all connections, and knows what is to befall which.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) answers: u64,
    pub(crate) faults: HashMap<u64, Fault>,
}

impl Plan {
    /// Gives an answer its number.
    pub(crate) fn draw(&mut self) -> Option<Fault> {
        self.answers += 1;
        self.faults.remove(&(self.answers - 1))
    }
}

/// What goes to a client.
pub(crate) struct Answer {
    /// Whether markers are exchanged first.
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
