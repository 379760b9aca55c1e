//! The write half of a plaintext connection. Bytes in memory are written normally, and records in
//! log files are sent with `sendfile`.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use highwater_storage::Slice;
use rustix::net::Shutdown;
use rustix::net::sockopt::set_tcp_cork;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

use super::answer::{Answer, Part};
use crate::counters;

/// The write half of a plaintext socket, shared with the blocking thread that calls `sendfile`.
///
/// Only the task or thread that owns the current response writes, so writes never interleave.
#[derive(Clone, Debug)]
pub(crate) struct SendfileWriter(Arc<OwnedWriteHalf>);

impl SendfileWriter {
    pub(crate) fn new(half: OwnedWriteHalf) -> Self {
        Self(Arc::new(half))
    }

    /// Sends as much of `answer` as the socket accepts now, and removes the sent bytes from
    /// `answer`.
    ///
    /// Never waits for the socket. Blocks on disk I/O if the response includes records from log
    /// files.
    ///
    /// # Errors
    /// Fails on a file or socket error.
    pub(crate) fn send(&self, answer: &mut Answer) -> io::Result<()> {
        let unsent_before = answer.len();
        // Cork the socket so that headers share a packet with the records that follow.
        let corked = answer.has_slices();
        if corked {
            set_tcp_cork(self.stream(), true)?;
        }
        let outcome = self.send_parts(&mut answer.parts);
        if corked {
            set_tcp_cork(self.stream(), false)?;
        }
        counters::sent(unsent_before - answer.len());
        outcome
    }

    fn send_parts(&self, parts: &mut VecDeque<Part>) -> io::Result<()> {
        while let Some(part) = parts.front_mut() {
            let sent = match part {
                Part::Bytes(bytes) => self.write(bytes),
                Part::Slice(slice) => self.send_slice(slice),
            };
            match sent {
                Ok(()) => drop(parts.pop_front()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn write(&self, bytes: &mut Bytes) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.stream().try_write(bytes)? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => bytes.advance(written),
            }
        }
        Ok(())
    }

    fn send_slice(&self, slice: &mut Slice) -> io::Result<()> {
        let stream = self.stream();
        while !slice.is_empty() {
            stream.try_io(Interest::WRITABLE, || slice.send(stream.as_fd()))?;
        }
        Ok(())
    }

    /// Waits until the socket is writable.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.0.writable().await
    }

    /// Shuts down the write half of the socket.
    pub(crate) fn shutdown(&self) -> io::Result<()> {
        Ok(rustix::net::shutdown(self.stream(), Shutdown::Write)?)
    }

    fn stream(&self) -> &TcpStream {
        self.0.as_ref().as_ref()
    }
}
