//! One plaintext or TLS connection: packet I/O and break markers.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::tns::wire::packet::{Framing, MARKER, Packet};

const BREAK: [u8; 3] = [1, 0, 1];
const RESET: [u8; 3] = [1, 0, 2];

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Returns the error that deliberately closes a connection.
pub(crate) fn cut() -> io::Error {
    ErrorKind::ConnectionAborted.into()
}

/// A client connection. Reading from it returns the concatenated payloads of the data packets.
pub(crate) struct Link {
    pub(crate) framing: Framing,
    socket: TcpStream,
    stream: BufReader<Box<dyn Stream>>,
    unread: VecDeque<u8>,
    /// A channel that disconnects when the double closes the connection.
    alive: Receiver<()>,
}

impl Link {
    pub(crate) fn new(
        socket: TcpStream,
        tls: Option<Arc<ServerConfig>>,
        alive: Receiver<()>,
    ) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        let plain = socket.try_clone()?;
        let stream: Box<dyn Stream> = match tls.map(ServerConnection::new) {
            Some(tls) => Box::new(StreamOwned::new(tls.map_err(io::Error::other)?, plain)),
            None => Box::new(plain),
        };
        let (stream, unread) = (BufReader::new(stream), VecDeque::new());
        Ok(Self { framing: Framing::Connecting, socket, stream, unread, alive })
    }

    pub(crate) fn receive(&mut self) -> io::Result<Packet> {
        self.framing.read(&mut self.stream)
    }

    pub(crate) fn send(&mut self, packets: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(packets)?;
        self.stream.get_mut().flush()
    }

    /// Waits for the next packet. Returns true if it starts a request and false if it is a marker.
    pub(crate) fn await_request(&mut self) -> io::Result<bool> {
        let packet = self.receive()?;
        if packet.kind != MARKER {
            self.unread.extend(packet.payload()?);
        }
        Ok(packet.kind != MARKER)
    }

    pub(crate) fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Interrupts the call and discards the client's packets until both sides have sent a reset
    /// marker.
    pub(crate) fn reset(&mut self) -> io::Result<()> {
        // The Python driver sends its reset only after this marker, even if it sent the break
        // itself.
        self.send(&self.framing.packet(MARKER, 0, &BREAK))?;
        while !self.receive().map(|packet| packet.kind == MARKER && packet.body == RESET)? {}
        self.send(&self.framing.packet(MARKER, 0, &RESET))
    }

    /// Returns true if the client sends data or disconnects within `wait`. During a call, data can
    /// only be a break.
    pub(crate) fn stirs_within(&mut self, wait: Duration) -> io::Result<bool> {
        let (began, mut stirred) = (Instant::now(), false);
        while !stirred
            && let Some(left) = wait.checked_sub(began.elapsed()).filter(|left| !left.is_zero())
        {
            self.socket.set_read_timeout(Some(left))?;
            stirred = !self.stream.fill_buf().is_err_and(|error| is_silence(&error));
        }
        self.socket.set_read_timeout(None).map(|()| stirred)
    }

    /// Sleeps for `wait` without reading from the client.
    pub(crate) fn freeze(&self, wait: Duration) {
        // Nothing is ever sent on the channel. Closing the connection ends the wait, and the next
        // write fails.
        let _ = self.alive.recv_timeout(wait);
    }
}

fn is_silence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted)
}

impl Read for Link {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && !into.is_empty() {
            let packet = self.receive()?;
            self.unread.extend(packet.payload()?);
        }
        self.unread.read(into)
    }
}
