//! The Highwater server in a process of its own.

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader};
use std::net::{TcpListener, UdpSocket};
use std::process::{Child, Command, Output, Stdio};

use crate::{http, until};

/// A server process. It is killed when the value is dropped.
pub struct HighwaterServer {
    /// The process.
    pub child: Child,
    /// The start-up message, up to the line with the URL.
    pub banner: String,
    /// The address for Kafka clients. Empty if the server uses Apache Kafka.
    pub kafka: String,
    /// The URL of the REST API.
    pub url: String,
    program: OsString,
}

impl HighwaterServer {
    /// Runs a `highwater server` command and waits until the server is up.
    #[track_caller]
    pub fn start(command: Command) -> Self {
        Self::try_start(command).unwrap_or_else(|problem| panic!("{problem}"))
    }

    /// Like [`Self::start`], but returns the exit status and the output of a server that ends instead.
    pub fn try_start(command: Command) -> Result<Self, String> {
        let mut server = Self::spawn(command);
        let output = server.child.stdout.take().expect("the output is piped");
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            server.banner.extend([line.as_str(), "\n"]);
            if let Some(address) = line.strip_prefix("Kafka clients") {
                address.trim().clone_into(&mut server.kafka);
            } else if let Some(url) = line.strip_prefix("REST and streams") {
                url.trim().clone_into(&mut server.url);
                return Ok(server);
            }
        }
        let status = server.child.wait().expect("the server ends");
        Err(format!("the server ended with {status}: {}", server.banner))
    }

    /// Runs the command without waiting, so the addresses stay empty.
    pub fn spawn(mut command: Command) -> Self {
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
        Self {
            child: child.expect("the server's program runs"),
            banner: String::new(),
            kafka: String::new(),
            url: String::new(),
            program: command.get_program().to_owned(),
        }
    }

    /// Runs the command line against this server.
    pub fn run(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(&self.program);
        command.args(arguments).env("HIGHWATER_LOG", "warn").stdin(Stdio::null());
        command.env("HIGHWATER_URL", &self.url).env("HIGHWATER_BOOTSTRAP", &self.kafka);
        command.output().expect("the command line runs")
    }

    /// Sends a REST request, and returns the response's status and body.
    pub fn rest(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let response = http::send(&self.url, method, path, body).expect("the server responds");
        (http::status(&response), http::body(&response).to_owned())
    }

    /// Sends a signal, such as `TERM` or `STOP`.
    pub fn signal(&self, name: &str) {
        let sent =
            Command::new("kill").args([format!("-{name}"), self.child.id().to_string()]).status();
        assert!(sent.expect("kill runs").success(), "SIG{name} was not sent");
    }

    /// Waits until the process has ended, and returns its exit code unless a signal ended it.
    pub fn exit_code(&mut self) -> Option<i32> {
        until("the server ends", || self.child.try_wait().expect("the server's status")).code()
    }

    /// Sends SIGTERM, waits for the process and returns its exit code.
    pub fn stop(mut self) -> Option<i32> {
        self.signal("TERM");
        self.exit_code()
    }

    /// Sends SIGKILL and waits for the process.
    pub fn kill(self) {
        drop(self);
    }
}

impl Drop for HighwaterServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a free port outside the ephemeral range. On an ephemeral port, a client could connect to
/// itself while the server is down.
pub fn free_port() -> u16 {
    (19_000..20_000).find(|port| reserve(*port)).expect("a free port")
}

/// Reserves a TCP port until this process ends, by holding the UDP port of the same number. Other
/// test processes then leave it alone, also while its server is down.
fn reserve(port: u16) -> bool {
    let address = ("127.0.0.1", port);
    let Ok(reservation) = UdpSocket::bind(address) else { return false };
    std::mem::forget(reservation);

    TcpListener::bind(address).is_ok()
}
