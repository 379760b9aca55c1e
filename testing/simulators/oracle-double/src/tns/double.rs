//! The server: one listener thread and one thread per connection.

use std::collections::HashMap;
use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

use crate::tns::conversation::Conversation;
use crate::tns::fault::Plan;
use crate::tns::wire::link::Link;
use crate::tns::{Backend, Fault, ListenerConfig};

/// Maximum number of connections. Further connections are closed immediately.
const MOST_CONNECTIONS: usize = 256;

/// A server on the loopback interface that Oracle's thin drivers accept as a database. Dropping it
/// frees its port and closes its connections.
pub struct Double {
    address: SocketAddr,
    server: Arc<Server>,
    listener: Option<JoinHandle<()>>,
}

impl Double {
    /// Binds the port and starts the listener thread.
    pub fn start(listening: ListenerConfig, backend: Arc<dyn Backend>) -> io::Result<Self> {
        let socket = TcpListener::bind((Ipv4Addr::LOCALHOST, listening.port))?;
        let (address, server) = (socket.local_addr()?, Arc::new(Server::new(listening, backend)));
        let shared = Arc::clone(&server);
        let listener = thread::Builder::new().spawn(move || shared.listen(&socket))?;
        Ok(Self { address, server, listener: Some(listener) })
    }

    /// Returns the port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Returns the number of responses on all connections, including responses to connect packets.
    /// A response is counted as soon as its request has been read.
    pub fn messages(&self) -> u64 {
        self.server.plan.lock().answers
    }

    /// Injects a fault into response number `at`. Numbering starts at 0, so the next response is
    /// number [`messages`](Self::messages).
    pub fn plan(&self, at: u64, fault: Fault) {
        self.server.plan.lock().faults.insert(at, fault);
    }

    /// Closes every connection. New connections are still accepted.
    pub fn cut_all(&self) {
        self.server.connections.lock().clear();
    }
}

impl Drop for Double {
    fn drop(&mut self) {
        self.server.stopping.store(true, Ordering::SeqCst);
        // Only a connection wakes a thread that is blocked in `accept`.
        if let (Ok(_waking), Some(listener)) =
            (TcpStream::connect(self.address), self.listener.take())
        {
            let _ = listener.join();
        }
        self.cut_all();
    }
}

/// State shared by the threads of a double.
pub(crate) struct Server {
    pub(crate) listening: ListenerConfig,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) plan: Mutex<Plan>,
    connections: Mutex<HashMap<usize, Connection>>,
    stopping: AtomicBool,
}

impl Server {
    pub(crate) fn new(listening: ListenerConfig, backend: Arc<dyn Backend>) -> Self {
        let (plan, connections, stopping) = Default::default();
        Self { listening, backend, plan, connections, stopping }
    }

    fn listen(self: Arc<Self>, socket: &TcpListener) {
        let incoming = socket.incoming().take_while(|_| !self.stopping.load(Ordering::SeqCst));
        for (number, socket) in incoming.enumerate() {
            // Ignore the error: the client sees its connection close, and there is no caller to
            // report to.
            let _ = socket.and_then(|socket| self.admit(number, socket));
        }
    }

    fn admit(self: &Arc<Self>, number: usize, socket: TcpStream) -> io::Result<()> {
        if self.connections.lock().len() >= MOST_CONNECTIONS {
            return Ok(());
        }
        let (_alive, alive) = mpsc::channel();
        self.connections.lock().insert(number, Connection { socket: socket.try_clone()?, _alive });
        let seat = ConnectionSlot { server: Arc::clone(self), number };
        thread::Builder::new().spawn(move || seat.serve(socket, alive)).map(drop)
    }
}

/// The server's handle to a connection. Dropping it closes the connection, even if its thread is
/// blocked.
struct Connection {
    socket: TcpStream,
    _alive: Sender<()>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}

/// A guard for a thread's entry in the connection table. It removes the entry even if the backend
/// panics.
struct ConnectionSlot {
    server: Arc<Server>,
    number: usize,
}

impl ConnectionSlot {
    fn serve(self, socket: TcpStream, alive: Receiver<()>) -> io::Result<()> {
        let link = Link::new(socket, self.server.listening.tls.clone(), alive)?;
        Conversation::begin(&self.server, link)?.map_or(Ok(()), Conversation::hold)
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.server.connections.lock().remove(&self.number);
    }
}
